/** Tests reading settings files and secret files in the text encodings and line endings of Windows and old Macs. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { nodeConfig } from "../../../src/cli/serve/serve.js";
import { loadConfig } from "../../../src/config/config.js";
import { readClusterSecret } from "../../../src/config/secret-file.js";

const TEXT = "# São Paulo\ndata-dir: /srv/estação\nmqtt-port: 1999\n";
const SECRET = "0123456789abcdef";
const utf16 = (text: string): Buffer => Buffer.from(text, "utf16le");
const load = (bytes: Buffer) =>
  loadConfig({ argv: ["--config", "f"], environment: {}, readFile: () => bytes });

function fileWith(bytes: Buffer): string {
  const directory = mkdtempSync(join(tmpdir(), "jangada-encoding-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "file"), bytes, { mode: 0o600 });
  return join(directory, "file");
}

it.each([
  ["CR", Buffer.from(TEXT.replaceAll("\n", "\r"))],
  ["CRLF and a byte-order mark", Buffer.from(`\ufeff${TEXT.replaceAll("\n", "\r\n")}`)],
  ["UTF-16LE", utf16(`\ufeff${TEXT}`)],
  ["UTF-16BE", utf16(`\ufeff${TEXT}`).swap16()],
  ["UTF-16LE and no byte-order mark", utf16(TEXT)],
  ["UTF-16BE and no byte-order mark", utf16(TEXT).swap16()],
  ["CP1252 in a comment", Buffer.concat([Buffer.from("# é\n", "latin1"), Buffer.from(TEXT)])],
])("a settings file with %s is read correctly", async (_what, bytes) => {
  expect(await nodeConfig(["--config", fileWith(bytes)])).toMatchObject({
    dataDir: "/srv/estação",
    mqttPort: 1999,
  });
});

it("a settings file is rejected if a value is in Latin-1, or the file is in UTF-32", () => {
  expect(() => load(Buffer.from(TEXT, "latin1"))).toThrow(/key data-dir .* save the file as UTF-8/);
  expect(() => load(utf16(`\ufeff${TEXT}`.replace(/./gs, "$&\0")))).toThrow("save it as UTF-8");
});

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
