/** A module loader that instruments the decoders as they are imported. It runs in its own thread. */
import { readFile } from "node:fs/promises";
import type { InitializeHook, LoadHook } from "node:module";
import { fileURLToPath } from "node:url";
import { instrument } from "./instrument.ts";

let root = "";
let covers: readonly string[] = [];

export const initialize: InitializeHook<{ readonly root: string; readonly covers: readonly string[] }> = (
  data,
) => {
  root = data.root;
  covers = data.covers;
};

/** The path of a compiled or package file, relative to the repository's root and without dist/. */
function pathOf(url: string): string {
  const path = fileURLToPath(url).slice(root.length + 1);
  return path.replace(/^dist\//, "");
}

export const load: LoadHook = async (url, context, nextLoad) => {
  if (!url.startsWith("file:") || !covers.some((prefix) => pathOf(url).startsWith(prefix))) {
    return nextLoad(url, context);
  }
  const source = await readFile(fileURLToPath(url), "utf8");
  const isScript = context.format !== "module";
  const { code } = instrument(source, isScript, pathOf(url));
  return { format: isScript ? "commonjs" : "module", source: code, shortCircuit: true };
};
