/** Defines how the upgrade campaign checks a feature. The checks start on the older build, and each step rejects if a guarantee is broken. */
import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { JSON_BODY } from "../../lib/consumer-api.js";
import type { Request } from "../../lib/http-client.js";
import { askAt } from "../harness/probes.js";

export interface Feature {
  /** Called for an upgraded member while an older process still runs. A new kind of command would crash that process, so it must be refused. */
  midway?(node: ClusterNode): Promise<void>;
  /** Whether edges serve the feature's routes themselves. If so, `midway` is also called for an upgraded edge whose members are still old. */
  readonly isServedByEdges?: boolean;
  /** Called when all processes are upgraded. */
  use?(): Promise<void>;
  /** Checks the feature after every member has restarted once more, with the load stopped. Resolves with a line for the log. */
  check(): Promise<string>;
  close?(): Promise<void> | void;
}

export function putting(path: string, json: object): Request {
  return ["PUT", path, JSON.stringify(json), JSON_BODY];
}

/** Whether the cluster's build has no such route. */
export async function lacks(cluster: Cluster, ...request: Request): Promise<boolean> {
  return (await askAt(await cluster.leader())(request)).status === 404;
}

export async function expectPending(node: ClusterNode, requests: readonly Request[]): Promise<void> {
  for (const request of requests) {
    const { status, body } = await askAt(node)(request);
    const told = `${request[0]} ${request[1]} got ${status} ${body} at node ${node.id}, though an older process is left`;
    assert(status === 503 && body.includes('"upgrade_pending"'), told);
  }
}
