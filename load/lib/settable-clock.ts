/** Shifts a node's `Date.now`. The node loads this file with `--import`, and `?file=` names the file that has the offset (wall-clocks.ts). */
import { readFileSync } from "node:fs";

const LOOK_MS = 100;
const file = new URL(import.meta.url).searchParams.get("file") ?? "";
const nodeId = process.argv[process.argv.indexOf("--node-id") + 1] ?? "";
const { now } = Date;
let offsetMs = 0;

function look(): void {
  const offsets = JSON.parse(readFileSync(file, "utf8")) as Record<string, number>;
  offsetMs = offsets[nodeId] ?? offsets["all"] ?? 0;
}

look();
setInterval(look, LOOK_MS).unref();
Date.now = () => now() + offsetMs;
