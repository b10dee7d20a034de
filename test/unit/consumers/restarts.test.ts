/** Applies random consumer commands, and checks that restarting the state machine from its stored records changes no result. */
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { ACK_OUTCOMES, type Command } from "../../../src/state-machine/command.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import { change, deny, grant, loginOf, revoke, undeny, user } from "../access/changes.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { answer, chance, LETTER, put, started } from "./script.ts";

function nextCommand(machine: Machine, { below, of }: ReturnType<typeof chance>): Command {
  const name = of(["one", "two"]);
  const present = machine.consumers.byName(name);
  const dice = below(100);
  if (present === undefined || dice < 4) {
    const settings = {
      order: of(["none", "topic"] as const),
      user: of(["", "", "ann"]),
      maxOpen: 1 + below(5),
      ackWaitMs: 1 + below(3_000),
      destination: of(["", "", "", "somewhere"]),
    };
    const more = { seek: of([null, null, null, 0]), isPaused: below(8) === 0, redrives: below(2) === 0 };
    return put(machine, name, settings, more);
  }
  const { number: consumer, revision, open, dying, redrive, backlog } = present;
  const range = redrive ?? backlog;
  if (dice < 5) return { kind: "delete-consumer", consumer };
  if (dice < 8) return change(of([grant, revoke])("ann", "read", of(["jobs/a", "jobs/#"])));
  if (dice < 11) return change(of([deny, undeny])(of(["ann", "bob"]), "read", of(["jobs/a", "jobs/b"])));
  if (dice < 14) return { kind: "claim-push", consumer };
  if (dice < 32) {
    const actor = below(2) === 0 && {
      actor: { revision: machine.access.revision, identity: loginOf("bob") },
    };
    return { kind: "pull", consumer, pull: below(4), max: below(4), waitMs: of([0, 2_000]), ...actor };
  }
  if (dice < 60 && open.size > 0) {
    const ack = answer(of([...open]), of(ACK_OUTCOMES));
    return {
      kind: "ack",
      consumer,
      acks: [ack.outcome === "retry" ? { ...ack, afterMs: of([null, 0, 9]) } : ack],
    };
  }
  if (dice < 70 && dying.size > 0)
    return { kind: "bury", consumer, job: of([...dying]).number, letter: of([LETTER, LETTER, null]) };
  if (dice < 85 && range !== null) {
    const { after } = range;
    const through = Math.min(range.through, after + 1 + below(20));
    const jobs = [{ position: through, topicId: 1, lane: 1 + below(3), bytes: below(9) }];
    return {
      kind: "fill",
      consumer,
      revision,
      isRedrive: redrive !== null,
      after,
      through,
      trimmedThrough: 0,
      jobs,
    };
  }
  return publish(`jobs/${of(["a", "b", "c"])}`);
}

it.each([1, 2, 3, 4, 5, 6, 7, 8])("random restarts change no consumer result or state (seed %i)", (seed) => {
  const random = chance(seed);
  const [steady, restarted] = [started({ jobsMax: 12 }), started({ jobsMax: 12 })];
  for (const driver of [steady, restarted])
    driver.apply(change(user("root", "@admins"), user("ann"), user("bob"), grant("bob", "read", "#")));
  let leased = 0;
  for (let step = 0; step < 600; step += 1) {
    const node = random.of(["1", "1", "1", "2"]);
    const commands = Array.from({ length: 1 + random.below(3) }, () => nextCommand(steady.machine, random));
    steady.timeMs += random.below(400);
    restarted.timeMs = steady.timeMs;
    const applied = steady.applyFrom(node, ...commands);
    const fromLog = decodeEnvelope(encodeEnvelope(envelopeOf(...commands))).commands;
    const again = restarted.applyFrom(node, ...fromLog);
    const decisions = ({ results, effects }: typeof applied) => [
      results,
      effects.filter(({ kind }) => kind !== "append"),
    ];
    expect(decisions(again)).toEqual(decisions(applied));
    leased += applied.effects.filter(({ kind }) => kind === "leased").length;
    if (random.below(3) === 0) restarted.checkpoint();
    if (random.below(4) !== 0) continue;
    restarted.checkpoint();
    restarted.restart();
    expect(restarted.machine.stateHash()).toBe(steady.machine.stateHash());
    expect(restarted.machine.size.memoryBytes).toBe(steady.machine.size.memoryBytes);
  }
  expect(leased).toBeGreaterThan(0);
});
