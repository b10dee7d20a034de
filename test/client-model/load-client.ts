/**
 * Loads the client's source as a function of its globals. Each program thereby gets its own copy of the
 * modules, with their page listeners and their record of printed warnings, and the real globals stay intact.
 */
import { join } from "node:path";
import { build, type Plugin, stop } from "esbuild";
import type { Jangada } from "../../clients/js/src/index.ts";
import { repositoryRoot } from "../../load/lib/paths.ts";

const GLOBALS =
  "globalThis, fetch, setTimeout, clearTimeout, setInterval, clearInterval, performance, Date, Math, crypto, console, BroadcastChannel";

export type ClientFactory = (globals: Record<string, unknown>) => typeof Jangada;

export async function loadClient(
  checkout = repositoryRoot(),
  plugins: Plugin[] = [],
): Promise<ClientFactory> {
  const { outputFiles } = await build({
    stdin: {
      contents: 'export { Jangada } from "./index.ts";',
      resolveDir: join(checkout, "clients/js/src"),
    },
    nodePaths: [join(repositoryRoot(), "node_modules")],
    bundle: true,
    format: "iife",
    globalName: "client",
    plugins,
    write: false,
    logLevel: "error",
  }).finally(stop);
  const body = `"use strict"; const { ${GLOBALS} } = globals; ${outputFiles[0]?.text}; return client.Jangada;`;
  return new Function("globals", body) as ClientFactory;
}
