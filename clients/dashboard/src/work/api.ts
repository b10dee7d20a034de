/**
 * A client for the consumer and delayed message routes. Webhooks and bridges are consumers with a destination
 * URL.
 */
import type * as Api from "../../../js/src/wire.js";
import { read, request } from "../api.js";

export type Mapping = Api.BridgeMapping;
export type Consumer = Api.Consumer;

export interface NewWebhook extends Pick<Consumer, "filters" | "headers" | "maxRate"> {
  readonly to: string;
}

export type FailedJob = Api.FailedJob;
export type Delayed = Api.DelayedMessage;

export interface Page<Row> {
  readonly rows: readonly Row[];
  readonly next: string | null;
}

/** The placeholder that the node sends instead of text that the user may not see. */
export const HIDDEN = "***";

const PAGE_ROWS = 50;
const PAGE_JOBS = 20;

async function page<Row, List extends string>(
  list: List,
  given: Readonly<Record<string, string>>,
): Promise<Page<Row>> {
  const query = new URLSearchParams(Object.entries(given).filter(([, value]) => value !== ""));
  const response = await read<Record<List, readonly Row[]> & Pick<Page<Row>, "next">>(
    `${list}?limit=${PAGE_ROWS}&${query}`,
  );
  return { rows: response[list], next: response.next };
}

function pathOf(name: string): string {
  // Reject "", "." and "..", which as URL path segments would send the request to a different route.
  if (/^\.{0,2}$/.test(name)) throw new Error("a consumer's name begins with a letter or a digit");
  return `consumers/${encodeURIComponent(name)}`;
}

export const deadTopicOf = (name: string): string => `$dead/${name}`;

export const work = {
  consumers: (cursor: string): Promise<Page<Consumer>> => page("consumers", { cursor }),
  consumer: async (name: string): Promise<Consumer> => read(pathOf(name)),
  setPaused: (name: string, paused: boolean): Promise<unknown> => request("PATCH", pathOf(name), { paused }),
  redrive: (name: string): Promise<unknown> => request("POST", `${pathOf(name)}/redrive`),
  discard: (name: string): Promise<unknown> => request("POST", `${pathOf(name)}/discard`),
  /** Fetches one page of a consumer's failing jobs or dead letters, oldest first. */
  failedJobs: async (name: string, list: "failing" | "dead", cursor: string): Promise<Page<FailedJob>> => {
    const query = new URLSearchParams({ limit: String(PAGE_JOBS), cursor });
    const { jobs, next } = await read<Api.FailedJobPage>(`${pathOf(name)}/${list}?${query}`);
    return { rows: jobs, next };
  },
  /**
   * Retries ("redrive") or discards a failed job of the consumer `name`. `id` identifies the job's original
   * message, and `letterId` its copy in the dead-letter queue, if any. `letterId` is sent when available, so
   * that the node need not search that queue.
   */
  steer: (name: string, { id, letterId }: FailedJob, verb: "redrive" | "discard"): Promise<unknown> =>
    request("POST", `${pathOf(name)}/jobs/${encodeURIComponent(letterId ?? id)}/${verb}`),
  addWebhook: async (name: string, webhook: NewWebhook): Promise<{ name: string; secret: string }> => {
    const made = await request("PUT", `${pathOf(name)}?replace=false`, webhook);
    return made.json();
  },
  delayed: (topic: string, cursor: string): Promise<Page<Delayed>> => page("delayed", { topic, cursor }),
  cancel: ({ topic, key }: Delayed): Promise<unknown> =>
    request("DELETE", `delayed?${new URLSearchParams({ topic, key })}`),
};
