/** Tests reading secret files in the text encodings and line endings of Windows and old Macs. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { readClusterSecret } from "../../../src/config/secret-file.ts";

const SECRET = "0123456789abcdef";
const utf16 = (text: string): Buffer => Buffer.from(text, "utf16le");

function fileWith(bytes: Buffer): string {
  const directory = mkdtempSync(join(tmpdir(), "jangada-encoding-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "file"), bytes, { mode: 0o600 });
  return join(directory, "file");
}

it.each([
  ["byte-order mark", Buffer.from(`\ufeff${SECRET}`)],
  ["UTF-16", utf16(`\ufeff${SECRET}\r\n`)],
  ["UTF-16", utf16(`${SECRET}\r\n`)],
  ["a CR", Buffer.from(`${SECRET}\r`)],
])("a secret file is read unchanged, with a warning that mentions %s (case %#)", (said, bytes) => {
  expect(readClusterSecret(fileWith(bytes))).toEqual({ bytes, warning: expect.stringContaining(said) });
});

it("a binary secret gives no warning", () => {
  const bytes = Buffer.from(`\x80\0${SECRET}\r`, "latin1");
  expect(readClusterSecret(fileWith(bytes))).toEqual({ bytes, warning: null });
});
