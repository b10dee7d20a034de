/** Whole nodes that come back at other addresses, several at once: what their logs say of each other is of no use then. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { freePort } from "../../../load/lib/support.js";
import { eventually } from "../../support/eventually.js";
import { startTestNode, type TestNode } from "../../support/test-node.js";

const IDS = ["1", "2", "3"];
const SEGMENT_BYTES = 8 * 1024 * 1024;

/** By id. */
type Addresses = ReadonlyMap<string, string>;

const nodes = new Map<string, TestNode>();
/** Where they are, or were last. */
let addresses: Addresses = new Map();

async function moved(ids: readonly string[]): Promise<Addresses> {
  const after = new Map(addresses);
  for (const id of ids) after.set(id, `127.0.0.1:${await freePort()}`);
  return after;
}

/** Starts nodes in the directories that they had; `told` is the list that one gets. Resolves when all of them serve. */
async function start(ids: readonly string[], told: (id: string) => Addresses): Promise<void> {
  const started = ids.map(async (nodeId) => {
    const dataDir = nodes.get(nodeId)?.dataDir;
    const node = await startTestNode({
      nodeId,
      initialCluster: [...told(nodeId)].map(([id, peer]) => ({ id, peer })),
      logSegmentBytes: SEGMENT_BYTES,
      messageSegmentBytes: SEGMENT_BYTES,
      ...(dataDir === undefined ? {} : { dataDir }),
    });
    nodes.set(nodeId, node);
  });
  await Promise.all(started);
}

const stop = (): Promise<unknown> => Promise.all([...nodes.values()].map((node) => node.stop()));

beforeAll(async () => {
  addresses = await moved(IDS);
  await start(IDS, () => addresses);
});

afterAll(async () => {
  await Promise.all([...nodes.values()].map((node) => node.close()));
});

test.each<[string, readonly string[], readonly string[], "all" | "own"]>([
  ["a majority has moved and every list says where to", IDS, ["2", "3"], "all"],
  ["a majority has moved and each says only where it is itself", IDS, ["1", "2"], "own"],
  ["one has moved and another is down", ["1", "2"], ["2"], "own"],
])("a group of three finds itself again when %s", async (_what, running, moving, listed) => {
  await stop();
  const [before, after] = [addresses, await moved(moving)];
  addresses = after;
  await start(running, (id) => (listed === "all" ? after : new Map([...before, [id, after.get(id) ?? ""]])));
  // An election may fall between two answers.
  await eventually(async () => {
    const leaders = running.map(async (id) => {
      const response = await fetch(`${nodes.get(id)?.url}/cluster`);
      return (await response.json()) as { leaderId: string };
    });
    expect(new Set((await Promise.all(leaders)).map(({ leaderId }) => leaderId)).size).toBe(1);
  });
});
