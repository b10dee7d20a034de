/**
 * Implements commands with subcommands (verbs), such as `cluster add`: selects the subcommand, and validates
 * its arguments and flags.
 */

import { ConfigError } from "../../base/errors.ts";
import type { FlagHints } from "../../config/flags.ts";
import { suggestion } from "../../config/nearest.ts";
import { type CliCommand, type Given, type Options, optionsHelp, readArguments } from "./command.ts";
import { rethrowUnlessGone } from "./repeats.ts";

/**
 * A CLI subcommand, such as `add` in `jangada user add`. `Target` is the type of what it acts on: a node's
 * URL by default, or a folder.
 */
export interface Verb<Flags, Target = URL> {
  /**
   * The names of the positional arguments. A name in brackets is optional, and a name with `...` may be
   * repeated.
   */
  readonly takes: readonly string[];
  /**
   * The flags that this subcommand accepts, besides common ones such as `--url` and `--json`. Any other flag
   * is rejected. For example, a subcommand without dry runs must not ignore `--dry-run` and make a real
   * change.
   */
  readonly flags?: readonly (keyof Flags & string)[];
  /**
   * A custom error message for too many arguments. Set it if the extra argument may be a secret, because the
   * default message quotes that argument.
   */
  readonly tooMany?: string;
  /** Runs the subcommand. Resolves with the exit code, or with nothing for exit code 0. */
  run(target: Target, args: readonly string[], given: Flags): Promise<void> | Promise<number>;
}

interface VerbCommand<Table extends Options, Target> extends Pick<CliCommand, "name" | "usage" | "summary"> {
  readonly options: Table;
  readonly verbs: NoInfer<Readonly<Record<string, Verb<Given<Table>, Target>>>>;
  /** The subcommand that runs if none is given. */
  readonly defaultVerb?: string;
  /**
   * A subcommand whose name may be left out before its arguments. It runs if the first argument is not a
   * subcommand, and `fits` accepts the arguments.
   */
  readonly optionalVerb?: { readonly word: string; fits(args: readonly string[]): boolean };
  /** The help text between the summary and the list of flags. */
  readonly help: string;
  readonly advice?: FlagHints;
  /**
   * Validates a subcommand's arguments and flags, and throws `ConfigError` if they are invalid. It runs
   * before the CLI looks up credentials, so that the user sees a usage error before any password prompt.
   */
  check?(verb: string, args: readonly string[], given: NoInfer<Given<Table>>): void;
  target(given: NoInfer<Given<Table>>): Target | Promise<Target>;
}

/**
 * The flags that CLI subcommands accept without having to declare them. They select the node, the credentials
 * and the output format. Exception: if some subcommands of a command do declare one of these flags, its other
 * subcommands reject that flag.
 */
const SHARED: readonly string[] = ["url", "user", "data-dir", "config", "ca", "cert", "cert-key", "json"];

export function verbCommand<Table extends Options, Target>(command: VerbCommand<Table, Target>): CliCommand {
  const { name, usage, summary, options, help, advice, optionalVerb } = command;
  const words = new Map(Object.entries(command.verbs));
  const known = [...words.keys()];
  const onlyWith: Record<string, readonly string[]> = {};
  for (const [word, { flags = [] }] of words)
    for (const flag of flags) onlyWith[flag] = [...(onlyWith[flag] ?? []), word];

  async function run(argv: readonly string[]): Promise<number> {
    const { options: given, positionals } = readArguments(argv, options, advice);
    const omitted =
      !words.has(positionals[0] ?? "") && optionalVerb?.fits(positionals) ? [optionalVerb.word] : [];
    const [word = command.defaultVerb, ...args] = [...omitted, ...positionals];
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
    try {
      return (await verb.run(await command.target(given), args, given)) ?? 0;
    } catch (failure) {
      await rethrowUnlessGone(failure, `${name} ${word}`, args, given);
      return 0;
    }
  }

  const details = (): string => `${help}\n\n${optionsHelp(options)}`;
  return {
    name,
    usage,
    summary,
    options,
    verbs: { words, onlyWith, optional: optionalVerb?.word },
    details,
    run,
  };
}

/** Throws `ConfigError` unless the number of `args` fits the argument names in `takes`. */
export function checkCount(command: string, takes: readonly string[], args: readonly string[]): void {
  const surplus = takes.at(-1)?.includes("...") ? undefined : args[takes.length];
  if (surplus !== undefined) throw new ConfigError(`${command}: too many arguments: ${surplus}`);
  const missing = takes[args.length];
  if (missing !== undefined && !missing.startsWith("[")) {
    throw new ConfigError(`${command} needs ${takes.join(" ")}`);
  }
}
