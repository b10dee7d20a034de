/** Bundles the program with its libraries: it starts in half the time that a thousand modules take, and users install none of them. */
import { cpSync, readFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { build } from "esbuild";
import { bundledFiles } from "./bundled.js";
import { filesIn, manifestOf, ROOT, writeText } from "./files.js";

/**
 * Libraries that the program never calls, and would parse at each start. Only the Raft package's controller needs rxjs, and its file is loaded
 * for one constant. The others are fastify's schema compilers, which src/protocols/http/server/app.ts replaces, and its `inject`.
 */
const UNUSED = /^(rxjs|@fastify\/(ajv|fast-json-stringify)-compiler|light-my-request)(\/|$)/;

/** @type {import("esbuild").Plugin} */
const withoutUnused = {
  name: "without unused libraries",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: UNUSED }, ({ path }) => ({ path, namespace: "unused" }));
    onLoad({ filter: /.*/, namespace: "unused" }, () => ({ contents: "" }));
  },
};

/**
 * Loads Node's own modules with `require`. An `import` reads all of a module's exports, including those that load more
 * code on first use. For node:http that is Node's WebSocket client, which takes as long to load as Node takes to start.
 * @type {import("esbuild").Plugin}
 */
const requiringBuiltins = {
  name: "requiring Node's modules",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^node:/ }, ({ path, kind }) =>
      kind === "import-statement" ? { path, namespace: "builtin" } : undefined,
    );
    onLoad({ filter: /.*/, namespace: "builtin" }, ({ path }) => ({ contents: builtinAsModule(path) }));
  },
};

/**
 * Returns an ES module with the exports of Node's module `name`. The bundler drops those that are not used.
 * @type {(name: string) => string}
 */
function builtinAsModule(name) {
  const keys = Object.keys(createRequire(import.meta.url)(name)).filter((key) => key !== "default");
  const lines = keys.map(
    (key, at) => `const _${at} = /* @__PURE__ */ (() => builtin["${key}"])(); export { _${at} as "${key}" };`,
  );
  return [`const builtin = require("${name}"); export default builtin;`, ...lines].join("\n");
}

/**
 * Leaves the import of the client commands' own bundle as it is.
 * @type {import("esbuild").Plugin}
 */
const clientProgramApart = {
  name: "client program apart",
  setup({ onResolve }) {
    onResolve({ filter: /^\.\/client-program\.js$/ }, ({ path }) => ({ path, external: true }));
  },
};

const OPTIONS = /** @type {const} */ ({
  bundle: true,
  platform: "node",
  target: "node20.15",
  // A third less to read at each start. Names are kept and lines are short, so that stack traces stay readable.
  minifySyntax: true,
  minifyWhitespace: true,
  lineLimit: 160,
  metafile: true,
  logLevel: "warning",
});

/**
 * The package lmdb has an install script; its binaries (`@lmdb/lmdb-OS-CPU`) have none. So its JavaScript is shipped and users install only the
 * binary. It remains a package: its loader derives the binary's name from package.json, and the file system check loads it in a child process.
 * @type {(directory: string) => Promise<string[]>}
 */
async function bundleLmdb(directory) {
  const { metafile } = await build({
    ...OPTIONS,
    absWorkingDir: ROOT,
    stdin: { contents: 'export * from "lmdb";', resolveDir: ROOT },
    outfile: join(directory, "lmdb.js"),
    format: "cjs",
    banner: { js: '"use strict"; const moduleUrl = require("node:url").pathToFileURL(__filename).href;' },
    // The store keeps plain bytes, so lmdb's MessagePack decoder needs no native part.
    define: { "import.meta.url": "moduleUrl", "process.env.MSGPACKR_NATIVE_ACCELERATION_DISABLED": '"true"' },
    external: ["msgpackr-extract"],
  });
  // Node scans an imported CommonJS file for its exports, which for the whole bundle costs 5 MiB of resident memory.
  writeText(join(directory, "index.js"), 'exports.open = require("./lmdb.js").open;\n');
  const { name, version } = manifestOf(join(ROOT, "node_modules", "lmdb"));
  writeText(join(directory, "package.json"), JSON.stringify({ name, version, main: "index.js" }));
  return bundledFiles(ROOT, metafile);
}

/**
 * Each thread's program, and the validator of schemas, as one script without imports, which a node reads at its start and runs from memory. The copy in `stage` serves the
 * unbundled modules.
 * @type {(stage: string, program: string) => Promise<string[]>}
 */
async function bundleThreads(stage, program) {
  const entryPoints = {
    "hash-worker": "src/services/security/hash-worker.js",
    "maintenance-worker": "src/store/maintenance-worker.js",
    "schema-validator": "src/services/schemas/validator.js",
  };
  const { metafile } = await build({
    ...OPTIONS,
    absWorkingDir: stage,
    entryPoints,
    outdir: ".",
    outExtension: { ".js": ".cjs" },
    format: "cjs",
  });
  for (const file of Object.keys(metafile.outputs)) cpSync(join(stage, file), join(program, "dist", file));
  return bundledFiles(stage, metafile);
}

/**
 * The code of `jangada/server`, `jangada/streams` and `jangada/fastify` that runs in the host's own thread. It has no libraries, and takes the client from its
 * own package, so that a host sees one class of each kind.
 * @type {(stage: string) => Promise<void>}
 */
export async function bundleHost(stage) {
  await build({
    absWorkingDir: stage,
    entryPoints: {
      server: "src/embed/server.js",
      streams: "src/embed/streams/streams.js",
      fastify: "src/embed/fastify/plugin.js",
    },
    outdir: "embed",
    bundle: true,
    splitting: true,
    format: "esm",
    platform: OPTIONS.platform,
    target: OPTIONS.target,
    packages: "external",
    // Without the `paths` of tsconfig.json, which lead to the sources.
    tsconfigRaw: {},
    logLevel: "warning",
  });
}

/**
 * Bundles the client's modules into its entry points, and one file with the code that they share. Node and a page
 * without a bundler then load two files instead of a hundred. An app's bundler still drops what the app does not use.
 * @type {(stage: string) => Promise<void>}
 */
export async function bundleClient(stage) {
  const client = join(stage, "client");
  await bundleFollowStream(stage);
  const { metafile } = await build({
    absWorkingDir: client,
    entryPoints: ["index.js", "react.js"],
    outdir: ".",
    allowOverwrite: true,
    bundle: true,
    splitting: true,
    format: "esm",
    target: "es2022",
    packages: "external",
    metafile: true,
    logLevel: "warning",
  });
  const bundles = new Set([...Object.keys(metafile.outputs), "follow-stream.js"]);
  for (const file of filesIn(client))
    if (file.endsWith(".js") && !bundles.has(file)) rmSync(join(client, file));
}

/**
 * Replaces the module `jangada/follow` with one file without imports, which a page can load without a bundler
 * or an import map. A node serves a copy of it.
 * @type {(stage: string) => Promise<void>}
 */
async function bundleFollowStream(stage) {
  const file = join(stage, "client", "follow-stream.js");
  const licence = readFileSync(join(ROOT, "node_modules", "eventsource-parser", "LICENSE"), "utf8");
  await build({
    entryPoints: [file],
    outfile: file,
    allowOverwrite: true,
    bundle: true,
    format: "esm",
    target: "es2022",
    minify: true,
    lineLimit: OPTIONS.lineLimit,
    banner: { js: `/*! jangada/follow (Apache-2.0). It contains eventsource-parser:\n\n${licence}*/` },
    logLevel: "warning",
  });
  cpSync(file, join(stage, "pages", "assets", "follow-stream.js"));
}

/**
 * Bundles entry points, which share the code that they have in common, and returns the files that were bundled.
 * @type {(stage: string, program: string, entryPoints: Record<string, string>) => Promise<string[]>}
 */
async function bundleEntries(stage, program, entryPoints) {
  const { metafile } = await build({
    ...OPTIONS,
    absWorkingDir: stage,
    entryPoints,
    outdir: join(program, "dist"),
    splitting: true,
    format: "esm",
    plugins: [withoutUnused, requiringBuiltins, clientProgramApart],
    external: ["lmdb"],
    // CommonJS packages load Node's own modules with `require`.
    banner: {
      js: 'import { createRequire as requireFrom } from "node:module"; const require = requireFrom(import.meta.url);',
    },
  });
  return bundledFiles(stage, metafile);
}

/**
 * Makes the directory `program` from the compiled modules and pages in `stage`, and returns the files that were bundled. The directory is laid out
 * as a package, so that `packageRoot()` leads a process to the pages and the version of its own build.
 * @type {(stage: string, program: string) => Promise<string[]>}
 */
export async function bundle(stage, program) {
  const ofProgram = await bundleEntries(stage, program, {
    jangada: "src/cli/jangada.js",
    worker: "src/node/worker.js",
    thread: "src/embed/jangada-thread.js",
  });
  const ofClient = await bundleEntries(stage, program, { "client-program": "src/cli/client-program.js" });
  const { name, version } = manifestOf(ROOT);
  writeText(join(program, "package.json"), JSON.stringify({ name, version, type: "module" }));
  cpSync(join(stage, "pages"), join(program, "dist", "pages"), { recursive: true });
  const ofLmdb = await bundleLmdb(join(program, "node_modules", "lmdb"));
  const ofThreads = await bundleThreads(stage, program);
  return [...ofLmdb, ...ofThreads, ...ofProgram, ...ofClient];
}
