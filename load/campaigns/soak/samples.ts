/** Samples of each node's descriptors, sockets, disk and memory, and of the lasting node's live memory. */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { bytesUnder } from "../../lib/disk-use.js";
import { HttpConnection } from "../../lib/http-client.js";
import type { Sample } from "./flatness.js";
import { askMemory } from "./memory.js";

const MIB = 1024 * 1024;
const METRICS_TIMEOUT_MS = 3_000;

function rssMiB(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  const kib = /^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1];
  if (kib === undefined) throw new Error(`process ${pid} has ended, and its parent has yet to hear of it`);
  return Number(kib) / 1024;
}

function descriptors(pid: number): { readonly all: number; readonly sockets: number } {
  const directory = `/proc/${pid}/fd`;
  const targets = readdirSync(directory).map((name) => {
    try {
      return readlinkSync(join(directory, name));
    } catch {
      return "";
    }
  });
  return { all: targets.length, sockets: targets.filter((target) => target.startsWith("socket:")).length };
}

/** Numbers that GET /metrics gives: each set of labels is one. `null` when it does not answer in time. */
async function metricSeries(node: ClusterNode): Promise<number | null> {
  const connection = new HttpConnection(node.http, METRICS_TIMEOUT_MS);
  try {
    const { status, body } = await connection.ask("GET", "/metrics");
    return status === 200 ? body.split("\n").filter((line) => /^[a-z]/.test(line)).length : null;
  } catch {
    return null;
  } finally {
    connection.close();
  }
}

/** One sample of each node that runs; `ageOf` gives how long it has been running, in seconds. */
export function sampleAll(
  cluster: Cluster,
  atSeconds: number,
  ageOf: (node: ClusterNode) => number,
): Sample[] {
  return cluster.running.flatMap((node): Sample[] => {
    try {
      const { pid } = node.child;
      const { all, sockets } = descriptors(pid);
      const disk = bytesUnder(node.place.dataDir) / MIB;
      const values = { "rss, MiB": rssMiB(pid), descriptors: all, sockets, "disk, MiB": disk };
      return [{ node: node.id, atSeconds, ageSeconds: ageOf(node), values }];
    } catch {
      // It ended meanwhile.
      return [];
    }
  });
}

/** A node's live memory after a collection. */
export async function sampleHeld(
  node: ClusterNode,
  atSeconds: number,
  ageSeconds: number,
): Promise<Sample[]> {
  const memory = await askMemory(node);
  const series = memory === null ? null : await metricSeries(node);
  if (memory === null || series === null) return [];
  const values = {
    "live heap, MiB": memory.heapMiB,
    "buffers held, MiB": memory.buffersMiB,
    "outside of the heap, MiB": memory.outsideMiB,
    "timers and handles": memory.resources,
    "series of metrics": series,
    "state file, MiB": bytesUnder(join(node.place.dataDir, "groups", "0", "state")) / MIB,
  };
  return [{ node: node.id, atSeconds, ageSeconds, values }];
}
