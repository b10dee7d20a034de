/** Subcommands (`cluster add`, `sessions rm`): finds the verb and validates its arguments and flags. */

import { ConfigError } from "../../base/errors.js";
import type { Advice } from "../../config/flags.js";
import { suggestion } from "../../config/nearest.js";
import { type CliCommand, type Given, type Options, optionsHelp, readArguments } from "./command.js";

/** A subcommand. `Target` is what it works on: a node's address, or a folder. */
export interface Verb<Flags, Target = URL> {
  /** Names of the arguments; a name in brackets may be left out, and one with `...` repeated. */
  readonly takes: readonly string[];
  /** Any other flag is refused, so that no verb can take a new `--dry-run` and ignore it. */
  readonly flags?: readonly (keyof Flags & string)[];
  /** Replaces the error about a surplus argument, which quotes it, where that argument may be a secret. */
  readonly tooMany?: string;
  /** The exit code is 0, unless it resolves with another. */
  run(target: Target, args: readonly string[], given: Flags): Promise<void> | Promise<number>;
}

interface VerbCommand<Table extends Options, Target> extends Pick<CliCommand, "name" | "usage" | "summary"> {
  readonly options: Table;
  readonly verbs: NoInfer<Readonly<Record<string, Verb<Given<Table>, Target>>>>;
  /** The text between the summary and the flags. */
  readonly help: string;
  readonly advice?: Advice;
  /** Throws `ConfigError`. It runs before `target`, which may ask for a password. */
  check?(verb: string, args: readonly string[], given: NoInfer<Given<Table>>): void;
  target(given: NoInfer<Given<Table>>): Target | Promise<Target>;
}

/** Unless a verb names one of these, it goes with every verb. They choose the node, the login and the output. */
const SHARED: readonly string[] = ["url", "user", "data-dir", "config", "ca", "cert", "cert-key", "json"];

export function verbCommand<Table extends Options, Target>(command: VerbCommand<Table, Target>): CliCommand {
  const { name, usage, summary, options, help, advice } = command;
  const words = new Map(Object.entries(command.verbs));
  const known = [...words.keys()];
  const onlyWith: Record<string, readonly string[]> = {};
  for (const [word, { flags = [] }] of words)
    for (const flag of flags) onlyWith[flag] = [...(onlyWith[flag] ?? []), word];

  async function run(argv: readonly string[]): Promise<number> {
    const { options: given, positionals } = readArguments(argv, options, advice);
    const [word, ...args] = positionals;
    if (word === undefined) throw new ConfigError(`${name} needs one of ${known.join(", ")}`);
    const verb = words.get(word);
    if (verb === undefined)
      throw new ConfigError(
        `unknown command ${name} ${word}${suggestion(word, known) || `; it has ${known.join(", ")}`}`,
      );
    if (verb.tooMany !== undefined && args.length > verb.takes.length)
      throw new ConfigError(`${name} ${word} ${verb.tooMany}`);
    for (const flag of Object.keys(given)) {
      const owners = onlyWith[flag] ?? (words.size === 1 || SHARED.includes(flag) ? known : []);
      if (!owners.includes(word))
        throw new ConfigError(`flag --${flag}: only with ${name} ${owners.join(" or ")}`);
    }
    checkCount(`${name} ${word}`, verb.takes, args);
    command.check?.(word, args, given);
    return (await verb.run(await command.target(given), args, given)) ?? 0;
  }

  const details = (): string => `${help}\n\n${optionsHelp(options)}`;
  return { name, usage, summary, options, verbs: { words, onlyWith }, details, run };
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
