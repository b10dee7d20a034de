/**
 * The checks that `jangada doctor` runs on the local machine. Each returns findings rated good, warning or
 * bad.
 */

import { mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { asError } from "../../../common/errors.ts";
import { formatBytes } from "../../../common/format.ts";
import { nodeDisk } from "../../../common/node-disk.ts";
import { AUTOMATIC, type GivenMemory, limits, memoryLimitOf } from "../../base/limits/limits.ts";
import { givenMemory } from "../../base/runtime/given-memory.ts";
import { openFilesMax, socketsWithin } from "../../base/runtime/open-files.ts";
import type { ServeConfig } from "../../config/config.ts";
import { openDataDirectory } from "../../replica/directory/data-directory.ts";
import { diskSpace } from "../../store/file-system.ts";
import { loadLmdb } from "../../store/state/lmdb-binary.ts";
import { checkPorts } from "../serve/port-check.ts";

export interface Finding {
  readonly verdict: "good" | "warning" | "bad";
  /** A one-line description of the finding. */
  readonly text: string;
}

export type Examination = (config: ServeConfig) => Promise<readonly Finding[]>;

export const good = (text: string): Finding => ({ verdict: "good", text });
export const warning = (text: string): Finding => ({ verdict: "warning", text });
export const bad = (text: string): Finding => ({ verdict: "bad", text });

const MIB = 1024 * 1024;
const FLEET_MEMORY_BYTES = 512 * MIB;

const program: Examination = async () => [
  good(`Node ${process.versions.node}`),
  zoneDataFinding(process.versions["tz"], Date.now()),
];

/** Judges the `version` of Node's time zone data, such as 2026a. A new one appears a few times each year. */
export function zoneDataFinding(version: string | undefined, nowMs: number): Finding {
  if (version === undefined)
    return warning("time zone data of an unknown version: use an official build of Node");
  const text = `time zone data ${version}`;
  return new Date(nowMs).getUTCFullYear() - Number.parseInt(version, 10) > 1
    ? warning(`${text} is over a year old: update Node if your zone's rules have changed since then`)
    : good(text);
}

const binaries: Examination = async () => {
  try {
    loadLmdb();
    return [good("LMDB, the state store, loads")];
  } catch (error) {
    return [bad(asError(error).message)];
  }
};

const memory: Examination = async () => [memoryFinding(givenMemory())];

export function memoryFinding(given: GivenMemory): Finding {
  const { totalBytes, heapBytes } = given;
  const capacity = formatBytes(memoryLimitOf(given), "compact");
  const text = `${formatBytes(totalBytes, "compact")} of memory, a heap of ${formatBytes(heapBytes, "compact")}: ${capacity} for state and clients`;
  if (heapBytes > totalBytes)
    return warning(
      `${text}; the node may be killed for lack of memory before it collects garbage: lower --max-old-space-size to half the memory`,
    );
  return totalBytes < FLEET_MEMORY_BYTES
    ? warning(`${text}; a node with some thousand clients takes more`)
    : good(text);
}

const ports: Examination = async (config) =>
  (await checkPorts(config)).map(({ trouble, text }) => (trouble === null ? good(text) : bad(text)));

/**
 * `jangada doctor` warns if the open file limit leaves room for less than this fraction of
 * `--max-connections`. It is below 1 because the node's own files take a few descriptors, and that small
 * shortfall does not deserve a warning.
 */
const NEARLY_ALL = 0.9;

const files: Examination = async (config) => {
  const most = openFilesMax();
  if (most === Number.POSITIVE_INFINITY) return [];
  const sockets = socketsWithin(most, config);
  const text = `${most} open files: enough for ${sockets} connections`;
  const isEnough = sockets >= NEARLY_ALL * config.connectionsMax;
  return [
    isEnough
      ? good(text)
      : warning(`${text}, fewer than --max-connections ${config.connectionsMax}; see ulimit -n`),
  ];
};

/** Returns `directory` if it exists, and otherwise its nearest existing ancestor. */
async function existing(directory: string): Promise<string> {
  const isThere = await stat(directory).then(
    () => true,
    () => false,
  );
  return isThere || dirname(directory) === directory ? directory : existing(dirname(directory));
}

const capacity: Examination = async ({ dataDir, retentionBytes, sessionBacklogBytes, snapshotLogBytes }) => {
  const directory = await existing(resolve(dataDir));
  const free = (await diskSpace(directory))?.freeBytes;
  if (free === undefined) return [warning(`the file system of ${directory} does not report its free space`)];
  // Estimate the disk space that a node needs: the message history, the backlog of persistent sessions, and
  // the Raft log. Allow the log 8 times the size that triggers a snapshot, because it grows while a member is
  // catching up.
  // A default limit adapts to the free space, so only its least value counts.
  const least = (bytes: number): number => (bytes === AUTOMATIC ? limits.retentionBytesMin : bytes);
  const wanted = least(retentionBytes) + least(sessionBacklogBytes) + 8 * snapshotLogBytes;
  const text = `${formatBytes(free, "compact")} free at ${directory}`;
  return [
    free >= wanted
      ? good(text)
      : warning(`${text}: messages and log may take ${formatBytes(wanted, "compact")}`),
  ];
};

const WRITES = 60;
const WRITE_BYTES = 4_096;
const QUICK_MS = 5;
const SLOW_MS = 50;

/** Checks the disk by opening a temporary data directory as a node would, and timing durable writes in it. */
const disk: Examination = async ({ dataDir, nodeId }) => {
  const directory = await existing(resolve(dataDir));
  let scratch: string;
  try {
    scratch = await mkdtemp(join(directory, ".jangada-doctor-"));
  } catch (error) {
    return [bad(`${directory} cannot be written: ${asError(error).message}`)];
  }
  try {
    const { warnings, unlock } = await openDataDirectory(scratch, nodeId, 0, Date.now());
    await unlock();
    return [...warnings.map(warning), speedOf(await timedWrites(join(scratch, "writes")))];
  } catch (error) {
    return [bad(asError(error).message.replaceAll(scratch, () => directory))];
  } finally {
    await rm(scratch, { recursive: true, maxRetries: 3 });
  }
};

function speedOf(times: number[]): Finding {
  times.sort((one, other) => one - other);
  const median = times[WRITES >> 1] ?? 0;
  const slowest = times.at(-1) ?? 0;
  const text = `a write is on disk after ${median.toFixed(1)} ms, the slowest of ${WRITES} after ${slowest.toFixed(1)}`;
  if (median <= QUICK_MS) return good(text);
  return median <= SLOW_MS
    ? warning(`${text}: each publish waits for one`)
    : bad(`${text}: too slow for a broker`);
}

/**
 * Makes durable writes to a new file in the same way as the Raft log, and returns the duration of each in
 * milliseconds.
 */
async function timedWrites(file: string): Promise<number[]> {
  await writeFile(file, "");
  const handle = await nodeDisk.open(file, "update-durable");
  try {
    const bytes = Buffer.alloc(WRITE_BYTES, 1);
    const times: number[] = [];
    for (let write = 0; write < WRITES; write += 1) {
      const begunMs = performance.now();
      await handle.write([bytes], write * WRITE_BYTES);
      times.push(performance.now() - begunMs);
    }
    return times;
  } finally {
    await handle.close();
  }
}

/**
 * The tolerance of the system clock check in `jangada doctor`. If the modification time of the data
 * directory's node.json lies further than this in the future, the clock is reported as wrong.
 */
const CLOCK_MS_MAX = 60_000;

const clock: Examination = async ({ dataDir }) => {
  const written = await stat(join(dataDir, "node.json")).then(
    ({ mtimeMs }) => mtimeMs,
    () => 0,
  );
  const now = new Date();
  const text = `the clock says ${now.toISOString()}`;
  const isBehind = written - now.getTime() > CLOCK_MS_MAX;
  return [isBehind ? bad(`${text}, but ${dataDir} was written later: correct the clock`) : good(text)];
};

/** All checks of the local machine, in the order in which their findings are printed. */
export const EXAMINATIONS: readonly Examination[] = [
  program,
  binaries,
  memory,
  clock,
  ports,
  files,
  capacity,
  disk,
];
