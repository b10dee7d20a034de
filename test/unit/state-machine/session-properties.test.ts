/**
 * Tests sessions with random client actions. A session stores only a cursor, but must get the same messages as it would
 * from a queue of its own. This must hold on every node, and after a restart at any point.
 */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { CommandResult, Effect } from "../../../src/state-machine/effects.ts";
import { Machine, type StateRecord } from "../../../src/state-machine/machine.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import type { Session } from "../../../src/state-machine/sessions/session-view.ts";
import { sessionCounts } from "../../support/counts.ts";
import { keepChanges, recordsOf } from "../../support/kept-records.ts";
import { encodeEnvelope } from "../commands/arbitrary-command.ts";
import { clusterHistory } from "./arbitrary-session.ts";
import { appended } from "./driver.ts";
import { CEILINGS, NaiveMachine } from "./naive-machine.ts";
import { deliveryOf, type NaiveDelivery, type NaiveSession, type NaiveSessions } from "./naive-sessions.ts";

const history = clusterHistory(CEILINGS);

function summary(result: CommandResult): string {
  switch (result.kind) {
    case "failed":
      return result.code;
    case "opened":
      return `opened ${result.session}/${result.epoch}${result.present ? " present" : ""}`;
    case "subscribed":
      return result.subscriptions
        .map(({ existed, refused }) => `${existed ? "again " : ""}${refused ?? "taken"}`)
        .join(", ");
    case "unsubscribed":
      return result.existed.map((existed) => (existed ? "was" : "was not")).join(", ");
    case "published":
      return `${result.firstPosition}+${result.count}@${result.firstOffset}`;
    default:
      return result.kind;
  }
}

function displacedIn(effects: readonly Effect[]): string[] {
  return effects.flatMap((effect) => {
    if (effect.kind !== "session-displaced") return [];
    const { session, epoch, owner, reason } = effect;
    return [`${session}/${epoch} at ${owner.node}.${owner.incarnation}: ${reason}`];
  });
}

/** The pending deliveries, derived from the cursor and the subscriptions as on a node that resumes the session. */
function pendingOf(session: Session, messages: readonly StoredMessage[]): NaiveDelivery[] {
  return messages.flatMap(({ position, topic, qos, retain, sessionNumber }) => {
    if (position <= session.live.through || session.live.done.includes(position)) return [];
    const matching = session.subscriptions.filter(
      ({ filter, since, until, noLocal }) =>
        since < position &&
        position <= until &&
        filterMatches(filter, topic.name) &&
        !(noLocal && sessionNumber === session.number),
    );
    return matching.length === 0 ? [] : [deliveryOf(position, qos, retain, matching)];
  });
}

/** A session in a form that can be compared between the real and the naive machine. */
function plain(session: Session, messages: readonly StoredMessage[]): object {
  const { number, clientId, epoch, owner, expirySeconds, endsAtMs, will, isPersistent, incoming } = session;
  const queue = pendingOf(session, messages);
  const isPending = new Set(queue.map(({ position }) => position));
  return {
    ...{ number, clientId, epoch, owner, expirySeconds, endsAtMs, isPersistent, queue },
    will: will?.topic,
    received: session.live.received.filter((position) => isPending.has(position)),
    passes: session.passes.map(({ source, asOf, subscriptions, gone }) => ({
      ...{ source, asOf, gone },
      filters: subscriptions.map(({ filter }) => filter),
    })),
    incoming: [...incoming].sort(),
  };
}

function plainNaive(sessions: NaiveSessions, session: NaiveSession): object {
  const { number, clientId, epoch, owner, expirySeconds, endsAtMs, will, isPersistent, incoming } = session;
  return {
    ...{ number, clientId, epoch, owner, expirySeconds, endsAtMs, isPersistent, queue: session.queue },
    will: will?.topic,
    received: session.received,
    passes: session.passes.map((pass) => ({
      ...{ source: pass.source, asOf: pass.asOf, gone: sessions.goneOf(pass) },
      filters: pass.filters,
    })),
    incoming: [...incoming].sort(),
  };
}

describe("any history of clients", () => {
  it("gives the same results and deliveries as a model with a queue per session", async () => {
    await fc.assert(
      fc.property(history, (envelopes) => {
        const machine = new Machine(CEILINGS);
        const naive = new NaiveMachine();
        const messages: StoredMessage[] = [];
        envelopes.forEach((envelope, at) => {
          const applied = machine.apply(envelope, at + 1);
          messages.push(...appended(applied));
          const { timeMs, commands, origin, incarnation } = envelope;
          const expected = naive.apply(timeMs, commands, origin, incarnation);
          expect(applied.results.map(summary)).toEqual(expected);
          expect(displacedIn(applied.effects)).toEqual(naive.sessions.takeDisplaced());
          expect(machine.head).toBe(naive.head);
          const sessions = machine.sessions.page(0, 9).map((session) => plain(session, messages));
          expect(sessions).toEqual(naive.sessions.all.map((session) => plainNaive(naive.sessions, session)));
          const up = naive.sessions.nodes.filter(({ isUp }) => isUp);
          expect(machine.nodes.up()).toEqual(
            up.map(({ node, incarnation: start, mqtt }) => ({
              ...{ node, incarnation: start, mqtt },
              sessions: naive.sessions.all.filter(({ owner }) => owner?.node === node).length,
            })),
          );
          expect(sessionCounts(machine)).toMatchObject({
            sessions: naive.sessions.all.length,
            connected: naive.sessions.all.filter(({ owner }) => owner !== null).length,
            subscriptions: naive.sessions.all.reduce((sum, it) => sum + it.subscriptions.length, 0),
          });
        });
      }),
      { numRuns: 250 },
    );
  });

  it("gives the same state after a round trip through the codec, and with restarts at any point", async () => {
    const fates = fc.array(fc.constantFrom("go on", "checkpoint", "restart"));
    await fc.assert(
      fc.property(history, fates, (envelopes, chosen) => {
        const steady = new Machine(CEILINGS);
        const records = new Map<string, Uint8Array>();
        let moved = new Machine(CEILINGS);
        envelopes.forEach((envelope, at) => {
          const sent = decodeEnvelope(encodeEnvelope(envelope));
          const expected = steady.apply(envelope, at + 1);
          expect(JSON.stringify(moved.apply(sent, at + 1))).toEqual(JSON.stringify(expected));
          const fate = chosen[at] ?? "go on";
          if (fate !== "go on") keepChanges(moved, records);
          if (fate === "restart") moved = Machine.load(reversed(records), CEILINGS);
          expect(moved.stateHash()).toBe(steady.stateHash());
          expect(moved.nextDueMs()).toBe(steady.nextDueMs());
          expect(sessionCounts(moved)).toMatchObject(countsOf(steady));
        });
        keepChanges(moved, records);
        const whole = new Map<string, Uint8Array>();
        keepChanges(steady, whole);
        expect([...records].sort()).toEqual([...whole].sort());
      }),
      { numRuns: 150 },
    );
  });
});

/** The session counts, without the counters that reset on a restart. */
function countsOf(machine: Machine): object {
  const { sessions, connected, subscriptions } = sessionCounts(machine);
  return { sessions, connected, subscriptions };
}

/** Reverses the records, because a store does not keep the insertion order. */
function reversed(records: Map<string, Uint8Array>): StateRecord[] {
  return recordsOf(records).reverse();
}
