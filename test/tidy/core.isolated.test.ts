/**
 * Checks that the core does not read the state of an extra, such as alarms. The core could do that without an import,
 * because `State` and `Machine` hold the data of every feature. dependency-cruiser sees only imports, so this test
 * searches the core's files for the extras' field names.
 */
import { createRequire } from "node:module";
import { expect, it } from "vitest";
import { at, nameOf, parseSource, readSources, type SourceFile, walk } from "./source.ts";

const PARTS_OF_EXTRAS = new Set(["alarms", "consumers"]);

interface Rule {
  readonly name: string;
  readonly from: { readonly path: string; readonly pathNot: readonly string[] };
}

const rules: Rule[] = createRequire(import.meta.url)("../../.dependency-cruiser.cjs").forbidden;
const { from } = rules.find(({ name }) => name === "the-core-knows-no-extras")!;

function usesOfExtras(file: SourceFile): string[] {
  const uses = new Set<string>();
  walk(file.tree, (node) => {
    const name = nameOf(node) ?? "";
    if (PARTS_OF_EXTRAS.has(name)) uses.add(at(file, node, name));
  });
  return [...uses];
}

it("the core broker's code does not read the state of an optional feature, such as alarms", () => {
  const core = readSources("src").filter(
    ({ path }) => path.match(from.path) && !from.pathNot.some((pattern) => path.match(pattern)),
  );
  expect(core.map(({ path }) => path)).toContain("src/state-machine/topics/rules/publish.ts");
  expect(core.flatMap(usesOfExtras)).toEqual([]);
});

it("the check finds a use of an optional feature's state, both as a property and in a destructuring", () => {
  const file = parseSource("a.ts", "state.alarms.offer();\nconst { consumers } = state;");
  expect(usesOfExtras(file)).toEqual(["a.ts:1: alarms", "a.ts:2: consumers"]);
});
