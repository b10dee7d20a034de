/** The operator routes of the node that serves this page, which `@jangada/client` does not cover. */

import { Jangada, JangadaError } from "@jangada/client";
import type * as Api from "../../js/src/wire.js";
import type { MqttPlace } from "./command-lines.js";

/** The page lies at the node's root, or where a proxy has put that. */
export const HOME = new URL(".", document.baseURI);
export const jangada = new Jangada(HOME);

/** Per second. */
export type Rates = Api.Client["rates"];
export type Lagging = Pick<Api.Client, "lag" | "lagTrend"> & Partial<Pick<Api.Client, "lagExact">>;
export type Client = Pick<Api.Client, "id" | "user" | "edge" | "address" | "rates"> & Lagging;
export type RatedTopic = Later<Api.Topic, "retentionInForce">;

/** A balancer may pick a node of an older release, which leaves these fields out. */
type Later<Answer, Field extends keyof Answer> = Omit<Answer, Field> & Partial<Pick<Answer, Field>>;

export type Member = Later<Api.Member, "workers">;
export type Edge = Api.Edge;
export type CatchUp = NonNullable<Api.Member["catchUp"]>;
export type Cluster = Later<Omit<Api.Cluster, "members">, "edges"> & { readonly members: readonly Member[] };

/** The group, and whether the members' progress is known; only a leader tracks it. */
export interface ClusterView extends Cluster {
  readonly knowsAll: boolean;
}

/** The command line lists more. */
export const ROWS_MAX = 1_000;

/** Above a node's own deadlines: 10 s for a request, 14 s for a leadership transfer. */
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
    throw new JangadaError("unreachable", "the node does not answer", { cause });
  });
  if (answer.ok) return answer;
  const problem: Partial<Api.Problem> = await answer.json().catch(() => ({}));
  throw new JangadaError(
    problem.code ?? "bad_answer",
    problem.detail ?? `the node answered ${answer.status}`,
    {
      status: answer.status,
    },
  );
}

export async function read<Answer>(path: string, signal?: AbortSignal): Promise<Answer> {
  return (await ask("GET", path, undefined, signal)).json();
}

/** Gives `null` for what a node of an older release lacks, or a cluster that still has such a member. */
export function unlessOlder(error: unknown): null {
  if (error instanceof JangadaError && ["not_found", "upgrade_pending"].includes(error.code)) return null;
  throw error;
}

export const node = {
  mqttPlace: (): Promise<MqttPlace> => read("node"),
  /** As this node sees it when there is no leader. */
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
