/**
 * Parses the flags of all CLI commands, using `node:util`. Errors are one line long, and suggest the flag
 * that was probably meant.
 */
import { parseArgs } from "node:util";
import { ConfigError } from "../base/errors.ts";
import { suggestion } from "./nearest.ts";

/**
 * Describes how a flag is parsed. A switch takes no value, or `=true` or `=false`. Any other flag requires a
 * value.
 */
export interface FlagShape {
  readonly isSwitch: boolean;
}

/**
 * Hints for flags that users know from other programs: the flag names without dashes, and a sentence about
 * the equivalent here.
 */
export type FlagHints = readonly (readonly [flags: readonly string[], text: string])[];

/** One flag from the command line. A switch given without a value has the value "true". */
export interface GivenFlag {
  /** The flag's name without leading dashes. */
  readonly name: string;
  readonly value: string;
}

/** A parsed command line. The flags are in their original order. */
export interface CommandLine {
  readonly flags: readonly GivenFlag[];
  readonly positionals: readonly string[];
  /** Whether `--help` or `-h` was given. If so, the other arguments were not validated. */
  readonly help: boolean;
}

/**
 * Parses `argv`, which excludes the program and command names. Throws `ConfigError` for a flag that is not in
 * `shapes` or lacks its value. All arguments after `--` are positional.
 */
export function parseFlags(
  argv: readonly string[],
  shapes: ReadonlyMap<string, FlagShape>,
  advice: FlagHints = [],
): CommandLine {
  const options = Object.fromEntries(
    [...shapes].map(([name, { isSwitch }]) => [name, { type: isSwitch ? "boolean" : "string" } as const]),
  );
  const { tokens } = parseArgs({ args: [...argv], options, strict: false, tokens: true });
  const help = tokens.some((token) => token.kind === "option" && ["help", "h"].includes(token.name));
  if (help) return { flags: [], positionals: [], help };

  const flags: GivenFlag[] = [];
  const positionals: string[] = [];
  for (const token of tokens) {
    if (token.kind === "positional") positionals.push(token.value);
    if (token.kind !== "option") continue;
    const shape = token.rawName.startsWith("--") ? shapes.get(token.name) : undefined;
    if (shape !== undefined) flags.push(givenFlag(token, shape));
    else {
      // If the user typed a long flag with one dash, such as `-retain`, name the whole word in the error.
      // `parseArgs` has split it into the short flags `-r`, `-e` and so on.
      const typed = /^-[a-z-]{3,}(?==|$)/.exec(argv[token.index] ?? "")?.[0] ?? token.rawName;
      throw unknownFlag(typed, [...shapes.keys()], advice);
    }
  }
  return { flags, positionals, help };
}

interface OptionToken {
  readonly name: string;
  /** The flag's name as typed, including its dashes. */
  readonly rawName: string;
  readonly value: string | undefined;
  readonly inlineValue: boolean | undefined;
}

function unknownFlag(typed: string, known: readonly string[], advice: FlagHints): ConfigError {
  const name = typed.replace(/^-+/, "");
  const text = advice.find(([flags]) => flags.includes(name))?.[1];
  return new ConfigError(
    `unknown flag ${typed}${text === undefined ? suggestion(name, known, "--") : `; ${text}`}`,
  );
}

function givenFlag({ name, rawName, value, inlineValue }: OptionToken, shape: FlagShape): GivenFlag {
  if (shape.isSwitch) return { name, value: value ?? "true" };
  const looksLikeFlag = inlineValue !== true && value !== undefined && /^--?[a-z]/i.test(value);
  if (value === undefined || looksLikeFlag) {
    // A random id may begin with a dash, whereas a flag begins with two.
    const hint = /^-[^-]/.test(value ?? "") ? `; give one that begins with a dash as ${rawName}=VALUE` : "";
    throw new ConfigError(`flag ${rawName}: needs a value${hint}`);
  }
  return { name, value };
}
