/** Collects the files that the container image adds to its base image. The Dockerfile and the release script both use it. */
import { cpSync, mkdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { installedBinaries } from "./binaries.ts";
import { writeText } from "./files.ts";
import { SBOM_FILE, sbomWithRuntime } from "./sbom.ts";

const PROGRAM_FILES = [
  "package.json",
  "LICENSE",
  "dist/jangada.js",
  "dist/program",
  "dist/THIRD-PARTY-LICENSES.txt",
];

/**
 * Writes the program to `target/image`, and the empty data directory to `target/volume`. `program` is a built checkout
 * or an unpacked npm package. `modules` is a node_modules with the native binaries for the image's architecture.
 */
export function writeImageFiles(
  target: string,
  { program, modules, nodeVersion }: { program: string; modules: string; nodeVersion: string },
): void {
  const app = join(target, "image");
  for (const file of PROGRAM_FILES) cpSync(join(program, file), join(app, file), { recursive: true });
  const names = installedBinaries(modules);
  for (const name of names) cpSync(join(modules, name), join(app, "node_modules", name), { recursive: true });
  const binaries = names.map((name) => join(modules, name));
  writeText(
    join(app, "dist", SBOM_FILE),
    sbomWithRuntime(join(program, "dist", SBOM_FILE), nodeVersion, binaries),
  );
  mkdirSync(join(app, "bin"));
  symlinkSync("../dist/jangada.js", join(app, "bin", "jangada"));
  mkdirSync(join(target, "volume"));
  mkdirSync(join(target, "volume", "data"), { mode: 0o700 });
}
