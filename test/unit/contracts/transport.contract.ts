/** Defines the tests that every peer transport must pass. They run against the in-memory transport and TCP. */
import { describe, expect, test, vi } from "vitest";
import type { PeerMessage } from "../../../cluster/base/types.ts";
import {
  laneOf,
  type PeerFrame,
  type RaftFrame,
  type Transport,
} from "../../../cluster/transport/transport.ts";
import { RunningClock } from "../../support/running-clock.ts";
import { until } from "../../support/until.ts";

/** Two unstarted transports, "1" and "2", and a way to partition them. */
export interface TransportPair {
  readonly one: Transport;
  readonly two: Transport;
  /** Starts both, each with the other as its peer. */
  start(): Promise<void>;
  /** Frames from "1" to "2" are lost from now on. */
  part(): void;
  /** Stops "2", and returns a new, unstarted instance with the same address and peers. */
  stoppedTwo(): Promise<Transport>;
  close(): Promise<void>;
}

function append(index: number, group = 0, to = "2"): RaftFrame {
  const message: PeerMessage = {
    kind: 3,
    to,
    from: "1",
    term: 1,
    logTerm: 1,
    index,
    entries: [{ term: 1, index, kind: 0, data: new Uint8Array([1, 2, 3]) }],
    commit: index,
    snapshot: null,
    reject: false,
    rejectHint: 0,
    context: "",
  };
  return { kind: "raft", group, message };
}

function heartbeat(): RaftFrame {
  const { message } = append(0);
  return { kind: "raft", group: 0, message: { ...message, kind: 8, entries: [] } };
}

function bulk(call: number, byteLength: number): PeerFrame {
  const bytes = new Uint8Array(byteLength).fill(call);
  return { kind: "response", group: 0, call, isBulk: true, error: null, params: {}, bytes };
}

/** Converts a frame to plain values, so that payloads compare by content whether they are views or copies. */
function plain(frame: PeerFrame): unknown {
  if (frame.kind === "raft") {
    const entries = frame.message.entries.map((entry) => ({ ...entry, data: [...entry.data] }));
    return { ...frame, message: { ...frame.message, entries } };
  }
  if (frame.kind === "proposal") return { ...frame, payload: [...frame.payload] };
  return frame.kind === "response" ? { ...frame, bytes: [...frame.bytes] } : frame;
}

function indexOf(frame: PeerFrame | undefined): number {
  return frame?.kind === "raft" ? frame.message.index : 0;
}

export function describeTransport(name: string, connect: () => Promise<TransportPair>): void {
  describe(`Transport: ${name}`, () => {
    async function started(): Promise<TransportPair & { received: PeerFrame[]; unreachable: string[] }> {
      const pair = await connect();
      const received: PeerFrame[] = [];
      const unreachable: string[] = [];
      pair.two.onFrame((from, frame) => {
        expect(from).toBe("1");
        received.push(frame);
      });
      pair.one.onFrame(() => undefined);
      pair.one.onUnreachable((peer) => unreachable.push(peer));
      await pair.start();
      return { ...pair, received, unreachable };
    }

    test("delivers frames intact and in the order they were sent", async () => {
      const pair = await started();
      for (let index = 1; index <= 100; index += 1) pair.one.send("2", append(index, 7));
      await until(() => pair.received.length === 100);
      expect(pair.received.map(indexOf)).toEqual(Array.from({ length: 100 }, (_, i) => i + 1));
      expect(pair.received.map(plain)[0]).toEqual(plain(append(1, 7)));
      await pair.close();
    });

    test("delivers a frame only after the call to send has returned", async () => {
      const pair = await started();
      pair.one.send("2", append(1));
      expect(pair.received).toEqual([]);
      await until(() => pair.received.length === 1);
      await pair.close();
    });

    test("reports an unreachable peer, and keeps delivering to others", async () => {
      const pair = await started();
      pair.one.send("9", append(1, 0, "9"));
      await until(() => pair.unreachable.length > 0);
      expect(pair.unreachable).toContain("9");
      pair.one.send("2", append(2));
      await until(() => pair.received.length === 1);
      await pair.close();
    });

    test("drops frames that are sent over a partitioned link", async () => {
      const pair = await started();
      pair.part();
      pair.one.send("2", append(1));
      await until(() => pair.unreachable.includes("2"));
      expect(pair.received).toEqual([]);
      await pair.close();
    });

    test("delivers no frame after stop", async () => {
      const pair = await started();
      await pair.two.stop();
      pair.one.send("2", append(1));
      await until(() => pair.unreachable.includes("2"));
      expect(pair.received).toEqual([]);
      await pair.close();
    });

    test("delivers every kind of frame intact", async () => {
      const pair = await started();
      const failure = { code: "not_leader", text: "ask another, s'il vous plaît" };
      const frames: PeerFrame[] = [
        { kind: "proposal", group: 1, payload: new Uint8Array([7, 8, 9]) },
        { kind: "request", group: 2, call: 1, method: "read", params: { id: "é", from: 3 }, isBulk: false },
        {
          kind: "response",
          group: 2,
          call: 1,
          isBulk: false,
          error: null,
          params: { to: 2 ** 53 - 1 },
          bytes: new Uint8Array([0, 255]),
        },
        {
          kind: "response",
          group: 0,
          call: 2,
          isBulk: false,
          error: failure,
          params: {},
          bytes: new Uint8Array(0),
        },
        { kind: "proposal", group: 0, payload: new Uint8Array(0) },
      ];
      for (const frame of frames) pair.one.send("2", frame);
      await until(() => pair.received.length === frames.length);
      const byLane = (sent: readonly PeerFrame[]) =>
        (["control", "entries"] as const).map((lane) =>
          sent.filter((frame) => laneOf(frame) === lane).map(plain),
        );
      expect(byLane(pair.received)).toEqual(byLane(frames));
      await pair.close();
    });

    test("sends a small request on a separate connection from large proposals", async () => {
      const pair = await started();
      const small = {
        kind: "request",
        group: 0,
        call: 1,
        method: "read",
        params: {},
        isBulk: false,
      } as const;
      for (let i = 0; i < 24; i += 1)
        pair.one.send("2", { kind: "proposal", group: 0, payload: new Uint8Array(1024 * 1024) });
      expect(laneOf(small)).not.toBe(laneOf({ kind: "proposal", group: 0, payload: new Uint8Array(0) }));
      pair.one.send("2", small);
      await until(() => pair.received.some(({ kind }) => kind === "request"));
      await pair.close();
    });

    test("delivers large frames intact, without holding up a heartbeat", async () => {
      const pair = await started();
      for (let call = 1; call <= 24; call += 1) pair.one.send("2", bulk(call, 1024 * 1024));
      const late = vi.fn();
      const cancel = new RunningClock().after(1_000, late);
      pair.one.send("2", heartbeat());
      await until(() => pair.received.some(({ kind }) => kind === "raft"));
      cancel();
      expect(late).not.toHaveBeenCalled();
      await until(() => pair.received.length === 25);
      const responses = pair.received.filter((frame) => frame.kind === "response");
      expect(responses.map(({ call }) => call)).toEqual(Array.from({ length: 24 }, (_, i) => i + 1));
      expect(responses.every(({ call, bytes }) => Buffer.alloc(1024 * 1024, call).equals(bytes))).toBe(true);
      expect(pair.unreachable).toEqual([]);
      await pair.close();
    });

    test("reports which peers are alive", async () => {
      const pair = await started();
      await until(() => [...pair.one.peers(), ...pair.two.peers()].every(({ isAlive }) => isAlive));
      expect(pair.one.peers().map(({ id }) => id)).toEqual(["2"]);
      await pair.two.stop();
      await until(() => pair.one.peers().every(({ isAlive }) => !isAlive));
      await pair.close();
    });

    test("reaches a peer again after it restarts", async () => {
      const pair = await started();
      pair.one.send("2", append(1));
      await until(() => pair.received.length === 1);
      const two = await pair.stoppedTwo();
      pair.one.send("2", append(2));
      await until(() => pair.unreachable.includes("2"));
      const received: PeerFrame[] = [];
      two.onFrame((_from, frame) => received.push(frame));
      two.onUnreachable(() => undefined);
      await two.start();
      let index = 3;
      await until(() => {
        pair.one.send("2", append(index++));
        return received.length > 0;
      });
      expect(received.map(indexOf)[0]).toBeGreaterThanOrEqual(3);
      expect(pair.received).toHaveLength(1);
      await two.stop();
      await pair.close();
    });

    test("stops sending to a removed peer, and reaches it again once it is added back", async () => {
      const pair = await started();
      const addresses = new Map(pair.one.peers().map(({ id, addresses: all }) => [id, all]));
      pair.one.send("2", append(1));
      await until(() => pair.received.length === 1);
      pair.one.setPeers(new Map());
      expect(pair.one.peers()).toEqual([]);
      pair.one.send("2", append(2));
      await until(() => pair.unreachable.includes("2"));
      pair.one.setPeers(addresses);
      pair.one.send("2", append(3));
      await until(() => pair.received.length === 2);
      expect(pair.received.map(indexOf)).toEqual([1, 3]);
      await pair.close();
    });
  });
}
