/** `npm run results`: measures the parts that this commit lacks, and writes the results page. See docs/measuring.md. */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { loadavg } from "node:os";
import { dirname, join, resolve } from "node:path";
import { describeCommit, describeMachine } from "../lib/machine.js";
import { Options } from "../lib/options.js";
import { repositoryRoot } from "../lib/paths.js";
import { runMain } from "../lib/support.js";
import { STORE_MIB } from "./full-store.js";
import { keptHourSection } from "./hour/page.js";
import { type Kept, PAGE_PARTS, pageOf, settingsOf } from "./page.js";
import { type PartName, runPart } from "./parts/catalogue.js";
import { isProved, OURS, type Row } from "./report.js";
import type { Settings } from "./rounds.js";

/** A part that fails as a whole says so in its table, and the others go on. */
function measure(name: PartName, settings: Settings): Promise<Row[]> {
  return runPart(name, settings).catch((error: Error): Row[] => {
    console.error(`${name}: ${error.message}`);
    return [{ work: "all", name: OURS, samples: [], failure: `FAILED: ${error.message.split("\n")[0]}` }];
  });
}

function write(file: string, text: string): void {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

runMain(async () => {
  const given = new Options(["only", "rounds", "seconds", "duration", "clients", "store", "out"]);
  if (process.env["NODE_OPTIONS"])
    throw new Error("the page measures Jangada without options for Node: unset NODE_OPTIONS");
  const storeMib = given.number("store", STORE_MIB, 0);
  const [root, commit] = [resolve(given.text("out", repositoryRoot())), describeCommit()];
  const machine = createHash("sha256").update(describeMachine()).digest("hex").slice(0, 6);
  const fileOf = (name: PartName): string =>
    join(root, "test-output", "results", `${commit}-${machine}`, `${name}.json`);
  const read = (name: PartName): Kept => JSON.parse(readFileSync(fileOf(name), "utf8"));
  const isKept = (name: PartName): boolean => existsSync(fileOf(name));
  const isDue = (name: PartName): boolean => !isKept(name) || !isProved(read(name).rows);
  const run = { storeMib, day: new Date().toISOString().slice(0, 10), loadAverage: loadavg()[0] ?? 0 };
  for (const name of given.has("only") ? given.words("only", PAGE_PARTS) : PAGE_PARTS.filter(isDue)) {
    const [settings, startedAt] = [settingsOf(name, given, storeMib), performance.now()];
    const { rounds, seconds } = settings;
    const part: Kept = { rows: await measure(name, settings), rounds, seconds, ...run };
    if (describeCommit() !== commit)
      throw new Error(`the code changed during ${name}: measure in a checkout that stays at ${commit}`);
    write(fileOf(name), JSON.stringify(part));
    console.log(`${name} took ${Math.round((performance.now() - startedAt) / 1000)} s`);
  }
  const kept = new Map(PAGE_PARTS.filter(isKept).map((name) => [name, read(name)]));
  const page = join(root, "load", "RESULTS.md");
  write(page, pageOf(kept, commit, keptHourSection(root)));
  console.log(`written: ${page}`);
  const failed = [...kept].filter(([, part]) => !isProved(part.rows)).map(([name]) => name);
  if (failed.length > 0) console.error(`without proof: ${failed.join(", ")}`);
  return failed.length > 0 ? 1 : 0;
});
