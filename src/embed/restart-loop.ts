/**
 * Detects an endless restart loop under nodemon. nodemon restarts a program whenever a JSON file in its
 * folder changes, and a node writes two at every startup.
 */
import { statSync } from "node:fs";
import { join, relative, sep } from "node:path";

/**
 * If the broker's previous startup was less than this long ago, nodemon may be restarting the program in a
 * loop. Each such restart takes a second or two.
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
    // Do not warn if node.json is missing or inaccessible. Either this is the first startup, or the data
    // directory is unusable, which the broker reports itself.
    return;
  }
  process.emitWarning(
    'if nodemon restarts this program without end, it watches the files in dataDir: name that folder ".data", or add it to nodemon\'s --ignore',
    "JangadaWarning",
  );
}
