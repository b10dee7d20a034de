/**
 * Names the packages of the prebuilt binaries of LMDB. They are the `optionalDependencies`, of which a
 * package manager installs those for its platform.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { manifestOf, ROOT } from "./files.ts";

export const BINARY_PACKAGES = Object.keys(manifestOf(ROOT).optionalDependencies ?? {});

/** Returns the names of the packages that the node_modules directory `modules` has. */
export function installedBinaries(modules: string): string[] {
  return BINARY_PACKAGES.filter((name) => existsSync(join(modules, name)));
}

/** Returns the names of the packages for Linux with glibc on `cpu`. */
export function glibcBinaries(cpu: string): string[] {
  return BINARY_PACKAGES.filter((name) => new RegExp(`-linux-${cpu}(-gnu\\w*)?$`).test(name));
}
