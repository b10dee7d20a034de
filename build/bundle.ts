/** Bundles the program with its libraries: it starts in half the time that a thousand modules take, and users install none of them. */

import { createRequire } from "node:module";
import { join } from "node:path";
import type { Plugin } from "esbuild";
import { build } from "esbuild";
import { bundledFiles } from "./bundled.ts";
import { manifestOf, ROOT, writeText } from "./files.ts";

/**
 * Libraries that the program never calls, and would parse at each start.
 * They are fastify's schema compilers, which src/protocols/http/server/app.ts replaces, and its `inject`.
 */
const UNUSED = /^(@fastify\/(ajv|fast-json-stringify)-compiler|light-my-request)(\/|$)/;

const withoutUnused: Plugin = {
  name: "without unused libraries",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: UNUSED }, ({ path }) => ({ path, namespace: "unused" }));
    onLoad({ filter: /.*/, namespace: "unused" }, () => ({ contents: "" }));
  },
};

/**
 * Loads Node's own modules with `require`. An `import` reads all of a module's exports, including those that load more
 * code on first use. For node:http that is Node's WebSocket client, which takes as long to load as Node takes to start.
 */
const requiringBuiltins: Plugin = {
  name: "requiring Node's modules",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^node:/ }, ({ path, kind }) =>
      kind === "import-statement" ? { path, namespace: "builtin" } : undefined,
    );
    onLoad({ filter: /.*/, namespace: "builtin" }, ({ path }) => ({ contents: builtinAsModule(path) }));
  },
};

/** Returns an ES module with the exports of Node's module `name`. The bundler drops those that are not used. */
function builtinAsModule(name: string): string {
  const keys = Object.keys(createRequire(import.meta.url)(name)).filter((key) => key !== "default");
  const lines = keys.map(
    (key, at) => `const _${at} = /* @__PURE__ */ (() => builtin["${key}"])(); export { _${at} as "${key}" };`,
  );
  return [`const builtin = require("${name}"); export default builtin;`, ...lines].join("\n");
}

/** Leaves the import of the client commands' own bundle as it is. */
const clientProgramApart: Plugin = {
  name: "client program apart",
  setup({ onResolve }) {
    onResolve({ filter: /^\.\/client-program\.ts$/ }, () => ({
      path: "./client-program.js",
      external: true,
    }));
  },
};

const OPTIONS = {
  absWorkingDir: ROOT,
  bundle: true,
  platform: "node",
  target: "node26",
  // A third less to read at each start. Names are kept and lines are short, so that stack traces stay readable.
  minifySyntax: true,
  minifyWhitespace: true,
  lineLimit: 160,
  metafile: true,
  logLevel: "warning",
} as const;

/**
 * The package lmdb has an install script; its binaries (`@lmdb/lmdb-OS-CPU`) have none. So its JavaScript is shipped and users install only the
 * binary. It remains a package: its loader derives the binary's name from package.json, and the file system check loads it in a child process.
 */
async function bundleLmdb(directory: string): Promise<string[]> {
  const { metafile } = await build({
    ...OPTIONS,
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
  return bundledFiles(metafile);
}

/**
 * Bundles each thread's program, and the validator of schemas, as one script without imports, which a node reads at its
 * start and runs from memory.
 */
async function bundleScripts(directory: string): Promise<string[]> {
  const entryPoints = {
    "hash-worker": "src/services/security/hash-worker.ts",
    "maintenance-worker": "src/store/maintenance-worker.ts",
    "schema-validator": "src/services/schemas/validator.ts",
  };
  const { metafile } = await build({
    ...OPTIONS,
    entryPoints,
    outdir: directory,
    outExtension: { ".js": ".cjs" },
    format: "cjs",
  });
  return bundledFiles(metafile);
}

/** Bundles entry points, which share the code that they have in common, and returns the files that were bundled. */
async function bundleEntries(directory: string, entryPoints: Record<string, string>): Promise<string[]> {
  const { metafile } = await build({
    ...OPTIONS,
    entryPoints,
    outdir: directory,
    splitting: true,
    format: "esm",
    plugins: [withoutUnused, requiringBuiltins, clientProgramApart],
    external: ["lmdb"],
    // CommonJS packages load Node's own modules with `require`.
    banner: {
      js: 'import { createRequire as requireFrom } from "node:module"; const require = requireFrom(import.meta.url);',
    },
  });
  return bundledFiles(metafile);
}

/**
 * Bundles the program into the directory `program`, and returns the files that were bundled. The directory is laid out
 * as a package, so that `packageRoot()` leads a process to the pages and the version of its own build.
 */
export async function bundleProgram(program: string): Promise<string[]> {
  const { name, version } = manifestOf(ROOT);
  writeText(join(program, "package.json"), JSON.stringify({ name, version, type: "module" }));
  const directory = join(program, "dist");
  const bundled = await Promise.all([
    bundleEntries(directory, {
      jangada: "src/cli/jangada.ts",
      worker: "src/node/worker.ts",
      thread: "src/embed/jangada-thread.ts",
    }),
    bundleEntries(directory, { "client-program": "src/cli/client-program.ts" }),
    bundleLmdb(join(program, "node_modules", "lmdb")),
    bundleScripts(directory),
  ]);
  return bundled.flat();
}
