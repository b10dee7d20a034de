/** Starts the Paho workers of a shared subscription, and reads what they have received. */
import { readFileSync } from "node:fs";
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

export interface Arrivals {
  /** The numbers of the readings that have arrived, by topic. */
  readonly readings: ReadonlyMap<string, ReadonlySet<number>>;
  readonly byWorker: ReadonlyMap<string, number>;
  readonly repeated: number;
  /** Describes each reading that first arrived after a later one of its device. */
  readonly reordered: readonly string[];
}

export function spawnWorker(plan: WorkerPlan): Promise<Child> {
  const script = join(repositoryRoot(), "load", "campaigns", "ordered-shares", "paho_worker.py");
  return Child.start("python3", [script, JSON.stringify(plan)]);
}

/** Starts a worker, and waits until it has subscribed. */
export async function startWorker(plan: WorkerPlan): Promise<Child> {
  const child = await spawnWorker(plan);
  await child.waitForLine((line) => line === "subscribed" || undefined, PATIENCE_MS, "its SUBACK");
  return child;
}

export function readArrivals(file: string): Arrivals {
  const readings = new Map<string, Set<number>>();
  const newest = new Map<string, number>();
  const byWorker = new Map<string, number>();
  const reordered: string[] = [];
  let repeated = 0;
  for (const line of readFileSync(file, "utf8").split("\n").slice(0, -1)) {
    const [worker = "", topic = "", payload] = line.split(" ");
    const [reading, latest] = [Number(payload), newest.get(topic) ?? 0];
    const known = readings.get(topic) ?? new Set();
    if (known.has(reading)) repeated += 1;
    else if (reading < latest)
      reordered.push(`${worker} got ${reading} of ${topic} after ${latest} had arrived`);
    readings.set(topic, known.add(reading));
    newest.set(topic, Math.max(latest, reading));
    byWorker.set(worker, (byWorker.get(worker) ?? 0) + 1);
  }
  return { readings, byWorker, repeated, reordered };
}
