/** Parses the command line of every command, on top of `node:util`. An error is one line and suggests the flag that was probably meant. */
import { parseArgs } from "node:util";
import { ConfigError } from "../base/errors.js";
import { suggestion } from "./nearest.js";

/** A switch takes no value (or `=true`, `=false`); any other flag needs one. */
export interface FlagShape {
  readonly isSwitch: boolean;
}

/** Flags of other programs, without dashes, and the sentence that says how the same is done here. */
export type Advice = readonly (readonly [flags: readonly string[], text: string])[];

/** One flag as it was given. A switch without a value is "true". */
export interface GivenFlag {
  /** Without dashes. */
  readonly name: string;
  readonly value: string;
}

/** A command line, taken apart. Flags are in the order given. */
export interface CommandLine {
  readonly flags: readonly GivenFlag[];
  readonly positionals: readonly string[];
  /** `--help` or `-h` was there; nothing else was checked. */
  readonly help: boolean;
}

/**
 * Takes `argv` (without program and command) apart. Throws `ConfigError` for a flag that `shapes` does not have and for one
 * without its value. After `--` everything is a positional.
 */
export function parseFlags(
  argv: readonly string[],
  shapes: ReadonlyMap<string, FlagShape>,
  advice: Advice = [],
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
      // `-retain` is a long flag that lacks a dash, not six short ones.
      const typed = /^-[a-z-]{3,}(?==|$)/.exec(argv[token.index] ?? "")?.[0] ?? token.rawName;
      throw unknownFlag(typed, [...shapes.keys()], advice);
    }
  }
  return { flags, positionals, help };
}

interface OptionToken {
  readonly name: string;
  /** With its dashes. */
  readonly rawName: string;
  readonly value: string | undefined;
  readonly inlineValue: boolean | undefined;
}

function unknownFlag(typed: string, known: readonly string[], advice: Advice): ConfigError {
  const name = typed.replace(/^-+/, "");
  const text = advice.find(([flags]) => flags.includes(name))?.[1];
  return new ConfigError(
    `unknown flag ${typed}${text === undefined ? suggestion(name, known, "--") : `; ${text}`}`,
  );
}

function givenFlag({ name, rawName, value, inlineValue }: OptionToken, shape: FlagShape): GivenFlag {
  if (shape.isSwitch) return { name, value: value ?? "true" };
  const looksLikeFlag = inlineValue !== true && value !== undefined && /^--?[a-z]/i.test(value);
  if (value === undefined || looksLikeFlag) throw new ConfigError(`flag ${rawName}: needs a value`);
  return { name, value };
}
