/** The routes of consumers and of delayed messages. Webhooks and bridges are consumers with an address. */
import { ask, read } from "../api.js";

export interface Mapping {
  readonly pattern: string;
  readonly direction: "out" | "in" | "both";
  readonly localPrefix: string;
  readonly prefix: string;
}

/** Only administrators get these. */
interface BridgeSettings {
  readonly fallbacks: readonly string[];
  readonly in: readonly string[];
  readonly mappings: readonly Mapping[];
  readonly prefix: string;
  readonly localPrefix: string;
  readonly clientId: string;
  readonly username: string | null;
  readonly ca: string | null;
  readonly cert: string | null;
  readonly verifyHostname: boolean;
  readonly alpn: string | null;
  readonly protocol: string;
  readonly keepAliveSeconds: number;
}

export interface Consumer extends Partial<BridgeSettings> {
  readonly name: string;
  readonly filters: readonly string[];
  /** `null` if workers pull. */
  readonly to: string | null;
  readonly body: "record" | "payload";
  /** Only administrators get these two. The values of the headers are hidden. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly maxRate?: number | null;
  readonly giveUpSeconds?: number;
  readonly as: string | null;
  readonly order: "none" | "topic";
  readonly maxOpen: number;
  readonly ackWaitSeconds: number;
  readonly maxAttempts: number;
  readonly backoffSeconds: readonly number[];
  readonly paused: boolean;
  readonly state: "active" | "paused" | "down" | "unauthorized";
  /** The node that pushes it. */
  readonly node: string | null;
  readonly lag: number;
  readonly lagExact: boolean;
  readonly open: number;
  readonly waitingPulls: number;
  readonly done: number;
  readonly retried: number;
  readonly lost: number;
  readonly dead: number;
  readonly lastError: { readonly message: string; readonly at: number } | null;
  readonly createdAt: number;
  /** Only a bridge has these. */
  readonly link?: {
    readonly connected: boolean;
    readonly since: number | null;
    readonly protocol: string | null;
  };
  readonly received?: number;
  readonly refused?: number;
}

export interface NewWebhook extends Pick<Consumer, "filters" | "headers" | "maxRate"> {
  readonly to: string;
}

export interface FailedJob {
  readonly id: string;
  readonly letterId: string | null;
  readonly topic: string;
  readonly state: "waiting" | "open" | "held" | "dead";
  readonly attempts: number;
  readonly reason: string;
  readonly nextAttemptAt: number | null;
  readonly diedAt: number | null;
  readonly bytes: number;
  /** The start of the payload; `null` if it is not text. */
  readonly preview: string | null;
}

export interface Delayed {
  readonly topic: string;
  readonly key: string;
  readonly due: number;
  /** Several for a batch. */
  readonly count: number;
  readonly bytes: number;
  /** "" without a login; `null` if the login may not know it. */
  readonly user: string | null;
}

export interface Page<Row> {
  readonly rows: readonly Row[];
  readonly next: string | null;
}

/** The node sends this in place of a text that the login may not see. */
export const HIDDEN = "***";

const PAGE_ROWS = 50;
const PAGE_JOBS = 20;

async function page<Row, List extends string>(
  list: List,
  given: Readonly<Record<string, string>>,
): Promise<Page<Row>> {
  const query = new URLSearchParams(Object.entries(given).filter(([, value]) => value !== ""));
  const answer = await read<Record<List, readonly Row[]> & Pick<Page<Row>, "next">>(
    `${list}?limit=${PAGE_ROWS}&${query}`,
  );
  return { rows: answer[list], next: answer.next };
}

function pathOf(name: string): string {
  // A browser would resolve these names as steps of the path, and ask another route.
  if (/^\.{0,2}$/.test(name)) throw new Error("a consumer's name begins with a letter or a digit");
  return `consumers/${encodeURIComponent(name)}`;
}

export const deadTopicOf = (name: string): string => `$dead/${name}`;

export const work = {
  consumers: (cursor: string): Promise<Page<Consumer>> => page("consumers", { cursor }),
  consumer: async (name: string): Promise<Consumer> => read(pathOf(name)),
  setPaused: (name: string, paused: boolean): Promise<unknown> => ask("PATCH", pathOf(name), { paused }),
  redrive: (name: string): Promise<unknown> => ask("POST", `${pathOf(name)}/redrive`),
  discard: (name: string): Promise<unknown> => ask("POST", `${pathOf(name)}/discard`),
  /** The oldest first. */
  failedJobs: async (name: string, list: "failing" | "dead", cursor: string): Promise<Page<FailedJob>> => {
    const query = new URLSearchParams({ limit: String(PAGE_JOBS), cursor });
    const { jobs, next } = await read<{ jobs: FailedJob[]; next: string | null }>(
      `${pathOf(name)}/${list}?${query}`,
    );
    return { rows: jobs, next };
  },
  /** The node finds a letter by its own id without a search. */
  steer: (name: string, { id, letterId }: FailedJob, verb: "redrive" | "discard"): Promise<unknown> =>
    ask("POST", `${pathOf(name)}/jobs/${encodeURIComponent(letterId ?? id)}/${verb}`),
  addWebhook: async (name: string, webhook: NewWebhook): Promise<{ name: string; secret: string }> => {
    const made = await ask("PUT", `${pathOf(name)}?replace=false`, webhook);
    return made.json();
  },
  delayed: (topic: string, cursor: string): Promise<Page<Delayed>> => page("delayed", { topic, cursor }),
  cancel: ({ topic, key }: Delayed): Promise<unknown> =>
    ask("DELETE", `delayed?${new URLSearchParams({ topic, key })}`),
};
