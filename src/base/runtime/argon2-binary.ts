/**
 * Finds and loads the prebuilt binary of @node-rs/argon2. As with LMDB, users install only the package of their
 * platform's binary. The library's own loader is not used, because it can fall back to WebAssembly, and because
 * the hashing thread needs the binary's path.
 */
import { createRequire } from "node:module";
import { asError, FatalError, systemCode } from "../../../common/errors.ts";

/** The variable in which a host program names the binary, if the broker's thread cannot resolve packages. */
export const ARGON2_PATH_VARIABLE = "ARGON2_PREBUILD";

/** The endings of the packages' names. Some package managers install the packages of both C libraries. */
const ABIS: Readonly<Record<string, readonly string[]>> = {
  linux: process.arch === "arm" ? ["-gnueabihf"] : ["-gnu", "-musl"],
  win32: ["-msvc"],
};
const PACKAGES = (ABIS[process.platform] ?? [""]).map(
  (abi) => `@node-rs/argon2-${process.platform}-${process.arch}${abi}`,
);

/** Returns the paths of the binaries that are installed for this platform, as the module `from` resolves them. */
export function installedArgon2(from: string): string[] {
  return PACKAGES.flatMap((name) => {
    try {
      return createRequire(from).resolve(name);
    } catch (error) {
      if (systemCode(error) === "MODULE_NOT_FOUND") return [];
      throw error;
    }
  });
}

let loadedPath: string | undefined;

/**
 * Loads the binary into this process and returns its path. Call it at startup: a loaded binary can be opened by
 * that path even after an upgrade has removed the file. Throws `FatalError` `argon2_unavailable`.
 */
export function loadArgon2(): string {
  const named = process.env[ARGON2_PATH_VARIABLE];
  loadedPath ??= loadFirstOf(named ? [named] : installedArgon2(import.meta.url));
  return loadedPath;
}

function loadFirstOf(paths: readonly string[]): string {
  const failures: string[] = [];
  for (const path of paths) {
    try {
      process.dlopen({ exports: {} }, path);
      return path;
    } catch (error) {
      failures.push(asError(error).message.replaceAll(/\s+/g, " "));
    }
  }
  const cause =
    failures.length === 0
      ? `the package ${PACKAGES.join(" or ")} is missing`
      : `its binary is damaged or does not fit this system (${failures.join("; ")})`;
  throw new FatalError(
    "argon2_unavailable",
    `Argon2, the password hash, cannot be loaded: ${cause}. Install Jangada again on this machine, without --omit=optional`,
  );
}
