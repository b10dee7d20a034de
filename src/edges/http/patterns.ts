/** Hosts and origins as operators write them where there are many: a `*` stands for any names within a host, `:*` for any port. Pure. */

/** A `*` matches only within the host. */
const ANY_NAMES = "[^/:]*";
/** Optional, because origins omit the default port. */
const ANY_PORT = "(?::\\d+)?";

function patternOf(written: string): RegExp {
  const escaped = written.replace(/[.+?^${}()|[\]\\]/g, "\\$&");
  return new RegExp(`^${escaped.replace(/:\*$/, ANY_PORT).replace(/\*/, ANY_NAMES)}$`);
}

export class Patterns {
  readonly #exact: ReadonlySet<string>;
  readonly #patterns: readonly RegExp[];

  constructor(written: readonly string[]) {
    this.#exact = new Set(written);
    this.#patterns = written.filter((one) => one.includes("*")).map(patternOf);
  }

  has(text: string): boolean {
    return this.#exact.has(text) || this.#patterns.some((pattern) => pattern.test(text));
  }
}
