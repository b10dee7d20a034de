/**
 * Reads a client's connects and disconnects from `$clients/`, and merges them with the events that the nodes
 * remember. The topic survives restarts, while a node's event has the address and the exact cause.
 */
import { JangadaError } from "../../../base/errors.ts";
import { clientTopicOf } from "../../../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { FilterSet } from "../../../topics/filter-set.ts";
import { clientStatusOf } from "../../trace/client-status.ts";
import { isConnectionEvent } from "./events.ts";
import type { EventAtNode } from "./shapes.ts";

/** How many of the newest messages on `$clients/ID` a report shows. */
const STORED_EVENTS_MAX = 100;
/** How far apart a node's event and its message on `$clients/` may be, because of clocks and a slow commit. */
export const MATCH_MS = 5_000;
/** How much later than the new connection a node may record the takeover of the old one. */
const TAKEOVER_DELAY_MS = 1_000;

export class StoredHistory {
  readonly #broker: Pick<NodeBroker, "state" | "topics" | "messages" | "head">;

  constructor(broker: Pick<NodeBroker, "state" | "topics" | "messages" | "head">) {
    this.#broker = broker;
  }

  get isOn(): boolean {
    return this.#broker.state.presences.announcesClients;
  }

  /** Returns the client's latest connect or disconnect. It is retained, so it outlives the others. */
  latest(clientId: string): EventAtNode | undefined {
    return this.#broker.messages.retained(clientTopicOf(clientId)).flatMap(eventsOf)[0];
  }

  /** Returns whether the client's latest connection had Clean Start off but no Session Expiry Interval. */
  lacksExpiry(clientId: string): boolean {
    const [latest] = this.#broker.messages.retained(clientTopicOf(clientId));
    return latest !== undefined && clientStatusOf(latest)?.noSessionExpiry === true;
  }

  /** Returns the client's stored connects and disconnects, newest first. */
  async of(clientId: string): Promise<EventAtNode[]> {
    const { topics, messages, head } = this.#broker;
    const topic = this.isOn ? topics.get(clientTopicOf(clientId)) : undefined;
    if (topic === undefined) return [];
    const [retained] = messages.retained(topic.name);
    const filters = new FilterSet([{ filter: topic.name, qos: 0 }]);
    // Include expired messages. Only disconnects expire, so the history would otherwise show just connects.
    const range = { last: STORED_EVENTS_MAX, sinceMs: 0, through: head, nowMs: 0 };
    const stored: StoredMessage[] = [];
    try {
      const after = await messages.startOfHistory(filters, range);
      stored.push(...(await messages.history(topic, after, STORED_EVENTS_MAX, head, true)).messages);
    } catch (error) {
      // A member with a full disk reads no messages. The report is needed then too, and still has the latest.
      if (!(error instanceof JangadaError)) throw error;
    }
    if (retained !== undefined && retained.position > (stored.at(-1)?.position ?? 0)) stored.push(retained);
    return stored.flatMap(eventsOf).reverse();
  }
}

function eventsOf(message: StoredMessage): EventAtNode[] {
  const status = clientStatusOf(message);
  if (status === undefined) return [];
  const { connected, time, reason, noSessionExpiry: _, ...rest } = status;
  const kind = connected ? "connected" : "disconnected";
  const code = reason ?? "";
  return [
    {
      ...rest,
      kind,
      code,
      cause: code,
      detail: "",
      topic: "",
      address: "",
      count: 1,
      firstAt: time,
      lastAt: time,
    },
  ];
}

/** Returns a client's events from both sources, each only once, newest first. `stored` must be newest first. */
export function mergeEvents(
  remembered: readonly EventAtNode[],
  stored: readonly EventAtNode[],
): EventAtNode[] {
  const matches = closestMatches(remembered, stored);
  const matched = new Set(matches.values());
  const unmatched = remembered.filter((event) => !matched.has(event));
  const all = [...stored, ...takeoversFirst(unmatched)].sort((one, other) => other.lastAt - one.lastAt);
  // The topic can also report an event much later than the node saw it: a connect when `$clients/` is turned
  // on, or a disconnect from a node that was cut off. It then repeats that node's previous event.
  const isLateCopy = (event: EventAtNode, at: number): boolean => {
    if (!stored.includes(event) || matches.has(event)) return false;
    const previous = all.slice(at + 1).find((other) => isConnectionEvent(other) && other.node === event.node);
    return previous?.kind === event.kind && !stored.includes(previous);
  };
  return all
    .filter((event, at) => !isLateCopy(event, at))
    .map((event) => ({ ...(matches.get(event) ?? event), firstAt: event.firstAt, lastAt: event.lastAt }));
}

/** Maps stored events to the remembered events that describe the same thing, pairing the closest first. */
function closestMatches(
  remembered: readonly EventAtNode[],
  stored: readonly EventAtNode[],
): Map<EventAtNode, EventAtNode> {
  const pairs = stored.flatMap((event) =>
    remembered
      .filter(({ kind, node }) => kind === event.kind && node === event.node)
      .map((other) => ({ event, other, distanceMs: Math.abs(other.lastAt - event.lastAt) }))
      .filter(({ distanceMs }) => distanceMs <= MATCH_MS),
  );
  const matches = new Map<EventAtNode, EventAtNode>();
  const taken = new Set<EventAtNode>();
  for (const { event, other } of pairs.sort((one, other) => one.distanceMs - other.distanceMs)) {
    if (matches.has(event) || taken.has(other)) continue;
    matches.set(event, other);
    taken.add(other);
  }
  return matches;
}

/**
 * Sorts remembered events newest first, and dates each takeover just before the connect that caused it. Two
 * nodes record these independently, so the takeover can seem to have ended the new connection.
 */
function takeoversFirst(events: readonly EventAtNode[]): EventAtNode[] {
  const sorted = events.toSorted((one, other) => other.lastAt - one.lastAt);
  return sorted.map((event, at) => {
    const next = sorted[at + 1];
    const isCause = next?.kind === "connected" && next.address !== event.address;
    if (event.cause !== "taken_over" || !isCause || event.lastAt - next.lastAt > TAKEOVER_DELAY_MS)
      return event;
    return { ...event, firstAt: next.lastAt - 1, lastAt: next.lastAt - 1 };
  });
}
