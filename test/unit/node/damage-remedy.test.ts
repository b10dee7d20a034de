/** Tests that all errors about a damaged directory give the remedy in docs/reference/errors.md. */
import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { logCorrupt } from "../../../cluster/log/recovery.ts";
import { decodeHeader } from "../../../cluster/log/segment-header.ts";
import { refusalText } from "../../../cluster/transport/handshake.ts";
import { corruptStateError as recordCorrupt } from "../../../src/state-machine/records/records.ts";
import { storeCorrupt as segmentCorrupt } from "../../../src/store/messages/format/segment-format.ts";

const messageOf = (task: () => unknown): string => {
  try {
    task();
  } catch (error) {
    return (error as Error).message;
  }
  throw new Error("it did not throw");
};

test.each<[string, string]>([
  ["a log", logCorrupt("f", 0, "damaged").message],
  ["the header of a log's segment", messageOf(() => decodeHeader("f", (bytes) => Buffer.alloc(bytes, 1)))],
  ["a message segment", segmentCorrupt("f", "damaged").message],
  ["the state store", recordCorrupt("damaged").message],
])("the error for damage to %s gives the documented remedy", async (_what, message) => {
  const page = await readFile(new URL("../../../docs/reference/errors.md", import.meta.url), "utf8");
  const documented = [...page.replaceAll("\n", " ").matchAll(/Check the disk; (in a cluster,[^.]*)/g)].map(
    ([, remedy = ""]) => remedy.replaceAll("`", ""),
  );
  expect(new Set(documented).size).toBe(1);
  expect(message).toContain(documented[0]);
});

test("the member_wiped error explains that restoring an older copy of the data directory will not help", () => {
  expect(refusalText("member_wiped")).toMatch(/no older copy of it, or remove the member/);
});
