/** The version of this program, from its package.json. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "./package-root.js";

/** For example `0.1.0`; "unknown" without a package.json. */
export function version(): string {
  const root = packageRoot();
  if (root === null) return "unknown";
  const parsed: unknown = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  const known = typeof parsed === "object" && parsed !== null && "version" in parsed;
  return known ? String(parsed.version) : "unknown";
}
