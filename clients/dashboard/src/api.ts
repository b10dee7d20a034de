/** A client for the node's administrative routes that `@jangada/client` does not cover. */

import { Jangada, JangadaError } from "@jangada/client";
import type * as Api from "../../js/src/wire.ts";
import type { MqttEndpoint } from "./command-lines.ts";
import { NO_RESPONSE } from "./wording.ts";

/** The node's base URL. It is derived from the page's URL, because a reverse proxy may add a path prefix. */
export const HOME = new URL(".", document.baseURI);
export const jangada = new Jangada(HOME);

/** A client's message and byte rates, per second. */
export type Rates = Api.Client["rates"];
export type Lagging = Pick<Api.Client, "lag" | "lagTrend"> & Partial<Pick<Api.Client, "lagExact">>;
export type Client = Pick<Api.Client, "id" | "user" | "edge" | "address" | "rates"> & Lagging;
export type RatedTopic = Api.Topic;
export type Member = Api.Member;
export type Edge = Api.Edge;
export type CatchUp = NonNullable<Api.Member["catchUp"]>;
export type Cluster = Api.Cluster;

/**
 * The cluster's status. `knowsAll` is whether it includes each member's replication progress, which only the
 * leader tracks.
 */
export interface ClusterStatus extends Cluster {
  readonly knowsAll: boolean;
}

/** The maximum number of rows that the dashboard loads into a list. The CLI can list more. */
export const ROWS_MAX = 1_000;

/**
 * The default request timeout. It exceeds the node's own deadlines: 10 s for a request, and 14 s for a
 * leadership transfer.
 */
const REQUEST_TIMEOUT_MS = 15_000;

export async function request(
  method: string,
  path: string,
  body?: unknown,
  signal: AbortSignal = AbortSignal.timeout(REQUEST_TIMEOUT_MS),
): Promise<Response> {
  const json =
    body === undefined ? {} : { headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const response = await fetch(new URL(path, HOME), { method, signal, ...json }).catch((cause: unknown) => {
    throw new JangadaError("unreachable", NO_RESPONSE, { cause });
  });
  if (response.ok) return response;
  const problem: Partial<Api.Problem> = await response.json().catch(() => ({}));
  throw new JangadaError(
    problem.code ?? "bad_answer",
    problem.detail ?? `the node responded with ${response.status}`,
    {
      status: response.status,
    },
  );
}

export async function read<Result>(path: string, signal?: AbortSignal): Promise<Result> {
  return (await request("GET", path, undefined, signal)).json();
}

export const node = {
  mqttEndpoint: (): Promise<MqttEndpoint> => read("node"),
  /**
   * Fetches the cluster's status. Falls back to this node's local view if that fails, as it does without a
   * leader.
   */
  cluster: async (): Promise<ClusterStatus> => {
    try {
      return { ...(await read<Cluster>("cluster")), knowsAll: true };
    } catch {
      const seen = await read<Cluster>("cluster?consistency=local");
      return { ...seen, knowsAll: seen.nodeId === seen.leaderId };
    }
  },
  topics: async (sort: string, prefix: string): Promise<readonly RatedTopic[]> =>
    (await read<Api.TopicPage>(`topics?limit=${ROWS_MAX}&${new URLSearchParams({ sort, prefix })}`)).topics,
  lead: (id: string): Promise<unknown> => request("POST", "cluster/leader", { id }),
};
