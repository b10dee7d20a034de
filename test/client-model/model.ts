/** The model test of the JavaScript client's write queue: it generates a program, runs it, and checks the rules. */
import { checkAuthor } from "./checks/author.ts";
import { checkIndependence } from "./checks/independence.ts";
import { checkLeaving } from "./checks/leaving.ts";
import { checkOnce } from "./checks/once.ts";
import { checkOrder } from "./checks/order.ts";
import { generate } from "./generator.ts";
import type { ClientFactory } from "./load-client.ts";
import { runProgram } from "./runner.ts";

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
