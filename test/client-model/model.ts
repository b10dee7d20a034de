/** The model test of the JavaScript client's write queue: it generates a program, runs it, and checks the rules. */
import { checkAuthor } from "./checks/author.js";
import { checkIndependence } from "./checks/independence.js";
import { checkLeaving } from "./checks/leaving.js";
import { checkOnce } from "./checks/once.js";
import { checkOrder } from "./checks/order.js";
import { generate } from "./generator.js";
import type { ClientFactory } from "./load-client.js";
import { runProgram } from "./runner.js";

/** Returns the first violation of each rule that the seed's program breaks. */
export async function violationsOf(
  client: ClientFactory,
  seed: number,
  trace?: (line: string) => void,
): Promise<ReadonlyMap<string, string>> {
  const program = generate(seed);
  const { steps: _, networkFaults, tokenFaults, ...setting } = program;
  for (const part of [setting, ...networkFaults, ...tokenFaults]) trace?.(JSON.stringify(part));
  const history = await runProgram(client, seed, program, trace);
  const violations = new Map<string, string>();
  for (const check of [checkAuthor, checkOnce, checkOrder, checkIndependence, checkLeaving])
    check(history, (rule, text) => violations.set(rule, violations.get(rule) ?? text));
  return violations;
}
