/** Tests what a node with `--auto-replace` and no data decides to do, based on its handshakes with peers. */
import { expect, test } from "vitest";
import type { InboundDial, PeerIdentity, ProbeResult } from "../../../cluster/transport/handshake.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig, type ServeConfig } from "../../../src/config/config.ts";
import { EmptyNode } from "../../../src/node/empty-node.ts";
import { Lifecycle } from "../../../src/node/lifecycle.ts";
import { type PeerGate, silentTransport } from "../../../src/node/peers.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { turnOfLoop } from "../../support/memory-group.ts";

const FOUNDERS = { initialCluster: ["1", "2", "3"].map((id) => ({ id, peer: `h${id}:1` })) };
const JOINER = { joinUrl: "http://127.0.0.1:1" };
const REDIAL_MS = 100;

type Handshake = ProbeResult | InboundDial;

const peerOf = (id: string): PeerIdentity => ({ id, clusterId: "c", tag: `t${id}`, address: `h${id}:1` });
const dial = (to: string, toTag: string): InboundDial => ({ peer: peerOf("4"), to, toTag });

function running(id: string, refusal: ProbeResult["refusal"]): ProbeResult {
  return { to: id, address: `h${id}:1`, peer: peerOf(id), refusal };
}

function empty(id: string, state: "new" | "wiped" = "new"): ProbeResult {
  return { ...running(id, "member_unknown"), peer: { ...peerOf(id), empty: state } };
}

/** Starts node 1. The returned function repeats handshakes for a while, and returns the node's decision. */
function start(config: Partial<ServeConfig>, disk = { hasMarker: false }) {
  const clock = new ManualClock();
  let gate: PeerGate;
  let outcome = "waits";
  new EmptyNode({
    config: { ...defaultConfig(), ...config },
    tag: "own",
    marker: {
      path: "/data/disputed",
      exists: disk.hasMarker,
      async create() {
        disk.hasMarker = true;
      },
    },
    redialMs: REDIAL_MS,
    clock,
    lifecycle: new Lifecycle(clock),
    logger: silentLogger,
    network(given) {
      gate = given;
      const address = (): string => "h1:1";
      const join = (): Promise<never> => Promise.reject(Object.assign(new Error(), { code: "join_refused" }));
      return { transport: silentTransport(), address, advertised: address, mustListenFirst: false, join };
    },
  })
    .identify()
    .then(
      (assigned) => assigned?.nodeId ?? "bootstraps",
      ({ code }) => code,
    )
    .then((result) => {
      outcome = result;
    });
  return async (handshakes: readonly Handshake[], forMs = 3 * REDIAL_MS): Promise<string> => {
    for (let ms = 0; ms < forMs; ms += 1) {
      for (const it of handshakes) "toTag" in it ? gate.onDialed?.(it) : gate.onProbed?.(it);
      clock.advance(1);
      await turnOfLoop();
    }
    return outcome;
  };
}

test.each<[string, Partial<ServeConfig>, Handshake[], string]>([
  ["all founders are new", FOUNDERS, [empty("2"), empty("3")], "bootstraps"],
  ["a founder has already started", FOUNDERS, [running("2", null), empty("3"), dial("1", "")], "bootstraps"],
  ["only a majority is new", FOUNDERS, [empty("2")], "waits"],
  ["a founder knows another directory", FOUNDERS, [empty("2"), running("3", "member_wiped")], "waits"],
  ["a founder has lost its data", FOUNDERS, [empty("2"), empty("3", "wiped")], "waits"],
  ["a later member outlives all founders", FOUNDERS, [empty("2"), empty("3"), dial("1", "old")], "waits"],
  ["the leader has added it", FOUNDERS, [dial("1", "old"), dial("1001", "own")], "1001"],
  ["the new id belongs to an earlier directory", FOUNDERS, [dial("1001", "old")], "waits"],
  ["the member is running elsewhere", FOUNDERS, [running("2", "member_exists")], "member_exists"],
  ["an operator has removed it", FOUNDERS, [running("2", "member_removed")], "member_removed"],
  [
    "a member refuses its first id and dials its second without a tag",
    FOUNDERS,
    [running("2", "member_removed"), dial("1001", "")],
    "waits",
  ],
  ["its join is refused", JOINER, [], "join_refused"],
  ["its join is refused and a member dials it", JOINER, [dial("1", "old")], "waits"],
])(
  "a node without data decides whether to found a cluster, wait or fail when %s",
  async (_name, config, handshakes, outcome) => {
    expect(await start(config)(handshakes)).toBe(outcome);
  },
);

test("a node without data does not found a cluster based on an outdated handshake with another empty node", async () => {
  const see = start(FOUNDERS);
  await see([empty("2")]);
  await see([]);
  expect(await see([empty("3")])).toBe("waits");
});

test("a wiped node that restarts before its peers notice the crash waits, instead of failing as a duplicate", async () => {
  const see = start(FOUNDERS);
  await see([running("2", "member_exists")], REDIAL_MS);
  expect(await see([running("2", "member_wiped")])).toBe("waits");
});

test("a founding member remembers across a restart that it has lost its data", async () => {
  const disk = { hasMarker: false };
  await start(FOUNDERS, disk)([dial("1", "old")], 5);
  expect(await start(FOUNDERS, disk)([empty("2"), empty("3")])).toBe("waits");
});
