/** Tests restarting several nodes at new peer addresses at once, which makes the addresses in their Raft logs outdated. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

const IDS = ["1", "2", "3"];
const SEGMENT_BYTES = 8 * 1024 * 1024;

/** Peer addresses by node id. */
type Addresses = ReadonlyMap<string, string>;

const nodes = new Map<string, TestNode>();
/** The current or last peer address of each node. */
let addresses: Addresses = new Map();

async function moved(ids: readonly string[]): Promise<Addresses> {
  const after = new Map(addresses);
  for (const id of ids) after.set(id, `127.0.0.1:${await freePort()}`);
  return after;
}

/** Starts nodes on their old data directories and waits until they serve. `told` returns a node's --initial-cluster list. */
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
  ["a majority has moved and every node is given the new addresses", IDS, ["2", "3"], "all"],
  ["a majority has moved and each node knows only its own new address", IDS, ["1", "2"], "own"],
  ["one node has moved and another is down", ["1", "2"], ["2"], "own"],
])("a cluster of three agrees on a leader again when %s", async (_what, running, moving, listed) => {
  await stop();
  const [before, after] = [addresses, await moved(moving)];
  addresses = after;
  await start(running, (id) => (listed === "all" ? after : new Map([...before, [id, after.get(id) ?? ""]])));
  // Retry, because an election may happen between two responses.
  await eventually(async () => {
    const leaders = running.map(async (id) => {
      const response = await fetch(`${nodes.get(id)?.url}/cluster`);
      return (await response.json()) as { leaderId: string };
    });
    expect(new Set((await Promise.all(leaders)).map(({ leaderId }) => leaderId)).size).toBe(1);
  });
});
