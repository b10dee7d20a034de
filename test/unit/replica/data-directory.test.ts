/** Tests opening a data directory. Each reason for refusing one has its own error code. */
import { cp, mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import {
  type DataDirectory,
  openDataDirectory,
  setDataAside,
} from "../../../src/replica/directory/data-directory.ts";

const NOW_MS = 1_000;
let root: string;
beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), "jangada-directory-"));
});
afterEach(() => rm(root, { recursive: true, force: true }));

describe("a data directory", () => {
  it("records the id of the node that created it, and refuses another id", async () => {
    const first = await openDataDirectory(root, "1", 0, NOW_MS);
    await first.unlock();
    const { tag, incarnation } = first;
    expect(JSON.parse(await readFile(join(root, "node.json"), "utf8"))).toEqual({
      version: 2,
      nodeId: "1",
      tag,
      incarnation,
      ticket: null,
      hasRun: false,
      place: expect.stringMatching(/^\d+-\d+$|^$/),
      isCopy: false,
      hasFileIds: true,
      check: expect.any(Number),
    });
    await expect(openDataDirectory(root, "2", 0, NOW_MS)).rejects.toMatchObject({ code: "wrong_node_id" });
  });

  it("keeps its id across starts, and gets a higher incarnation at each start even if the clock goes back", async () => {
    const first = await openDataDirectory(root, "1", 0, NOW_MS);
    await first.unlock();
    const second = await openDataDirectory(root, "1", 0, NOW_MS - 500);
    await second.unlock();
    const third = await openDataDirectory(root, "1", 0, NOW_MS + 500);
    await third.unlock();
    expect(first.tag).toMatch(/^[0-9a-f]{16}$/);
    expect([second.tag, third.tag]).toEqual([first.tag, first.tag]);
    expect([first.incarnation, second.incarnation, third.incarnation]).toEqual([1_000, 1_001, 1_500]);
  });

  it("of format version 1, which has no directory id, opens and gets one", async () => {
    await writeFile(join(root, "node.json"), '{"version":1,"nodeId":"1"}');
    const first = await openDataDirectory(root, "1", 0, NOW_MS);
    await first.unlock();
    const second = await openDataDirectory(root, "1", 0, NOW_MS);
    await second.unlock();
    expect(first.tag).toMatch(/^[0-9a-f]{16}$/);
    expect(second.tag).toBe(first.tag);
  });

  it("whose log was lost is refused, because the node may have voted", async () => {
    const first = await openDataDirectory(root, "1", 0, NOW_MS);
    await mkdir(first.logDir, { recursive: true });
    await writeFile(join(first.logDir, "0000000001.seg"), "a segment");
    await first.keepHasRun();
    await first.unlock();
    const second = await openDataDirectory(root, "1", 0, NOW_MS);
    expect(second.hasLog).toBe(true);
    await second.unlock();
    await rm(join(root, "groups"), { recursive: true });
    const refused = expect(openDataDirectory(root, "1", 0, NOW_MS)).rejects;
    await refused.toMatchObject({ name: "FatalError", code: "log_corrupt" });
  });

  it("is recognized as a copy if it was copied, but not if it was moved", async () => {
    const original = join(root, "original");
    const copy = join(root, "copy");
    const opened = async (path: string): Promise<DataDirectory> => {
      const directory = await openDataDirectory(path, "1", 0, NOW_MS);
      await directory.unlock();
      return directory;
    };
    expect([(await opened(original)).isCopy, (await opened(original)).isCopy]).toEqual([false, false]);
    await cp(original, copy, { recursive: true, preserveTimestamps: true });
    expect((await opened(copy)).isCopy).toBe(true);
    const again = await opened(copy);
    expect(again.isCopy).toBe(true);
    await again.keepIsCopy(false);
    expect([(await opened(copy)).isCopy, (await opened(original)).isCopy]).toEqual([false, false]);
    await rename(copy, join(root, "moved"));
    expect((await opened(join(root, "moved"))).isCopy).toBe(false);
  });

  it("keeps both its copy flag and its join response when the two are written concurrently", async () => {
    const first = await openDataDirectory(root, "1", 0, NOW_MS);
    void first.keepTicket({ clusterId: "c", members: [] });
    void first.keepIsCopy(true);
    await first.unlock();
    const second = await openDataDirectory(root, "1", 0, NOW_MS);
    await second.unlock();
    expect(second).toMatchObject({ isCopy: true, ticket: { clusterId: "c" } });
  });

  it.each([[null], [[]], [["groups"]], [["groups", "node.json"]]])(
    "that is moved aside keeps its old data and restarts empty, even after a crash that had moved only %j",
    async (moved) => {
      const old = await openDataDirectory(root, "1", 0, NOW_MS);
      await mkdir(old.logDir);
      await writeFile(join(old.logDir, "segment"), "entries");
      await old.keepHasRun();
      await old.unlock();
      if (moved === null) await setDataAside(root, NOW_MS);
      else await mkdir(join(root, "outdated.tmp"));
      for (const name of moved ?? []) await rename(join(root, name), join(root, "outdated.tmp", name));

      const empty = await openDataDirectory(root, "1", 0, NOW_MS);
      await empty.unlock();
      expect(empty.hasLog).toBe(false);
      expect(empty.tag).not.toBe(old.tag);
      expect(await readdir(root)).toEqual(expect.arrayContaining(["disputed", "groups"]));
      const aside = await openDataDirectory(join(root, `outdated-${NOW_MS}`), "1", 0, NOW_MS);
      await aside.unlock();
      expect(aside).toMatchObject({ hasLog: true, tag: old.tag });
    },
  );

  it("keeps the response to the node's join request", async () => {
    const first = await openDataDirectory(root, "1", 0, NOW_MS);
    expect([first.ticket, first.hasLog]).toEqual([null, false]);
    const ticket = { clusterId: "c", members: [{ id: "1", peer: "127.0.0.1:7001", role: "learner" }] };
    await first.keepTicket(ticket);
    await first.unlock();
    const second = await openDataDirectory(root, "1", 0, NOW_MS);
    await second.unlock();
    expect(second.ticket).toEqual(ticket);
  });

  it.each([
    ["of a newer release", '{"version":3,"nodeId":"1"}', "data_version"],
    ["whose node.json is truncated", '{"version":1', "store_corrupt"],
    ["whose node.json is not an object", "[]", "store_corrupt"],
    ["whose node.json is empty", "", "store_corrupt"],
    ["whose tag is lost", '{"version":2,"nodeId":"1","incarnation":7}', "store_corrupt"],
    [
      "whose incarnation cannot grow",
      '{"version":2,"nodeId":"1","tag":"t","incarnation":9007199254740991}',
      "store_corrupt",
    ],
    [
      "whose ticket is damaged",
      '{"version":2,"nodeId":"1","tag":"t","incarnation":7,"ticket":{"clusterId":"c"}}',
      "store_corrupt",
    ],
  ])("%s is refused and left unchanged", async (_what, text, code) => {
    await writeFile(join(root, "node.json"), text);
    await expect(openDataDirectory(root, "1", 0, NOW_MS)).rejects.toMatchObject({ code });
    expect(await readFile(join(root, "node.json"), "utf8")).toBe(text);
  });

  it("that cannot be written fails with directory_unusable", async () => {
    // A directory blocks the path of the first file to be written.
    await mkdir(join(root, "node.json.tmp"));
    const refused = expect(openDataDirectory(root, "1", 0, NOW_MS)).rejects;
    await refused.toMatchObject({ name: "FatalError", code: "directory_unusable" });
    await rm(join(root, "node.json.tmp"), { recursive: true });
    await (await openDataDirectory(root, "1", 0, NOW_MS)).unlock();
  });
});
