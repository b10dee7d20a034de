/** Runs benchmarks against other servers or an older build. The options are in docs/internals/benchmarks.md. */

import { Options } from "../lib/options.ts";
import { runMain } from "../lib/support.ts";
import { KEYS } from "./contestants.ts";
import { PART_NAMES, runPart } from "./parts/catalogue.ts";
import { isProved, type Row } from "./report.ts";
import type { Settings } from "./rounds.ts";

const SIZES = [
  "subs",
  "rates",
  "publishers",
  "round-trip",
  "sync",
  "windows",
  "writers",
  "bytes",
  "devices",
  "days",
  "connections",
  "clients",
  "duration",
];

runMain(async () => {
  const given = new Options(["parts", "only", "rounds", "seconds", "old", "store", ...SIZES], ["quick"]);
  const only: readonly string[] = given.has("only") ? given.words("only", [...PART_NAMES, ...KEYS]) : [];
  const named = PART_NAMES.filter((name) => only.includes(name));
  const keys = KEYS.filter((key) => only.includes(key));
  const settings: Settings = {
    rounds: given.number("rounds", given.has("quick") ? 1 : 3),
    seconds: given.number("seconds", given.has("quick") ? 1 : 3),
    old: given.oldProgram(),
    storeMib: given.number("store", 0, 0),
    keys,
    given,
  };
  const rows: Row[] = [];
  for (const name of named.length > 0 ? named : given.words("parts", PART_NAMES))
    rows.push(...(await runPart(name, settings)));
  if (rows.length === 0)
    throw new Error("the options select nothing: name a part together with one of its servers");
  return isProved(rows) ? 0 : 1;
});
