/** Runs a program and applies all checks to it. */
import { checkAdmission } from "./checks/admission.ts";
import type { Check, Violation } from "./checks/check.ts";
import { checkDelay } from "./checks/delay.ts";
import { checkEndings } from "./checks/endings.ts";
import { checkOrder } from "./checks/order.ts";
import { checkOverdraft } from "./checks/overdraft.ts";
import { queuesOf } from "./checks/queues.ts";
import { checkRefusals } from "./checks/refusals.ts";
import { checkWills } from "./checks/wills.ts";
import type { Program } from "./program.ts";
import { run } from "./run.ts";
import type { Trace } from "./trace.ts";

const CHECKS: readonly Check[] = [
  checkDelay,
  checkRefusals,
  checkEndings,
  checkAdmission,
  checkOverdraft,
  checkOrder,
  checkWills,
];

export interface Verdict {
  /** The first violation of each rule. */
  readonly violations: readonly Violation[];
  /** The number of publishes with each outcome, which shows what the programs exercise. */
  readonly outcomes: ReadonlyMap<string, number>;
}

export async function verdictOf(program: Program, trace?: Trace): Promise<Verdict> {
  const history = await run(program, trace);
  const queues = queuesOf(history);
  const violations = new Map<string, Violation>();
  for (const detail of history.errors) violations.set("error", { rule: "error", detail });
  for (const check of CHECKS)
    for (const violation of check(history, queues))
      if (!violations.has(violation.rule)) violations.set(violation.rule, violation);
  const outcomes = new Map<string, number>();
  for (const { entries, connection } of queues) {
    for (const { fate, publish, end } of entries) {
      let outcome = publish.failure ?? fate;
      if (outcome === "submitted" && publish.position === undefined) outcome = "deduplicated";
      if (outcome === "submitted" && end !== undefined) outcome = "submitted at the end";
      if (outcome === "dropped") outcome = `dropped (${connection.device.role})`;
      outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
    }
  }
  return { violations: [...violations.values()], outcomes };
}
