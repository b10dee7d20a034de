/**
 * Detects an endless restart loop under nodemon. nodemon restarts a program whenever a JSON file in its
 * folder changes, and a node writes two at every startup.
 */
import { statSync } from "node:fs";
import { join, relative, sep } from "node:path";

/**
 * A previous startup within this time suggests a nodemon restart loop, in which each restart takes a second
 * or two.
 */
const RECENT_MS = 5_000;

/**
 * Emits a process warning if nodemon seems to be restarting the program because of the files in `dataDir`.
 */
export function warnOfRestartLoop(dataDir: unknown): void {
  const { _: program = "", npm_lifecycle_script: script = "" } = process.env;
  if (typeof dataDir !== "string" || !`${program} ${script}`.includes("nodemon")) return;
  try {
    // Skip directories that nodemon does not watch: hidden ones, node_modules, and any outside the working
    // directory (`..`).
    const names = relative(process.cwd(), dataDir).split(sep);
    if (names.some((name) => name.startsWith(".") || name === "node_modules")) return;
    if (Date.now() - statSync(join(dataDir, "node.json")).mtimeMs > RECENT_MS) return;
  } catch {
    // Either this is the first startup, or the node will report the problem with the data directory itself.
    return;
  }
  process.emitWarning(
    'if nodemon restarts this program without end, it watches the files in dataDir: name that folder ".data", or add it to nodemon\'s --ignore',
    "JangadaWarning",
  );
}
