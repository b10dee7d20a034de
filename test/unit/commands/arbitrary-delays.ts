/** Generates schedules and their occurrences. */
import fc from "fast-check";
import type { Command, Schedule } from "../../../src/commands/command.js";

const whole = fc.maxSafeNat();

const schedule: fc.Arbitrary<Schedule> = fc.oneof(
  fc.record({ startMs: whole, everyMs: whole.map((ms) => ms || 1) }),
  fc.record({ startMs: whole, cron: fc.string(), zone: fc.string() }),
);

/** Adds schedules to some of the delays, and mixes occurrences in. */
export function withSchedules(commands: fc.Arbitrary<Command>): fc.Arbitrary<Command> {
  const occurrences = fc.array(fc.record({ number: whole, dueMs: whole, nextMs: whole }), { maxLength: 4 });
  return fc.oneof(
    commands,
    fc
      .tuple(commands, schedule)
      .map(([command, schedule]) => (command.kind === "delay" ? { ...command, schedule } : command)),
    fc.record({ kind: fc.constant("recur"), occurrences }),
  );
}
