/** Bundles the code that runs in other people's programs: the client, and the entry points for a host program. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { build } from "esbuild";
import { MODULES, ROOT, writeText } from "./files.ts";

/** The options for code that browsers, Bun, Cloudflare Workers and older versions of Node must be able to load. */
export const PORTABLE = {
  absWorkingDir: ROOT,
  bundle: true,
  format: "esm",
  target: "es2022",
  logLevel: "warning",
} as const;

/** The licence of the one library that the client contains. */
const PARSER_LICENCE = readFileSync(join(MODULES, "eventsource-parser", "LICENSE"), "utf8");

/**
 * Bundles the client's modules into its entry points, and one file with the code that they share. Node and a page
 * without a bundler then load two files instead of a hundred. An app's bundler still drops what the app does not use.
 */
export async function bundleClient(directory: string): Promise<void> {
  writeText(join(directory, "THIRD-PARTY-LICENSES.txt"), `eventsource-parser\n\n${PARSER_LICENCE}`);
  await build({
    ...PORTABLE,
    entryPoints: ["clients/js/src/index.ts", "clients/js/src/react.ts"],
    outdir: directory,
    splitting: true,
    external: ["react"],
  });
}

/** Bundles `jangada/follow` into one file without imports, which a page can load without a bundler or an import map. */
export async function bundleFollowStream(file: string): Promise<void> {
  await build({
    ...PORTABLE,
    entryPoints: ["clients/js/src/follow-stream.ts"],
    outfile: file,
    minify: true,
    lineLimit: 160,
    banner: { js: `/*! jangada/follow (Apache-2.0). It contains eventsource-parser:\n\n${PARSER_LICENCE}*/` },
  });
}

/**
 * Bundles the code of `jangada/server`, `jangada/streams` and `jangada/fastify` that runs in the host's own thread. It
 * has no libraries, and takes the client from its own package, so that a host sees one class of each kind.
 */
export async function bundleHost(directory: string): Promise<void> {
  await build({
    ...PORTABLE,
    entryPoints: {
      server: "src/embed/server.ts",
      streams: "src/embed/streams/streams.ts",
      fastify: "src/embed/fastify/plugin.ts",
    },
    outdir: directory,
    splitting: true,
    platform: "node",
    packages: "external",
    // Without the `paths` of tsconfig.json, which lead to the client's sources.
    tsconfigRaw: {},
  });
}
