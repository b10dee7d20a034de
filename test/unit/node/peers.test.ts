/** Tests how a starting node determines its role: founder, joining node, or single node. */
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, describe, expect, test } from "vitest";
import type { Roster } from "../../../cluster/base/types.ts";
import type { Origin } from "../../../cluster/node.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig, type ServeConfig } from "../../../src/config/config.ts";
import { createPeerSide, type PeerGate, type PeerSide, systemNetwork } from "../../../src/node/peers.ts";
import type { JoinTicket } from "../../../src/replica/cluster-control.ts";
import type { DataDirectory } from "../../../src/replica/directory/data-directory.ts";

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
    sizeNote: "",
    keepSizeNote: async () => undefined,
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
  test("without a peer port does not listen, and records no peer address", async () => {
    const { side } = sideOf({ nodeId: "5" });
    await side.transport.start();
    expect([side.address(), side.mustListenFirst]).toEqual([null, false]);
    const origin = await side.origin();
    expect([origin.peer, origin.founding?.voters]).toEqual(["", ["5"]]);
    expect(rosterOf(origin)?.members).toEqual({ "5": { peer: "", tag: "tag", wantsVote: true } });
    await side.transport.stop();
  });

  test.each<[string, readonly string[], JoinTicket | null, string | null]>([
    ["is the only voter, starts", ["5"], null, null],
    ["is one of several voters, fails and lists them", ["5", "6"], null, "5=h5:1,6=h6:1"],
    [
      "has joined but has no log yet, fails and lists the members from the join",
      [],
      TICKET,
      "1=h1:7001,4=127.0.0.1:7004",
    ],
  ])(
    "checks its membership at startup if it has no peer port: a node that %s",
    (_what, voters, ticket, told) => {
      const { side } = sideOf({ nodeId: "5" }, { ticket });
      const members = Object.fromEntries(
        voters.map((id) => [id, { peer: `h${id}:1`, tag: "", wantsVote: true }]),
      );
      const check = () => side.assertReaches({ voters, roster: { clusterId: "c", members, removed: [] } });
      if (told === null) expect(check).not.toThrow();
      else expect(check).toThrow(`--initial-cluster ${told}, or`);
    },
  );

  test("with a peer port records its address, so that it can grow", async () => {
    const { side } = sideOf({ peerHost: "127.0.0.1", peerPort: 7005, nodeId: "5" });
    const { peer, founding } = await side.origin();
    expect([peer, side.mustListenFirst]).toEqual(["127.0.0.1:7005", false]);
    expect(founding?.roster?.members["5"]?.peer).toBe("127.0.0.1:7005");
  });

  test("with peer port 0 listens first, to learn its address", async () => {
    const { side } = sideOf({ peerHost: "127.0.0.1", peerPort: 0 });
    expect(side.mustListenFirst).toBe(true);
    await side.transport.start();
    const { peer } = await side.origin();
    expect(peer).toMatch(/^127\.0\.0\.1:\d+$/);
    expect(peer).toBe(side.address());
    await side.transport.stop();
  });

  test("gets a cluster id that differs from another node's", async () => {
    const ids = await Promise.all(
      ["1", "2"].map(async (nodeId) => rosterOf(await sideOf({ nodeId }).side.origin())?.clusterId),
    );
    expect(new Set(ids).size).toBe(2);
  });
});

describe("the founding members of a cluster", () => {
  test("create the same first entry, whatever the order of --initial-cluster", async () => {
    const [one, two] = await Promise.all([
      sideOf({ nodeId: "1", initialCluster: FOUNDERS }).side.origin(),
      sideOf({ nodeId: "2", initialCluster: [...FOUNDERS].reverse() }).side.origin(),
    ]);
    expect(one.founding).toEqual(two.founding);
    expect(one.founding?.voters).toEqual(["1", "10", "2"]);
    expect([one.peer, two.peer]).toEqual(["127.0.0.1:7001", "127.0.0.1:7002"]);
    expect(rosterOf(one)?.members["10"]).toEqual({ peer: "127.0.0.1:7010", tag: "", wantsVote: true });
  });

  test("with a different --initial-cluster get a different cluster id", async () => {
    const [all, fewer] = await Promise.all([
      sideOf({ nodeId: "1", initialCluster: FOUNDERS }).side.origin(),
      sideOf({ nodeId: "1", initialCluster: FOUNDERS.slice(1) }).side.origin(),
    ]);
    expect(rosterOf(all)?.clusterId).not.toBe(rosterOf(fewer)?.clusterId);
  });

  test("use their advertised address, and not the one that they listen on", async () => {
    const { side } = sideOf({
      nodeId: "1",
      initialCluster: FOUNDERS,
      peerHost: "127.0.0.1",
      peerPort: 9_999,
      peerAdvertise: "node-1:7001",
    });
    expect((await side.origin()).peer).toBe("node-1:7001");
  });

  test("dial the addresses in --initial-cluster, even when they have a log", async () => {
    const { side } = sideOf({ nodeId: "1", initialCluster: FOUNDERS }, { hasLog: true });
    expect((await side.origin()).contacts).toEqual(new Map(FOUNDERS.map(({ id, peer }) => [id, peer])));
  });
});

describe("a joining node", () => {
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

  test("stores the response to its join request, and does not found a cluster of its own", async () => {
    const { url } = await cluster();
    const { side, kept } = sideOf(joining(url));
    expect(await side.origin()).toEqual({ peer: "127.0.0.1:7004", founding: null, contacts });
    expect(kept).toEqual([TICKET]);
  });

  test("does not repeat the request once its directory has the response", async () => {
    const { url, asked } = await cluster();
    const { side, kept } = sideOf(joining(url), { ticket: TICKET, hasLog: true });
    expect(await side.origin()).toEqual({ peer: "127.0.0.1:7004", founding: null, contacts });
    expect([asked(), kept]).toEqual([0, []]);
  });

  test.each<[string, Partial<ServeConfig>]>([
    ["no --join", { peerHost: "127.0.0.1", peerPort: 7004 }],
    ["neither --join nor a peer port", {}],
  ])("that restarts with %s stays in its cluster, and founds no new one", async (_what, config) => {
    const { side } = sideOf({ nodeId: "4", ...config }, { ticket: TICKET });
    const origin = await side.origin();
    expect([origin.founding, origin.contacts]).toEqual([null, contacts]);
  });

  test("that restarts with --initial-cluster founds no cluster, but uses the new addresses", async () => {
    const moved = { id: "1", peer: "h9:7001" };
    const initialCluster = [moved, { id: "4", peer: "127.0.0.1:7004" }];
    const { side } = sideOf({ nodeId: "4", initialCluster }, { ticket: TICKET });
    const origin = await side.origin();
    expect([origin.founding, origin.contacts]).toEqual([null, new Map([...contacts, ["1", moved.peer]])]);
  });

  test("is refused if its directory already has another cluster's log", async () => {
    const { url, asked } = await cluster();
    const { side } = sideOf(joining(url), { hasLog: true });
    await expect(side.origin()).rejects.toMatchObject({ code: "join_refused" });
    expect(asked()).toBe(0);
  });
});
