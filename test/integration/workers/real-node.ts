/** Starts a node and its workers as separate processes. (`startTestNode({ workers })` runs the node inside the test's process.) */
import { execFileSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Server, type ServerOptions, startServer } from "../../../load/lib/server.ts";

export interface NodeWithWorkers extends Server {
  /** The node's HTTP address, as `http://127.0.0.1:port`. */
  readonly url: string;
  readonly mqttUrl: string;
  readonly dataDir: string;
  /** The node's log lines so far. */
  readonly lines: readonly Readonly<Record<string, unknown>>[];
  /** Returns the process ids of its current workers. */
  workerPids(): number[];
  /** Kills the node, and removes its directory. */
  close(): Promise<void>;
}

export async function startWithWorkers(
  workers: number,
  flags: readonly string[] = [],
  options: Partial<ServerOptions> = {},
): Promise<NodeWithWorkers> {
  const dataDir = options.dataDir ?? (await mkdtemp(join(tmpdir(), "jangada-workers-")));
  const lines: Record<string, unknown>[] = [];
  const server = await startServer({
    ...options,
    dataDir,
    flags: ["--workers", String(workers), ...flags],
    onLine: (line) => lines.push(line.startsWith("{") ? JSON.parse(line) : { text: line }),
  });
  return {
    ...server,
    url: `http://127.0.0.1:${server.http.port}`,
    mqttUrl: `mqtt://127.0.0.1:${server.mqtt.port}`,
    dataDir,
    lines,
    workerPids: () => workersOf(server.child.pid),
    async close() {
      await server.child.stop("SIGKILL");
      await rm(dataDir, { recursive: true, force: true });
    },
  };
}

function workersOf(parent: number): number[] {
  const table = execFileSync("ps", ["-A", "-ww", "-o", "pid=,ppid=,args="], { encoding: "utf8" });
  return [...table.matchAll(/^\s*(\d+)\s+(\d+) .* worker-\d+-\d+-\w+$/gm)]
    .filter(([, , ppid]) => Number(ppid) === parent)
    .map(([, pid]) => Number(pid));
}
