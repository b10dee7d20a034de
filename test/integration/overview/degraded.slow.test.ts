/** Tests that every member reports hung disks, slow disks and broken links, on real nodes in this process. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, it, onTestFinished, vi } from "vitest";
import { nodeDisk } from "../../../common/node-disk.ts";
import { freePort } from "../../../load/lib/support.ts";
import { TcpProxy } from "../../../load/lib/tcp-proxy.ts";
import { shapes } from "../../../src/services/overview/base/report.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { run } from "../cli/support.ts";

/** The kinds of problem that these tests cause. A busy machine may add others. */
const KINDS = /^(?:no_leader|member_down|disk_hung|link_broken|quorum_at_risk)$/;

/** Returns a map from each node to the delay of its log writes. A test can set `Infinity` to hang the writes until it changes that. */
function delayLogWrites(): Map<TestNode, number> {
  const delays = new Map<TestNode, number>();
  const open = nodeDisk.open.bind(nodeDisk);
  const spy = vi.spyOn(nodeDisk, "open").mockImplementation(async (path, mode) => {
    const file = await open(path, mode);
    if (mode !== "update-durable") return file;
    const write = file.write.bind(file);
    const delayMs = () => [...delays].find(([{ dataDir }]) => path.startsWith(dataDir))?.[1] ?? 0;
    file.write = async (...given) => {
      for (let waitedMs = 0; waitedMs < delayMs(); waitedMs += 50) await sleep(50);
      return write(...given);
    };
    return file;
  });
  onTestFinished(() => spy.mockRestore());
  return delays;
}

/** Starts a cluster that gets a few publishes a second. `blocked` holds the connections to drop, such as "2>3". */
async function startCluster(count: number) {
  const delays = delayLogWrites();
  const blocked = new Set<string>();
  const places = [];
  for (let id = 1; id <= count; id += 1) {
    const peerPort = await freePort();
    const proxy = await TcpProxy.start((_client, first) => {
      const from = /"id":"(\d+)"/.exec(first.toString("latin1"))?.[1];
      return { to: { host: "127.0.0.1", port: peerPort }, isPaused: () => blocked.has(`${from}>${id}`) };
    });
    onTestFinished(() => proxy.close());
    places.push({ id: String(id), peerPort, peer: proxy.authority });
  }
  const initialCluster = places.map(({ id, peer }) => ({ id, peer }));
  const nodes = await Promise.all(
    places.map(({ id, peerPort, peer }) =>
      startTestNode(
        count === 1 ? {} : { nodeId: id, singleNode: false, peerPort, peerAdvertise: peer, initialCluster },
      ),
    ),
  );
  const [first] = nodes as [TestNode];
  const post = (path: string, body: string, headers = {}) =>
    fetch(first.url + path, { method: "POST", body, headers }).then((response) => response.text());
  if (count > 1) await post("/cluster/leader", '{"id":"1"}', { "content-type": "application/json" });
  const publishing = setInterval(() => post("/topics/load/messages", "1").catch(() => undefined), 250);
  onTestFinished(async () => {
    clearInterval(publishing);
    delays.clear();
    await Promise.all(nodes.map((node) => node.close()));
  });
  return { nodes: nodes as [TestNode, TestNode, TestNode], delays, blocked };
}

const overviewAt = async ({ url }: TestNode) =>
  shapes.overview.parse(await (await fetch(`${url}/overview`)).json());

async function diagnosisAt(node: TestNode, kinds = KINDS): Promise<string> {
  const { problems, tolerance } = await overviewAt(node);
  const names = problems
    .filter(({ kind }) => kinds.test(kind))
    .map(({ kind, node, subject }) => [kind, node, subject].filter(Boolean).join(" "));
  return [`tolerates ${tolerance?.failures}`, ...names].join(", ");
}

function allSay(nodes: readonly TestNode[], expected: string, kinds = KINDS): Promise<void> {
  return eventually(async () => {
    expect(await Promise.all(nodes.map((node) => diagnosisAt(node, kinds)))).toEqual(
      nodes.map(() => expected),
    );
  }, 500);
}

async function handovers(nodes: readonly TestNode[]): Promise<number[]> {
  const texts = await Promise.all(nodes.map(async ({ url }) => (await fetch(`${url}/metrics`)).text()));
  return texts.map((text) => Number(/^jangada_raft_slow_disk_handovers_total (\d+)/m.exec(text)?.[1]));
}

it("every member and the doctor command report a follower's hung disk, until the write completes", async () => {
  const { nodes, delays } = await startCluster(3);
  await allSay(nodes, "tolerates 1");
  delays.set(nodes[2], Number.POSITIVE_INFINITY);
  await allSay(nodes, "tolerates 0, disk_hung 3, quorum_at_risk");
  const status = await run(["cluster", "status", "--url", nodes[1].url]);
  expect(String(status.stdout).trimEnd().split("\n").at(-1)).toBe(
    "No more members may fail: 2 of 3 voters can store writes. Writes stop if node 1 or 2 fails. jangada doctor names the cause.",
  );
  for (const { url } of nodes) {
    const { code, stdout } = await run(["doctor", "--url", url]);
    expect([code, String(stdout)]).toEqual([1, expect.stringMatching(/^bad .*The disk of node 3 hangs/m)]);
  }
  delays.clear();
  await allSay(nodes, "tolerates 1");
});

it("a single node with a hung disk is not ready, until the write completes", async () => {
  const { nodes, delays } = await startCluster(1);
  const readiness = async () => {
    const response = await fetch(`${nodes[0].url}/readyz`);
    return `${response.status} ${await response.text()}`;
  };
  delays.set(nodes[0], Number.POSITIVE_INFINITY);
  await eventually(async () => expect(await readiness()).toMatch(/^503 .*disk hangs/), 500);
  await allSay(nodes, "tolerates -1, disk_hung 1, quorum_at_risk");
  delays.clear();
  await eventually(async () => expect(await readiness()).toMatch(/^200/), 100);
});

it.each([
  ["two followers", ["2>3", "3>2"], "2 3"],
  ["two followers, in one direction", ["3>2"], "2 3"],
  ["the leader and a follower", ["1>2", "2>1"], "1 2"],
])(
  "every member reports a broken link between %s, and does not report any member as down",
  async (_, cut, ends) => {
    const { nodes, blocked } = await startCluster(3);
    for (const connection of cut) blocked.add(connection);
    await allSay(nodes, `tolerates 0, link_broken ${ends}, quorum_at_risk`);
    await eventually(async () => {
      const overviews = await Promise.all(nodes.map(overviewAt));
      expect(overviews.flatMap((overview) => overview.nodes.map(({ now }) => now))).not.toContain(null);
    }, 500);
    blocked.clear();
    await allSay(nodes, "tolerates 1");
  },
);

it("a leader with a slow disk is reported, and transfers leadership once", async () => {
  const { nodes, delays } = await startCluster(3);
  delays.set(nodes[0], 400);
  await eventually(
    async () => expect(await diagnosisAt(nodes[1], /disk_slow/)).toContain("disk_slow 1"),
    500,
  );
  await eventually(async () => expect(await handovers(nodes)).toEqual([1, 0, 0]), 500);
  expect(nodes[0].node.role()).toBe("voter");
});
