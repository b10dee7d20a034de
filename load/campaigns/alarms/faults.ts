/** The faults of the alarms campaign. Each resolves when it has healed. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { runCommand } from "../../lib/commands.js";
import { builtFile } from "../../lib/paths.js";
import { delay } from "../../lib/support.js";
import type { Cut } from "../../lib/terrain.js";
import type { Report } from "../harness/campaign.js";
import { stopCleanly } from "../harness/node-ends.js";
import type { Device } from "./device.js";
import type { Ledger } from "./ledger.js";
import { SILENT_MS } from "./plants.js";

export interface Scene {
  readonly directory: string;
  readonly cluster: Cluster;
  readonly devices: readonly Device[];
  readonly ledger: Ledger;
  readonly report: Report;
  /** Meanwhile no device changes its value, and the subscriber reads nothing. */
  holdDuring(action: () => Promise<void>): Promise<void>;
}

type Role = "leader" | "follower";

const FAULT_MS = 6_000;
const OUTAGE_MS = SILENT_MS + 3_000;
/** A leader goes on writing entries until it notices that it is cut off. */
const STEP_DOWN_MS = 3_000;

const jangada = (...args: string[]): Promise<string> =>
  runCommand(process.execPath, builtFile("jangada.js"), ...args);

/** Of the followers, the one with more devices. An earlier fault may have left the other with none. */
async function victim({ cluster, devices }: Scene, role: Role): Promise<ClusterNode> {
  const leader = await cluster.leader();
  if (role === "leader") return leader;
  const load = (node: ClusterNode): number => devices.filter((device) => device.node === node).length;
  return cluster.nodes.filter((node) => node !== leader).reduce((a, b) => (load(a) < load(b) ? b : a));
}

async function kill(scene: Scene, role: Role): Promise<void> {
  const node = await victim(scene, role);
  await node.kill();
  await delay(FAULT_MS / 2);
  await node.start();
}

async function pause(scene: Scene, role: Role): Promise<void> {
  const node = await victim(scene, role);
  node.pause();
  await delay(FAULT_MS);
  node.resume();
}

async function cut(scene: Scene, role: Role, direction: Cut): Promise<void> {
  const { terrain } = scene.cluster;
  await terrain.cut((await victim(scene, role)).id, direction);
  await delay(FAULT_MS);
  await terrain.heal();
}

/** Waits for longer than any rule does. */
async function outage({ ledger }: Scene): Promise<void> {
  const fromMs = performance.now();
  await delay(OUTAGE_MS);
  ledger.outages.push([fromMs, performance.now()]);
}

async function cutAll(scene: Scene): Promise<void> {
  const { nodes, terrain } = scene.cluster;
  for (const { id } of nodes) await terrain.cut(id, "both");
  await delay(STEP_DOWN_MS);
  await outage(scene);
  await terrain.heal();
}

async function stopAll(scene: Scene): Promise<void> {
  const { nodes } = scene.cluster;
  await Promise.all(nodes.map((node) => stopCleanly(node, scene.report)));
  await outage(scene);
  await Promise.all(nodes.map((node) => node.start()));
}

/** The new cluster has the addresses of the old one, where the devices look for it. */
async function restore(scene: Scene): Promise<void> {
  const { cluster, directory } = scene;
  const file = join(directory, "backup");
  const { host, port } = (await cluster.follower()).http;
  await scene.holdDuring(async () => {
    await jangada("backup", file, "--url", `http://${host}:${port}`);
    await cluster.close();
  });
  const restored = cluster.nodes.map(async ({ place }) => {
    await rm(place.dataDir, { recursive: true });
    await jangada("restore", file, "--data-dir", place.dataDir);
  });
  await Promise.all([outage(scene), ...restored]);
  await Promise.all(cluster.nodes.map((node) => node.start()));
}

export const FAULTS = {
  "kill-leader": (scene) => kill(scene, "leader"),
  "kill-follower": (scene) => kill(scene, "follower"),
  "pause-leader": (scene) => pause(scene, "leader"),
  "pause-follower": (scene) => pause(scene, "follower"),
  "cut-leader": (scene) => cut(scene, "leader", "both"),
  "deaf-follower": (scene) => cut(scene, "follower", "hearing"),
  "cut-all": cutAll,
  "stop-all": stopAll,
  restore,
} as const satisfies Record<string, (scene: Scene) => Promise<void>>;
