/** Subcommands (`cluster add`, `sessions rm`): finds the verb and validates its arguments and flags. */

import { ConfigError } from "../../base/errors.js";
import { suggestion } from "../../config/nearest.js";

/** A subcommand. `Base` is its target: a node's address, or a folder. */
export interface Verb<Given, Base = URL> {
  /** Names of the arguments; a name in brackets may be left out, and one with `...` repeated. */
  readonly takes: readonly string[];
  run(base: Base, args: readonly string[], given: Given): Promise<void>;
}

/** A command's verbs, and which of them take each flag. */
export interface Verbs<Given, Base = URL> {
  readonly command: string;
  readonly words: ReadonlyMap<string, Verb<Given, Base>>;
  /** A flag that is missing here is refused, so that no verb can take a new `--dry-run` and ignore it. */
  readonly onlyWith: Readonly<Record<string, readonly string[]>>;
}

/** Without an entry in `onlyWith`, these go with every verb. They choose the node, the login and the output. */
const SHARED: readonly string[] = ["url", "user", "data-dir", "config", "ca", "cert", "cert-key", "json"];

/** The verbs that take a flag of their command. */
export function ownersOf({ words, onlyWith }: Verbs<never, never>, flag: string): readonly string[] {
  return onlyWith[flag] ?? (words.size === 1 || SHARED.includes(flag) ? [...words.keys()] : []);
}

/** The requested verb with its arguments. Throws `ConfigError`. */
export function askedVerb<Given extends object, Base>(
  verbs: Verbs<Given, Base>,
  positionals: readonly string[],
  given: Given,
): { readonly verb: Verb<Given, Base>; readonly args: readonly string[] } {
  const { command, words } = verbs;
  const [word, ...args] = positionals;
  const known = [...words.keys()];
  if (word === undefined) throw new ConfigError(`${command} needs one of ${known.join(", ")}`);
  const verb = words.get(word);
  if (verb === undefined)
    throw new ConfigError(
      `unknown command ${command} ${word}${suggestion(word, known) || `; it has ${known.join(", ")}`}`,
    );
  for (const flag of Object.keys(given)) {
    const owners = ownersOf(verbs, flag);
    if (!owners.includes(word))
      throw new ConfigError(`flag --${flag}: only with ${command} ${owners.join(" or ")}`);
  }
  checkCount(`${command} ${word}`, verb.takes, args);
  return { verb, args };
}

/** Throws `ConfigError`. */
export function checkCount(command: string, takes: readonly string[], args: readonly string[]): void {
  const surplus = takes.at(-1)?.includes("...") ? undefined : args[takes.length];
  if (surplus !== undefined) throw new ConfigError(`${command}: too many arguments: ${surplus}`);
  const missing = takes[args.length];
  if (missing !== undefined && !missing.startsWith("[")) {
    throw new ConfigError(`${command} needs ${takes.join(" ")}`);
  }
}
