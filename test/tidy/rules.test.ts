/** Tests each source check on a small bad example, which it must flag, and on a good one, which it must pass. */

import { relative } from "node:path";
import { describe, expect, it, test } from "vitest";
import { barePatterns } from "./bare-patterns.ts";
import { outsideWorld } from "./determinism-rules.ts";
import { documentedCodes, thrownCodes, wordsOfUnion } from "./error-docs.ts";
import { folderCircles } from "./folder-circles.ts";
import { parseSource, type SourceFile } from "./source.ts";

const source = (text: string, path = "src/a.ts"): SourceFile => parseSource(path, text);

describe("the import scanner", () => {
  test.each([
    ['import { a } from "./b.ts";', "src/b.ts"],
    ['import type { a } from "../cluster/b.ts";', "cluster/b.ts"],
    ['import "./b.ts";', "src/b.ts"],
    ['export { a } from "./b.ts";', "src/b.ts"],
    ['export * from "./b.ts";', "src/b.ts"],
    ['const b = await import("./b.ts");', "src/b.ts"],
    ['type B = import("./b.ts").B;', "src/b.ts"],
    ['new Worker(new URL("./b.ts", import.meta.url));', "src/b.ts"],
    ['import fs from "node:fs";', "node:fs"],
    ['import fs from "fs";', "node:fs"],
    ['import { z } from "zod";', "npm:zod"],
    ['import raft from "@coaty/consensus.raft/ported/raft.js";', "npm:@coaty/consensus.raft"],
  ])("%s imports %s", (text, target) => {
    expect(source(text).imports).toEqual([{ target, line: 1 }]);
  });

  it("ignores imports in strings and comments, and URLs that are not module paths", () => {
    const text =
      '// import "./b.ts";\nconst a = \'import "./c.ts"\';\nnew URL("./d.ts", base);\nnew URL("..", import.meta.url);';
    expect(source(text).imports).toEqual([]);
  });
});

describe("the determinism check", () => {
  test.each([
    "Date.now();",
    "new Date();",
    "Math.random();",
    "performance.now();",
    "setTimeout(f, 1);",
    "const later = setImmediate;",
    "globalThis.setInterval(f, 1);",
    "const now = { Date };",
    "process.hrtime.bigint();",
    "process.nextTick(f);",
    'import fs from "node:fs";',
    'import { open } from "fs/promises";',
    'import { randomBytes } from "node:crypto";',
    'await import("node:net");',
    'import { setTimeout as sleep } from "node:timers/promises";',
  ])("forbids %s", (text) => {
    expect(outsideWorld(source(text)).length).toBeGreaterThan(0);
  });

  test.each([
    "clock.nowMs();",
    "queueMicrotask(f);",
    "await Promise.resolve();",
    "Math.max(1, 2);",
    "const a = { Date: 1 }; a.Date;",
    "class A { fetch() {} }",
    "interface A { performance: number }",
    'import { join } from "node:path";',
    "// Date.now()",
    'const a = "Math.random()";',
  ])("allows %s", (text) => {
    expect(outsideWorld(source(text))).toEqual([]);
  });
});

describe("the check for regular expressions in toMatchObject", () => {
  test.each([
    "expect(a).toMatchObject({ b: /c/ });",
    "await expect(a).rejects.toMatchObject({ b: new RegExp(c) });",
    "expect(a).not.toMatchObject([{ b: { c: [/d/] } }]);",
    "expect(a).toMatchObject({ ...(b && { c: d ? /e/ : f }) });",
    "const b = /c/; const d = { b } as const; expect(a).toMatchObject(d);",
  ])("forbids %s", (text) => {
    expect(barePatterns(source(text))).toEqual([expect.stringMatching(/^src\/a\.ts:1: wrap /)]);
  });

  test.each([
    "expect(a).toMatchObject({ b: expect.stringMatching(/c/) });",
    "expect(a.split(/b/)).toMatchObject({ c: /d/.test(e) });",
    "const b = /c/; expect(a).toMatch(b); expect(a).toMatchObject({ b: 1 });",
  ])("allows %s", (text) => {
    expect(barePatterns(source(text))).toEqual([]);
  });
});

describe("error codes", () => {
  it("are extracted from the reference page, union types and error constructors", () => {
    const page = "# x\n### `a_b`\nIt is `c_d`.\n### Other `e`\n";
    expect(documentedCodes(page)).toEqual(["a_b"]);
    const text =
      'type Code = "a" | "b"; type Other = "c"; new FatalError("d", "x"); new ClusterError(x ? "e" : "f", "y"); new Error("g");';
    expect(wordsOfUnion(source(text), "Code")).toEqual(["a", "b"]);
    expect(thrownCodes([source(text)])).toEqual(["d", "e", "f"]);
  });
});

it.each([
  ["two folders", ["src/a -> src/b", "src/b -> src/a"]],
  ["three folders", ["src/a -> src/b", "src/b -> src/c", "src/c -> src/a"]],
  ["a folder and its subfolder", ["src/a -> src/a/b", "src/a/b -> src/a"]],
])("a cycle of type imports between %s is detected", (_, circle) => {
  const files = [...circle, "src/a -> src/leaf"].map((step) => {
    const [from = "", to = ""] = step.split(" -> ");
    return parseSource(`${from}/x.ts`, `import type { X } from "./${relative(from, to)}/x.ts";`);
  });
  expect(folderCircles(files)).toEqual(circle);
});
