/** Parses the fuzzer's command-line options. */
import { parseArgs } from "node:util";
import { numberOf } from "../support/command-line.ts";
import type { TargetPlace } from "./target.ts";
import { TARGETS } from "./targets.ts";

/** The default number of inputs. Each decoder should survive this many before a release. */
const INPUTS = 2_000_000;

export interface Request {
  readonly places: readonly TargetPlace[];
  readonly inputs: number;
  /** The time limit per target, or `null` for none. */
  readonly seconds: number | null;
  readonly seed: number;
  readonly save: boolean;
  readonly modules: boolean;
}

/** Parses the options, or returns `null` for --help. The default seed is random, so that each run tries new inputs. */
export function requestOf(args?: readonly string[]): Request | null {
  const { values } = parseArgs({
    args: args === undefined ? undefined : [...args],
    options: {
      target: { type: "string", multiple: true },
      inputs: { type: "string", default: String(INPUTS) },
      seconds: { type: "string" },
      seed: { type: "string", default: String(Math.floor(Math.random() * 2 ** 32)) },
      save: { type: "boolean", default: false },
      modules: { type: "boolean", default: false },
      help: { type: "boolean", default: false },
    },
  });
  if (values.help) return null;
  const { target: names, save, modules } = values;
  for (const name of names ?? []) {
    if (!TARGETS.some((place) => place.name === name)) throw new Error(`there is no target ${name}`);
  }
  return {
    places: TARGETS.filter(({ name }) => names === undefined || names.includes(name)),
    inputs: numberOf(values.inputs, "inputs"),
    seconds: values.seconds === undefined ? null : numberOf(values.seconds, "seconds"),
    seed: numberOf(values.seed, "seed"),
    save,
    modules,
  };
}
