/** Lists what became of a message at each of its readers, one page at a time. */
import type { Scheduler, WorkOwner } from "../../../common/scheduler.ts";
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { SharedGroupView } from "../../state-machine/shared-subscriptions/group-view.ts";
import { isInTimeOf, traceClient } from "./client-trace.ts";
import { isSubscribedTo } from "./session-trace.ts";
import { traceShared } from "./shared-trace.ts";
import type { TraceSource, TraceState, Verdict } from "./verdict.ts";

const SESSIONS_PER_STEP = 64;

/** A reader of the traced message, and what became of the message there. */
export type Delivery = { readonly verdict: Verdict } & (
  | { readonly kind: "session"; readonly client: string }
  | { readonly kind: "shared"; readonly share: string; readonly filter: string; readonly client?: string }
  | { readonly kind: "consumer"; readonly consumer: string }
);

/**
 * One kind of reader, such as the sessions. It examines some readers after the one with the number `after`, up
 * to the first that the message concerns. It returns the last of them, or `undefined` if there is none.
 */
export type ReaderList = (
  source: TraceSource,
  message: StoredMessage,
  after: number,
) => { readonly number: number; readonly delivery?: Delivery | Promise<Delivery> } | undefined;

/** A place in the readers: the index of a `ReaderList`, and the last number that was examined in it. */
export interface TraceCursor {
  readonly list: number;
  readonly after: number;
}

export interface PageQuery {
  readonly lists: readonly ReaderList[];
  readonly cursor: TraceCursor;
  readonly limit: number;
  /** If given, only the deliveries in this state are returned. */
  readonly state: TraceState | undefined;
  readonly owner: WorkOwner;
}

export interface DeliveryPage {
  readonly deliveries: readonly Delivery[];
  readonly next: TraceCursor | null;
}

/**
 * Returns the view of a node from which to trace `message`. An expired message counts as dropped for an offline
 * client only if the client had not come back by then, which takes a `readBarrier` after the expiry to know.
 */
export async function sourceFor(
  broker: Pick<NodeBroker, "state" | "messages" | "nowMs">,
  { expiresAtMs }: StoredMessage,
  readBarrier: (() => Promise<unknown>) | null,
): Promise<TraceSource> {
  const nowMs = broker.nowMs();
  const needsBarrier = readBarrier !== null && expiresAtMs !== 0 && expiresAtMs <= nowMs;
  if (needsBarrier) await readBarrier();
  return {
    // Installing a snapshot replaces the state, which may happen between two steps of a trace.
    get state() {
      return broker.state;
    },
    messages: broker.messages,
    nowMs: () => broker.nowMs(),
    completeUntilMs: needsBarrier ? nowMs : 0,
  };
}

/** Returns the deliveries to one client: that to its session, and those to its shared subscriptions. */
export async function deliveriesTo(
  source: TraceSource,
  message: StoredMessage,
  client: string,
): Promise<Delivery[]> {
  const { sessions, shares } = source.state;
  const shared = (sessions.byClientId(client)?.memberships ?? []).flatMap(({ source: number }) => {
    const group = shares.byNumber.get(number);
    return (group && sharedDelivery(source, message, group)) ?? [];
  });
  return [await deliveryTo(source, message, client), ...shared.map((it) => withExpiryTime(it, message))];
}

/** Returns the delivery to a client's own session, which names no other receiver. */
export async function deliveryTo(
  source: TraceSource,
  message: StoredMessage,
  client: string,
): Promise<Delivery> {
  return withExpiryTime(await clientDelivery(source, message, client), message);
}

/** Dates an expired delivery at the message's expiry. Its drop is recorded later, when the reader reaches it. */
function withExpiryTime(delivery: Delivery, { expiresAtMs }: StoredMessage): Delivery {
  if (delivery.verdict.reason !== "expired" || expiresAtMs === 0) return delivery;
  return { ...delivery, verdict: { ...delivery.verdict, atMs: expiresAtMs } };
}

/**
 * Returns a page of the deliveries to all matching readers. There is no index from topics to all sessions,
 * which would cost memory for each, so all sessions are examined while other work goes on.
 */
export async function pageOfDeliveries(
  source: TraceSource,
  scheduler: Scheduler,
  message: StoredMessage,
  { lists, cursor, limit, state, owner }: PageQuery,
): Promise<DeliveryPage> {
  const deliveries: Delivery[] = [];
  let { list, after } = cursor;
  for (let readers = lists[list]; readers !== undefined; readers = lists[list]) {
    const reader = readers(source, message, after);
    const delivery = reader?.delivery && (await reader.delivery);
    if (delivery !== undefined && (state === undefined || delivery.verdict.state === state)) {
      if (deliveries.length === limit) return { deliveries, next: { list, after } };
      deliveries.push(withExpiryTime(delivery, message));
    }
    if (reader === undefined) list += 1;
    after = reader?.number ?? 0;
    if (scheduler.isDue()) await scheduler.nextTurn(owner);
  }
  return { deliveries, next: null };
}

const sessions: ReaderList = (source, message, after) => {
  const step = source.state.sessions.page(after, SESSIONS_PER_STEP);
  const found = step.find((session) => isSubscribedTo(session, message.topic.name));
  if (found === undefined) return step.at(-1);
  return { number: found.number, delivery: clientDelivery(source, message, found.clientId) };
};

/** Lists the clients whose matching session has ended, unless their current session lists them already. */
const discardedSessions: ReaderList = (source, message, after) => {
  const found = source.state.discardedSessions.next(after);
  if (found === undefined) return undefined;
  const { number, discarded } = found;
  const { name } = message.topic;
  const { clientId } = discarded.session;
  if (!isInTimeOf(discarded, message) || !isSubscribedTo(discarded.session, name)) return { number };
  const current = source.state.sessions.byClientId(clientId);
  if (current !== undefined && isSubscribedTo(current, name)) return { number };
  return { number, delivery: clientDelivery(source, message, clientId) };
};

const sharedSubscriptions: ReaderList = (source, message, after) => {
  // The map is in order of the numbers, and each call starts at its beginning, so it goes on to the next match.
  for (const group of source.state.shares.byNumber.values()) {
    const delivery = group.number > after ? sharedDelivery(source, message, group) : undefined;
    if (delivery !== undefined) return { number: group.number, delivery };
  }
  return undefined;
};

/** The kinds of MQTT readers, in the order in which a trace lists them. */
export const MQTT_READERS: readonly ReaderList[] = [sharedSubscriptions, sessions, discardedSessions];

async function clientDelivery(
  source: TraceSource,
  message: StoredMessage,
  client: string,
): Promise<Delivery> {
  return { kind: "session", client, verdict: await traceClient(source, message, client) };
}

function sharedDelivery(
  source: TraceSource,
  message: StoredMessage,
  group: SharedGroupView,
): Delivery | undefined {
  const { share, filter } = group;
  const isOver = group.ended !== null && group.ended.atMs < message.timestampMs;
  if (isOver || !filterMatches(filter, message.topic.name)) return undefined;
  const client = group.members.holderOf(message.position)?.session.clientId;
  const verdict = traceShared(source, message, group);
  return { kind: "shared", share, filter, ...(client !== undefined && { client }), verdict };
}
