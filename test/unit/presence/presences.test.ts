/** Tests how a node starts and ends the presence of its connections, using a fake log whose results the test controls. */

import { expect, it, vi } from "vitest";
import { OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import type { ErrorCode } from "../../../src/base/errors.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import type { AccessListener } from "../../../src/replica/broker.ts";
import type { Done } from "../../../src/replica/submitting/batch.ts";
import { PresenceService } from "../../../src/services/presences.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { user } from "../access/changes.ts";

/** With `refusal`, the node rejects every command with that code. */
function setUp(refusal?: ErrorCode) {
  const [clock, state, ended] = [new ManualClock(), new Machine(), vi.fn()];
  const pending: [string, Done][] = [];
  const listeners: AccessListener[] = [];
  const presences = new PresenceService({
    broker: {
      state,
      messages: { retained: () => [] },
      eventId: String,
      nowMs: () => 0,
      submit: ({ kind }, done) =>
        refusal ? done({ kind: "failed", code: refusal }) : void pending.push([kind, done]),
      listenToAccess: (it) => void listeners.push(it),
    },
    autoCreate: true,
    clock,
    logger: silentLogger,
  });
  const hold = presences.hold({
    topic: "p",
    info: null,
    graceMs: 0,
    identity: OPEN_IDENTITY,
    clientId: "",
    ended,
  });
  /** Completes the pending commands, and returns their kinds. */
  const answer = (code?: ErrorCode) =>
    pending.splice(0).map(([kind, done]) => {
      done(code === undefined ? { kind: "done" } : { kind: "failed", code });
      return kind;
    });
  return { presences, hold, answer, clock, access: state.access, listeners, ended };
}

it("the commands that start and end a connection's presence are retried until they are committed", async () => {
  const { hold, answer, clock } = setUp();
  const commands = answer("no_leader");
  expect(await hold.refusal).toBeNull();
  clock.advance(250);
  commands.push(...answer());
  hold.release();
  hold.release();
  commands.push(...answer("overloaded"));
  clock.advance(250);
  expect([...commands, ...answer()]).toEqual([
    "hold-presence",
    "hold-presence",
    "release-presence",
    "release-presence",
  ]);
  expect(clock.nextTimerMs).toBeNull();
});

it("the command that starts a presence is not retried after its connection has closed", () => {
  const { presences, hold, answer, clock } = setUp();
  answer("outcome_unknown");
  hold.release();
  presences.holdAgain();
  clock.advance(250);
  expect(new Set(answer())).toEqual(new Set(["release-presence"]));
});

it("a presence connection that opens and closes while there is no leader leaves no retry timer", () => {
  const { hold, clock } = setUp("no_leader");
  clock.advance(1_000);
  hold.release();
  clock.advance(250);
  expect(clock.nextTimerMs).toBeNull();
});

it("starting a presence reports memory_full to the stream, but does not make the stream wait for a slow commit", async () => {
  const [full, slow] = [setUp(), setUp()];
  full.answer("memory_full");
  slow.clock.advance(500);
  expect([await full.hold.refusal, await slow.hold.refusal]).toEqual(["memory_full", null]);
});

it("a presence ends when its permission is revoked, whether the node or the state machine notices first", () => {
  const [here, there] = [setUp(), setUp()];
  here.answer();
  here.access.advance([user("root")]);
  for (const listener of here.listeners) listener(() => true);
  there.answer("not_authorized");
  for (const { answer, ended, presences } of [here, there])
    expect([answer(), ended.mock.calls.length, presences.size]).toEqual([["release-presence"], 1, 0]);
});
