/** Tests sessions and their connections, by clause of the MQTT standard: the result of a CONNECT, and the state after a disconnect. */

import { describe, expect, it } from "vitest";
import { SESSION_NEVER_EXPIRES } from "../../../src/state-machine/command.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import { sessionCounts } from "../../support/counts.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver, START_MS } from "./driver.ts";
import { close, open, progress, subscribe, TICK, unsubscribe, willOf } from "./session-script.ts";

const DONE = { kind: "done" };
const DISPLACED = { kind: "failed", code: "session_displaced" };
const opened = (session: number, epoch: number, present: boolean): object => ({
  kind: "opened",
  session,
  epoch,
  present,
});

/** The displaced connections, as "session/epoch node reason". */
function displaced({ effects }: Applied): string[] {
  return effects.flatMap((it) =>
    it.kind === "session-displaced" ? [`${it.session}/${it.epoch} ${it.owner.node} ${it.reason}`] : [],
  );
}

describe("Session Present and Clean Start (MQTT 5.0, 3.1.2.4 and 3.2.2.1.1)", () => {
  const KEPT = { expirySeconds: 60 };
  const CLEAN = { cleanStart: true, ...KEPT };
  const SHORT = { expirySeconds: 0 };
  it.each([
    ["an unknown client gets a new session", [], {}, opened(1, 1, false)],
    [
      "MQTT-3.1.2-5: a returning client resumes its session",
      [open("a", KEPT), close(1, 1)],
      KEPT,
      opened(1, 2, true),
    ],
    [
      "MQTT-3.1.2-4: Clean Start creates a new session",
      [open("a", KEPT), close(1, 1)],
      CLEAN,
      opened(2, 1, false),
    ],
    [
      "MQTT-3.1.2-23: a session with expiry 0 ends with its connection",
      [open("a", SHORT), close(1, 1)],
      {},
      opened(2, 1, false),
    ],
    ["a DISCONNECT with expiry 0 ends the session", [open("a"), close(1, 1, SHORT)], {}, opened(2, 1, false)],
    ["3.1.4: a takeover resumes the session", [open("a", KEPT)], {}, opened(1, 2, true)],
    ["a takeover with Clean Start creates a new session", [open("a", KEPT)], CLEAN, opened(2, 1, false)],
    ["a takeover of a session with expiry 0 creates a new one", [open("a", SHORT)], {}, opened(2, 1, false)],
    ["a different client id gets its own session", [open("b"), close(1, 1)], {}, opened(2, 1, false)],
    [
      "a session that was resumed with expiry 0 ends at the next takeover",
      [open("a"), close(1, 1), open("a", SHORT)],
      {},
      opened(2, 1, false),
    ],
  ])("%s", (_, before, changes, expected) => {
    const driver = new Driver();
    for (const command of before) driver.apply(command);
    expect(driver.result(open("a", changes))).toEqual(expected);
    expect(driver.machine.sessions.byClientId("a")).toMatchObject({
      owner: { node: "1", incarnation: 1 },
      endsAtMs: 0,
      sinceMs: START_MS,
    });
  });

  it("subscriptions survive a reconnect, but not a Clean Start", () => {
    const driver = new Driver();
    driver.apply(open("a"), subscribe(1, 1, { filter: "t" }), close(1, 1));
    driver.apply(open("a"));
    expect(driver.machine.sessions.byNumber(1)?.subscriptions).toHaveLength(1);
    driver.apply(open("a", { cleanStart: true }));
    expect(driver.machine.sessions.byNumber(1)).toBeUndefined();
    expect(driver.machine.sessions.byNumber(2)?.subscriptions).toHaveLength(0);
  });

  it("a session is persistent if its first connection has an expiry above 0", () => {
    const driver = new Driver();
    driver.apply(open("a", { expirySeconds: 1 }), open("b", { expirySeconds: 0 }));
    expect(driver.machine.sessions.page(0, 9).map(({ isPersistent }) => isPersistent)).toEqual([true, false]);
    driver.apply(open("a", { expirySeconds: 0 }));
    expect(driver.machine.sessions.byClientId("a")).toMatchObject({
      number: 1,
      isPersistent: true,
      expirySeconds: 0,
    });
  });
});

describe("one connection per client id (MQTT-3.1.4-3)", () => {
  it("a new connection displaces the earlier one, on any node", () => {
    const driver = new Driver();
    driver.apply(open("a"));
    expect(displaced(driver.applyFrom("2", open("a")))).toEqual(["1/1 1 taken_over"]);
    expect(displaced(driver.applyFrom("2", open("a", { cleanStart: true })))).toEqual(["1/2 2 taken_over"]);
    expect(displaced(driver.apply(open("a", { expirySeconds: 0 })))).toEqual(["2/1 2 taken_over"]);
    expect(displaced(driver.apply(open("a")))).toEqual(["2/2 1 taken_over"]);
  });

  it("a connection that has already closed is not displaced", () => {
    const driver = new Driver();
    driver.apply(open("a"), close(1, 1));
    expect(displaced(driver.apply(open("a")))).toEqual([]);
  });

  it.each([
    ["close", close(1, 1), DISPLACED],
    ["subscribe", subscribe(1, 1, { filter: "t" }), DISPLACED],
    ["unsubscribe", unsubscribe(1, 1, "t"), DISPLACED],
    ["release", { kind: "release", session: 1, epoch: 1, packetId: 1 } as const, DISPLACED],
    ["publish", publishOf("t", "x", { sessionNumber: 1, receipt: { epoch: 1, packetId: 1 } }), DISPLACED],
    ["progress", progress(1, 1, { through: 9, done: [10] }), DONE],
  ])("a %s command from the displaced connection changes nothing", (_, command, expected) => {
    const driver = new Driver();
    driver.apply(open("a"));
    driver.apply(publishOf("t", "x"), open("a"), subscribe(1, 2, { filter: "t" }));
    const before = driver.machine.stateHash();
    expect(driver.result(command)).toEqual(expected);
    driver.apply(TICK);
    const after = new Driver();
    after.apply(open("a"));
    after.apply(publishOf("t", "x"), open("a"), subscribe(1, 2, { filter: "t" }));
    expect(driver.machine.stateHash()).not.toBe(before);
    after.apply(TICK);
    after.apply(TICK);
    expect(driver.machine.stateHash()).toBe(after.machine.stateHash());
  });

  it.each([
    ["subscribe", subscribe(1, 1, { filter: "t" })],
    ["close", close(1, 1)],
    ["release", { kind: "release", session: 1, epoch: 1, packetId: 1 } as const],
  ])("a %s command fails after the connection has closed or the session has ended", (_, command) => {
    const driver = new Driver();
    driver.apply(open("a"), close(1, 1));
    expect(driver.result(command)).toEqual(DISPLACED);
    driver.apply({ kind: "displace-session", clientId: "a", forget: true });
    expect(driver.result(command)).toEqual(DISPLACED);
  });
});

describe("Session Expiry (MQTT 5.0, 3.1.2.11.2)", () => {
  it("begins when the connection ends", () => {
    const driver = new Driver();
    driver.apply(open("a", { expirySeconds: 60 }));
    driver.timeMs += 3_600_000;
    driver.apply(TICK);
    expect(driver.machine.sessions.byClientId("a")?.endsAtMs).toBe(0);
    driver.apply(close(1, 1));
    expect(driver.machine.sessions.byClientId("a")?.endsAtMs).toBe(driver.timeMs + 60_000);
    expect(driver.machine.nextDueMs()).toBe(driver.timeMs + 60_000);
  });

  it.each([
    [59_999, true],
    [60_000, false],
  ])("with an expiry of 60 s, the session is present after %d ms: %s", (passedMs, isThere) => {
    const driver = new Driver();
    driver.apply(open("a", { expirySeconds: 60 }), close(1, 1));
    driver.timeMs += passedMs;
    expect(driver.result(open("a"))).toEqual(opened(isThere ? 1 : 2, isThere ? 2 : 1, isThere));
  });

  it("is applied with any log entry, not only with a timer tick", () => {
    const driver = new Driver();
    driver.apply(open("a", { expirySeconds: 60 }), close(1, 1));
    driver.timeMs += 60_000;
    driver.apply(publishOf("t", "x"));
    expect(driver.machine.sessions.byNumber(1)).toBeUndefined();
    expect([driver.machine.nextDueMs(), driver.machine.sessions.size]).toEqual([0, 0]);
  });

  it("never happens with an interval of 0xFFFFFFFF", () => {
    const driver = new Driver();
    driver.apply(open("a", { expirySeconds: SESSION_NEVER_EXPIRES }), close(1, 1));
    driver.timeMs += 0xffff_ffff * 1000 + 1;
    driver.apply(TICK);
    expect(driver.machine.sessions.byNumber(1)).toMatchObject({ endsAtMs: 0 });
    expect(driver.machine.nextDueMs()).toBe(0);
  });

  it.each([
    ["MQTT-3.14.2-1: DISCONNECT may change it", 60, 120, 120_000],
    ["is unchanged by a DISCONNECT without an interval", 60, null, 60_000],
    ["can be disabled by DISCONNECT", 60, SESSION_NEVER_EXPIRES, 0],
  ])("%s", (_, expirySeconds, changed, expectedMs) => {
    const driver = new Driver();
    driver.apply(open("a", { expirySeconds }), close(1, 1, { expirySeconds: changed }));
    const endsAtMs = expectedMs === 0 ? 0 : START_MS + expectedMs;
    expect(driver.machine.sessions.byNumber(1)).toMatchObject({ endsAtMs });
  });

  it("cannot be raised from 0 by DISCONNECT (MQTT-3.14.2-2)", () => {
    const driver = new Driver();
    driver.apply(open("a", { expirySeconds: 0 }), close(1, 1, { expirySeconds: 60 }));
    expect(driver.machine.sessions.byNumber(1)).toBeUndefined();
    driver.apply(open("b"), close(2, 1), open("b", { expirySeconds: 0 }), close(2, 2, { expirySeconds: 9 }));
    expect(driver.machine.sessions.byNumber(2)).toBeUndefined();
  });

  it("of many sessions is spread over several log entries, but no client can resume an expired session meanwhile", () => {
    const driver = new Driver();
    const count = 5_000;
    for (let i = 0; i < count; i += 1) driver.apply(open(`c${i}`, { expirySeconds: 1 }), close(i + 1, 1));
    driver.timeMs += 1000;
    expect(driver.result(open(`c${count - 1}`))).toEqual(opened(count + 1, 1, false));
    expect(driver.machine.sessions.size).toBe(count - 4_096);
    expect(driver.machine.nextDueMs()).toBe(driver.timeMs);
    driver.apply(TICK);
    expect(driver.machine.sessions.size).toBe(1);
    expect(driver.machine.nextDueMs()).toBe(0);
  });
});

describe("an operator", () => {
  const displace = (forget: boolean) => ({ kind: "displace-session", clientId: "a", forget }) as const;

  it.each([
    ["disconnects a client, which publishes its will and keeps its session", false, ["1/1 1 administrative"]],
    ["deletes a connected client's session, which publishes its will", true, ["1/1 1 administrative"]],
  ])("%s", (_, forget, expected) => {
    const driver = new Driver();
    driver.apply(open("a", { will: willOf("gone") }));
    const applied = driver.apply(displace(forget));
    expect(displaced(applied)).toEqual(expected);
    expect(applied.results).toEqual([DONE]);
    expect(driver.machine.sessions.byNumber(1) === undefined).toBe(forget);
    expect(driver.machine.topics.byName("gone")?.nextOffset).toBe(1);
  });

  it("can delete an offline session, but disconnecting it changes nothing", () => {
    const driver = new Driver();
    driver.apply(open("a"), close(1, 1));
    const before = driver.machine.sessions.byNumber(1);
    expect(driver.apply(displace(false))).toMatchObject({ results: [DONE], effects: [] });
    expect(driver.machine.sessions.byNumber(1)).toEqual(before);
    expect(driver.apply(displace(true))).toMatchObject({ results: [DONE], effects: [] });
    expect(driver.machine.sessions.byNumber(1)).toBeUndefined();
    expect(driver.result(displace(true))).toEqual({ kind: "failed", code: "session_not_found" });
  });
});

describe("session limits", () => {
  it("at the limit on sessions, a new client is rejected without effects, and a known one can reconnect", () => {
    const driver = new Driver({ sessionsMax: 2 });
    driver.apply(open("a"), open("b"));
    const refused = driver.apply(open("c"));
    expect(refused).toMatchObject({ results: [{ code: "too_many_sessions" }], effects: [] });
    expect(driver.result(open("a", { cleanStart: true }))).toEqual(opened(3, 1, false));
    driver.apply(close(2, 1, { expirySeconds: 0 }));
    expect(driver.result(open("c"))).toEqual(opened(4, 1, false));
  });

  it("at the limit on will bytes, a client can always replace its will with a smaller one", () => {
    const driver = new Driver({ willBytesMax: 8 });
    const will = (bytes: number) => ({
      will: willOf("w", { payload: Buffer.alloc(bytes), delaySeconds: 9 }),
    });
    driver.apply(open("a", will(5)));
    expect(driver.result(open("b", will(4)))).toMatchObject({ code: "too_many_sessions" });
    expect(driver.result(open("b", will(3)))).toEqual(opened(2, 1, false));
    expect(driver.result(open("a", will(6)))).toMatchObject({ code: "too_many_sessions" });
    expect(driver.result(open("a", will(4)))).toEqual(opened(1, 2, true));
    driver.apply(close(2, 1));
    driver.checkpoint();
    driver.restart();
    expect(driver.result(open("a", will(8)))).toEqual(opened(1, 3, true));
  });
});

describe("the list of sessions", () => {
  it("is paged in order of session number, and skips ended sessions", () => {
    const driver = new Driver();
    for (let i = 1; i <= 500; i += 1) {
      driver.apply(open(`c${i}`));
      if (i % 3 !== 0) driver.apply({ kind: "displace-session", clientId: `c${i}`, forget: true });
    }
    const listed: number[] = [];
    for (let after = 0, page = driver.machine.sessions.page(0, 7); page.length > 0;) {
      listed.push(...page.map(({ number }) => number));
      after = listed.at(-1)!;
      page = driver.machine.sessions.page(after, 7);
    }
    expect(listed).toEqual(Array.from({ length: 166 }, (_, i) => 3 * (i + 1)));
    expect(driver.machine.sessions.byClientId("c3")?.number).toBe(3);
    expect(sessionCounts(driver.machine)).toMatchObject({ sessions: 166, connected: 166 });
  });
});

describe("the positions recorded when a connection ends", () => {
  it("after a clean disconnect, are those of the newest message and of the last message sent", () => {
    const driver = new Driver();
    driver.apply(publishOf("t", "1"), open("a"), subscribe(1, 1, { filter: "t" }));
    expect(driver.machine.sessions.byNumber(1)).toMatchObject({ openedAt: 1, closedAt: 0, sentThrough: 0 });
    driver.apply(publishOf("t", "2"), publishOf("t", "3"), publishOf("t", "4"));
    driver.apply(close(1, 1, { sentThrough: 3 }));
    expect(driver.machine.sessions.byNumber(1)).toMatchObject({ closedAt: 4, sentThrough: 3, owner: null });
    driver.apply(publishOf("t", "5"), open("a"));
    expect(driver.machine.sessions.byNumber(1)).toMatchObject({ openedAt: 5, closedAt: 4, sentThrough: 3 });
    driver.apply(close(1, 2));
    expect(driver.machine.sessions.byNumber(1)).toMatchObject({ closedAt: 5, sentThrough: 3 });
  });

  it.each([
    ["a takeover", open("a")],
    ["a disconnect by an operator", { kind: "displace-session", clientId: "a", forget: false } as const],
    ["a node failure", { kind: "node-down", node: "1", incarnation: 1 } as const],
  ])("after %s, assume that every message up to the newest was sent", (_, command) => {
    const driver = new Driver();
    driver.apply(open("a"), subscribe(1, 1, { filter: "t" }), publishOf("t", "1"), publishOf("t", "2"));
    driver.apply(command);
    expect(driver.machine.sessions.byNumber(1)).toMatchObject({ closedAt: 2, sentThrough: 2 });
  });
});
