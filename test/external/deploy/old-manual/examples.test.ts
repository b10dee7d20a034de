/**
 * Runs the examples in the last release's manual on this build. A copy of this checkout gets that release's pages and
 * the tests that run them, so the product is this build's, while the examples and their expectations are the release's.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, it, onTestFinished } from "vitest";
import type { JsonTestResults } from "vitest/node";
import { Child } from "../../../../load/lib/children.ts";
import { runCommand } from "../../../../load/lib/commands.ts";
import { repositoryRoot } from "../../../../load/lib/paths.ts";
import { builtCheckout, LAST_RELEASE, RELEASES } from "../../../../load/lib/releases.ts";
import { freePort } from "../../../../load/lib/support.ts";
import { PATIENCE_MS } from "../../../support/until.ts";
import { readText } from "../../../tidy/source.ts";
import { emptyFolder, freshCheckout, textAt } from "../../install/support.ts";
import { type Edit, HARNESS_EDITS, UPGRADE_STEPS } from "./edits.ts";

/** The manual, with the files that it tells its readers to use. */
const MANUAL = [
  "README.md",
  "CONTRIBUTING.md",
  "docs",
  "docker",
  "docker-compose.tls.yml",
  "clients/js/README.md",
  "clients/chat/README.md",
];

/** The release's tests that run examples. Where only one test of a file does, a pattern for its title selects it. */
const TESTS: readonly (readonly [path: string, title?: string])[] = [
  ["test/integration/docs"],
  ["test/integration/access/tokens.pages.test.ts"],
  ["test/integration/backup/backup.pages.test.ts"],
  ["test/integration/cli/manual.pages.test.ts"],
  ["test/integration/embed/fastify-page.slow.test.ts"],
  ["test/integration/embed/guest.slow.test.ts", "docs/web/embedding.md"],
  ["test/integration/http/series-kinds.test.ts", "Grafana recipe"],
  ["test/integration/mosquitto-import/move.slow.test.ts"],
  ["clients/examples"],
];

/** These compare the pages with the rest of the release's repository, and run no example. */
const NOT_EXAMPLES = ["test/integration/docs/links.test.ts", "test/integration/docs/monitoring.test.ts"];

/** The commands that start the apps in clients/examples, except the one that needs the AI SDK. */
const APPS = [
  "start.js chat",
  "start.js map",
  "start.js notifications",
  "start.js htmx",
  "thermostats/start.js",
];

/** What the release's tests and apps take from its own build, and where they find it. None of it is the product. */
const FROM_RELEASE_BUILD: readonly (readonly [from: string, to: string])[] = [
  ...["load", "test", "src", "cluster", "common"].map((it) => [`dist/${it}`, `dist/${it}`] as const),
  ...["htmx.org", "htmx-ext-sse"].map(
    (it) => [`node_modules/${it}`, `clients/examples/node_modules/${it}`] as const,
  ),
];

let checkout: string;

beforeAll(async () => {
  checkout = await freshCheckout();
  cpSync(join(repositoryRoot(), "dist"), join(checkout, "dist"), { recursive: true });
  // The global setup would build again, because the examples count as sources.
  writeFileSync(join(checkout, "test/support/global-setup.ts"), "export function setup() {}\n");
  await replaceWithRelease([...MANUAL, ...TESTS.map(([path]) => path)]);
  const built = await builtCheckout(LAST_RELEASE);
  for (const [from, to] of FROM_RELEASE_BUILD)
    cpSync(join(built, from), join(checkout, to), { recursive: true });
  for (const path of NOT_EXAMPLES) rmSync(join(checkout, path));
  for (const edit of [...HARNESS_EDITS, ...UPGRADE_STEPS]) apply(edit);
});

async function replaceWithRelease(paths: readonly string[]): Promise<void> {
  const archive = join(emptyFolder(), "release.tar");
  const commit = RELEASES.get(LAST_RELEASE)!;
  await runCommand("git", "-C", repositoryRoot(), "archive", "--output", archive, commit, ...paths);
  for (const path of paths) rmSync(join(checkout, path), { recursive: true, force: true });
  await runCommand("tar", "-xf", archive, "-C", checkout);
}

function apply({ file, from, to }: Edit): void {
  const path = join(checkout, file);
  const parts = readFileSync(path, "utf8").split(from);
  expect(parts.length - 1, `the number of times that ${file} contains ${from}`).toBe(1);
  writeFileSync(path, parts.join(to));
}

/** Fetches a module and all that it imports by a relative path, as a browser would. */
async function loadModule(url: URL, loaded = new Set<string>()): Promise<void> {
  if (loaded.has(url.href)) return;
  loaded.add(url.href);
  for (const [, path] of (await textAt(url)).matchAll(/ from "(\.[^"]+)";$/gm))
    await loadModule(new URL(path!, url), loaded);
}

it("each upgrade step has a row in the changelog", () => {
  const [sinceRelease = ""] = readText("CHANGELOG.md").split(`\n## ${LAST_RELEASE}`);
  const rows = sinceRelease.split("\n").filter((line) => line.startsWith("|"));
  expect(UPGRADE_STEPS.filter(({ row }) => !rows.some((text) => row.test(text)))).toEqual([]);
});

it.for(TESTS)("the release's tests in %s pass", async ([path, title = "."]) => {
  const report = join(emptyFolder(), "report.json");
  const reporters = ["--reporter=minimal", "--reporter=json", `--outputFile.json=${report}`];
  const args = ["run", path, `--testNamePattern=${title}`, ...reporters];
  const vitest = spawn("node_modules/.bin/vitest", args, { cwd: checkout, stdio: "inherit" });
  const [code] = await once(vitest, "exit");
  expect(code, "the exit code of vitest, which has printed the failures above").toBe(0);

  // A test skips itself if a program is missing, which would hide a break.
  const { testResults }: JsonTestResults = JSON.parse(readFileSync(report, "utf8"));
  const tests = testResults
    .flatMap((file) => file.assertionResults)
    .filter((test) => new RegExp(title).test(test.fullName));
  expect(tests).not.toEqual([]);
  expect(tests.filter((test) => test.status !== "passed").map((test) => test.fullName)).toEqual([]);
});

it.each(APPS)(
  "the release's app %s starts, and serves its page and the modules of its import map",
  async (command) => {
    const app = await Child.start(process.execPath, command.split(" "), {
      cwd: join(checkout, "clients/examples"),
      env: { PORT: String(await freePort()) },
      endsItsChildren: true,
    });
    onTestFinished(async () => void (await app.stop("SIGTERM")));
    const site = await app.waitForLine((line) => /^Open (.+)/.exec(line)?.[1], PATIENCE_MS, "its address");
    const [, importMap = "{}"] = /<script type="importmap">(.*?)<\/script>/s.exec(await textAt(site)) ?? [];
    for (const path of Object.values<string>(JSON.parse(importMap).imports ?? {}))
      await loadModule(new URL(path, site));
  },
);
