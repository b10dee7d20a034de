/** The brokers at the ends of the bridge: three nodes, or a mosquitto. */
import { mkdirSync, writeFileSync } from "node:fs";
import { userInfo } from "node:os";
import { join } from "node:path";
import { Child } from "../../lib/children.js";
import { Cluster } from "../../lib/cluster.js";
import { findProgram } from "../../lib/paths.js";
import type { Address } from "../../lib/server.js";
import { accepts, freePort, waitUntil } from "../../lib/support.js";
import { LoopbackTerrain } from "../../lib/terrain.js";
import { AnyNode } from "../jobs/any-node.js";
import type { Witness } from "./clients.js";

const START_MS = 60_000;

export interface Side {
  /** The MQTT address of each process. */
  readonly addresses: readonly Address[];
  /** Ends the process at this index of `addresses`, and says what it did. */
  stop(at: number): Promise<string>;
  start(at: number): Promise<void>;
  close(): Promise<void>;
}

export interface ClusterSide extends Side {
  readonly cluster: Cluster;
  readonly http: AnyNode;
}

export async function startCluster(
  directory: string,
  witness: Witness,
  signal: AbortSignal,
): Promise<ClusterSide> {
  mkdirSync(directory, { recursive: true });
  const cluster = await Cluster.start({ size: 3, terrain: new LoopbackTerrain(directory) });
  const addresses = cluster.nodes.map(({ http }) => http);
  witness.follow(new AnyNode(addresses), signal).catch((error: Error) => {
    if (!signal.aborted) witness.strangers.push(`the witness stopped: ${error.message}`);
  });
  return {
    cluster,
    http: new AnyNode(addresses),
    addresses: cluster.nodes.map(({ mqtt }) => mqtt),
    async stop(at) {
      await cluster.node(at + 1).kill();
      return `killed node ${at + 1}`;
    },
    start: (at) => cluster.node(at + 1).start(),
    close: () => cluster.close(),
  };
}

/** It has no limit on queues and saves them when it is stopped, so that it loses nothing. After `kill -9` it would. */
export async function startMosquitto(
  directory: string,
  witness: Witness,
  signal: AbortSignal,
): Promise<Side> {
  const program = findProgram("mosquitto");
  if (program === null) throw new Error("mosquitto is not installed: install it, or use --only jangada");
  mkdirSync(directory, { recursive: true });
  const address = { host: "127.0.0.1", port: await freePort() };
  const file = join(directory, "mosquitto.conf");
  const settings = [
    `listener ${address.port} ${address.host}`,
    "allow_anonymous true",
    // Started by root, it would become a user who cannot write the directory.
    `user ${userInfo().username}`,
    "persistence true",
    `persistence_location ${directory}/`,
    "max_queued_messages 0",
    "max_inflight_messages 100",
    "set_tcp_nodelay true",
    `log_dest file ${join(directory, "mosquitto.log")}`,
  ];
  writeFileSync(file, `${settings.join("\n")}\n`);
  let child: Child;
  const start = async (): Promise<void> => {
    child = await Child.start(program, ["-c", file]);
    await waitUntil(() => child.ended || accepts(address.port), START_MS);
    if (!(await accepts(address.port))) throw new Error(`mosquitto did not start\n${child.tail}`);
  };
  await start();
  await witness.subscribe(address, signal);
  return {
    addresses: [address],
    async stop() {
      const code = await child.stop("SIGTERM", START_MS);
      if (code !== 0) throw new Error(`mosquitto ended with ${code ?? "a signal"}, perhaps without saving`);
      return "stopped mosquitto";
    },
    start,
    close: async () => void (await child.stop("SIGKILL")),
  };
}
