/** The test suites. The folder of a file decides its suite, unless it has a suffix. CONTRIBUTING.md has the table. */
import { fileURLToPath } from "node:url";
import { defineConfig, type TestProjectInlineConfiguration } from "vitest/config";
import { SlowestFirst } from "./test/support/slowest-first.ts";
import { PATIENCE_MS } from "./test/support/until.ts";

/** Tests allocate a lot and run most code briefly, so V8 should collect and optimise later. */
const V8_FLAGS = ["--min-semi-space-size=32", "--max-semi-space-size=64", "--initial-old-space-size=1024"];

type Options = NonNullable<TestProjectInlineConfiguration["test"]>;

/** Chosen for a machine with two cores. It exceeds the cores because many tests wait for timers or browsers. */
const WORKERS = 3;

/**
 * These tests connect only to their own servers, so their many child processes skip the 50 ms of loading extra CA certificates.
 * The Node options keep a node from re-executing itself to set them. The compile cache saves a quarter of each startup.
 */
const OFFLINE = {
  env: {
    NODE_EXTRA_CA_CERTS: "",
    NODE_COMPILE_CACHE: fileURLToPath(new URL("node_modules/.cache/compiled", import.meta.url)),
    NODE_OPTIONS: "--max-semi-space-size=16 --v8-pool-size=1",
  },
};
/** The timeout is several times `PATIENCE_MS`, so that a failed wait can report its condition first. */
const OWN: Options = { ...OFFLINE, setupFiles: ["test/support/setup.ts"], ...timeouts(180) };

function timeouts(seconds: number, hookSeconds = seconds): Options {
  return { testTimeout: 1_000 * seconds, hookTimeout: 1_000 * hookSeconds };
}

/** For files that share a process. A process for each file would load and optimise the product hundreds of times. */
const SHARED: Options = {
  ...OWN,
  isolate: false,
  execArgv: V8_FLAGS,
  setupFiles: ["test/support/setup.ts", "test/support/shared-process.ts", "test/support/memory-disk.ts"],
};

const SUFFIXES = ["isolated", "slow", "memory", "pages", "smoke"] as const;

/** Selects the files named NAME.SUFFIX.test.ts, in any folder. */
function withSuffix(suffix: (typeof SUFFIXES)[number]): Options {
  return { include: [`test/**/*.${suffix}.test.ts`] };
}

/** Selects the files without a suffix in these folders. */
function inFolders(...folders: string[]): Options {
  return {
    include: folders.map((folder) => `${folder}/**/*.test.{ts,js}`),
    exclude: ["**/node_modules/**", `**/*.{${SUFFIXES.join()}}.test.ts`],
  };
}

/**
 * Node loads these modules itself, which is faster than vitest's rewritten imports. Watch mode and coverage leave them
 * to vitest, because it tracks only the modules that it loads.
 */
const LOADED_BY_NODE = process.argv.some((word) => word === "watch" || word === "--coverage")
  ? []
  : [
      new RegExp(
        `^${RegExp.escape(import.meta.dirname)}/(src|cluster|common|load|test/sim)/.*(?<!\\.test)\\.ts$`,
      ),
    ];

function project(name: string, options: Options, isLoadedByNode = true): TestProjectInlineConfiguration {
  const { maxWorkers = WORKERS } = options;
  return {
    // Examples import the package by name, as its users do.
    resolve: {
      alias: { "@jangada/client": fileURLToPath(new URL("clients/js/src/index.ts", import.meta.url)) },
    },
    // vitest runs projects side by side only if they have the same number of workers.
    test: {
      name,
      maxWorkers,
      server: { deps: { external: [/\/dist\/.*\.js$/, ...(isLoadedByNode ? LOADED_BY_NODE : [])] } },
      expect: { poll: { timeout: PATIENCE_MS, interval: 20 } },
      sequence: { groupOrder: WORKERS - Number(maxWorkers) },
      ...options,
    },
  };
}

export default defineConfig({
  // The build before each run would otherwise make watch mode run all tests again.
  server: { watch: { ignored: ["**/dist/**", "**/.build-*/**"] } },
  test: {
    sequence: { sequencer: SlowestFirst },
    globalSetup: "test/support/global-setup.ts",
    reporters: [["minimal", { summary: true }]],
    coverage: {
      include: ["{src,cluster,common,clients/js/src}/**/*.ts"],
      reporter: ["text-summary", "html"],
      reportsDirectory: "test-output/coverage",
    },
    projects: [
      project("unit", { ...SHARED, ...inFolders("test/unit", "test/reference", "test/tidy") }),
      // `vi.mock` replaces only modules that vitest loads.
      project("isolated", { ...OWN, ...withSuffix("isolated") }, false),
      project("integration", { ...SHARED, ...inFolders("test/integration", "clients/examples") }),
      project("sim", { ...SHARED, ...inFolders("test/sim") }),
      project("smoke", { ...timeouts(600), ...withSuffix("smoke") }),
      project("slow", { ...OWN, execArgv: V8_FLAGS, ...withSuffix("slow") }),
      project("memory", { ...OWN, ...withSuffix("memory") }, false),
      project("fuzz", { ...OWN, ...inFolders("test/fuzz") }, false),
      project("tools", { ...SHARED, ...inFolders("test/tools") }),
      project("pages", { ...OWN, isolate: false, maxConcurrency: 2, ...withSuffix("pages") }),
      project("browser", {
        ...OFFLINE,
        ...timeouts(120),
        isolate: false,
        ...inFolders("test/external/browser"),
      }),
      project("recipes", {
        ...timeouts(60, 240),
        maxWorkers: 2,
        include: ["test/external/recipes/**/*.recipe.ts"],
      }),
      // With empty caches, compiling Go's generator alone takes over two minutes of CPU, while Cargo and Maven also run.
      project("snippets", {
        ...timeouts(900, 60),
        maxConcurrency: 8,
        include: ["test/external/{snippets,generated}/**/*.snippet.ts"],
      }),
      // Installing from a git URL makes npm fetch all development tools and build, which takes minutes beside other tests.
      project("install", { ...timeouts(600), maxWorkers: 2, ...inFolders("test/external/install") }, false),
      // These tests build images and install programs, which takes minutes each, so they run one at a time.
      project("deploy", { ...timeouts(1_200), maxWorkers: 1, ...inFolders("test/external/deploy") }, false),
    ],
  },
});
