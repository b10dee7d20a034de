/** Generates recurring publishes (schedules), and the commands that fire them, for property tests. */
import * as fc from "fast-check";
import type { Command, Schedule } from "../../../src/state-machine/command.ts";

const whole = fc.maxSafeNat();

const schedule: fc.Arbitrary<Schedule> = fc.oneof(
  fc.record({ startMs: whole, everyMs: whole.map((ms) => ms || 1) }),
  fc.record({ startMs: whole, cron: fc.string(), zone: fc.string() }),
);

/** Makes some of the generated delayed publishes recurring, and adds commands that fire them. */
export function withSchedules(commands: fc.Arbitrary<Command>): fc.Arbitrary<Command> {
  const fields = { number: whole, dueMs: whole, nextMs: whole };
  const occurrences = fc.array(fc.record(fields), { minLength: 1, maxLength: 4 });
  const late = fc.oneof(fc.record(fields), fc.record({ ...fields, lastMs: whole.map((ms) => ms || 1) }));
  return fc.oneof(
    commands,
    fc
      .tuple(commands, schedule)
      .map(([command, schedule]) => (command.kind === "delay" ? { ...command, schedule } : command)),
    fc.record({ kind: fc.constant("cancel-delay"), topic: fc.string(), key: fc.string(), user: fc.string() }),
    fc.record({ kind: fc.constant("recur"), occurrences }),
    fc.record({
      kind: fc.constant("recur"),
      occurrences: fc.array(late, { maxLength: 4 }),
      delaysThroughMs: whole,
    }),
  );
}
