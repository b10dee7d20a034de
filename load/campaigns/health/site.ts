/** A cluster under a light load, with the processes and connections that one scenario starts beside it. */

import type { Child } from "../../lib/children.ts";
import { Cluster, type ClusterOptions } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { askOnce } from "../../lib/http-client.ts";
import { countInLogs } from "../harness/edges.ts";

const LOAD_PATH = "/topics/load/messages";
export const HANDOVERS = "jangada_raft_slow_disk_handovers_total";

export class Site {
  readonly cluster: Cluster;
  readonly directory: string;
  acknowledged = 0;
  readonly #cleanUps: (() => unknown)[] = [];

  private constructor(cluster: Cluster, directory: string) {
    this.cluster = cluster;
    this.directory = directory;
  }

  /** Starts the cluster, and publishes to its members in turn without waiting for the responses. */
  static async start(directory: string, options: ClusterOptions, publishesPerSecond: number): Promise<Site> {
    const site = new Site(await Cluster.start(options), directory);
    let sent = 0;
    site.every(1_000 / publishesPerSecond, async () => {
      const { nodes } = site.cluster;
      const node = nodes[sent++ % nodes.length];
      if (node === undefined) return;
      const { status } = await askOnce(node.http, "POST", LOAD_PATH, `reading ${sent}`);
      if (status < 300) site.acknowledged += 1;
    });
    return site;
  }

  /** How often a leader has given up leadership because of a slow disk. The count comes from the logs, so it survives restarts. */
  get handovers(): number {
    return countInLogs(this.cluster.nodes, "because its disk is slow");
  }

  /** Repeats an action until the returned function is called. Failures are ignored, as faults cause them. */
  every(periodMs: number, act: () => Promise<unknown>): () => void {
    const timer = setInterval(() => act().catch(() => undefined), periodMs);
    const stop = (): void => clearInterval(timer);
    this.atClose(stop);
    return stop;
  }

  /** Starts a node without waiting until it is ready. */
  async spawn(node: ClusterNode): Promise<Child> {
    const child = await node.spawn();
    this.atClose(() => child.stop("SIGKILL"));
    return child;
  }

  atClose(cleanUp: () => unknown): void {
    this.#cleanUps.push(cleanUp);
  }

  async close(): Promise<void> {
    for (const cleanUp of this.#cleanUps) await cleanUp();
    await this.cluster.close();
  }
}
