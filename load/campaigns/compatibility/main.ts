/**
 * `npm run campaign compatibility -- [--only PROGRAMS] [--releases BUILDS] [--candidate BUILD]` runs short user
 * programs on each release and on this build. It exits with 1 if this build does worse than any release, or
 * misses a required value.
 */

import { Options } from "../../lib/options.js";
import { repositoryRoot } from "../../lib/paths.js";
import { builtCheckout, RELEASES } from "../../lib/releases.js";
import { runMain, setDeadline } from "../../lib/support.js";
import { formatNumber, renderText } from "../../lib/table.js";
import { messageOf } from "../harness/campaign.js";
import { BUFFERS } from "./programs/buffers.js";
import { DEFAULTS } from "./programs/defaults.js";
import { EVICTION } from "./programs/eviction.js";
import { PAGES } from "./programs/pages.js";
import { PUBLISHING } from "./programs/publishing.js";
import { RATE_LIMITS } from "./programs/rate-limits.js";
import { RUNTIMES } from "./programs/runtimes.js";
import { SCHEDULES } from "./programs/schedules.js";
import { WEBHOOKS } from "./programs/webhooks.js";
import { WRITE_QUEUE } from "./programs/write-queue.js";
import { type Build, loadBuild, type Program, Stage } from "./stage.js";
import { type Count, judge, type Verdict } from "./verdict.js";

/** The programs, grouped by their file. `--only` takes the names of groups and of programs. */
const GROUPS: Readonly<Record<string, Readonly<Record<string, Program>>>> = {
  publishing: PUBLISHING,
  "write-queue": WRITE_QUEUE,
  runtimes: RUNTIMES,
  pages: PAGES,
  eviction: EVICTION,
  schedules: SCHEDULES,
  "rate-limits": RATE_LIMITS,
  buffers: BUFFERS,
  webhooks: WEBHOOKS,
  defaults: DEFAULTS,
};
const PROGRAMS: Readonly<Record<string, Program>> = Object.assign({}, ...Object.values(GROUPS));
const PROGRAM_MS_MAX = 600_000;

interface Row extends Verdict {
  readonly label: string;
  /** The value that each release counted, followed by the value of the build under test. */
  readonly values: readonly number[];
}

async function main(): Promise<number> {
  const given = new Options(["only", "releases", "candidate"]);
  const names = given
    .words("only", [...Object.keys(GROUPS), ...Object.keys(PROGRAMS)])
    .flatMap((name) => Object.keys(GROUPS[name] ?? { [name]: true }));
  const releases: Build[] = [];
  for (const source of given.text("releases", [...RELEASES.keys()].join()).split(","))
    releases.push(await loadBuild(await builtCheckout(source)));
  const candidate = await loadBuild(await builtCheckout(given.text("candidate", repositoryRoot())));
  const rows: Row[] = [];
  for (const [name, program] of Object.entries(PROGRAMS)) {
    if (!names.includes(name)) continue;
    console.log(name);
    const deadline = setDeadline(PROGRAM_MS_MAX, name);
    rows.push(...(await compare(name, program, candidate, releases)));
    clearTimeout(deadline);
  }
  print(rows, releases);
  return rows.every(({ passes }) => passes) ? 0 : 1;
}

/** Runs a program on all builds at once, so that a busy machine slows them down equally. */
async function compare(
  name: string,
  program: Program,
  candidate: Build,
  releases: readonly Build[],
): Promise<Row[]> {
  const [counts, ...oldCounts] = await Promise.all([
    run(program, candidate, "the candidate"),
    ...releases.map((release) => run(program, release, release.version)),
  ]);
  if (counts.length === 0) {
    const values = [...releases, candidate].map(() => Number.NaN);
    return [{ label: name, values, passes: false, text: "FAILED" }];
  }
  return counts.map((count, index) => {
    const old = releases.map(
      ({ version }, at) => [version, oldCounts[at]?.[index]?.value ?? Number.NaN] as const,
    );
    const values = [...old.map(([, value]) => value), count.value];
    return { label: `${name}: ${count.name}`, values, ...judge(count, new Map(old)) };
  });
}

/** Resolves with no counts if the program throws, which fails the comparison. */
async function run(program: Program, build: Build, buildName: string): Promise<readonly Count[]> {
  const stage = new Stage(build);
  try {
    return await program(stage);
  } catch (error) {
    console.log(`  failed on ${buildName}: ${messageOf(error)}`);
    return [];
  } finally {
    await stage.close();
  }
}

function print(rows: readonly Row[], releases: readonly Build[]): void {
  const table = renderText({
    title: "compatibility",
    columns: ["program: count", ...releases.map(({ version }) => version), "candidate", "verdict"],
    rows: rows.map(({ label, values, text }) => [label, ...values.map(formatNumber), text]),
    notes: rows.flatMap(({ label, reason }) => (reason === undefined ? [] : [`\n${label}\n  ${reason}`])),
  });
  console.log(`\n${table}\n\nviolations ${rows.filter(({ passes }) => !passes).length}`);
}

runMain(main);
