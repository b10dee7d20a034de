/**
 * Collects the flags that an import still needs. The check of the files continues with a guess for each, so
 * that one run reports them all. Nothing is imported or previewed then.
 */
import { ConfigError } from "../../../base/errors.ts";

const SHOWN_MAX = 20;

/** Reports that `flag` is needed. `message` names the cause and the remedy. */
export type NeedFlag = (flag: string, message: string) => void;

export class NeededFlags {
  readonly #messages = new Map<string, string>();

  /** Keeps the first message for each flag. */
  add(flag: string, message: string): void {
    if (!this.#messages.has(flag) && this.#messages.size < SHOWN_MAX) this.#messages.set(flag, message);
  }

  has(flag: string): boolean {
    return this.#messages.has(flag);
  }

  /** Throws `ConfigError` if any flag is needed. The error also lists the `others`. */
  assertNone(others: readonly string[]): void {
    if (this.#messages.size === 0) return;
    const messages = [...this.#messages.values(), ...others];
    const list = messages.map((message) => `\n  - ${message}`).join("");
    throw new ConfigError(
      messages.length === 1 ? messages.join() : `the import has ${messages.length} problems:${list}`,
    );
  }
}
