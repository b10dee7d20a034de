/** Subcommands (`cluster add`, `sessions rm`): finds the verb and validates its arguments and flags. */
import { suggestion } from "../../config/nearest.js";
import { ConfigError } from "../../errors.js";

/** A subcommand. `Base` is its target: a node's address, or a folder. */
export interface Verb<Given, Base = URL> {
  /** Names of the arguments; a name in brackets may be left out, and one with `...` repeated. */
  readonly takes: readonly string[];
  run(base: Base, args: readonly string[], given: Given): Promise<void>;
}

/** A command's verbs, and the flags that only some of them take. */
export interface Verbs<Given, Base = URL> {
  readonly command: string;
  readonly words: ReadonlyMap<string, Verb<Given, Base>>;
  readonly onlyWith: Readonly<Record<string, readonly string[]>>;
}

/** The requested verb with its arguments. Throws `ConfigError`. */
export function askedVerb<Given extends object, Base>(
  { command, words, onlyWith }: Verbs<Given, Base>,
  positionals: readonly string[],
  given: Given,
): { readonly verb: Verb<Given, Base>; readonly args: readonly string[] } {
  const [word, ...args] = positionals;
  const known = [...words.keys()];
  if (word === undefined) throw new ConfigError(`${command} needs one of ${known.join(", ")}`);
  const verb = words.get(word);
  if (verb === undefined)
    throw new ConfigError(
      `unknown command ${command} ${word}${suggestion(word, known) || `; it has ${known.join(", ")}`}`,
    );
  for (const flag of Object.keys(given)) {
    const owners: readonly string[] = onlyWith[flag] ?? [word];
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
