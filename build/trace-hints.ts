/**
 * A standalone build of Next.js has only the files that a tracer finds by reading the code. It follows imports and literal paths, and so
 * misses the files whose names a node computes: the threads' scripts, the pages and the native binaries. Its parser also
 * skips a file that has new syntax, such as `using`, and so would miss the import of lmdb.
 */
import { BINARY_PACKAGES } from "./binaries.ts";

/** The main file of a package is only an index. These binaries serve every version of Node. */
const LMDB_FILES = ["/node.napi.node", "/node.napi.glibc.node", "/node.napi.musl.node"];

/**
 * The code of a function that names those files, and that nobody calls. `program` is the path from its file to the program's directory.
 */
export function traceHints(program: string): string {
  const binaries = BINARY_PACKAGES.flatMap((name) =>
    ["", ...LMDB_FILES].map((file) => `  try { require("${name}${file}"); } catch {}`),
  );
  return `
import { readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

// For tracers of files, such as those of Next.js. It is never called.
export function neededFiles() {
  readdirSync(join(dirname(fileURLToPath(import.meta.url)), "${program}"));
  const require = createRequire(import.meta.url);
  require("${program}/node_modules/lmdb");
${binaries.join("\n")}
}
`;
}
