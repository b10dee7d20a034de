/**
 * `npm run campaign compatibility -- [--only PROGRAMS] [--release BUILD] [--candidate BUILD]` runs short user
 * programs on the last release and on this build. It exits with 1 if this build does worse than that release, or
 * misses a required value.
 */

import { Options } from "../../lib/options.ts";
import { repositoryRoot } from "../../lib/paths.ts";
import { builtCheckout, LAST_RELEASE } from "../../lib/releases.ts";
import { runMain, setDeadline } from "../../lib/support.ts";
import { formatNumber, renderText } from "../../lib/table.ts";
import { messageOf } from "../harness/campaign.ts";
import { BUFFERS } from "./programs/buffers.ts";
import { DEFAULTS } from "./programs/defaults.ts";
import { EVICTION } from "./programs/eviction.ts";
import { PAGES } from "./programs/pages.ts";
import { PUBLISHING } from "./programs/publishing.ts";
import { RATE_LIMITS } from "./programs/rate-limits.ts";
import { RUNTIMES } from "./programs/runtimes.ts";
import { SCHEDULES } from "./programs/schedules.ts";
import { WEBHOOKS } from "./programs/webhooks.ts";
import { WRITE_QUEUE } from "./programs/write-queue.ts";
import { type Build, loadBuild, type Program, Stage } from "./stage.ts";
import { type Count, judge, type Verdict } from "./verdict.ts";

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
  /** The value that the release counted, followed by the value of the build under test. */
  readonly values: readonly number[];
}

async function main(): Promise<number> {
  const given = new Options(["only", "release", "candidate"]);
  const names = given
    .words("only", [...Object.keys(GROUPS), ...Object.keys(PROGRAMS)])
    .flatMap((name) => Object.keys(GROUPS[name] ?? { [name]: true }));
  const release = await loadBuild(await builtCheckout(given.text("release", LAST_RELEASE)));
  const candidate = await loadBuild(await builtCheckout(given.text("candidate", repositoryRoot())));
  const rows: Row[] = [];
  for (const [name, program] of Object.entries(PROGRAMS)) {
    if (!names.includes(name)) continue;
    console.log(name);
    const deadline = setDeadline(PROGRAM_MS_MAX, name);
    rows.push(...(await compare(name, program, candidate, release)));
    clearTimeout(deadline);
  }
  print(rows, release);
  return rows.every(({ passes }) => passes) ? 0 : 1;
}

/** Runs a program on both builds at once, so that a busy machine slows them down equally. */
async function compare(name: string, program: Program, candidate: Build, release: Build): Promise<Row[]> {
  const [counts, oldCounts] = await Promise.all([
    run(program, candidate, "the candidate"),
    run(program, release, release.version),
  ]);
  if (counts.length === 0)
    return [{ label: name, values: [Number.NaN, Number.NaN], passes: false, text: "FAILED" }];
  return counts.map((count, index) => {
    const released = oldCounts[index]?.value ?? Number.NaN;
    return { label: `${name}: ${count.name}`, values: [released, count.value], ...judge(count, released) };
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

function print(rows: readonly Row[], release: Build): void {
  const table = renderText({
    title: "compatibility",
    columns: ["program: count", release.version, "candidate", "verdict"],
    rows: rows.map(({ label, values, text }) => [label, ...values.map(formatNumber), text]),
    notes: rows.flatMap(({ label, reason }) => (reason === undefined ? [] : [`\n${label}\n  ${reason}`])),
  });
  console.log(`\n${table}\n\nviolations ${rows.filter(({ passes }) => !passes).length}`);
}

runMain(main);
