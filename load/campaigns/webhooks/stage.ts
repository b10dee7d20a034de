/** What the scenarios share: the webhook, and the way in which its node is killed. */
import { askJson } from "../../lib/ask-cluster.js";
import type { Cluster } from "../../lib/cluster.js";
import { delay } from "../../lib/support.js";

const DOWN_MS = 3_000;
/** Longer than the longest pause of a consumer that is down. */
export const PATIENCE_MS = 360_000;
export const CONSUMER = "/consumers/crm";

export interface Shown {
  readonly state: string;
  readonly node: string | null;
  readonly lag: number;
  readonly done: number;
  readonly dead: number;
  readonly lost: number;
  readonly lastError: { readonly message: string } | null;
}

export function tell(event: string): void {
  console.log(`${String(Math.round(performance.now() / 1_000)).padStart(4)} s  ${event}`);
}

/** Returns the consumer as it was just before. */
export async function killPusher(cluster: Cluster, when: string): Promise<Shown> {
  const shown = await askJson<Shown>(cluster, CONSUMER);
  const node = shown.node === null ? await cluster.leader() : cluster.node(Number(shown.node));
  await node.kill();
  tell(`killed node ${node.id}, which pushed, ${when}: ${shown.state}, lag ${shown.lag}`);
  await delay(DOWN_MS);
  await node.start();
  return shown;
}
