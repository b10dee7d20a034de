/** Samples each node's file descriptors, sockets, disk and memory. It also samples the live memory of the node that is never restarted. */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { bytesUnder } from "../../lib/disk-use.ts";
import { HttpConnection } from "../../lib/http-client.ts";
import { sum } from "../../lib/statistics.ts";
import type { Sample } from "./figures.ts";
import { askMemory } from "./memory.ts";

const MIB = 1024 * 1024;
const ANSWER_TIMEOUT_MS = 3_000;

function rssMiB(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  const kib = /^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1];
  if (kib === undefined) throw new Error(`process ${pid} has ended, and its parent has yet to hear of it`);
  return Number(kib) / 1024;
}

function descriptorsOf(pid: number): readonly string[] {
  const directory = `/proc/${pid}/fd`;
  return readdirSync(directory).map((name) => {
    try {
      return readlinkSync(join(directory, name));
    } catch {
      return "";
    }
  });
}

/**
 * Counts a node's client sockets, which the growth check leaves out because faults move clients between nodes. It
 * counts only connections that are still established, so a leaked socket still shows as growth.
 */
function clientsOf({ http, mqtt }: ClusterNode, descriptors: readonly string[]): number {
  const ESTABLISHED = "01";
  return readFileSync("/proc/net/tcp", "utf8")
    .split("\n")
    .map((line) => line.trim().split(/\s+/))
    .filter(([, local, , state, , , , , , inode]) => {
      const port = Number.parseInt(local?.split(":")[1] ?? "", 16);
      const isClient = state === ESTABLISHED && (port === http.port || port === mqtt.port);
      return isClient && descriptors.includes(`socket:[${inode}]`);
    }).length;
}

/** Reads a node's metrics, and times a publish there. Returns `null` if the node does not serve in time. */
async function askNode(node: ClusterNode): Promise<Sample["values"] | null> {
  using connection = new HttpConnection(node.http, ANSWER_TIMEOUT_MS);
  try {
    const { status, body } = await connection.ask("GET", "/metrics");
    if (status !== 200) return null;
    const sinceMs = performance.now();
    const published = await connection.ask("POST", "/topic/messages?topic=timed", "x");
    return {
      "series of metrics": body.split("\n").filter((line) => /^[a-z]/.test(line)).length,
      sessions: sum(
        [...body.matchAll(/^jangada_sessions(?:\{.*\})? (\d+)$/gm)].map(([, count]) => Number(count)),
      ),
      ...(published.status === 201 && { "fastest publish, ms": performance.now() - sinceMs }),
    };
  } catch {
    return null;
  }
}

/** Takes one sample of each running node. `ageOf` returns a node's uptime in seconds. */
export function sampleAll(
  cluster: Cluster,
  atSeconds: number,
  ageOf: (node: ClusterNode) => number,
): Sample[] {
  return cluster.running.flatMap((node): Sample[] => {
    try {
      const { pid } = node.child;
      const open = descriptorsOf(pid);
      const clients = clientsOf(node, open);
      const sockets = open.filter((target) => target.startsWith("socket:")).length - clients;
      // Leave out the message files that the store keeps open for reading. A file that is open twice, or was deleted, still counts as a leak.
      const cached = new Set(open.filter((target) => /\/messages\/\d+\.(?:seg|idx)$/.test(target))).size;
      const disk = bytesUnder(node.place.dataDir) / MIB;
      const values = {
        "rss, MiB": rssMiB(pid),
        descriptors: open.length - clients - cached,
        sockets,
        "disk, MiB": disk,
      };
      return [{ node: node.id, atSeconds, ageSeconds: ageOf(node), values }];
    } catch {
      // The node exited while it was being sampled.
      return [];
    }
  });
}

/** Samples a node's live memory after a garbage collection. */
export async function sampleHeld(
  node: ClusterNode,
  atSeconds: number,
  ageSeconds: number,
): Promise<Sample[]> {
  const memory = await askMemory(node);
  const clients = memory === null ? 0 : clientsOf(node, descriptorsOf(node.child.pid));
  const answers = memory === null ? null : await askNode(node);
  if (memory === null || answers === null) return [];
  const values = {
    "live heap, MiB": memory.heapMiB,
    "compiled code, MiB": memory.codeMiB,
    "buffers held, MiB": memory.buffersMiB,
    "outside of the heap, MiB": memory.outsideMiB,
    "timers and handles": memory.resources - clients,
    ...answers,
    "state file, MiB": bytesUnder(join(node.place.dataDir, "groups", "0", "state")) / MIB,
  };
  return [{ node: node.id, atSeconds, ageSeconds, values }];
}
