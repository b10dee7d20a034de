/** Checks that one of the three CI scripts runs every test file, so that none can break unnoticed. */
import { readdirSync } from "node:fs";
import { join, relative } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { createVitest } from "vitest/node";
import { repositoryRoot } from "../../load/lib/paths.ts";
import { readText } from "./source.ts";

const TEST_FILE = /\.(?:test|spec|recipe|snippet)\.[cm]?[jt]sx?$/;

interface Run {
  readonly suite: string;
  /** The substrings by which this run selects test files. If there are none, it runs all files of its suite. */
  readonly filters: readonly string[];
}

/** Returns the test suites that a CI script runs by default. */
function runsOf(script: string): Run[] {
  const text = readText(script);
  const listed = /^(?:all_parts=\(([^)]*)\)|run_parts (\w.*))$/m.exec(text);
  const parts = (listed?.[1] ?? listed?.[2] ?? "").split(/\s+/);
  const bodies = parts.map(
    (part) =>
      new RegExp(`^part_${part.replaceAll("-", "_")}\\(\\) \\{$(.*?)^\\}`, "ms").exec(text)?.[1] ?? "",
  );
  const { scripts } = JSON.parse(readText("package.json"));
  // A call of `npm test` runs its own suites and those that it adds, unless it names files.
  const commands = bodies
    .join("\n")
    .replaceAll(/npm test --((?: --project \w+)*)$/gm, (_, added) =>
      [...`${scripts.test}${added}`.matchAll(/--project (\w+)/g)]
        .map(([, suite]) => `suite ${suite}`)
        .join("\n"),
    );
  // Ignore commands with the test name pattern '^$'. They run no test, and only report their files as skipped.
  return [...commands.matchAll(/^[^#\n]*\bsuite (\w+)(?!.*'\^\$')(.*)$/gm)].map(
    ([, suite = "", rest = ""]) => ({
      suite,
      filters: rest.replace(/--\w+ ('.*'|".*"|\S+)/g, "").match(/\S+/g) ?? [],
    }),
  );
}

it("every test file belongs to a suite that a CI script runs", async () => {
  const root = repositoryRoot();
  const vitest = await createVitest("test", { root, watch: false });
  onTestFinished(() => vitest.close());
  const runs = [".ci/run", ".ci/full", ".ci/release"].flatMap(runsOf);
  const covered = (await vitest.globTestSpecifications()).flatMap(({ moduleId, project }) => {
    const path = relative(root, moduleId);
    const takes = ({ suite, filters }: Run) =>
      suite === project.name && (filters.length === 0 || filters.some((part) => path.includes(part)));
    return runs.some(takes) ? [path] : [];
  });
  const files = ["test", "clients", "load", "src", "cluster", "common", "build", "packaging"]
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: "utf8" }).map((name) =>
        join(folder, name),
      ),
    )
    .filter((path) => TEST_FILE.test(path) && !path.includes("node_modules"));
  expect(files.length).toBeGreaterThan(500);
  expect(files.filter((path) => !covered.includes(path))).toEqual([]);
});
