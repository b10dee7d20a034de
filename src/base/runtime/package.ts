/** This program's package: its directory, however deep the build put this file, and its version. */
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** `null` when the program was taken out of its package. */
export function packageRoot(): string | null {
  for (let at = dirname(fileURLToPath(import.meta.url)); ; at = dirname(at)) {
    if (existsSync(join(at, "package.json"))) return at;
    if (dirname(at) === at) return null;
  }
}

/** A thread's script, which build/bundle.js makes. To be read at the start, because an upgrade may remove the files of a running node. */
export function threadProgram(name: "hash" | "chores"): string {
  return readFileSync(join(packageRoot() ?? "", "dist", `${name}-worker.cjs`), "utf8");
}

let ownVersion: string | undefined;

/** For example `1.0.0`; "unknown" without a package.json. Read once, because an upgrade replaces that file under a running node. */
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
