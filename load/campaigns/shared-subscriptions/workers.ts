/** Starts the Paho workers of a shared subscription. */
import { join } from "node:path";
import { Child } from "../../lib/children.ts";
import { repositoryRoot } from "../../lib/paths.ts";
import type { Address } from "../../lib/server.ts";
import { PATIENCE_MS } from "../harness/campaign.ts";

export interface WorkerPlan {
  /** The client id. */
  readonly name: string;
  /** The protocol level: 4 is MQTT 3.1.1, and 5 is MQTT 5.0. */
  readonly level: 4 | 5;
  readonly filter: string;
  /** The nodes in the order in which the worker tries them. */
  readonly nodes: readonly Address[];
  /** The file to which all workers append what they receive. */
  readonly file: string;
  /** The Receive Maximum of an MQTT 5.0 worker. By default, it sets none. */
  readonly receiveMaximum?: number;
  /** A file with an `Account` as JSON, which the worker reads before each connection. */
  readonly accountFile?: string;
  /** The payload at which the worker exits without acknowledging it. */
  readonly crashesOn?: string;
}

export function spawnWorker(plan: WorkerPlan): Promise<Child> {
  const script = join(repositoryRoot(), "load", "campaigns", "shared-subscriptions", "paho_worker.py");
  return Child.start("python3", [script, JSON.stringify(plan)]);
}

/** Starts a worker, and waits until it has subscribed. */
export async function startWorker(plan: WorkerPlan): Promise<Child> {
  const child = await spawnWorker(plan);
  await child.waitForLine((line) => line === "subscribed" || undefined, PATIENCE_MS, "its SUBACK");
  return child;
}
