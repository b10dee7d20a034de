/** Tests `jangada recover` on a Raft learner that does not know whether its last log entry was committed. */
import { cpSync, existsSync, writeFileSync } from "node:fs";
import { afterAll, afterEach, beforeAll, expect, it, vi } from "vitest";
import { SegmentLog } from "../../../cluster/log/segment-log.ts";
import { nodeDisk } from "../../../common/node-disk.ts";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import type { ServeConfig } from "../../../src/config/config.ts";
import { startTestNode } from "../../support/test-node.ts";
import { encodeEnvelope } from "../../unit/commands/arbitrary-command.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";
import { history, nodeIn, publish, publishCommand, SMALL, said } from "./support.ts";

const dir = temporaryDirectory("recover");
let flags: Partial<ServeConfig>;
let expected: string[];

beforeAll(async () => {
  const leader = await startTestNode({ ...SMALL, dataDir: `${dir}/1`, peerPort: await freePort() });
  const id = await publish(leader.url, "first");
  flags = { nodeId: "2", joinUrl: leader.url, isLearner: true, peerPort: await freePort() };
  await (await startTestNode({ ...SMALL, ...flags, dataDir: `${dir}/2` })).stop();
  await leader.stop();
  const log = new SegmentLog({
    dir: `${dir}/2/groups/0/log`,
    group: 0,
    segmentBytes: SMALL.logSegmentBytes,
    durability: "fsync",
  });
  const { lastIndex } = await log.open();
  const data = encodeEnvelope({
    origin: "9",
    incarnation: 1,
    sequence: 1,
    timeMs: 0,
    commands: [publishCommand("tail")],
  });
  await log.append({ entries: [{ index: lastIndex + 1, term: log.term(lastIndex), kind: 0, data }] });
  await log.close();
  expected = [`${id} first`, `${id.replace("1", "2")} tail`];
});
afterAll(() => removeDirectory(dir));
afterEach(() => void vi.restoreAllMocks());

function survivor(): string {
  const copy = emptyFolder();
  cpSync(`${dir}/2`, copy, { recursive: true });
  return copy;
}

it("jangada recover changes nothing until it is confirmed, and then keeps the whole log", async () => {
  const data = survivor();
  const recover = (more = "") => said(`recover --data-dir ${data} ${more}`);
  writeFileSync(`${data}/reserve`, "room");
  const report = await recover("--dry-run --yes");
  expect(report).toMatch(/last event id: 2-0-.*may be missing.*shut out for good: node 1 at/s);
  await expect(recover()).rejects.toThrow("not confirmed");
  expect(await recover("--dry-run")).toBe(report);
  expect(existsSync(`${data}/reserve`)).toBe(true);
  expect(await recover("--yes")).toContain("--node-id from 3 on");
  expect(existsSync(`${data}/reserve`)).toBe(false);
  await expect(recover("--yes")).rejects.toThrow("needs no recovery");
  expect(await history((await nodeIn(data, flags)).url)).toEqual(expected);
  await expect(recover("--yes")).rejects.toMatchObject({ code: "directory_locked" });
  await expect(said(`recover --data-dir ${data}/typo`)).rejects.toThrow("no node has run");
  expect(existsSync(`${data}/typo`)).toBe(false);
});

it("after an interrupted jangada recover, the node refuses to start until the command is repeated", async () => {
  const data = survivor();
  const { append } = SegmentLog.prototype;
  const { unlink } = nodeDisk;
  const cut = () => Promise.reject(new Error("cut"));
  const cuts = [
    () => vi.spyOn(SegmentLog.prototype, "append").mockImplementation(cut),
    () =>
      vi.spyOn(SegmentLog.prototype, "append").mockImplementation(function (this: SegmentLog, batch) {
        return append.call(this, batch).then(cut);
      }),
    () => vi.spyOn(SegmentLog.prototype, "append").mockImplementationOnce(append).mockImplementationOnce(cut),
    () => vi.spyOn(nodeDisk, "rename").mockImplementation(cut),
    () =>
      vi
        .spyOn(nodeDisk, "unlink")
        .mockImplementation((path) => (path.endsWith("recovering") ? cut() : unlink(path))),
  ];
  for (const arm of cuts) {
    const spy = arm();
    await expect(said(`recover --yes --data-dir ${data}`)).rejects.toThrow("cut");
    spy.mockRestore();
    await expect(nodeIn(data, flags)).rejects.toMatchObject({ code: "directory_unfinished" });
  }
  await said(`recover --yes --data-dir ${data}`);
  expect(await history((await nodeIn(data, flags)).url)).toEqual(expected);
});
