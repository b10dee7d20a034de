/** nodemon restarts a program whenever a JSON file in its folder changes, and every start of a node writes two. */
import { statSync } from "node:fs";
import { join, relative, sep } from "node:path";

/** One round of the loop takes a second or two. */
const RECENT_MS = 5_000;

/** Warns if this start looks like a round of that loop. */
export function warnOfRestartLoop(dataDir: unknown): void {
  const { _: program = "", npm_lifecycle_script: script = "" } = process.env;
  if (typeof dataDir !== "string" || !`${program} ${script}`.includes("nodemon")) return;
  try {
    // nodemon skips hidden folders, and `..` leads out of those that it watches.
    const names = relative(process.cwd(), dataDir).split(sep);
    if (names.some((name) => name.startsWith(".") || name === "node_modules")) return;
    if (Date.now() - statSync(join(dataDir, "node.json")).mtimeMs > RECENT_MS) return;
  } catch {
    // This is the first start, or the node will say what is wrong with the folder.
    return;
  }
  process.emitWarning(
    'if nodemon restarts this program without end, it watches the files in dataDir: name that folder ".data", or add it to nodemon\'s --ignore',
    "JangadaWarning",
  );
}
