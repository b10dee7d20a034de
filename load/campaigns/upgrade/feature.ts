/** Defines how the upgrade campaign checks a feature. The checks start on the older build, and each step rejects if a guarantee is broken. */
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { JSON_BODY } from "../../lib/consumer-api.ts";
import type { Request } from "../../lib/http-client.ts";

export interface Feature {
  /** Called for an upgraded member while an older process still runs. */
  midway?(node: ClusterNode): Promise<void>;
  /** Called when all processes are upgraded. */
  use?(): Promise<void>;
  /** Checks the feature after every member has restarted once more, with the load stopped. Resolves with a line for the log. */
  check(): Promise<string>;
  close?(): Promise<void> | void;
}

export function putting(path: string, json: object): Request {
  return ["PUT", path, JSON.stringify(json), JSON_BODY];
}
