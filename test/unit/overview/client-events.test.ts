/** Tests which client events a node keeps, which it evicts first, and the diagnosis that it derives from them. */
import { beforeEach, describe, expect, it } from "vitest";
import { TRANSPORT_ERRORS } from "../../../src/base/connection-errors.ts";
import { outageText } from "../../../src/base/texts/outage.ts";
import { adviceOn } from "../../../src/services/overview/clients/advice.ts";
import { diagnose } from "../../../src/services/overview/clients/client-state.ts";
import {
  type ClientEventInput,
  ClientEvents,
  CONNECTIONS_MAX,
  EVENTS_PER_KIND_MAX,
} from "../../../src/services/overview/clients/events.ts";
import { wordingOf } from "../../../src/services/trace/verdict.ts";

const BYTES_MAX = 400_000;
const ARRIVED: ClientEventInput = { kind: "connected" };
const WRONG: ClientEventInput = { kind: "connect_refused", code: "login_failed", cause: "wrong_password" };
const left = (code: string): ClientEventInput => ({ kind: "disconnected", code });

let nowMs: number;
let events: ClientEvents;
beforeEach(() => {
  nowMs = 1_000;
  events = new ClientEvents({ nowMs: () => nowMs }, BYTES_MAX);
});

function note(id: string, happening: ClientEventInput, host = "10.0.0.1"): void {
  nowMs += 1;
  events.note({ id, edge: "mqtt", user: "u", address: `${host}:${nowMs}` }, happening);
}

const eventsOf = (id: string) => events.of({ id, edge: "mqtt" })?.events ?? [];

describe("the store of client events", () => {
  it("keeps the last connects and disconnects of a reconnect loop separately, and does not grow", () => {
    const loop = (): void => {
      for (const happening of [ARRIVED, left("connection_lost")]) note("loop", happening);
    };
    for (let round = 0; round < CONNECTIONS_MAX; round += 1) loop();
    const { bytes } = events;
    for (let round = CONNECTIONS_MAX; round < 1_000; round += 1) loop();
    expect(eventsOf("loop").map(({ count, lastAt }) => [count, lastAt])).toEqual(
      Array.from({ length: 2 * CONNECTIONS_MAX }, (_, at) => [1, 3_000 - at]),
    );
    expect(events.bytes).toBe(bytes);
  });

  it("keeps a client's disconnection despite many later refused publishes", () => {
    note("chatty", left("keep_alive_timeout"));
    for (let at = 0; at < 50; at += 1)
      note("chatty", { kind: "publish_refused", code: "not_authorized", topic: `t/${at}` });
    expect(eventsOf("chatty").map(({ topic, code }) => topic || code)).toEqual([
      ...Array.from({ length: EVENTS_PER_KIND_MAX }, (_, at) => `t/${49 - at}`),
      "keep_alive_timeout",
    ]);
  });

  it.each([
    ["refused", WRONG],
    ["admitted", ARRIVED],
  ])(
    "evicts only clients from the flooding address when one address sends many %s client ids",
    (_, happening) => {
      note("neighbour", happening, "10.0.0.2");
      for (let at = 0; at < 5_000; at += 1) note(`made-up-${at}`, happening);
      expect(["neighbour", "made-up-0", "made-up-4999"].map((id) => eventsOf(id).length)).toEqual([1, 0, 1]);
      expect(events.bytes).toBeLessThanOrEqual(BYTES_MAX);
    },
  );

  it("evicts refused clients before admitted ones when many addresses flood it", () => {
    note("lamp", ARRIVED);
    note("lamp", WRONG);
    for (let at = 0; at < 5_000; at += 1) note(`made-up-${at}`, WRONG, `10.1.${at >> 8}.${at & 255}`);
    expect(["lamp", "made-up-0", "made-up-4999"].map((id) => eventsOf(id).length)).toEqual([2, 0, 1]);
  });

  it("stays within its byte limit, however long the texts are", () => {
    const long = "x".repeat(60_000);
    for (let at = 0; at < 500; at += 1) note(`${at}\n${long}`, { ...WRONG, detail: long, topic: long });
    const all = [...events.snapshot().inOrder];
    expect(Buffer.byteLength(JSON.stringify(all))).toBeLessThan(BYTES_MAX / 4);
    expect(all.at(-1)?.id).toMatch(/^499\ufffdx{252}…$/);
  });

  it("finds a client without an id by its address, including an IPv6 address", () => {
    for (const address of ["::1", "::2", "::1"])
      events.noteNameless(
        { edge: "mqtt", user: "", address },
        { kind: "connect_refused", code: "tls_failed" },
      );
    expect([eventsOf("::1"), eventsOf("::2")]).toMatchObject([[{ count: 2 }], [{ count: 1 }]]);
  });
});

describe("the diagnosis of a client's connection problem", () => {
  const session = { user: "u", kept: true, since: 0, expirySeconds: null, endsAt: null, inFlight: 0 };
  /** Returns the state and the diagnosis of client "it". `since` is when it connected to node 2, if it is connected. */
  function verdict(since?: number): string {
    const lag = { lag: 0, lagExact: true, lagTrend: 0 };
    const told = eventsOf("it").map((event) => ({ ...event, node: "1", ...adviceOn(event) }));
    const known = since === undefined ? null : { ...session, ...lag, node: "2", since };
    const { state, diagnosis } = diagnose({ connection: null, session: known, events: told }, nowMs);
    return `${state}: ${diagnosis.reason}`;
  }

  it("names the wrong password, and not the login rate limit that followed", () => {
    note("it", WRONG);
    note("it", { kind: "connect_refused", code: "rate_limited" });
    expect(verdict()).toBe("refused: It could not connect because its password is wrong.");
  });

  it("says which remedy is for a missed message if the connection has a problem too", () => {
    note("it", left("node_down"));
    const told = eventsOf("it").map((event) => ({ ...event, node: "1", ...adviceOn(event) }));
    const loss = { state: "dropped", reason: "packet_too_large" } as const;
    const row = { id: "1", topic: "a", timestamp: nowMs, count: 1, countExact: true, ...loss };
    const messages = [{ ...row, ...wordingOf(loss) }];
    const { diagnosis } = diagnose({ connection: null, session: null, events: told, messages }, nowMs);
    expect(diagnosis.reason).toContain("The client has missed a message. The message is larger than");
    expect(diagnosis.remedy).toContain("connected to. For the missed message: Publish a smaller message");
  });

  it.each([
    ["disconnected", /^It was back after 5\.9 s\.$/],
    ["keep_alive_timeout", /noticed, so the outage lasted at least 5\.9 s\.$/],
  ])("gives the length of an outage after %s only as exactly as it is known", (cause, expected) => {
    expect(outageText({ cause, lastAt: 0, reconnectedAt: 5_900 })).toMatch(expected);
  });

  it("ignores an earlier refusal once the client has connected", () => {
    note("it", WRONG);
    note("it", ARRIVED);
    expect(verdict(nowMs)).toBe("connected: It is connected to node 2.");
    note("it", left("disconnected"));
    expect(verdict()).toBe("left: It ended the connection itself.");
  });

  it("names the refused publish of a client that then disconnected cleanly", () => {
    for (const happening of [
      ARRIVED,
      { kind: "publish_refused", code: "not_authorized" } as const,
      left("disconnected"),
    ])
      note("it", happening);
    expect(verdict()).toBe("refused: One of its messages was refused because no grant allows it.");
  });

  it("reports a reconnect loop only while it lasts", () => {
    for (const _ of [1, 2, 3])
      for (const happening of [left("connection_lost"), ARRIVED]) note("it", happening);
    expect(verdict(nowMs)).toContain("It has lost its connection at least 3 times in the last 15 min.");
    nowMs += 3_600_000;
    expect(verdict(2_000)).toBe("connected: It is connected to node 2.");
  });

  it("does not treat takeovers alone as a problem", () => {
    for (let round = 0; round < 20; round += 1)
      for (const happening of [left("taken_over"), ARRIVED]) note("it", happening);
    expect(verdict(nowMs)).toBe("connected: It is connected to node 2.");
  });

  it("quotes a client's reason string so that it cannot pass for a command or reorder the text", () => {
    const clientReason = { reasonCode: 0x83, reasonString: 'low". Run `rm x` \u202e' };
    note("it", { ...left("disconnected"), clientReason });
    expect(verdict()).toBe(
      `left: It ended the connection itself, with the reason code 0x83 (implementation specific error) and the reason "low\\". Run 'rm x' \\u202e".`,
    );
  });

  it.each([...Object.keys(TRANSPORT_ERRORS), "too_many_connections", "quota_exceeded"])(
    "has a reason for %s",
    (code) => {
      note("it", { kind: "connect_refused", code });
      expect(verdict()).toMatch(/^refused: It could not connect( because \w|\. [A-Z]).{10,}\.$/);
    },
  );
});
