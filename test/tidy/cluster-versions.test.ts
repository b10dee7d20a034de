/** Checks that only the replay of old log entries depends on a cluster version at which no node serves. */
import { describe, expect, it, test } from "vitest";
import { OLDEST_SERVING_VERSION } from "../../src/state-machine/cluster-version.ts";
import { at, isNode, nameOf, parseSource, readSources, type SourceFile, walk } from "./source.ts";

const REPLAY_RULES = "src/state-machine/replay-rules.ts";
/** The files outside the state machine that take part in replay, or write the format version of an entry. */
const REPLAYERS = [
  "src/commands/decode.ts",
  "src/commands/encode.ts",
  "src/replica/applying/pending-erasure.ts",
];
/** The constants that give the range of versions. They are not the version of a feature. */
const BOUNDS = ["FIRST_CLUSTER_VERSION", "OLDEST_SERVING_VERSION", "NEWEST_CLUSTER_VERSION"];
/** Matches the name of a version constant. Those of stored formats, such as `RECORD_VERSION`, do not match. */
const VERSION_CONSTANT = /_SINCE$|(?<!^RECORD_VERSION)_CLUSTER_VERSION$/;
const VERSION_VALUE = /(clusterVersion|behaviour)(Max)?$/i;
const COMPARISONS = ["<", "<=", ">", ">=", "===", "!=="];

function numberOf(node: unknown): number | undefined {
  return isNode(node) && node.type === "Literal" && typeof node["value"] === "number"
    ? node["value"]
    : undefined;
}

/** Returns whether an expression reads a cluster version, as `state.clusterVersion` or `clusterVersion()` does. */
function isClusterVersion(node: unknown): boolean {
  if (!isNode(node)) return false;
  if (node.type === "MemberExpression") return isClusterVersion(node["property"]);
  if (node.type === "CallExpression") return isClusterVersion(node["callee"]);
  if (node.type === "ChainExpression") return isClusterVersion(node["expression"]);
  if (node.type === "LogicalExpression") return isClusterVersion(node["left"]);
  return typeof node["name"] === "string" && VERSION_VALUE.test(node["name"]);
}

function oldVersionsIn(file: SourceFile): string[] {
  if (file.path === REPLAY_RULES) return [];
  const mayReplay = file.path.startsWith("src/state-machine/") || REPLAYERS.includes(file.path);
  const found = file.imports
    .filter(({ target }) => target === REPLAY_RULES && !mayReplay)
    .map(({ line }) => `${file.path}:${line}: only the state machine may import the rules of replay`);
  walk(file.tree, (node) => {
    if (node.type === "VariableDeclarator") {
      const name = nameOf(node["id"]) ?? "";
      const isOld = (numberOf(node["init"]) ?? Number.POSITIVE_INFINITY) <= OLDEST_SERVING_VERSION;
      if (isOld && VERSION_CONSTANT.test(name) && !BOUNDS.includes(name))
        found.push(at(file, node, `${name} belongs in ${REPLAY_RULES}`));
    } else if (node.type === "BinaryExpression" && COMPARISONS.includes(String(node["operator"]))) {
      const sides = [node["left"], node["right"]];
      if (sides.some(isClusterVersion) && sides.some((side) => numberOf(side) !== undefined))
        found.push(at(file, node, "compare a cluster version with a named constant"));
    }
  });
  return found;
}

describe("the check of cluster versions", () => {
  const check = (text: string, path = "src/replica/a.ts"): string[] => oldVersionsIn(parseSource(path, text));

  test.each([
    "const DELAYS_SINCE = 6;",
    "export const DENY_RULES_SINCE = 11;",
    "const OLD_CLUSTER_VERSION = 3;",
    "state.clusterVersion < 7;",
    "12 <= machine().clusterVersion;",
    "this.#clusterVersion() === 1;",
    "hello?.behaviour >= 6;",
    "(config.clusterVersionMax ?? newest) < 9;",
    'import { PINS_SINCE } from "../state-machine/replay-rules.ts";',
  ])("forbids %s", (text) => {
    expect(check(text)).toHaveLength(1);
  });

  test.each([
    "const FUTURE_SINCE = 255;",
    "const RECORD_VERSION = 2;",
    "clusterVersion < FUTURE_SINCE;",
    "version > 1;",
  ])("allows %s", (text) => {
    expect(check(text)).toEqual([]);
  });

  it("lets the state machine import the rules of replay", () => {
    expect(check('import { PINS_SINCE } from "./replay-rules.ts";', "src/state-machine/a.ts")).toEqual([]);
  });
});

it("no code names an old cluster version, except the rules of replay", () => {
  expect(readSources("src", "cluster", "common", "clients/js/src").flatMap(oldVersionsIn)).toEqual([]);
});
