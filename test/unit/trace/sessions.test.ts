/** Tests what a trace derives from sessions and shared subscriptions, and the limits on what it records. */

import { describe, expect, it, vi } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { traceShared } from "../../../src/services/trace/shared-trace.ts";
import { deliveriesTo } from "../../../src/services/trace/trace.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { dropAt, gapBetween } from "../../../src/state-machine/drops.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { Sessions } from "../../../src/state-machine/sessions/sessions.ts";
import {
  close,
  open,
  optionsOf,
  progress,
  subscribe,
  TICK,
  unsubscribe,
} from "../state-machine/session-script.ts";
import { brief, Stage } from "./stage.ts";

/** Returns a state in which the client "d" has session 1, and is subscribed to the topic "a". */
function subscribed(clusterVersion?: number): Stage {
  const stage = new Stage(clusterVersion);
  stage.apply(open("d"), subscribe(1, 1, { filter: "a" }));
  return stage;
}

const publishMany = (stage: Stage, count: number): StoredMessage[] =>
  Array.from({ length: count }, () => stage.publish("a"));

describe("a trace to a persistent session", () => {
  it("follows acknowledgements that are cumulative, out of order, or a PUBREC", async () => {
    const stage = subscribed();
    const messages = publishMany(stage, 4);
    stage.apply(progress(1, 1, { through: 1, done: [3], received: [4] }));
    const expected = ["acknowledged", "pending unacknowledged", "acknowledged", "acknowledged"];
    expect(await stage.trace("d", ...messages)).toEqual(expected);
    const exchange = {
      source: 0,
      position: 2,
      packetId: 9,
      qos: 1,
      subscriptionId: 0,
      received: false,
    } as const;
    stage.apply(progress(1, 1, { inflight: { through: 4, exchanges: [exchange] } }));
    expect(await stage.trace("d", ...messages)).toEqual(expected);
    expect(stage.machine.sessions.byClientId("d")?.drops).toEqual([]);
  });

  it("reports recorded drops, and unknown if the message may have arrived", async () => {
    const stage = subscribed();
    const messages = publishMany(stage, 4);
    const drops = [dropAt(1, "expired", true, 5), dropAt(2, "expired", false, 5), gapBetween(2, 3, 5)];
    stage.apply(progress(1, 1, { through: 4, drops }), progress(1, 1, { through: 4, drops }));
    expect(await stage.trace("d", ...messages)).toEqual([
      "dropped expired",
      "unknown expired",
      "unknown removed",
      "acknowledged",
    ]);
    expect(stage.machine.sessions.byClientId("d")?.drops).toEqual(drops);
  });

  it("says unknown, never acknowledged, for drops that no longer fit into the list", async () => {
    const stage = subscribed();
    const messages = publishMany(stage, 41);
    for (let position = 2; position <= 41; position += 1)
      stage.apply(
        progress(1, 1, { through: position, drops: [dropAt(position, "packet_too_large", true, 5)] }),
      );
    expect(await stage.trace("d", ...messages)).toEqual([
      "acknowledged",
      ...Array(25).fill("unknown aged_out"),
      ...Array(15).fill("dropped packet_too_large"),
    ]);
  });

  it("says unknown for a message that it passed before the upgrade", async () => {
    const stage = subscribed(9);
    const [passed, waiting] = publishMany(stage, 2) as [StoredMessage, StoredMessage];
    stage.apply(progress(1, 1, { through: 1 }), open("gone"), subscribe(2, 1, { filter: "a" }));
    stage.apply(
      open("gone", { cleanStart: true, expirySeconds: 0 }),
      subscribe(1, 1, { filter: "$share", share: "s" }),
    );
    stage.apply({ kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION });
    expect(await stage.trace("d", passed, waiting)).toEqual([
      "unknown not_recorded",
      "pending unacknowledged",
    ]);
    const later = stage.publish("a");
    stage.apply(progress(1, 1, { through: 3 }));
    expect(await stage.trace("d", passed, waiting, later)).toEqual([
      "unknown not_recorded",
      "unknown not_recorded",
      "acknowledged",
    ]);
  });

  it("says dropped for an expired message while the client is still offline, unless it may have been sent", async () => {
    const stage = subscribed();
    const expiring = { expiresAtMs: stage.timeMs + 1_000 };
    const messages = [stage.publish("a", expiring), stage.publish("a", expiring), stage.publish("a")];
    stage.apply(close(1, 1, { sentThrough: 1 }));
    expect(await stage.trace("d", ...messages)).toEqual(Array(3).fill("pending offline"));
    stage.timeMs += 5_000;
    expect(await stage.trace("d", ...messages)).toEqual([
      "unknown expired",
      "dropped expired",
      "pending offline",
    ]);
  });

  it("says pending for an expired QoS 2 message that is in flight, because it will be resent", async () => {
    const stage = subscribed();
    const message = stage.publish("a", { qos: 2, expiresAtMs: stage.timeMs + 1_000 });
    const exchange = {
      source: 0,
      position: 1,
      packetId: 1,
      qos: 2,
      subscriptionId: 0,
      received: false,
    } as const;
    stage.apply(
      progress(1, 1, { inflight: { through: 1, exchanges: [exchange] } }),
      close(1, 1, { sentThrough: 1 }),
    );
    stage.timeMs += 5_000;
    expect(await stage.trace("d", message)).toEqual(["pending offline"]);
  });

  it("dates an expired message at its expiry, both before and after the client has reconnected", async () => {
    const stage = subscribed();
    stage.apply(close(1, 1));
    const message = stage.publish("a", { expiresAtMs: stage.timeMs + 1_000 });
    const expected = [{ verdict: { state: "dropped", reason: "expired", atMs: message.expiresAtMs } }];
    stage.timeMs += 60_000;
    expect(await deliveriesTo(stage.source, message, "d")).toMatchObject(expected);
    stage.apply(open("d"), progress(1, 2, { through: 1, drops: [dropAt(1, "expired", true, stage.timeMs)] }));
    expect(await deliveriesTo(stage.source, message, "d")).toMatchObject(expected);
  });

  it("says why no subscription applied, and unknown after one was removed", async () => {
    const stage = subscribed();
    const early = stage.publish("b");
    stage.apply(subscribe(1, 1, { filter: "b", noLocal: true }));
    const messages = [early, stage.publish("b", {}, 1), stage.publish("c"), stage.publish("a", { qos: 0 })];
    expect(await stage.trace("d", ...messages)).toEqual([
      "not_subscribed subscribed_later",
      "not_subscribed no_local",
      "not_subscribed no_subscription",
      "unknown qos0_publish",
    ]);
    const [cancelled, kept] = [stage.publish("b"), stage.publish("a")];
    stage.apply(unsubscribe(1, 1, "b"), progress(1, 1, { through: kept.position }));
    expect(await stage.trace("d", cancelled, kept)).toEqual(["unknown subscription_changed", "acknowledged"]);
  });

  it("does not claim a loss if a later SUBSCRIBE may have delivered the message as retained or as history", async () => {
    const stage = subscribed();
    const [retained, stored] = [stage.publish("b", { retain: true }), stage.publish("c")];
    stage.apply(subscribe(1, 1, { filter: "b" }));
    stage.apply(subscribe(1, 1, { filter: "c" }));
    expect(await stage.trace("d", retained, stored)).toEqual([
      "unknown retained",
      "not_subscribed subscribed_later",
    ]);
    const subscriptions = [optionsOf({ filter: "+" })];
    stage.apply({ kind: "subscribe", session: 1, epoch: 1, subscriptions, historyAfter: 0 });
    expect(await stage.trace("d", stored)).toEqual(["unknown subscription_changed"]);
  });

  it("says unknown for a topic that the client gets, or got, through a shared subscription", async () => {
    const stage = subscribed();
    stage.apply(subscribe(1, 1, { filter: "b", share: "s" }));
    const message = stage.publish("b");
    expect(await stage.trace("d", message)).toEqual(["unknown shared_subscription"]);
    stage.apply({ kind: "unsubscribe", session: 1, epoch: 1, filters: [{ filter: "b", share: "s" }] });
    expect(await stage.trace("d", message)).toEqual(["unknown subscription_changed"]);
  });

  it("looks up one session by its id, however many there are", async () => {
    const stage = subscribed();
    stage.apply(...Array.from({ length: 1_000 }, (_, at) => open(`other-${at}`)));
    const message = stage.publish("a");
    const scans = (["all", "page"] as const).map((method) => vi.spyOn(Sessions.prototype, method));
    expect(await deliveriesTo(stage.source, message, "d")).toHaveLength(1);
    for (const scan of scans) {
      expect(scan).not.toHaveBeenCalled();
      scan.mockRestore();
    }
  });
});

describe("a trace to a client whose session has ended", () => {
  it("tells the acknowledged, the possibly sent, the backlog and the later messages apart", async () => {
    const stage = subscribed();
    const messages = publishMany(stage, 3);
    stage.apply(progress(1, 1, { through: 1 }), close(1, 1, { sentThrough: 2, expirySeconds: 1 }));
    stage.timeMs += 2_000;
    stage.apply(TICK);
    messages.push(stage.publish("a"));
    // Nothing is remembered of this clean session, which may have received the next message.
    stage.apply(open("d", { cleanStart: true, expirySeconds: 0 }));
    messages.push(stage.publish("a"));
    stage.apply(close(2, 1), open("d"));
    expect(await stage.trace("d", ...messages)).toEqual([
      "acknowledged",
      "unknown session_expired",
      "dropped session_expired",
      "not_subscribed session_expired",
      "unknown no_session",
    ]);
  });

  it("says unknown for a retained message that only a later session subscribed to", async () => {
    const stage = subscribed();
    const message = stage.publish("b", { retain: true });
    expect(await stage.trace("d", message)).toEqual(["not_subscribed no_subscription"]);
    stage.apply(open("d", { cleanStart: true }), subscribe(2, 1, { filter: "b" }));
    expect(await stage.trace("d", message)).toEqual(["unknown no_subscription"]);
  });

  it("says unknown for the backlog of a connection that a clean start took over", async () => {
    const stage = subscribed();
    const message = stage.publish("a");
    stage.apply(open("d", { cleanStart: true }));
    expect(await stage.trace("d", message)).toEqual(["unknown clean_start"]);
  });

  it("remembers only a client's last few sessions, and only the sessions that ended last", () => {
    const stage = new Stage();
    let number = 0;
    const comeAndGo = (clientId: string) => {
      number += 1;
      const remove = { kind: "displace-session", clientId, forget: true } as const;
      return [open(clientId), subscribe(number, 1, { filter: "a" }), remove];
    };
    stage.apply(...Array.from({ length: 9 }, () => comeAndGo("d")).flat());
    expect(stage.machine.discardedSessions.of("d").map(({ session }) => session.number)).toEqual([
      6, 7, 8, 9,
    ]);
    stage.apply(
      ...Array.from({ length: limits.discardedSessionsMax - 1 }, (_, at) => comeAndGo(`o${at}`)).flat(),
    );
    stage.reload();
    expect(stage.machine.discardedSessions.of("d")).toMatchObject([
      { reason: "session_removed", session: { number: 9 } },
    ]);
  });

  it("forgets an ended session after 30 days, with the same result whether or not the node restarts", () => {
    const [running, restarted] = [subscribed(), subscribed()];
    for (const stage of [running, restarted]) {
      stage.apply({ kind: "displace-session", clientId: "d", forget: true });
      stage.timeMs += limits.discardedSessionAgeMs - 1000;
      stage.apply({ kind: "tick" });
      expect(stage.machine.discardedSessions.of("d")).toHaveLength(1);
      stage.timeMs += 1000;
      stage.apply({ kind: "tick" });
      expect(stage.machine.discardedSessions.of("d")).toEqual([]);
      if (stage === restarted) stage.reload();
      stage.apply(open("e"), subscribe(2, 1, { filter: "a" }));
      stage.apply({ kind: "displace-session", clientId: "e", forget: true });
      expect(stage.machine.discardedSessions.of("e")).toHaveLength(1);
    }
    expect(running.machine.stateHash()).toBe(restarted.machine.stateHash());
  });
});

it("a trace to a shared subscription follows a message through its backlog and its subscribers", () => {
  const stage = new Stage(11, { sharedBacklogMax: 3 });
  const before = stage.publish("a");
  stage.apply(open("w"), subscribe(1, 1, { filter: "a", share: "s" }));
  const messages = [before, ...publishMany(stage, 5)];
  const trace = (): string[] => {
    stage.reload();
    const [group] = stage.machine.shares.byNumber.values();
    return messages.map((message) => brief(traceShared(stage.source, message, group!)));
  };
  const [, , ...waiting] = trace();
  expect(trace().slice(0, 2)).toEqual(["unknown subscription_changed", "pending unacknowledged"]);
  expect(waiting).toEqual(["dropped backlog_full", "pending queued", "pending queued", "pending queued"]);
  const source = [...stage.machine.shares.byNumber.keys()][0]!;
  stage.apply(progress(1, 1, { source, done: [2] }));
  stage.apply(progress(1, 1, { source, done: [4], drops: [dropAt(4, "expired", true, 5)] }));
  // Message 5 returns to the backlog with the disconnect, so the first connection may have received it.
  stage.apply(close(1, 1));
  stage.apply(open("w"));
  stage.apply(progress(1, 2, { source, done: [5], drops: [dropAt(5, "expired", true, 5)] }));
  expect(trace().slice(1)).toEqual([
    "acknowledged",
    "dropped backlog_full",
    "dropped expired",
    "unknown expired",
    "pending unacknowledged",
  ]);
});
