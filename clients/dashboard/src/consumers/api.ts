/**
 * A client for the routes of consumers, shared subscriptions and delayed messages. Webhooks and bridges are
 * consumers with a destination URL.
 */
import type * as Api from "../../../js/src/wire.ts";
import { ROWS_MAX, read, request } from "../api.ts";
import { unlessGone } from "../unchanged.ts";

export type Mapping = Api.BridgeMapping;
export type Consumer = Api.Consumer;

export type Group = Api.ShareGroupDetails;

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
/** The timeout for testing a webhook. It exceeds the time for which the node waits for the endpoint. */
const TEST_MS_MAX = 45_000;

async function page<Row, List extends string>(
  list: List,
  given: Readonly<Record<string, string>>,
  limit: number = PAGE_ROWS,
): Promise<Page<Row>> {
  const query = new URLSearchParams(Object.entries(given).filter(([, value]) => value !== ""));
  const response = await read<Record<List, readonly Row[]> & Pick<Page<Row>, "next">>(
    `${list}?limit=${limit}&${query}`,
  );
  return { rows: response[list], next: response.next };
}

/** Returns whether a name is that of a shared subscription. No consumer's name begins with `$`. */
export const isGroup = (name: string): boolean => name.startsWith("$share/");

/** Returns the path and query of a consumer's or a group's route. `rest` is the end of the path. */
function routeOf(name: string, rest = "", query: Readonly<Record<string, string>> = {}): string {
  if (isGroup(name)) return `share${rest}?${new URLSearchParams({ group: name, ...query })}`;
  const search = String(new URLSearchParams(query));
  return `${pathOf(name)}${rest}${search && `?${search}`}`;
}

function pathOf(name: string): string {
  // Reject "", "." and "..", which as URL path segments would send the request to a different route.
  if (/^\.{0,2}$/.test(name)) throw new Error("a name begins with a letter or a digit");
  return `consumers/${encodeURIComponent(name)}`;
}

export const deadTopicOf = (name: string): string => `$dead/${name}`;

/** The timeout for a redrive of all dead letters. It is long because the node reads each of them first. */
const REDRIVE_MS_MAX = 120_000;

export const work = {
  consumers: (cursor: string): Promise<Page<Consumer>> => page("consumers", { cursor }),
  allConsumers: async (): Promise<readonly Consumer[]> => {
    const all: Consumer[] = [];
    let cursor: string | null = "";
    while (cursor !== null) {
      const { rows, next }: Page<Consumer> = await page("consumers", { cursor }, ROWS_MAX);
      all.push(...rows);
      cursor = next;
    }
    return all;
  },
  consumer: async (name: string): Promise<Consumer> => read(pathOf(name)),
  change: (name: string, change: Api.ConsumerChange): Promise<unknown> =>
    request("PATCH", pathOf(name), change),
  remove: (name: string): Promise<unknown> =>
    unlessGone(request("DELETE", pathOf(name)), "consumer_not_found", `there is no consumer ${name}`),
  redrive: (name: string): Promise<unknown> =>
    request("POST", routeOf(name, "/redrive"), undefined, AbortSignal.timeout(REDRIVE_MS_MAX)),
  discard: (name: string): Promise<unknown> => request("POST", routeOf(name, "/discard")),
  /** Fetches one page of a consumer's failing jobs or dead letters, oldest first. */
  failedJobs: async (
    name: string,
    list: "failing" | "dead",
    cursor: string,
    withPublisher: boolean,
  ): Promise<Page<FailedJob>> => {
    const query = { limit: String(PAGE_JOBS), cursor, ...(withPublisher && { publisher: "true" }) };
    const { jobs, next } = await read<Api.FailedJobPage>(routeOf(name, `/${list}`, query));
    return { rows: jobs, next };
  },
  /**
   * Retries ("redrive") or discards a failed job of the consumer `name`. `id` identifies the job's original
   * message, and `letterId` its copy in the dead-letter queue, if any. `letterId` is sent when available, so
   * that the node need not search that queue.
   */
  steer: (name: string, { id, letterId }: FailedJob, verb: "redrive" | "discard"): Promise<unknown> => {
    const sent = request("POST", routeOf(name, `/jobs/${encodeURIComponent(letterId ?? id)}/${verb}`));
    return verb === "redrive"
      ? sent
      : unlessGone(sent, "job_not_found", `${id} is already done or discarded`);
  },
  addWebhook: async (name: string, webhook: Api.ConsumerChange): Promise<Consumer> => {
    const made = await request("PUT", `${pathOf(name)}?replace=false`, webhook);
    return made.json();
  },
  /** Sends a test message, and rejects if it fails. With `saved`, omitted settings are the stored ones. */
  test: async (name: string, settings: Api.WebhookTest, saved: boolean): Promise<void> => {
    const path = `${pathOf(name)}/test?saved=${saved}`;
    const response = await request("POST", path, settings, AbortSignal.timeout(TEST_MS_MAX));
    const { delivered, error }: Api.WebhookTestResult = await response.json();
    if (!delivered) throw new Error(`the test failed: ${error}`);
  },
  shares: (cursor: string): Promise<Page<Api.Share>> => page("shares", { cursor }),
  group: (name: string): Promise<Group> => read(routeOf(name)),
  changeGroup: (name: string, change: Api.ShareGroupChange): Promise<unknown> =>
    request("PATCH", routeOf(name), change),
  removeGroup: (name: string): Promise<unknown> =>
    unlessGone(request("DELETE", routeOf(name)), "share_not_found", `there is no group ${name}`),
  delayed: (topic: string, cursor: string): Promise<Page<Delayed>> => page("delayed", { topic, cursor }),
  cancel: ({ topic, key, user }: Delayed): Promise<unknown> =>
    unlessGone(
      request(
        "DELETE",
        `delayed?${new URLSearchParams({ topic, key, ...(user !== null && { user: user || "@anonymous" }) })}`,
      ),
      "delayed_not_found",
      `the message to ${topic} was already published or cancelled`,
    ),
};

/** The name under which the dead letters of refused publishes are listed like a consumer's. */
export const REFUSED_QUEUE = "$schema";
export const REFUSED_TOPIC = deadTopicOf(REFUSED_QUEUE);
