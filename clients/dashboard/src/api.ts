/** A client for the node's administrative routes that `@jangada/client` does not cover. */

import { Jangada, JangadaError } from "@jangada/client";
import type * as Api from "../../js/src/wire.js";
import type { MqttPlace } from "./command-lines.js";

/** The node's base URL. It is derived from the page's URL, because a reverse proxy may add a path prefix. */
export const HOME = new URL(".", document.baseURI);
export const jangada = new Jangada(HOME);

/** A client's message and byte rates, per second. */
export type Rates = Api.Client["rates"];
export type Lagging = Pick<Api.Client, "lag" | "lagTrend"> & Partial<Pick<Api.Client, "lagExact">>;
export type Client = Pick<Api.Client, "id" | "user" | "edge" | "address" | "rates"> & Lagging;
export type RatedTopic = Later<Api.Topic, "retentionInForce">;

/**
 * Makes the given response fields optional. A load balancer may route a request to a node of an older
 * release, which omits them.
 */
type Later<Answer, Field extends keyof Answer> = Omit<Answer, Field> & Partial<Pick<Answer, Field>>;

export type Member = Later<Api.Member, "workers">;
export type Edge = Api.Edge;
export type CatchUp = NonNullable<Api.Member["catchUp"]>;
export type Cluster = Later<Omit<Api.Cluster, "members">, "edges"> & { readonly members: readonly Member[] };

/**
 * The cluster's status. `knowsAll` is whether it includes each member's replication progress, which only the
 * leader tracks.
 */
export interface ClusterView extends Cluster {
  readonly knowsAll: boolean;
}

/** The maximum number of rows that the dashboard loads into a list. The CLI can list more. */
export const ROWS_MAX = 1_000;

/**
 * The default request timeout. It exceeds the node's own deadlines: 10 s for a request, and 14 s for a
 * leadership transfer.
 */
const SILENCE_MS_MAX = 15_000;

export async function ask(
  method: string,
  path: string,
  body?: object,
  signal: AbortSignal = AbortSignal.timeout(SILENCE_MS_MAX),
): Promise<Response> {
  const json =
    body === undefined ? {} : { headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const answer = await fetch(new URL(path, HOME), { method, signal, ...json }).catch((cause: unknown) => {
    throw new JangadaError("unreachable", "the node does not respond", { cause });
  });
  if (answer.ok) return answer;
  const problem: Partial<Api.Problem> = await answer.json().catch(() => ({}));
  throw new JangadaError(
    problem.code ?? "bad_answer",
    problem.detail ?? `the node responded with ${answer.status}`,
    {
      status: answer.status,
    },
  );
}

export async function read<Answer>(path: string, signal?: AbortSignal): Promise<Answer> {
  return (await ask("GET", path, undefined, signal)).json();
}

/**
 * A `catch` handler that returns `null` if a feature is unavailable because this node or another member runs
 * an older release. Rethrows any other error.
 */
export function unlessOlder(error: unknown): null {
  if (error instanceof JangadaError && ["not_found", "upgrade_pending"].includes(error.code)) return null;
  throw error;
}

export const node = {
  mqttPlace: (): Promise<MqttPlace> => read("node"),
  /**
   * Fetches the cluster's status. Falls back to this node's local view if that fails, as it does without a
   * leader.
   */
  cluster: async (): Promise<ClusterView> => {
    try {
      return { ...(await read<Cluster>("cluster")), knowsAll: true };
    } catch {
      const seen = await read<Cluster>("cluster?consistency=local");
      return { ...seen, knowsAll: seen.nodeId === seen.leaderId };
    }
  },
  topics: async (sort: string, prefix: string): Promise<readonly RatedTopic[]> =>
    (await read<Api.TopicPage>(`topics?limit=${ROWS_MAX}&${new URLSearchParams({ sort, prefix })}`)).topics,
  lead: (id: string): Promise<unknown> => ask("POST", "cluster/leader", { id }),
};
