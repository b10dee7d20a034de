/** Instruments the decoders as they are imported. */
import { readFileSync } from "node:fs";
import { registerHooks, stripTypeScriptTypes } from "node:module";
import { relative } from "node:path";
import { fileURLToPath } from "node:url";
import { repositoryRoot } from "../../load/lib/paths.ts";
import { instrument } from "./instrument.ts";

/** Instruments the modules that are loaded from now on, if their paths in the repository start with one of `covers`. */
export function instrumentModules(covers: readonly string[]): void {
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      if (!url.startsWith("file:")) return loaded;
      const path = relative(repositoryRoot(), fileURLToPath(url));
      if (!/\.[cm]?[jt]s$/.test(path) || !covers.some((prefix) => path.startsWith(prefix))) return loaded;
      const text = readFileSync(fileURLToPath(url), "utf8");
      const isScript = loaded.format?.startsWith("module") !== true;
      const { code } = instrument(path.endsWith(".ts") ? stripTypeScriptTypes(text) : text, isScript, path);
      return { format: isScript ? "commonjs" : "module", source: code };
    },
  });
}
