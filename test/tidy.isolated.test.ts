/**
 * Checks the sources for import cycles, determinism and documented errors. tidy/rules.test.ts shows that each check
 * can fail. The style rules are in biome.json, and the layering rules in .dependency-cruiser.cjs.
 */
import { existsSync, readdirSync, readFileSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { MQTT_ERRORS, TRANSPORT_ERRORS } from "../src/base/connection-errors.ts";
import { ERROR_CODES } from "../src/base/errors.ts";
import { barePatterns } from "./tidy/bare-patterns.ts";
import { DETERMINISTIC, type Exemption, outsideWorld } from "./tidy/determinism-rules.ts";
import { documentedCodes, thrownCodes, wordsOfUnion } from "./tidy/error-docs.ts";
import { folderCircles } from "./tidy/folder-circles.ts";
import { readSources, readText, type SourceFile } from "./tidy/source.ts";

const product = readSources("src", "cluster", "common", "clients");
const tests = readSources("test");
const core = product.filter(({ path }) => /^(src|cluster|common)\//.test(path));

const under =
  (...directories: readonly string[]) =>
  ({ path }: SourceFile): boolean =>
    directories.some((directory) => path.startsWith(directory));

/** Files that may use real I/O, time or randomness, mostly because they implement the injected ports. */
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
  { path: "src/replica/disk/reserve.ts", reason: "holds room on the real disk, behind the Disk port" },
  {
    path: "src/replica/directory/data-directory.ts",
    reason: "makes and locks the directory, before anything runs",
  },
  {
    path: "src/replica/directory/file-id.ts",
    reason: "tells a copied directory from its original, before anything runs",
  },
  {
    path: "src/replica/directory/log-file-ids.ts",
    reason: "records the log's real files for the same check",
  },
  {
    path: "src/replica/directory/shadow-directory.ts",
    reason: "the real disk behind the Disk port, for serve --check",
  },
];

it("the checks find the source files and the test files", () => {
  expect(core.length).toBeGreaterThan(20);
  expect(tests.map(({ path }) => path)).toContain("test/tidy.isolated.test.ts");
});

it("no two folders import each other", () => {
  expect(folderCircles([...core, ...product.filter(under("clients/"))])).toEqual([]);
});

// Biome finds `.skip` and `.only`, but not these modifiers, which let a suite pass with a skipped or failing test.
it("no test is disabled with a modifier that Biome misses, such as skipIf or todo", () => {
  const switched = /\b(?:describe|it|test)\.(?:\w+\.)*(?:skipIf|runIf|todo|fails|skip\.\w+)\(/;
  expect(tests.filter(({ text }) => switched.test(text)).map(({ path }) => path)).toEqual([]);
});

it("every property test awaits fc.assert, without which it would pass whatever the property finds", () => {
  const unawaited = /(?<!await |return )fc\.assert\(/;
  expect(tests.filter(({ text }) => unawaited.test(text)).map(({ path }) => path)).toEqual([]);
});

it("no test passes toMatchObject a bare regular expression, which would match any string", () => {
  expect(tests.flatMap(barePatterns)).toEqual([]);
});

describe("determinism", () => {
  it("deterministic code uses clocks, randomness, timers and I/O only through injected ports", () => {
    const exempt = new Set(EXEMPT.map(({ path }) => path));
    const judged = product.filter(under(...DETERMINISTIC)).filter(({ path }) => !exempt.has(path));
    expect(judged.flatMap(outsideWorld)).toEqual([]);
  });

  it("every file that is exempt from the determinism check still needs its exemption", () => {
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

  it("documents each error code of the source once, and no unknown code", () => {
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

describe("the consensus engine's unused dependencies", () => {
  const modules = fileURLToPath(new URL("../node_modules", import.meta.url));

  it.each([
    ["sqlite3", "stubs/sqlite3"],
    ["rxjs", "stubs/rxjs"],
    ["@coaty/core", "stubs/coaty-core"],
  ])("%s resolves to this repository's stub, without dependencies or native code", (name, stub) => {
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

  it("are not resolved from a registry in package-lock.json", () => {
    const lock: unknown = JSON.parse(readText("package-lock.json"));
    const packages = (lock as { packages: Record<string, { resolved?: string }> }).packages;
    const real = Object.entries(packages).filter(
      ([path, { resolved }]) =>
        /(^|\/)(sqlite3|rxjs|@coaty\/core)$/.test(path) && resolved?.startsWith("http"),
    );
    expect(real.map(([path]) => path)).toEqual([]);
  });
});
