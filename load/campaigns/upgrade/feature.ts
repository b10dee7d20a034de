/** What an upgrade asks of each feature. A feature begins while all nodes run the older build. Each step rejects for a broken promise. */
import { strict as assert } from "node:assert";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { JSON_BODY } from "../../lib/consumer-api.js";
import type { Request } from "../../lib/http-client.js";
import { askAt } from "../harness/probes.js";

export interface Feature {
  /** At a replaced member, while an older process is left. That one would stop at a command that it does not know. */
  midway?(node: ClusterNode): Promise<void>;
  /** An edge serves its routes itself, so `midway` also applies to a replaced edge whose members are all older. */
  readonly isServedByEdges?: boolean;
  /** When all are replaced. */
  use?(): Promise<void>;
  /** After another restart of every member, with the load stopped. Resolves with a line for the log. */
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
