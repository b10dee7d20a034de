/**
 * Obtains the user's consent before a command removes or skips messages that it does not name: a question in a
 * terminal, and `--yes` elsewhere.
 */

import { hasCode } from "../../../clients/js/src/base/errors.ts";
import { shaped } from "../../../clients/js/src/base/shape.ts";
import { json } from "../../../clients/js/src/requests/managing.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { ConfigError } from "../../base/errors.ts";
import {
  lossSentences,
  NO_REMOVALS,
  type Removals,
  removalsText,
  removesAny,
  skippingText,
} from "../../base/texts/removals.ts";
import { ClientFailure } from "../base/failure.ts";
import { sendTo } from "./api.ts";

export interface Consent {
  readonly yes?: boolean;
}

/** The response timeout for a count. It is long because the node may scan all its files. */
const COUNT_MS_MAX = 120_000;

/** Asks the node what an action would remove. Throws `JangadaError` on failure. */
export async function countRemovals(base: URL, action: object): Promise<Removals> {
  const request = { method: "POST", path: "removals/count", ...json(action) } as const;
  try {
    const response = await sendTo(base)({ ...request, responseMsMax: COUNT_MS_MAX });
    return shaped<Wire.Removals>(response, { messages: "number" });
  } catch (failure) {
    if (hasCode(failure, "not_found")) return { ...NO_REMOVALS, incomplete: true };
    throw failure;
  }
}

/** Returns whether the user can be asked: the question goes to standard error, and standard input answers. */
export function hasTerminal(): boolean {
  return process.stdin.isTTY && process.stderr.isTTY;
}

/** Asks a yes/no question on the terminal, and throws `ClientFailure` unless the user confirms. */
export async function ask(question: string): Promise<void> {
  const { createInterface } = await import("node:readline/promises");
  const terminal = createInterface({ input: process.stdin, output: process.stderr, terminal: false });
  const ended = new Promise<string>((resolve) => terminal.once("close", () => resolve("")));
  const response = await Promise.race([terminal.question(`${question} [y/N] `), ended]);
  terminal.close();
  if (!/^y(es)?$/i.test(response.trim())) throw new ClientFailure("cancelled", "nothing was changed");
}

/** Says what a command would do. `lost` is what it removes, such as "3 messages", and `skipping` is from `skippingText`. */
export function wouldText(lost: string, skipping: string): string {
  return `this would ${[skipping, lost && `remove ${lost}`].filter(Boolean).join(", and ")}`;
}

/** Returns only if the user agrees to the loss. Throws `ConfigError` without a terminal. */
export async function confirmLoss(lost: string, skipping = ""): Promise<void> {
  if (!hasTerminal()) throw new ConfigError(`${wouldText(lost, skipping)}; add --yes to do it`);
  await ask(`${lossSentences(lost, skipping)} Go ahead?`);
}

/** Returns only if `--yes` is given, the `count` finds nothing to remove, or the user agrees. */
export async function confirmRemovals({ yes }: Consent, count: () => Promise<Removals>): Promise<void> {
  if (yes === true) return;
  const removes = await count();
  if (removesAny(removes)) await confirmLoss(removalsText(removes), skippingText(removes));
}
