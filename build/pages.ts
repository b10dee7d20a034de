/** Builds the web pages that a node serves: the dashboard, the chat and the HTTP reference. */
import { cpSync, globSync } from "node:fs";
import { basename, join } from "node:path";
import { build } from "esbuild";
import { bundledFiles } from "./bundled.ts";
import { PORTABLE } from "./client.ts";
import { ROOT } from "./files.ts";

const PAGES = ["clients/dashboard/index.html", "clients/chat/web/chat.html", "clients/reference/docs.html"];
const SCRIPTS = {
  dashboard: "clients/dashboard/src/app/main.tsx",
  chat: "clients/chat/web/main.tsx",
  reference: "clients/reference/main.ts",
};
/** The files that the pages load as they are. */
const ASSETS = [
  "clients/dashboard/*.css",
  "node_modules/uplot/dist/{uPlot.iife.min.js,uPlot.min.css}",
  "node_modules/@fastify/swagger-ui/static/{swagger-ui-bundle.js,swagger-ui.css}",
];

/** Writes the pages into `directory`, and returns the files that went into them. */
export async function buildPages(directory: string): Promise<string[]> {
  const assets = globSync(ASSETS, { cwd: ROOT }).map((file) => join(ROOT, file));
  for (const file of PAGES) cpSync(join(ROOT, file), join(directory, basename(file)));
  for (const file of assets) cpSync(file, join(directory, "assets", basename(file)));
  const { metafile } = await build({
    ...PORTABLE,
    entryPoints: SCRIPTS,
    outdir: join(directory, "assets"),
    tsconfig: "clients/tsconfig.json",
    splitting: true,
    metafile: true,
  });
  return [...assets, ...bundledFiles(metafile)];
}
