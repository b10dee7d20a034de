/** What an operator is told to do about a damaged directory: the same everywhere, as docs/reference/errors.md has it. */
import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { logCorrupt } from "../../../cluster/log/recovery.js";
import { decodeHeader } from "../../../cluster/log/segment-header.js";
import { refusalText } from "../../../cluster/transport/handshake.js";
import { corruptStateError as recordCorrupt } from "../../../src/state-machine/records/records.js";
import { storeCorrupt as segmentCorrupt } from "../../../src/store/messages/segment-format.js";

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
])("of %s: only a node that is alone restores a backup", async (_what, message) => {
  const page = await readFile(new URL("../../../docs/reference/errors.md", import.meta.url), "utf8");
  const documented = [...page.replaceAll("\n", " ").matchAll(/Check the disk; (in a cluster,[^.]*)/g)].map(
    ([, remedy = ""]) => remedy.replaceAll("`", ""),
  );
  expect(new Set(documented).size).toBe(1);
  expect(message).toContain(documented[0]);
});

test("a member with another directory is told that an older copy will not do", () => {
  expect(refusalText("member_wiped")).toMatch(/no older copy of it, or remove the member/);
});
