/** Tests two nodes over real sockets, with broken links and wrong peers. The contract tests cover what all transports share. */

import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { afterEach, describe, expect, test } from "vitest";
import type { Timers } from "../../../../cluster/base/types.ts";
import { timingsFor } from "../../../../cluster/transport/timings.ts";
import type { PeerFrame, RaftFrame } from "../../../../cluster/transport/transport.ts";
import { freePort } from "../../../../load/lib/support.ts";
import { systemClock } from "../../../../src/base/runtime/clock.ts";
import {
  addressOf,
  makePeer,
  pause,
  peerClock,
  startPair,
  type TestPeer,
} from "../../../support/tcp-nodes.ts";
import { until } from "../../../support/until.ts";

const closers: (() => Promise<void>)[] = [];

afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close();
});

async function pairOf(one: TestPeer, two: TestPeer) {
  const { proxy, close } = await startPair(one, two);
  closers.push(close);
  return proxy;
}

function heartbeat(index: number, from = "1", to = "2"): RaftFrame {
  const message = {
    kind: 8,
    to,
    from,
    term: 1,
    logTerm: 0,
    index,
    entries: [],
    commit: 0,
    snapshot: null,
    reject: false,
    rejectHint: 0,
    context: "",
  };
  return { kind: "raft", group: 0, message };
}

function bulk(call: number, byteLength: number): PeerFrame {
  const bytes = new Uint8Array(byteLength);
  return { kind: "response", group: 0, call, isBulk: true, error: null, params: {}, bytes };
}

function proposal(byteLength: number): PeerFrame {
  return { kind: "proposal", group: 0, payload: new Uint8Array(byteLength) };
}

/** Sends heartbeats until one arrives, and returns the elapsed time. */
async function msUntilHeard(one: TestPeer, two: TestPeer): Promise<number> {
  const before = two.received.length;
  const startMs = peerClock.monotonicMs();
  await until(() => {
    one.transport.send("2", heartbeat(1));
    return two.received.length > before;
  });
  return peerClock.monotonicMs() - startMs;
}

describe("two nodes over TCP", () => {
  test("connect in both directions and learn each other's identity", async () => {
    const [one, two] = [makePeer("1"), makePeer("2", { advertise: "two.example:7" })];
    await pairOf(one, two);
    await until(() => one.met.length === 6 && two.met.length === 6);
    const processId = expect.stringMatching(/^\d{15}-/);
    const isTwo = { id: "2", clusterId: "c", tag: "tag-2", address: "two.example:7", processId };
    expect(one.met).toEqual(Array(6).fill(isTwo));
    expect(two.met[0]).toEqual({ id: "1", clusterId: "c", tag: "tag-1", address: addressOf(one), processId });
    expect([...one.refused, ...two.refused, ...one.warnings, ...two.warnings]).toEqual([]);
  });

  test("detect a link that drops everything within 1.5 s, and reconnect within 1.5 s of its recovery", async () => {
    const [one, two] = [makePeer("1"), makePeer("2")];
    const proxy = await pairOf(one, two);
    await msUntilHeard(one, two);
    proxy.set("dropping");
    const cutMs = peerClock.monotonicMs();
    await until(() => one.unreachable.includes("2"));
    expect(peerClock.monotonicMs() - cutMs).toBeLessThan(1_500);
    // Wait long enough for dials that connect but then receive nothing.
    await pause(700);
    expect(two.received.length).toBeGreaterThan(0);
    proxy.set("open");
    expect(await msUntilHeard(one, two)).toBeLessThan(1_500);
  });

  test("report a lost link once, and not for each queued frame", async () => {
    const timings = { silenceMs: 250, pingMs: 50, tickMs: 25 };
    const [one, two] = [makePeer("1", { timings }), makePeer("2")];
    const proxy = await pairOf(one, two);
    await until(() => one.met.length === 6);
    await msUntilHeard(one, two);
    proxy.set("dropping");
    await until(() => one.unreachable.length >= 3);
    const told = one.unreachable.length;
    expect(told).toBeGreaterThanOrEqual(3);
    expect(told).toBeLessThanOrEqual(6);
    for (let i = 0; i < 1_000; i += 1) one.transport.send("2", heartbeat(i));
    await pause(50);
    expect(one.unreachable.length - told).toBeLessThanOrEqual(1);
    expect(one.hungUp).toEqual([]);
  });

  test("report a hang-up when the peer closes a working link, but not for the failed dials after it", async () => {
    const [one, two] = [makePeer("1", { timings: timingsFor(10_000) }), makePeer("2")];
    await pairOf(one, two);
    await until(() => one.met.length === 6);
    await two.transport.stop();
    await until(() => {
      one.transport.send("2", heartbeat(1));
      return one.hungUp.length >= 3 && one.unreachable.length > 4;
    });
    expect(one.hungUp).toEqual(["2", "2", "2"]);
  });

  test("keep heartbeats on time while bulk data saturates a slow network", async () => {
    const [one, two] = [makePeer("1"), makePeer("2")];
    const proxy = await pairOf(one, two);
    await msUntilHeard(one, two);
    proxy.throttle(2 * 1024 * 1024);
    for (let call = 0; call < 8; call += 1) one.transport.send("2", bulk(call, 512 * 1024));
    const bulkHere = (): number => two.received.filter(({ frame }) => frame.kind === "response").length;
    await until(() => bulkHere() > 0);
    expect(await msUntilHeard(one, two)).toBeLessThan(500);
    expect(bulkHere()).toBeLessThan(8);
    await until(() => bulkHere() === 8);
    expect(one.unreachable).toEqual([]);
    expect(one.warnings).toEqual([]);
  });

  test("drop the frames that exceed a full send queue, report that once, and deliver the rest", async () => {
    const [one, two] = [makePeer("1"), makePeer("2")];
    await pairOf(one, two);
    await msUntilHeard(one, two);
    for (let i = 0; i < 100; i += 1) one.transport.send("2", proposal(1024 * 1024));
    await until(() => one.unreachable.length > 0);
    const here = (): number => two.received.filter(({ frame }) => frame.kind === "proposal").length;
    await until(() => here() >= 63);
    await pause(50);
    expect(here()).toBeLessThan(65);
    expect(one.unreachable).toEqual(["2"]);
    one.transport.send("2", proposal(70 * 1024 * 1024));
    await until(() => one.unreachable.length === 2);
    one.transport.send("2", proposal(1));
    await until(() => here() >= 64);
  });

  test("do not treat a pause of their own process as silence from the peer", async () => {
    const timings = { tickMs: 20, pingMs: 40, silenceMs: 200, acceptedSilenceMs: 200 };
    const [one, two] = [makePeer("1", { timings }), makePeer("2", { timings })];
    await pairOf(one, two);
    await until(() => one.met.length === 6 && two.met.length === 6);
    for (let i = 0; i < 2; i += 1) {
      peerClock.spend(300);
      await pause(60);
    }
    expect([...one.unreachable, ...two.unreachable]).toEqual([]);
    expect(one.transport.peers()[0]?.isAlive).toBe(true);
  });

  test("reconnect each time the peer starts", async () => {
    const one = makePeer("1");
    const port = await freePort();
    one.transport.setPeers(new Map([["2", [`127.0.0.1:${port}`]]]));
    await one.transport.start();
    closers.push(() => one.transport.stop());
    for (let life = 0; life < 3; life += 1) {
      await pause(100);
      const next = makePeer("2", { port });
      await next.transport.start();
      expect(await msUntilHeard(one, next)).toBeLessThan(1_500);
      await next.transport.stop();
    }
  });

  test("find a peer at any of its addresses, also when the list changes", async () => {
    const timings = { refusedMinMs: 20, refusedMaxMs: 50 };
    const [one, two, three] = [makePeer("1", { timings }), makePeer("2"), makePeer("3")];
    await pairOf(one, two);
    await three.transport.start();
    closers.push(() => three.transport.stop());
    const port = Number(addressOf(two).split(":")[1]);
    await msUntilHeard(one, two);
    await two.transport.stop();
    // Another node listens at the first address, and nothing listens at the second.
    one.transport.setPeers(new Map([["2", [addressOf(three), `127.0.0.1:${port}`]]]));
    const moved = makePeer("2");
    await moved.transport.start();
    closers.push(() => moved.transport.stop());
    one.transport.setPeers(new Map([["2", [addressOf(three), `127.0.0.1:${port}`, addressOf(moved)]]]));
    await msUntilHeard(one, moved);
    expect(three.received).toEqual([]);
  });

  test("keep working after a frame that cannot be encoded", async () => {
    const [one, two] = [makePeer("1"), makePeer("2")];
    await pairOf(one, two);
    one.transport.send("2", { ...proposal(1), group: 70_000 });
    await until(() => one.unreachable.includes("2"));
    await msUntilHeard(one, two);
  });
});

/** Wraps the system clock and counts its pending timers. */
function countingTicker(): { readonly ticker: Timers; pending(): number } {
  const timers = new Set<() => void>();
  const ticker: Timers = {
    monotonicMs: () => systemClock.monotonicMs(),
    after(delayMs, task) {
      const stop = systemClock.after(delayMs, () => {
        timers.delete(stop);
        task();
      });
      timers.add(stop);
      return () => timers.delete(stop) && stop();
    },
    every(periodMs, task) {
      const stop = systemClock.every(periodMs, task);
      timers.add(stop);
      return () => timers.delete(stop) && stop();
    },
  };
  return { ticker, pending: () => timers.size };
}

describe("stopping the transport", () => {
  const sockets = (): string[] => process.getActiveResourcesInfo().filter((name) => name.startsWith("TCP"));

  test("leaves no timer or socket, even with dials and sends in progress", async () => {
    await until(() => sockets().length === 0);
    const { ticker, pending } = countingTicker();
    const [one, two] = [makePeer("1", { ticker }), makePeer("2", { ticker })];
    const { close } = await startPair(one, two);
    const silent = createServer((socket) => socket.on("error", () => undefined).resume());
    await once(silent.listen(0, "127.0.0.1"), "listening");
    one.transport.setPeers(
      new Map([
        ["2", [addressOf(two)]],
        ["3", [`127.0.0.1:${await freePort()}`]],
        ["4", [`127.0.0.1:${(silent.address() as AddressInfo).port}`]],
      ]),
    );
    for (let call = 0; call < 20; call += 1) one.transport.send("2", bulk(call, 1024 * 1024));
    await pause(20);
    await close();
    silent.close();
    expect(pending()).toBe(0);
    await until(() => sockets().length === 0);
    const told = one.unreachable.length;
    one.transport.send("2", heartbeat(1));
    await pause(100);
    expect(one.unreachable).toHaveLength(told);
  });

  test("during its start leaves no socket", async () => {
    await until(() => sockets().length === 0);
    const { transport } = makePeer("1");
    const starting = transport.start();
    await transport.stop();
    await starting;
    await until(() => sockets().length === 0);
  });
});

describe("an unexpected peer", () => {
  test("with another secret is refused, and both sides report it", async () => {
    const [one, two] = [makePeer("1", { secret: new Uint8Array(3) }), makePeer("2")];
    await pairOf(one, two);
    await until(() => one.refused.length > 0 && two.refused.length > 0);
    expect(one.refused[0]).toMatchObject({ peer: "2", code: "peer_unauthorized" });
    expect(one.refused[0]?.text).toContain("--cluster-secret-file");
    one.transport.send("2", heartbeat(1));
    await pause(700);
    expect([...one.received, ...two.received, ...one.met, ...two.met]).toEqual([]);
    expect(one.refused.length).toBeLessThan(6);
  });

  test.each(["member_removed", "member_wiped", "member_unknown"] as const)(
    "that the membership refuses receives %s",
    async (code) => {
      const [one, two] = [
        makePeer("1"),
        makePeer("2", { admit: ({ tag }) => (tag === "tag-1" ? code : null) }),
      ];
      await pairOf(one, two);
      await until(() => one.refused.length > 0);
      expect(one.refused[0]).toMatchObject({ peer: "2", code });
      expect(two.warnings).toContain("a node was refused at the peer port");
      expect(two.warnings).toContain(
        "the node at a peer's address is not the expected member; check the peer addresses",
      );
      expect(two.refused).toEqual([]);
    },
  );

  test("of another cluster gets wrong_cluster, and is admitted once its cluster id matches", async () => {
    let clusterId = "other";
    const timings = { refusedMinMs: 50, refusedMaxMs: 200 };
    const one = makePeer("1", { timings, identity: () => ({ clusterId, tag: "tag-1" }) });
    const two = makePeer("2", { timings });
    await pairOf(one, two);
    await until(() => one.refused.length > 0 && two.refused.length > 0);
    expect(one.refused[0]?.code).toBe("wrong_cluster");
    clusterId = "c";
    await msUntilHeard(one, two);
    expect(two.met[0]?.clusterId).toBe("c");
  });

  test("with another node id than the dialled one causes wrong_node_id", async () => {
    const [one, two] = [makePeer("1"), makePeer("2")];
    await pairOf(one, two);
    one.transport.setPeers(new Map([["3", [addressOf(two)]]]));
    await until(() => one.refused.some(({ code }) => code === "wrong_node_id"));
    expect(one.refused[0]?.peer).toBe("3");
  });

  test("that dials a member which has replaced itself finds it unreachable, and is not called wrong", async () => {
    const [one, two] = [makePeer("1"), makePeer("1002")];
    await pairOf(one, two);
    await until(() => one.warnings.length > 0 || one.refused.length > 0);
    expect([one.refused, two.warnings]).toEqual([[], []]);
    expect(one.warnings).toEqual(["a peer cannot be reached; the node keeps trying to connect"]);
  });

  test.each([
    ["forges another sender", heartbeat(2, "3", "2")],
    ["sends a message addressed to another node", heartbeat(2, "1", "9")],
  ])("that %s is disconnected, and its frame is dropped", async (_name, lie) => {
    const [one, two] = [makePeer("1"), makePeer("2")];
    await pairOf(one, two);
    await msUntilHeard(one, two);
    one.transport.send("2", lie);
    await until(() => one.unreachable.includes("2"));
    expect(two.warnings).toEqual([
      "a connection to the peer port sent data that is not the peer protocol, and was closed",
    ]);
    await msUntilHeard(one, two);
    const indexes = two.received.map(({ frame }) => (frame.kind === "raft" ? frame.message.index : 0));
    expect(new Set(indexes)).toEqual(new Set([1]));
  });

  test("that is removed from the peer list is disconnected, and refused when it dials again", async () => {
    const [one, two] = [makePeer("1"), makePeer("2")];
    let isMember = true;
    const three = makePeer("3", { admit: () => (isMember ? null : "member_removed") });
    await pairOf(one, two);
    await three.transport.start();
    closers.push(() => three.transport.stop());
    one.transport.setPeers(new Map([["3", [addressOf(three)]]]));
    three.transport.setPeers(new Map([["1", [addressOf(one)]]]));
    await until(() => three.met.length === 6);
    isMember = false;
    three.transport.setPeers(new Map());
    await until(() => one.refused.some(({ code, peer }) => code === "member_removed" && peer === "3"));
    expect(three.transport.peers()).toEqual([]);
  });

  test("that is not in the peer list can send frames if it is admitted", async () => {
    const [one, two] = [makePeer("1"), makePeer("2")];
    await one.transport.start();
    await two.transport.start();
    closers.push(
      () => one.transport.stop(),
      () => two.transport.stop(),
    );
    one.transport.setPeers(new Map([["2", [addressOf(two)]]]));
    await msUntilHeard(one, two);
    expect(two.transport.peers()).toEqual([]);
    expect(two.received[0]?.from).toBe("1");
  });
});

describe("starting the transport", () => {
  test("fails with peer_port_taken when the port is in use", async () => {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    closers.push(() => new Promise((resolve) => server.close(() => resolve())));
    const bound = server.address();
    const port = typeof bound === "object" && bound !== null ? bound.port : 0;
    const { transport } = makePeer("1", { port });
    await expect(transport.start()).rejects.toMatchObject({ code: "peer_port_taken" });
    await transport.stop();
  });

  test("fails with peer_listen_failed for an address of another machine", async () => {
    const { transport } = makePeer("1", { host: "203.0.113.7" });
    await expect(transport.start()).rejects.toMatchObject({ code: "peer_listen_failed" });
    expect(transport.address).toBeNull();
  });

  test("with an invalid peer address logs a warning and reports the peer as unreachable", async () => {
    const one = makePeer("1");
    one.transport.setPeers(new Map([["2", ["no address"]]]));
    await one.transport.start();
    closers.push(() => one.transport.stop());
    await until(() => one.warnings.length > 0);
    one.transport.send("2", heartbeat(1));
    await until(() => one.unreachable.includes("2"));
  });
});
