/** Collects the licences of the packages whose code is shipped inside the program and its pages. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { MODULES, manifestOf } from "./files.ts";

/** Its files come from @fastify/swagger-ui, which carries only its own licence. */
const SWAGGER_UI =
  "Swagger UI (Apache-2.0)\n\nCopyright SmartBear Software Inc. The text of the licence is in the file LICENSE.";

function textsIn(directory: string): string {
  return readdirSync(directory, { withFileTypes: true })
    .filter((entry) => entry.isFile() && /^(licen[cs]e|notice|copying|copyright)/i.test(entry.name))
    .map(({ name }) => readFileSync(join(directory, name), "utf8").trim())
    .join("\n\n");
}

function noticeOf(directory: string): string {
  const { name, version, license, author } = manifestOf(directory);
  const text = textsIn(directory);
  if (text === "" && license === undefined) throw new Error(`${name} is bundled but names no licence`);
  const holder = typeof author === "object" ? author.name : (author ?? "its authors");
  return `${name} ${version} (${license ?? "see below"})\n\n${text || `By ${holder}. The package has no licence file.`}`;
}

export function licencesOf(directories: readonly string[]): string {
  // The container image ships lmdb's binary, which is made of these libraries.
  const native = ["lmdb/libraries/liblmdb", "lz4/lib"].map(
    (library) =>
      `${library}, in the binary of lmdb\n\n${textsIn(join(MODULES, "lmdb", "dependencies", library))}`,
  );
  const notices = [...new Set(directories.map(noticeOf))].sort();
  return `${["Jangada contains the following software.", ...notices, ...native, SWAGGER_UI].join(`\n\n${"=".repeat(80)}\n`)}\n`;
}
