/** Builds the npm packages of the server and the client. */

import { cpSync, mkdtempSync, readFileSync, renameSync } from "node:fs";
import { join } from "node:path";
import { filesIn, manifestOf, outputOf, ROOT, writeText } from "../files.ts";
import { npmComponent, readSbom, SBOM_FILE, sbomText } from "../sbom.ts";
import type { Names } from "./names.ts";
import { repositoryUrl } from "./names.ts";
import { FILES, sbomFile } from "./release-files.ts";

const FOLDERS = { server: ".", client: "clients/js" };
/** These fields of package.json serve only a checkout. `private` keeps a plain `npm publish` from publishing one. */
const FOR_CHECKOUTS = ["private", "scripts", "devDependencies", "overrides", "allowScripts"];

/** Packs the package in `folder` into `file`. */
function pack(work: string, folder: string, file: string): void {
  const target = mkdtempSync(join(work, "packed-"));
  // A user's `ignore-scripts` would keep `npm pack` from building.
  outputOf("npm", "pack", "--loglevel=error", "--ignore-scripts=false", "--pack-destination", target, folder);
  renameSync(join(target, ...filesIn(target)), file);
}

/** Gives an unpacked package its published name, and the repository that npm checks its provenance against. */
function rename(folder: string, kind: keyof typeof FOLDERS, names: Names): void {
  const old = manifestOf(folder);
  const name = names[kind];
  const manifest = {
    ...Object.fromEntries(Object.entries(old).filter(([key]) => !FOR_CHECKOUTS.includes(key))),
    name,
    homepage: names.site,
    repository: {
      type: "git",
      url: `git+${repositoryUrl(names)}.git`,
      ...(kind === "client" && { directory: FOLDERS.client }),
    },
    gitHead: outputOf("git", "rev-parse", "HEAD"),
  };
  writeText(join(folder, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
  const sbom = join(folder, "dist", SBOM_FILE);
  writeText(sbom, sbomText(npmComponent({ ...old, name }), readSbom(sbom).components));
  // The modules for embedding import the client by their own package's name.
  for (const file of [...filesIn(folder, "dist/embed"), ...filesIn(folder, "dist/types")]) {
    const code = readFileSync(join(folder, file), "utf8");
    writeText(join(folder, file), code.replaceAll(` from "${old.name}";`, ` from "${name}";`));
  }
}

/** Writes a package and a copy of its SBOM into `work`. Returns their names, and a folder with the unpacked package. */
export function buildNpmPackage(
  work: string,
  kind: keyof typeof FOLDERS,
  names: Names | null,
): { files: string[]; unpacked: string } {
  const file = FILES[kind];
  pack(work, join(ROOT, FOLDERS[kind]), join(work, file));
  const unpacked = mkdtempSync(join(work, `${kind}-`));
  outputOf("tar", "-xzf", join(work, file), "--strip-components=1", "-C", unpacked);
  if (names !== null) {
    rename(unpacked, kind, names);
    pack(work, unpacked, join(work, file));
  }
  cpSync(join(unpacked, "dist", SBOM_FILE), join(work, sbomFile(file)));
  return { files: [file, sbomFile(file)], unpacked };
}
