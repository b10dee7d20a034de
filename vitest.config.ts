import { fileURLToPath } from "node:url";
import { defineConfig, type TestProjectInlineConfiguration } from "vitest/config";
import { builtModules } from "./test/support/built-modules.js";
import { SlowestFirst } from "./test/support/slowest-first.js";
import { PATIENCE_MS } from "./test/support/until.js";

/** Files that need a process of their own. */
const APART = [
  // Replaces modules (`vi.mock`).
  "test/unit/mqtt/delivery/exactly-once.test.ts",
  // Replaces the clock under the metrics, which a process sets up only once.
  "test/unit/node/rest.test.ts",
  // Reads the notes of upkeep in its thread, where the crashed nodes of other files leave work that never ends.
  "test/unit/node/stall-sensor.test.ts",
  // Measures the memory of its process.
  "test/unit/topic-names/topic-trie.test.ts",
  // Counts the sockets of its process.
  "test/unit/node/core.test.ts",
  // Holds the syntax trees of all sources, which every later garbage collection would walk.
  "test/tidy.test.ts",
];
/** They take most of the time, so `npm run test:slow` runs them. A new file belongs to `npm test` until it is named here. */
const SLOW = [
  "test/integration/{access,backup,bridge,cli,corruption,crash,crash-places,disk-calls,edge}/**/*.test.ts",
  "test/integration/{import,large-requests,promises,requests,retention,tls,workers}/**/*.test.ts",
  "test/integration/bad-input/slow-strangers.test.ts",
  "test/integration/clients/{failures,requests,tabs,transactions}.test.ts",
  "test/integration/cluster/{alone,moved,mqtt-past,open-job,sessions}.test.ts",
  "test/integration/cluster/faults.test.ts",
  "test/integration/consumers/retention.test.ts",
  "test/integration/docs/failed-jobs.test.ts",
  "test/integration/embed/{broker,guest,own-client,streams}.test.ts",
  "test/integration/embed/fastify-{brokers,page,streams}.test.ts",
  "test/integration/http/access/{management,tickets}.test.ts",
  "test/integration/http/{both-paths,content-encoding,starting,unread-answers,websocket-fuzz}.test.ts",
  "test/integration/memory.test.ts",
  "test/integration/mqtt/{bridge-recipe,flow,refused-messages,spoilt-packets,sys}.test.ts",
  "test/integration/overview/**/*.test.ts",
  "test/integration/sse/slow-readers.test.ts",
  "test/integration/webhooks/processes.test.ts",
  "test/sim/delays/{full-disks,schedules}.test.ts",
  "test/sim/{alarms,callers,edges,modes,presence,retention-rules,shrink,sim,sim-of-many,transactions,users,work}.test.ts",
  "test/unit/clients/update-pace.test.ts",
  "test/unit/cluster/log/{disk,snapshot}-faults.test.ts",
  "test/unit/cluster/transport/strangers.test.ts",
  "test/unit/contracts/{log-store,message-store,transport}.test.ts",
  "test/unit/golden/data-directory.test.ts",
  "test/unit/load/**/*.test.ts",
  "test/unit/mqtt/delivery/{inflight-table,share-turns,slow-line}.test.ts",
  "test/unit/mqtt/packets/fuzz.test.ts",
  "test/unit/replica/{reply-topics,retention-rules}.test.ts",
  "test/unit/state-machine/{session,shared}-properties.test.ts",
  "test/unit/store/{chores-thread,lmdb-state-store,packing-faults,repair,segment-store.crash,segment-store.fuzz,two-crashes}.test.ts",
  "test/unit/topics/shared-work.test.ts",
];
/** Slow files that measure the memory or the sockets of their process, or replace its clock. */
const SLOW_APART = [
  "test/fuzz/**/*.test.ts",
  "test/integration/edge/cut-off.test.ts",
  "test/unit/cluster/transport/tcp-transport.test.ts",
  "test/unit/state-machine/footprint.test.ts",
];
/** They type the commands of the manual into a shell, and most of their time is the start of programs: `npm run suite pages`. */
const PAGES = [
  "test/integration/docs/{access,bridges,consumers,device-certificates,fleet,home-assistant,pages,recipes,tls-recipes,webhooks}.test.ts",
  "test/integration/docs/{alarms,logins,requests,schedules,transactions}.test.ts",
  "test/integration/access/tokens-page.test.ts",
  "test/integration/backup/pages.test.ts",
  "test/integration/cli/manual.test.ts",
];
/** They need more than Node, and are run by `npm run suite NAME`. */
const ELSEWHERE = ["test/external/**"];

/** Tests make much garbage and run most code briefly, so V8 should collect and optimise later. Node 22 has no interrupt budget. */
const V8_FLAGS = [
  "--min-semi-space-size=32",
  "--max-semi-space-size=64",
  "--initial-old-space-size=1024",
  ...(process.version.startsWith("v20.") ? ["--interrupt-budget=1000000"] : []),
];

type Options = NonNullable<TestProjectInlineConfiguration["test"]>;

/** Of a machine with two cores: many tests wait for timers or browsers. */
const WORKERS = 3;

/**
 * These tests dial only servers of their own, and each of the many processes that they start would spend 50 ms on reading authorities. With
 * these options, a node does not start Node a second time to get them. The cache of compiled code saves a quarter of each start.
 */
const OFFLINE = {
  env: {
    NODE_EXTRA_CA_CERTS: "",
    NODE_COMPILE_CACHE: fileURLToPath(new URL("node_modules/.cache/compiled", import.meta.url)),
    NODE_OPTIONS: "--max-semi-space-size=16 --v8-pool-size=1",
  },
};
/** The time-out is several times `PATIENCE_MS`, so that a wait that fails can name its condition. */
const OWN: Options = { ...OFFLINE, setupFiles: ["test/support/setup.ts"], ...timeouts(180) };

function timeouts(seconds: number, hookSeconds = seconds): Options {
  return { testTimeout: 1_000 * seconds, hookTimeout: 1_000 * hookSeconds };
}

/** `isBuilt`: the tests import the product from dist/. */
function project(name: string, options: Options, isBuilt = true): TestProjectInlineConfiguration {
  const { maxWorkers = WORKERS } = options;
  return {
    plugins: isBuilt ? [builtModules] : [],
    // Examples name the package as its users do.
    resolve: {
      alias: { "@jangada/client": fileURLToPath(new URL("clients/js/src/index.ts", import.meta.url)) },
    },
    // vitest runs projects side by side only if they have the same number of workers.
    test: {
      name,
      maxWorkers,
      expect: { poll: { timeout: PATIENCE_MS, interval: 20 } },
      sequence: { groupOrder: WORKERS - Number(maxWorkers) },
      ...options,
    },
  };
}

export default defineConfig({
  test: {
    sequence: { sequencer: SlowestFirst },
    projects: [
      // One process runs many files: starting one for each takes as long as a quarter of the tests.
      project("together", {
        ...OWN,
        isolate: false,
        execArgv: V8_FLAGS,
        include: ["test/**/*.test.ts", "clients/examples/**/*.test.js"],
        exclude: [...ELSEWHERE, ...APART, ...PAGES, ...SLOW, ...SLOW_APART],
      }),
      project("apart", { ...OWN, include: APART }, false),
      project("slow", {
        ...OWN,
        isolate: false,
        execArgv: V8_FLAGS,
        include: SLOW,
        exclude: [...APART, ...PAGES, ...SLOW_APART],
      }),
      project("slow-apart", { ...OWN, include: SLOW_APART }, false),
      project("pages", { ...OWN, isolate: false, maxConcurrency: 2, include: PAGES }),
      project("browser", {
        ...OFFLINE,
        ...timeouts(120),
        isolate: false,
        include: ["test/external/browser/**/*.test.ts"],
      }),
      project("recipes", {
        ...timeouts(60, 240),
        maxWorkers: 2,
        include: ["test/external/recipes/**/*.recipe.ts"],
      }),
      // With empty caches, Go's generator alone takes over two minutes of a core to compile, beside Cargo and Maven.
      project("snippets", {
        ...timeouts(900, 60),
        maxConcurrency: 8,
        include: ["test/external/{snippets,generated}/**/*.snippet.ts"],
      }),
      // From a git address npm fetches all development tools and builds, which takes minutes beside other tests.
      project(
        "install",
        { ...timeouts(600), maxWorkers: 2, include: ["test/external/install/**/*.test.ts"] },
        false,
      ),
      // Images are built and programs installed, so these run one after the other, and each takes minutes.
      project(
        "deploy",
        { ...timeouts(1_200), maxWorkers: 1, include: ["test/external/deploy/**/*.test.ts"] },
        false,
      ),
    ],
  },
});
