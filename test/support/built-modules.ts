/**
 * A vitest plugin that decides whether tests import the product from dist/ or from its source.
 *
 * A single run uses dist/: Node then loads the modules itself, which is faster than vitest's rewritten
 * imports. Watch mode and coverage use the source, because vitest tracks only the modules that it loads.
 */
import { dirname, relative, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type { Plugin } from "vitest/config";
import { repositoryRoot } from "../../load/lib/paths.ts";

const BUILT = /^(src|cluster|common|load|test\/sim)\/.*(?<!\.test)\.[jt]s$/;

/** The path of a source file's compiled form, or `null` if tests always load it from its source. */
function compiledPath(file: string): string | null {
  const path = relative(repositoryRoot(), file);
  return BUILT.test(path) ? resolve(repositoryRoot(), "dist", path.replace(/\.ts$/, ".js")) : null;
}

export function builtModules(): Plugin {
  let usesSource = false;
  return {
    name: "built-modules",
    enforce: "pre",
    config: () => ({ test: { server: { deps: { external: [/\/dist\/.*\.js$/] } } } }),
    configureVitest({ vitest }) {
      usesSource = vitest.config.watch || vitest.config.coverage.enabled;
    },
    resolveId(id, importer) {
      if (usesSource || importer === undefined || !id.startsWith(".")) return null;
      return compiledPath(resolve(dirname(importer), id));
    },
    // Modules locate the scripts of their child processes relative to their own path, and only dist/ has those scripts.
    transform(code, id) {
      const compiled = compiledPath(id);
      if (compiled === null) return null;
      const relocated = code
        .replaceAll("import.meta.url", JSON.stringify(pathToFileURL(compiled).href))
        .replaceAll("import.meta.dirname", JSON.stringify(dirname(compiled)));
      return { code: relocated, map: null };
    },
  };
}
