/** Derives each node's ports, directory and flags from the options of `npm run cluster`. */
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";

export const HOST = "127.0.0.1";
const SECRET_FILE = "cluster.secret";
const PORT_MAX = 65535;

export interface ClusterOptions {
  readonly nodes: number;
  readonly mqttPort: number;
  readonly httpPort: number;
  readonly peerPort: number;
  readonly dataDir: string;
}

export interface PlannedNode {
  readonly id: string;
  readonly mqttPort: number;
  readonly httpPort: number;
  readonly peerPort: number;
  readonly dataDir: string;
  /** Flags of `jangada serve`. */
  readonly flags: readonly string[];
}

/** Plans the nodes 1 to n, on successive ports. */
export function planNodes(options: ClusterOptions): readonly PlannedNode[] {
  const numbers = Array.from({ length: options.nodes }, (_, at) => at);
  const founders = numbers.map((at) => `${at + 1}=${HOST}:${options.peerPort + at}`).join(",");
  return numbers.map((at) => {
    const id = String(at + 1);
    const ports = {
      mqttPort: options.mqttPort + at,
      httpPort: options.httpPort + at,
      peerPort: options.peerPort + at,
    };
    const dataDir = join(options.dataDir, id);
    const flags = [
      ...["--node-id", id, "--host", HOST, "--data-dir", dataDir],
      ...["--mqtt-port", String(ports.mqttPort), "--http-port", String(ports.httpPort)],
      ...["--cluster-secret-file", join(options.dataDir, SECRET_FILE)],
      ...["--initial-cluster", founders],
    ];
    return { id, ...ports, dataDir, flags };
  });
}

/** Returns an error message if a port is above 65535 or assigned twice, and otherwise null. */
export function portComplaint(nodes: readonly PlannedNode[]): string | null {
  const taken = new Map<number, string>();
  for (const { port, flag } of portsOf(nodes)) {
    if (port > PORT_MAX) return `port ${port} is above ${PORT_MAX}: ${flag} is too high`;
    const other = taken.get(port);
    if (other !== undefined) return `port ${port} is wanted twice: ${other} and ${flag} are too close`;
    taken.set(port, flag);
  }
  return null;
}

function portsOf(nodes: readonly PlannedNode[]): { port: number; flag: string; what: string }[] {
  return nodes.flatMap(({ id, mqttPort, httpPort, peerPort }) => [
    { port: mqttPort, flag: "--mqtt-port", what: `MQTT of node ${id}` },
    { port: httpPort, flag: "--http-port", what: `HTTP of node ${id}` },
    { port: peerPort, flag: "--peer-port", what: `the peers of node ${id}` },
  ]);
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = createServer();
    probe.once("error", () => resolve(false));
    probe.listen(port, HOST, () => probe.close(() => resolve(true)));
  });
}

/** Returns an error message for the first port that is in use, or null if all are free. */
export async function takenPort(nodes: readonly PlannedNode[]): Promise<string | null> {
  for (const { port, flag, what } of portsOf(nodes)) {
    if (!(await isFree(port)))
      return `port ${port} (${what}) is taken; npm run cluster -- ${flag} N moves all of them`;
  }
  return null;
}

/**
 * Creates the data directory and the cluster secret, or returns an error message if the directory belongs to a
 * different cluster. Members know each other by peer address, so the peer ports and the number of nodes
 * cannot change.
 */
export function claimDirectory({ dataDir, nodes, peerPort }: ClusterOptions): string | null {
  mkdirSync(dataDir, { recursive: true });
  const secret = join(dataDir, SECRET_FILE);
  if (!existsSync(secret))
    writeFileSync(secret, `${randomBytes(32).toString("hex")}\n`, { mode: 0o600, flush: true });
  const file = join(dataDir, "cluster.json");
  const wanted = JSON.stringify({ nodes, peerPort });
  if (!existsSync(file)) {
    writeFileSync(file, `${wanted}\n`);
    return null;
  }
  const found = readFileSync(file, "utf8").trim();
  if (found === wanted) return null;
  return `${dataDir} holds a cluster of ${found}, not of ${wanted}: give the same numbers, or another --data-dir`;
}
