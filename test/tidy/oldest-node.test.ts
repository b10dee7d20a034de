/** Checks that the source code uses no feature that is missing from Node 20.15, the oldest supported version. */
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../load/lib/paths.ts";
import { testDirectory } from "../support/cleanup.ts";

const ROOT = repositoryRoot();

function compile(...args: string[]): string {
  const compiler = join(ROOT, "node_modules", "typescript", "bin", "tsc");
  return spawnSync(process.execPath, [compiler, ...args], { cwd: ROOT, encoding: "utf8" }).stdout;
}

const SUPPORTED = ["[1].toSorted()", "'a'.isWellFormed()"];
const TOO_NEW = [
  "Map.groupBy([1], String)",
  "Object.groupBy([1], String)",
  "Promise.withResolvers()",
  "Promise.try(String)",
  "Array.fromAsync([1])",
  "new ArrayBuffer(1).transfer()",
  "new Set().union(new Set())",
  "[1].values().toArray()",
  "RegExp.escape('a')",
  "Error.isError(1)",
  "new Uint8Array(1).toBase64()",
  "new Float16Array(1)",
];

// The other tsconfig files for code that runs on Node cover subsets of these files.
it.each(["tsconfig.json", "build/tsconfig.json"])(
  "the compiler settings in %s reject JavaScript features that Node 20.15 lacks",
  (config) => {
    // Any dependency can add a library with a reference comment, so ask which ones the whole program loads.
    const lib = compile("-p", config, "--listFilesOnly").match(/(?<=[\\/]lib\.)(es|dom)[\w.]*(?=\.d\.ts)/g);
    const directory = testDirectory("oldest-node");
    const lines = [...SUPPORTED, ...TOO_NEW];
    const typeRoots = [join(ROOT, "node_modules", "@types")];
    const compilerOptions = { lib, typeRoots, types: ["node"], skipLibCheck: true, noEmit: true };
    writeFileSync(join(directory, "tsconfig.json"), JSON.stringify({ compilerOptions }));
    writeFileSync(join(directory, "sample.ts"), lines.join(";\n"));
    const errors = compile("-p", directory, "--pretty", "false");
    expect(lines.filter((_, index) => errors.includes(`sample.ts(${index + 1},`))).toEqual(TOO_NEW);
  },
);

/**
 * The APIs that Node added between 20.16 and 20.19. The compiler accepts them, because Vite requires the types of
 * 20.19. Tests may use them. biome.json forbids the globals that have types but are missing in Node 20.
 */
const LATER_API =
  /\b(URL\.parse|getBuiltinModule|matchesGlob|duplexPair|postMessageToThread|setKeyCert|allowPartialTrustChain|allowNegative|uvMetricsInfo|DONT_CONTEXTIFY|require_module|await \S+\.bytes(?=\(\)))\b/;
const COMMENT = /^\s*(\/\/|\/?\*)/;

it.each(["src", "cluster", "common", "build", "load", "clients/js/src", "clients/examples"])(
  "%s calls no Node API that is newer than 20.15",
  (folder) => {
    const files = readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" }).filter(
      (file) => /\.m?[jt]s$/.test(file) && !/node_modules|\.test\./.test(file),
    );
    const uses = files.flatMap((file) =>
      readFileSync(join(ROOT, folder, file), "utf8")
        .split("\n")
        .filter((line) => LATER_API.test(line) && !COMMENT.test(line))
        .map((line) => `${file}: ${line.trim()}`),
    );
    expect(files).not.toEqual([]);
    expect(uses).toEqual([]);
  },
);
