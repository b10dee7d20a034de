/** What a node says of itself when it starts: founder, newcomer, or a group of one. */
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, describe, expect, test } from "vitest";
import type { Roster } from "../../../cluster/base/types.js";
import type { Origin } from "../../../cluster/node.js";
import { silentLogger } from "../../../src/base/runtime/logger.js";
import { defaultConfig, type ServeConfig } from "../../../src/config/config.js";
import { createPeerSide, type PeerGate, type PeerSide, systemNetwork } from "../../../src/node/peers.js";
import type { JoinTicket } from "../../../src/replica/cluster-control.js";
import type { DataDirectory } from "../../../src/replica/data-directory.js";

const TICKET: JoinTicket = {
  clusterId: "c",
  members: [
    { id: "1", peer: "h1:7001", role: "leader" },
    { id: "4", peer: "127.0.0.1:7004", role: "learner" },
  ],
};
const FOUNDERS = [
  { id: "2", peer: "127.0.0.1:7002" },
  { id: "10", peer: "127.0.0.1:7010" },
  { id: "1", peer: "127.0.0.1:7001" },
];

function sideOf(
  config: Partial<ServeConfig>,
  { ticket = null, hasLog = false }: { ticket?: JoinTicket | null; hasLog?: boolean } = {},
): { side: PeerSide; kept: JoinTicket[] } {
  const kept: JoinTicket[] = [];
  const directory: DataDirectory = {
    nodeId: "1",
    restoredFrom: "",
    root: "/data",
    logDir: "/data/log",
    snapshotDir: "/data/snapshots",
    storeDir: "/data/store",
    tag: "tag",
    incarnation: 1,
    hasLog,
    ticket,
    isCopy: false,
    retentionNote: "",
    keepRetentionNote: async () => undefined,
    warnings: [],
    keepTicket: async (given) => void kept.push(given),
    keepHasRun: async () => undefined,
    keepIsCopy: async () => undefined,
    unlock: async () => undefined,
  };
  const settings = { ...defaultConfig(), ...config };
  const network = (gate: PeerGate) => systemNetwork(settings, gate, silentLogger);
  const noRaft = (): never => {
    throw new Error("no peer connects in these tests");
  };
  return {
    side: createPeerSide({ config: settings, directory, network, logger: silentLogger }, noRaft),
    kept,
  };
}

const rosterOf = ({ founding }: Origin): Roster | undefined => founding?.roster;

describe("a group of one", () => {
  test("without a peer port listens to nobody, and its members have no address", async () => {
    const { side } = sideOf({ nodeId: "5" });
    await side.transport.start();
    expect([side.address(), side.mustListenFirst]).toEqual([null, false]);
    const origin = await side.origin();
    expect([origin.peer, origin.founding?.voters]).toEqual(["", ["5"]]);
    expect(rosterOf(origin)?.members).toEqual({ "5": { peer: "", tag: "tag", wantsVote: true } });
    await side.transport.stop();
  });

  test.each<[string, readonly string[], JoinTicket | null, string | null]>([
    ["is the only voter goes on", ["5"], null, null],
    ["is one of several is told who they are", ["5", "6"], null, "5=h5:1,6=h6:1"],
    ["has joined and heard nothing yet is told so by its ticket", [], TICKET, "1=h1:7001,4=127.0.0.1:7004"],
  ])("without a peer port that %s", (_what, voters, ticket, told) => {
    const { side } = sideOf({ nodeId: "5" }, { ticket });
    const members = Object.fromEntries(
      voters.map((id) => [id, { peer: `h${id}:1`, tag: "", wantsVote: true }]),
    );
    const check = () => side.assertReaches({ voters, roster: { clusterId: "c", members, removed: [] } });
    if (told === null) expect(check).not.toThrow();
    else expect(check).toThrow(`--initial-cluster ${told}, or`);
  });

  test("with a peer port can grow: it says where it is", async () => {
    const { side } = sideOf({ peerHost: "127.0.0.1", peerPort: 7005, nodeId: "5" });
    const { peer, founding } = await side.origin();
    expect([peer, side.mustListenFirst]).toEqual(["127.0.0.1:7005", false]);
    expect(founding?.roster?.members["5"]?.peer).toBe("127.0.0.1:7005");
  });

  test("on a port that the system chooses listens before it can say where", async () => {
    const { side } = sideOf({ peerHost: "127.0.0.1", peerPort: 0 });
    expect(side.mustListenFirst).toBe(true);
    await side.transport.start();
    const { peer } = await side.origin();
    expect(peer).toMatch(/^127\.0\.0\.1:\d+$/);
    expect(peer).toBe(side.address());
    await side.transport.stop();
  });

  test("is told from every other by its directory", async () => {
    const ids = await Promise.all(
      ["1", "2"].map(async (nodeId) => rosterOf(await sideOf({ nodeId }).side.origin())?.clusterId),
    );
    expect(new Set(ids).size).toBe(2);
  });
});

describe("founders", () => {
  test("begin from the very same entry, in whatever order they are written", async () => {
    const [one, two] = await Promise.all([
      sideOf({ nodeId: "1", initialCluster: FOUNDERS }).side.origin(),
      sideOf({ nodeId: "2", initialCluster: [...FOUNDERS].reverse() }).side.origin(),
    ]);
    expect(one.founding).toEqual(two.founding);
    expect(one.founding?.voters).toEqual(["1", "10", "2"]);
    expect([one.peer, two.peer]).toEqual(["127.0.0.1:7001", "127.0.0.1:7002"]);
    expect(rosterOf(one)?.members["10"]).toEqual({ peer: "127.0.0.1:7010", tag: "", wantsVote: true });
  });

  test("of another list are another cluster", async () => {
    const [all, fewer] = await Promise.all([
      sideOf({ nodeId: "1", initialCluster: FOUNDERS }).side.origin(),
      sideOf({ nodeId: "1", initialCluster: FOUNDERS.slice(1) }).side.origin(),
    ]);
    expect(rosterOf(all)?.clusterId).not.toBe(rosterOf(fewer)?.clusterId);
  });

  test("are dialled where they say, wherever they listen", async () => {
    const { side } = sideOf({
      nodeId: "1",
      initialCluster: FOUNDERS,
      peerHost: "127.0.0.1",
      peerPort: 9_999,
      peerAdvertise: "node-1:7001",
    });
    expect((await side.origin()).peer).toBe("node-1:7001");
  });

  test("look for each other where the list says, whatever their logs know", async () => {
    const { side } = sideOf({ nodeId: "1", initialCluster: FOUNDERS }, { hasLog: true });
    expect((await side.origin()).contacts).toEqual(new Map(FOUNDERS.map(({ id, peer }) => [id, peer])));
  });
});

describe("a newcomer", () => {
  const servers: Server[] = [];
  afterEach(() => {
    for (const server of servers.splice(0)) server.close();
  });

  async function cluster(): Promise<{ url: string; asked: () => number }> {
    let asked = 0;
    const server = createServer((request, response) => {
      asked += 1;
      request.resume().on("end", () => {
        response.writeHead(201, { "content-type": "application/json", connection: "close" });
        response.end(JSON.stringify(TICKET));
      });
    });
    servers.push(server);
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, asked: () => asked };
  }

  const joining = (joinUrl: string) => ({ nodeId: "4", joinUrl, peerHost: "127.0.0.1", peerPort: 7004 });
  const contacts = new Map([
    ["1", "h1:7001"],
    ["4", "127.0.0.1:7004"],
  ]);

  test("asks, writes down what it was told before it does anything, and founds nothing", async () => {
    const { url } = await cluster();
    const { side, kept } = sideOf(joining(url));
    expect(await side.origin()).toEqual({ peer: "127.0.0.1:7004", founding: null, contacts });
    expect(kept).toEqual([TICKET]);
  });

  test("asks once in the life of its directory", async () => {
    const { url, asked } = await cluster();
    const { side, kept } = sideOf(joining(url), { ticket: TICKET, hasLog: true });
    expect(await side.origin()).toEqual({ peer: "127.0.0.1:7004", founding: null, contacts });
    expect([asked(), kept]).toEqual([0, []]);
  });

  test.each<[string, Partial<ServeConfig>]>([
    ["no --join", { peerHost: "127.0.0.1", peerPort: 7004 }],
    ["neither --join nor a peer port", {}],
  ])("that is started again with %s belongs where it belonged, and founds nothing", async (_what, config) => {
    const { side } = sideOf({ nodeId: "4", ...config }, { ticket: TICKET });
    const origin = await side.origin();
    expect([origin.founding, origin.contacts]).toEqual([null, contacts]);
  });

  test("that is started again with --initial-cluster founds nothing either, but finds those who have moved", async () => {
    const moved = { id: "1", peer: "h9:7001" };
    const initialCluster = [moved, { id: "4", peer: "127.0.0.1:7004" }];
    const { side } = sideOf({ nodeId: "4", initialCluster }, { ticket: TICKET });
    const origin = await side.origin();
    expect([origin.founding, origin.contacts]).toEqual([null, new Map([...contacts, ["1", moved.peer]])]);
  });

  test("does not bring the data of another group along", async () => {
    const { url, asked } = await cluster();
    const { side } = sideOf(joining(url), { hasLog: true });
    await expect(side.origin()).rejects.toMatchObject({ code: "join_refused" });
    expect(asked()).toBe(0);
  });
});
