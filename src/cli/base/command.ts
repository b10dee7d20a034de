/** Defines the interface of a CLI command, and parses command-line flags. */

import { ConfigError } from "../../base/errors.ts";
import { inColumns } from "../../config/columns.ts";
import { type FlagHints, type FlagShape, parseFlags } from "../../config/flags.ts";
import { checkValue, type SettingKind, toggle, warningOf } from "../../config/kinds.ts";
import { note, noteWarning } from "./output.ts";

export interface CliCommand {
  readonly name: string;
  /** The usage line in the help, without the leading `jangada`. */
  readonly usage: string;
  /** A one-sentence description for the help, in lower case and without a full stop. */
  readonly summary: string;
  /** The flags that this CLI command accepts. Shell completion suggests them to the user. */
  readonly options?: Options;
  readonly verbs?: Verbs;
  readonly takes?: readonly string[];
  /** Returns the help text that follows the usage line and the summary. */
  details(): string;
  /**
   * Runs the command and resolves with its exit code. Throws `ConfigError` (exit code 2) or `ClientFailure`
   * (exit code 1).
   */
  run(argv: readonly string[]): Promise<number>;
}

/**
 * Describes the subcommands of a CLI command, such as `add` in `jangada user add`. `words` maps each
 * subcommand to the names of its arguments. `onlyWith` maps a flag to the subcommands that accept it.
 */
export interface Verbs {
  readonly words: ReadonlyMap<string, { readonly takes: readonly string[] }>;
  readonly onlyWith: Readonly<Record<string, readonly string[]>>;
  /** The subcommand whose name may be left out before its arguments. */
  readonly optional?: string | undefined;
}

/** The definition of one command-line flag. */
export interface Option<Value> {
  readonly kind: SettingKind<Value>;
  readonly help: string;
  /** The title of a help section that starts with this flag. */
  readonly heading?: string;
  /** Whether each use of the flag appends to a list. Otherwise the last use wins, with a warning. */
  readonly isRepeatable?: true;
  /**
   * Whether giving this flag twice with different values is an error, instead of the last value winning. Set
   * it for flags that act as a safety check. For example, `--if-version A --if-version B` must not silently
   * drop the first condition.
   */
  readonly isGuard?: boolean;
}

export const jsonOption: Option<boolean> = {
  kind: toggle(),
  help: "print the output as JSON lines, for use in scripts",
};

/** Defines a flag that may be given several times, and whose values are collected in a list. */
export function repeatable<Value>(kind: SettingKind<Value>, help: string): Option<readonly Value[]> {
  const schema = kind.schema.transform((value) => [value]);
  return { kind: { ...kind, schema, format: String }, help, isRepeatable: true };
}

/** The flag definitions of a command, keyed by flag name. */
export type Options = Readonly<Record<string, Option<unknown>>>;

/** The validated values of the flags that were given. */
export type Given<Table extends Options> = {
  readonly [Name in keyof Table]?: Table[Name] extends Option<infer Value> ? Value : never;
};

/** A parsed command line: the validated flags and the positional arguments. */
export interface Arguments<Table extends Options> {
  readonly options: Given<Table>;
  readonly positionals: readonly string[];
}

const NODE_ADVICE: FlagHints = [
  [["cafile", "cacert", "capath", "tls-ca"], "did you mean --ca?"],
  [["insecure"], "the server's certificate is always checked: --ca FILE trusts a private or self-signed one"],
  [["u", "username"], "did you mean --user?"],
  [
    ["P", "pw", "pass", "password", "token"],
    "other accounts can see a command line: set JANGADA_PASSWORD or JANGADA_TOKEN",
  ],
  [
    ["p", "port", "http-port", "mqtt-port", "H", "host", "hostname", "server", "broker", "address"],
    "--url names the node's HTTP address: --url http://HOST:PORT",
  ],
];

export function shapesOf(table: Options): ReadonlyMap<string, FlagShape> {
  return new Map(
    Object.entries(table).map(([name, { kind }]) => [name, { isSwitch: kind.placeholder === "" }]),
  );
}

/**
 * Parses `argv` and validates its flags against the definitions in `table`. Throws `ConfigError` with a
 * one-line message.
 */
export function readArguments<const Table extends Options>(
  argv: readonly string[],
  table: Table,
  advice: FlagHints = [],
): Arguments<Table> {
  const { flags, positionals } = parseFlags(argv, shapesOf(table), [...advice, ...NODE_ADVICE]);
  const options: Record<string, unknown> = {};
  for (const { name, value } of flags) {
    const option = table[name];
    if (option === undefined) continue;
    const checked = checkValue(option.kind, value, `flag --${name}`);
    if (name in options && !option.isRepeatable && String(options[name]) !== String(checked)) {
      if (option.isGuard)
        throw new ConfigError(`flag --${name}: takes one value; run the command once for each`);
      note(`warning: flag --${name}: given more than once, and only the last one counts`);
    }
    options[name] = option.isRepeatable ? [options[name] ?? [], checked].flat() : checked;
    const warning = warningOf(option.kind, value, `flag --${name}`);
    if (warning !== undefined) noteWarning(warning);
  }
  return { options: options as Given<Table>, positionals };
}

export function flagsOf<Table extends Options>(table: Table): readonly (keyof Table & string)[] {
  return Object.keys(table);
}

/** Throws `ConfigError` if one of `flags` was given together with `other`. */
export function refuseTogether(given: object, flags: readonly string[], other: string): void {
  const flag = flags.find((name) => name in given);
  if (flag !== undefined && other in given)
    throw new ConfigError(`flag --${flag}: not together with --${other}`);
}

/** Throws `ConfigError` if one of `flags` was given without `other`. */
export function requireWith(given: object, flags: readonly string[], other: string): void {
  const flag = flags.find((name) => name in given);
  if (flag !== undefined && !(other in given)) throw new ConfigError(`flag --${flag}: only with --${other}`);
}

const FLAG_COLUMN = 27;

/** Formats the flags and their descriptions for `--help`. */
export function optionsHelp(table: Options): string {
  return Object.entries(table)
    .map(([name, { kind, help, heading }], at) => {
      const line = inColumns(`--${name} ${kind.placeholder}`.trimEnd(), help, FLAG_COLUMN);
      if (at === 0) return `${heading ?? "Flags"}:\n${line}`;
      return heading === undefined ? line : `\n${heading}:\n${line}`;
    })
    .join("\n");
}
