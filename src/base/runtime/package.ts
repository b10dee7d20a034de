/**
 * Finds the root directory and the version of this program's npm package, wherever the build placed this
 * file.
 */
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** Returns the nearest ancestor directory that contains a package.json, or `null` if there is none. */
export function packageRoot(): string | null {
  for (let at = dirname(fileURLToPath(import.meta.url)); ; at = dirname(at)) {
    if (existsSync(join(at, "package.json"))) return at;
    if (dirname(at) === at) return null;
  }
}

/**
 * Returns the source of a script without imports, built by build/bundle.ts. Call it at startup, because an
 * upgrade may remove the files while the node runs.
 */
export function bundledScript(name: "hash-worker" | "maintenance-worker" | "schema-validator"): Buffer {
  return readFileSync(join(packageRoot() ?? "", "dist", `${name}.cjs`));
}

/** Returns the source of a worker thread's script. */
export function threadProgram(name: "hash" | "maintenance"): string {
  return bundledScript(`${name}-worker`).toString();
}

let ownVersion: string | undefined;

/**
 * Returns the package version, such as `1.0.0`, or "unknown" without a package.json. It is cached, because an
 * upgrade replaces that file while the node runs.
 */
export function version(): string {
  ownVersion ??= readVersion();
  return ownVersion;
}

function readVersion(): string {
  const root = packageRoot();
  if (root === null) return "unknown";
  const parsed: unknown = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  const known = typeof parsed === "object" && parsed !== null && "version" in parsed;
  return known ? String(parsed.version) : "unknown";
}
