/** The operator routes of the node that serves this page, which `@jangada/client` does not cover. */
import { Jangada, JangadaError } from "@jangada/client";
import type { MqttPlace } from "./command-lines.js";

/** The page lies at the node's root, or where a proxy has put that. */
export const HOME = new URL(".", document.baseURI);
export const jangada = new Jangada(HOME);

export interface ConnectedClient {
  readonly id: string;
  /** "" without a login. */
  readonly user: string;
  readonly edge: "mqtt" | "sse";
  readonly address: string;
  readonly connectedAt: number;
  readonly subscriptions: readonly string[];
  /** Messages between the client's cursor and the newest one. */
  readonly lag: number;
  readonly behind: boolean;
}

export interface Session {
  readonly clientId: string;
  /** "" without a login. */
  readonly user: string;
  readonly connected: boolean;
  readonly node: string | null;
  readonly kept: boolean;
  readonly endsAt: number | null;
  readonly since: number;
  readonly subscriptions: number;
  readonly lag: number;
  readonly inFlight: number;
}

export interface Member {
  readonly id: string;
  readonly role: "leader" | "voter" | "learner";
  readonly peer: string | null;
  readonly alive: boolean;
  readonly matchIndex: number;
}

export interface Cluster {
  readonly nodeId: string;
  readonly leaderId: string;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly members: readonly Member[];
}

/** The group, and whether the members' progress is known; only a leader tracks it. */
export interface ClusterView extends Cluster {
  readonly knowsAll: boolean;
}

/** The command line lists more. */
export const ROWS_MAX = 1_000;

/** Above a node's own deadlines: 10 s for a request, 14 s for a leadership transfer. */
const SILENCE_MS_MAX = 15_000;

export async function ask(method: string, path: string, body?: object): Promise<Response> {
  const json =
    body === undefined ? {} : { headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const signal = AbortSignal.timeout(SILENCE_MS_MAX);
  const answer = await fetch(new URL(path, HOME), { method, signal, ...json }).catch((cause: unknown) => {
    throw new JangadaError("unreachable", "the node does not answer", { cause });
  });
  if (answer.ok) return answer;
  const problem: { code?: string; detail?: string } = await answer.json().catch(() => ({}));
  throw new JangadaError(
    problem.code ?? "bad_answer",
    problem.detail ?? `the node answered ${answer.status}`,
    {
      status: answer.status,
    },
  );
}

async function read<Answer>(path: string): Promise<Answer> {
  return (await ask("GET", path)).json();
}

export const node = {
  mqttPlace: (): Promise<MqttPlace> => read("node"),
  metrics: async (): Promise<string> => (await ask("GET", "metrics")).text(),
  /** As this node sees it when there is no leader. */
  cluster: async (): Promise<ClusterView> => {
    try {
      return { ...(await read<Cluster>("cluster")), knowsAll: true };
    } catch {
      const seen = await read<Cluster>("cluster?consistency=local");
      return { ...seen, knowsAll: seen.nodeId === seen.leaderId };
    }
  },
  clients: async (): Promise<readonly ConnectedClient[]> =>
    (await read<{ clients: readonly ConnectedClient[] }>(`clients?limit=${ROWS_MAX}`)).clients,
  sessions: async (): Promise<readonly Session[]> =>
    (await read<{ sessions: readonly Session[] }>(`sessions?limit=${ROWS_MAX}`)).sessions,
  disconnect: (id: string): Promise<unknown> => ask("DELETE", `clients/${encodeURIComponent(id)}`),
  forget: (clientId: string): Promise<unknown> => ask("DELETE", `sessions/${encodeURIComponent(clientId)}`),
  lead: (id: string): Promise<unknown> => ask("POST", "cluster/leader", { id }),
};
