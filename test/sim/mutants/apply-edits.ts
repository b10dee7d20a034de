/** A simulator's process loads this with `--import apply-edits.ts?edits=JSON`. It edits the modules as they are loaded. */
import { readFileSync, realpathSync } from "node:fs";
import { registerHooks } from "node:module";
import { pathToFileURL } from "node:url";
import { sourceFile } from "../../../load/lib/paths.ts";
import type { Edit } from "./mutant.ts";

const edits: readonly Edit[] = JSON.parse(new URL(import.meta.url).searchParams.get("edits") ?? "[]");
const byUrl = Map.groupBy(edits, ({ file }) => pathToFileURL(realpathSync(sourceFile(file))).href);

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    const own = byUrl.get(url);
    if (own === undefined) return loaded;
    const text = readFileSync(new URL(url), "utf8");
    return {
      ...loaded,
      source: own.reduce((source, { find, replace }) => source.replace(find, () => replace), text),
    };
  },
});
