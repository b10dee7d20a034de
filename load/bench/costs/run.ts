/** Selects rows, and measures them within the benchmark's time limits. */
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { builtFile } from "../../lib/paths.ts";
import { temporaryIsMemory } from "../../lib/support.ts";
import { type Feature, INTERFACES, type Interface } from "./feature.ts";
import { access } from "./features/access.ts";
import { inspecting } from "./features/inspecting.ts";
import { jobs } from "./features/jobs.ts";
import { publishing } from "./features/publishing.ts";
import { readings } from "./features/readings.ts";
import { sessions } from "./features/sessions.ts";
import { storage } from "./features/storage.ts";
import { streams } from "./features/streams.ts";
import { failedLine, measureFeature, type Run } from "./rows.ts";
import { Hosts } from "./servers.ts";
import { cellsOf, type Line } from "./table.ts";
import { measureRate, RATES } from "./three-nodes.ts";

/** `storage` comes first, while the nodes hold exactly their initial state. `access` is last, because authentication stays on. */
export const GROUPS = { storage, publishing, sessions, streams, readings, jobs, inspecting, access };
const RATES_GROUP = "three-nodes";

/** The default time for which a row is measured on each server. */
export const ROW_SECONDS = 0.2;
/** A rate is measured this many times as long as a row. */
const RATE_FACTOR = 10;
/** The time limits at the default `ROW_SECONDS`: of a row or a feature's set-up, and of the whole run. */
const LIMITS_MS = { step: 60_000, run: 580_000 } as const;

const waysOf = (feature: Feature): Interface[] => INTERFACES.filter((way) => feature[way] !== undefined);
const namesOf = (group: string, { name }: Feature, way: Interface): string[] => [
  group,
  name,
  `${name}/${way}`,
];

/** The words that select rows: the names of groups, features and rows. */
export const SELECTORS: readonly string[] = [
  ...new Set(
    Object.entries(GROUPS).flatMap(([group, features]) =>
      features.flatMap((feature) => waysOf(feature).flatMap((way) => namesOf(group, feature, way))),
    ),
  ),
  RATES_GROUP,
  ...RATES.map(({ name }) => name),
];

export interface CostSettings {
  readonly only: readonly string[];
  readonly seed: number;
  readonly seconds: number;
  /** The program of another build, which is measured instead of this one. */
  readonly old: string | undefined;
}

function withinMs<Result>(ms: number, work: Promise<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`not done after ${Math.round(ms / 1_000)} s`)), ms);
    work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/** Measures the selected rows, and prints each to standard error when it is done. */
export async function measureCosts({ only, seed, seconds, old }: CostSettings): Promise<Line[]> {
  if (temporaryIsMemory()) throw new Error("a sync costs nothing here: set TMPDIR to a directory on a disk");
  const program = old ?? builtFile("jangada.js");
  const { Jangada: Client } = await import(pathToFileURL(join(dirname(program), "client", "index.js")).href);
  const stretch = Math.max(1, seconds / ROW_SECONDS);
  const startedAt = performance.now();
  const leftMs = (): number => startedAt + stretch * LIMITS_MS.run - performance.now();
  const run: Run = {
    ...{ program, Client, seed, hosts: new Hosts(program, seed), ms: 1_000 * seconds },
    within: (work) => withinMs(Math.max(1, Math.min(stretch * LIMITS_MS.step, leftMs())), work),
  };
  const lines: Line[] = [];
  const add = (line: Line): void => {
    lines.push(line);
    const [name, , , , ...figures] = cellsOf(line);
    const elapsed = `${Math.round((performance.now() - startedAt) / 1_000)} s`;
    console.error([elapsed, name, ...figures, line.failure].filter(Boolean).join("  "));
  };
  const isSelected = (names: readonly string[]): boolean => names.some((name) => only.includes(name));
  const outOfTime = "the run's time was over";
  for (const [group, features] of Object.entries(GROUPS))
    for (const feature of features) {
      const ways = waysOf(feature).filter((way) => isSelected(namesOf(group, feature, way)));
      if (ways.length === 0) continue;
      if (leftMs() <= 0) add(failedLine(feature.name, feature.work, outOfTime));
      else for await (const line of measureFeature(feature, ways, run)) add(line);
    }
  await run.hosts.remove();
  for (const rate of RATES.filter(({ name }) => isSelected([RATES_GROUP, name]))) {
    const failed = (error: unknown): Line[] => [failedLine(rate.name, rate.work, error)];
    const measured =
      leftMs() <= 0
        ? failed(outOfTime)
        : await run.within(measureRate(rate, program, RATE_FACTOR * seconds)).catch(failed);
    measured.forEach(add);
  }
  return lines;
}
