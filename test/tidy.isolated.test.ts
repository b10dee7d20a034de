/**
 * Checks the sources for circles, determinism and documented errors. tidy/rules.test.ts shows that each check can fail. The rules of
 * style are in biome.json, and those of the layers in .dependency-cruiser.cjs.
 */
import { existsSync, readdirSync, readFileSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { ERROR_CODES, MQTT_ERRORS, TRANSPORT_ERRORS } from "../src/base/errors.js";
import { barePatterns } from "./tidy/bare-patterns.js";
import { DETERMINISTIC, type Exemption, outsideWorld } from "./tidy/determinism-rules.js";
import { documentedCodes, thrownCodes, wordsOfUnion } from "./tidy/error-docs.js";
import { folderCircles } from "./tidy/folder-circles.js";
import { readSources, readText, type SourceFile } from "./tidy/source.js";

const product = readSources("src", "cluster", "common", "clients");
const tests = readSources("test");
const core = product.filter(({ path }) => /^(src|cluster|common)\//.test(path));

const under =
  (...directories: readonly string[]) =>
  ({ path }: SourceFile): boolean =>
    directories.some((directory) => path.startsWith(directory));

/** Where the outside world begins: the disk, the network and the directory are the far side of a port here. */
const EXEMPT: readonly Exemption[] = [
  { path: "common/job-notes.ts", reason: "it times work for the log alone" },
  { path: "common/scheduler.ts", reason: "the port of long work, with its real version" },
  {
    path: "cluster/log/directory-lock.ts",
    reason: "holds a directory between processes, before anything runs",
  },
  { path: "common/node-disk.ts", reason: "the real disk behind the Disk port" },
  {
    path: "cluster/transport/handshake.ts",
    reason: "proves a peer's identity with hashes and unpredictable random numbers",
  },
  { path: "cluster/transport/peer-sockets.ts", reason: "the real network behind the Transport port" },
  { path: "cluster/transport/peer-tls.ts", reason: "the encryption of that network" },
  { path: "src/replica/feed/net/dial-member.ts", reason: "the real network behind the FeedSocket port" },
  { path: "src/replica/feed/net/edge-gate.ts", reason: "the real network behind the FeedSocket port" },
  { path: "src/replica/feed/net/feed-socket.ts", reason: "the real network behind the FeedSocket port" },
  { path: "src/replica/feed/net/proof.ts", reason: "the real network behind the FeedSocket port" },
  { path: "src/replica/reserve.ts", reason: "holds room on the real disk, behind the Disk port" },
  { path: "src/replica/data-directory.ts", reason: "makes and locks the directory, before anything runs" },
  {
    path: "src/replica/shadow-directory.ts",
    reason: "the real disk behind the Disk port, for serve --check",
  },
];

it("there is something to judge", () => {
  expect(core.length).toBeGreaterThan(20);
  expect(tests.map(({ path }) => path)).toContain("test/tidy.isolated.test.ts");
});

it("no two folders import each other", () => {
  expect(folderCircles([...core, ...product.filter(under("clients/"))])).toEqual([]);
});

// Biome finds `.skip` and `.only`, but not these. With them a suite passes although a test did not run or failed.
it("no test is switched off in a way that Biome misses", () => {
  const switched = /\b(?:describe|it|test)\.(?:\w+\.)*(?:skipIf|runIf|todo|fails|skip\.\w+)\(/;
  expect(tests.filter(({ text }) => switched.test(text)).map(({ path }) => path)).toEqual([]);
});

it("no test passes toMatchObject a bare regular expression, which would match any string", () => {
  expect(tests.flatMap(barePatterns)).toEqual([]);
});

describe("determinism", () => {
  it("reaches the outside world through ports alone", () => {
    const exempt = new Set(EXEMPT.map(({ path }) => path));
    const judged = product.filter(under(...DETERMINISTIC)).filter(({ path }) => !exempt.has(path));
    expect(judged.flatMap(outsideWorld)).toEqual([]);
  });

  it("exempts no file that needs it no more", () => {
    const needed = product.filter((file) => outsideWorld(file).length > 0).map(({ path }) => path);
    expect(needed).toEqual(expect.arrayContaining(EXEMPT.map(({ path }) => path)));
  });
});

describe("docs/reference/errors.md", () => {
  const find = (path: string): SourceFile => {
    const file = core.find((candidate) => candidate.path === path);
    if (file === undefined) throw new Error(`there is no ${path}`);
    return file;
  };

  it("lists every code once, and no other", () => {
    const codes = new Set([
      ...Object.keys(ERROR_CODES),
      ...Object.keys(TRANSPORT_ERRORS),
      ...wordsOfUnion(find("cluster/base/errors.ts"), "ClusterErrorCode"),
      ...Object.keys(MQTT_ERRORS),
      ...wordsOfUnion(find("src/replica/feed/protocol.ts"), "LastingRefusal"),
      ...thrownCodes(core),
    ]);
    expect(codes.size).toBeGreaterThan(Object.keys(ERROR_CODES).length);
    const documented = documentedCodes(readText("docs/reference/errors.md"));
    expect(documented.sort()).toEqual([...codes].sort());
  });
});

describe("the engine's other half", () => {
  const modules = fileURLToPath(new URL("../node_modules", import.meta.url));

  it.each([
    ["sqlite3", "stubs/sqlite3"],
    ["@coaty/core", "stubs/coaty-core"],
  ])("%s is the stand-in of this repository, wherever it is installed", (name, stub) => {
    const installed = [join(modules, name), join(modules, "@coaty/consensus.raft/node_modules", name)].filter(
      existsSync,
    );
    expect(installed.length).toBeGreaterThan(0);
    for (const directory of installed) {
      const manifest: unknown = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
      expect(manifest).toMatchObject({ name, description: expect.stringMatching(/^A stand-in: /) });
      expect(manifest).not.toHaveProperty("dependencies");
      expect(manifest).not.toHaveProperty("scripts");
      expect(realpathSync(directory).endsWith(stub)).toBe(true);
      const native = readdirSync(directory, { recursive: true, encoding: "utf8" }).filter((file) =>
        /\.(node|gyp|so|cc)$/.test(file),
      );
      expect(native).toEqual([]);
    }
  });

  it("is not in the lock file from a registry", () => {
    const lock: unknown = JSON.parse(readText("package-lock.json"));
    const packages = (lock as { packages: Record<string, { resolved?: string }> }).packages;
    const real = Object.entries(packages).filter(
      ([path, { resolved }]) => /(^|\/)(sqlite3|@coaty\/core)$/.test(path) && resolved?.startsWith("http"),
    );
    expect(real.map(([path]) => path)).toEqual([]);
  });
});
