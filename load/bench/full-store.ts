/** Prepares a store at its retention limit, like that of a long-running node. It is filled once, then copied. */
import { randomBytes } from "node:crypto";
import {
  closeSync,
  copyFileSync,
  fsyncSync,
  linkSync,
  mkdirSync,
  openSync,
  readdirSync,
  statSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { metricOf } from "../lib/http-client.ts";
import { type Address, type Server, type ServerOptions, startServer } from "../lib/server.ts";
import { temporaryDirectory, waitUntil } from "../lib/support.ts";
import { fill } from "./history/fill.ts";

const MIB = 2 ** 20;
/** The retention limit of the published results. It is explicit, because the default depends on the disk. */
export const STORE_MIB = 1_024;
/**
 * The MiB of readings to put into the newest 64 MiB segment. A minute of the benchmark's load fills the rest. During
 * the run, the node therefore compresses that segment, and exceeds its retention limit again.
 */
const READINGS_MIB = 44;
const DEVICES = 100;
const NOISE_BYTES = 4_096;
const STOP_MS = 60_000;
/** The timeout for a removal, which spans several rounds of retention. */
const REMOVAL_MS = 60_000;

const storedMib = async (http: Address): Promise<number> =>
  (await metricOf(http, "jangada_store_bytes")) / MIB;
const removed = (http: Address): Promise<number> =>
  metricOf(http, 'jangada_retention_early_messages_total{retention="node"}');

/** Fills most of the store with random bytes. Sensor readings compress so well that ninety million of them would be needed. */
async function fillStore(program: string | undefined, limitMib: number): Promise<string> {
  const dataDir = temporaryDirectory("full-store");
  const flags = ["--retention-bytes", `${2 * limitMib}MiB`];
  const { child, http, mqtt } = await startServer({ dataDir, program, flags });
  try {
    while ((await storedMib(http)) < limitMib) await fill(mqtt, DEVICES, 10, () => randomBytes(NOISE_BYTES));
    while ((await storedMib(http)) < limitMib + READINGS_MIB) await fill(mqtt, DEVICES, 100);
  } finally {
    await child.stop("SIGTERM", STOP_MS);
  }
  return dataDir;
}

/** The filled directory of each build. An older build may be unable to open a newer one's files. */
const filled = new Map<string, Promise<string>>();

/**
 * Copies a data directory, preserving the hard links between its snapshot and its segments. The copy is synced, so
 * that the kernel does not write it back during the measurement.
 */
function copyDirectory(from: string, to: string): void {
  const copies = new Map<number, string>();
  for (const name of readdirSync(from, { recursive: true, encoding: "utf8" })) {
    const [source, target] = [join(from, name), join(to, name)];
    const found = statSync(source);
    mkdirSync(found.isDirectory() ? target : dirname(target), { recursive: true });
    if (!found.isFile()) continue;
    const copy = copies.get(found.ino);
    if (copy === undefined) copyFileSync(source, target);
    else linkSync(copy, target);
    copies.set(found.ino, target);
    const file = openSync(target, "r+");
    fsyncSync(file);
    closeSync(file);
  }
}

export async function copyFullStore(
  to: string,
  program: string | undefined,
  limitMib: number,
): Promise<void> {
  const key = `${program} ${limitMib}`;
  const source = filled.getOrInsertComputed(key, () => fillStore(program, limitMib));
  copyDirectory(await source, to);
}

/** Returns the flags that set a retention limit. */
export function limitFlags(limitMib: number): NonNullable<ServerOptions["flags"]> {
  return ["--retention-bytes", `${limitMib}MiB`];
}

/** Call this before the load. The returned check passes if the store was full and retention removed messages. */
export async function watchLimit(
  { http }: Pick<Server, "http">,
  limitMib: number,
  waitMs = REMOVAL_MS,
): Promise<() => Promise<string>> {
  const hasRemoved = async (): Promise<boolean> => (await removed(http)) > 0;
  const wasFull = (await storedMib(http)) >= limitMib || (await hasRemoved());
  return async () => (wasFull && (await waitUntil(hasRemoved, waitMs, 500)) ? "ok" : "STORE BELOW ITS LIMIT");
}
