/** Starts the node of the one-hour benchmark, and reads its log, its metrics and its resource usage. */
import { appendFileSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { bytesUnder } from "../../lib/disk-use.ts";
import { askOnce } from "../../lib/http-client.ts";
import { sourceFile } from "../../lib/paths.ts";
import { type Server, startServer } from "../../lib/server.ts";
import { temporaryDirectory } from "../../lib/support.ts";
import { type Gauges, MIB, type Plan, type Span, type Stall, type Steal } from "./run.ts";

export const DEFAULT_FILE_MIB = 64;
const STEAL_PERIOD_MS = 100;
/** /proc/stat counts hundredths of a second. */
const TICK_MS = 10;

export interface Node extends Server {
  readonly dataDir: string;
  /** This list and `collections` grow as the node logs its stalls and garbage collections. */
  readonly stalls: Stall[];
  readonly collections: Span[];
}

export function flagsOf({ retentionMib, fileMib }: Plan): string[] {
  const file = fileMib === DEFAULT_FILE_MIB ? [] : ["--message-segment-bytes", `${fileMib}MiB`];
  return ["--retention-bytes", `${retentionMib}MiB`, ...file];
}

export function stallIn(line: string): Stall | undefined {
  if (!line.includes('"msg":"stall:')) return undefined;
  const { time, ms, cause, during } = JSON.parse(line) as Stall & { time: string };
  return { endAtMs: Date.parse(time), ms, cause, during };
}

export async function startNode(program: string, plan: Plan, logFile: string): Promise<Node> {
  const dataDir = temporaryDirectory("hour");
  const [stalls, collections] = [[] as Stall[], [] as Span[]];
  writeFileSync(logFile, "");
  const server = await startServer({
    program,
    dataDir,
    flags: flagsOf(plan),
    nodeArgs: ["--import", sourceFile("load/bench/hour/collections.ts")],
    onLine: (line) => {
      appendFileSync(logFile, `${line}\n`);
      const stall = stallIn(line);
      if (stall !== undefined) stalls.push(stall);
      if (line.startsWith('{"collection":')) collections.push(JSON.parse(line).collection);
    },
  });
  return { ...server, dataDir, stalls, collections };
}

export async function gaugesOf({ http }: Node): Promise<Gauges> {
  const lines = (await askOnce(http, "GET", "/metrics")).body.split("\n");
  /** Returns a metric's sum over all its labels, or null if the node lacks the metric. */
  const read = (name: string, unit = 1): number | null => {
    const own = lines.filter((line) => line.startsWith(`${name} `) || line.startsWith(`${name}{`));
    const sum = own.reduce((total, line) => total + Number(line.slice(line.lastIndexOf(" "))), 0);
    return own.length === 0 ? null : sum / unit;
  };
  return {
    heapMib: read("nodejs_heap_size_used_bytes", MIB),
    storeMib: read("jangada_store_bytes", MIB),
    packedMib: read("jangada_store_packed_bytes", MIB),
    removed: read("jangada_retention_early_messages_total"),
    lost: read("jangada_session_messages_lost_total"),
    sessions: read("jangada_sessions"),
    stalls: read("jangada_stalls_total"),
  };
}

export function descriptorsOf({ child }: Node): number {
  return readdirSync(`/proc/${child.pid}/fd`).length;
}

export function diskMibOf({ dataDir }: Node): number {
  return bytesUnder(dataDir) / MIB;
}

/** Records each period with CPU steal time, and returns a function that stops the recording. */
export function watchSteal(steals: Steal[]): () => void {
  const read = (): { atMs: number; ticks: number[] } => {
    const cores = readFileSync("/proc/stat", "utf8").match(/^cpu\d.*/gm) ?? [];
    return { atMs: Date.now(), ticks: cores.map((line) => Number(line.split(" ")[8])) };
  };
  let last = read();
  const timer = setInterval(() => {
    const now = read();
    const stolenMs = TICK_MS * Math.max(...now.ticks.map((ticks, at) => ticks - (last.ticks[at] ?? ticks)));
    if (stolenMs > 0) steals.push({ endAtMs: now.atMs, ms: now.atMs - last.atMs, stolenMs });
    last = now;
  }, STEAL_PERIOD_MS);
  return () => clearInterval(timer);
}
