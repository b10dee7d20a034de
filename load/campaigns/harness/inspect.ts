/** Reads the nodes after the load has stopped, waits for the subscribers to catch up, and passes the results to the checker. */

import { type HistoryRecord, HttpConnection, readHistory } from "../../lib/http-client.ts";
import type { Address } from "../../lib/server.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import type { Report, Violation } from "./campaign.ts";
import {
  checkSameOrder,
  checkSameStore,
  checkStore,
  checkStream,
  type Seen,
  type Stored,
  type StoredTopics,
} from "./checker.ts";
import type { Audit } from "./deliveries.ts";
import { type History, keyInPayload } from "./history.ts";

const CATCH_UP_TIMEOUT_MS = 60_000;
/** How long to wait for duplicates after the last message. */
const QUIET_MS = 500;

/** Reads a node's new records into `store`, continuing after the last known record of each topic. */
export async function readStore(
  http: Address,
  topics: readonly string[],
  store = new Map<string, Stored[]>(),
  pageLimit?: number,
): Promise<StoredTopics> {
  using connection = new HttpConnection(http);
  for (const topic of topics) {
    const stored = store.getOrInsert(topic, []);
    const keep = ({ id, offset, payload = "" }: HistoryRecord): void =>
      void stored.push({ id, offset, key: keyInPayload(payload) });
    await readHistory(connection, topic, keep, { after: stored.at(-1)?.id ?? null, pageLimit });
  }
  return store;
}

/** Checks that each node's store matches the history and the first node's store. `stores` is keyed by node id. */
export function checkStores(history: History, stores: ReadonlyMap<number, StoredTopics>): Violation[] {
  const [first] = stores;
  if (first === undefined) throw new Error("there are no nodes");
  return [...stores].flatMap(([id, store]) => [
    ...checkStore(history, store).map(({ kind, detail }) => ({ kind, detail: `node ${id}: ${detail}` })),
    ...checkSameStore(`nodes ${first[0]} and ${id}`, first[1], store),
  ]);
}

interface Reading {
  readonly name: string;
  /** The stream's topic, or null if its filter matches every stored topic. */
  readonly topic: string | null;
  readonly seen: readonly Seen[];
  readonly gaveUp?: boolean;
}

/** Checks that each stream has all stored messages of its topics, and that all wildcard streams have the same order. */
export async function checkStreams(
  history: History,
  streams: readonly Reading[],
  store: StoredTopics,
): Promise<Violation[]> {
  const found: Violation[][] = [];
  let first: Reading | undefined;
  for (const stream of streams) {
    const topics = new Map([...store].filter(([topic]) => stream.topic === null || topic === stream.topic));
    const due = [...topics.values()].reduce((sum, stored) => sum + stored.length, 0);
    await waitUntil(() => stream.seen.length >= due || stream.gaveUp === true, CATCH_UP_TIMEOUT_MS);
    found.push(checkStream(history, stream.name, stream.seen, topics));
    if (stream.topic !== null) continue;
    first ??= stream;
    found.push(checkSameOrder(`${first.name}, ${stream.name}`, first.seen, stream.seen));
  }
  return found.flat();
}

/** Checks that each session has every acknowledged message, and that every publish has a response. */
export async function checkSessions(
  history: History,
  audits: readonly Audit[],
  report: Report,
): Promise<void> {
  await waitUntil(() => audits.every((audit) => audit.missing().length === 0), CATCH_UP_TIMEOUT_MS, 50);
  await delay(QUIET_MS);
  for (const audit of audits) audit.reportMissing();
  for (const key of history.unanswered) report("stuck", `${key} has no answer`);
}
