/** Records the recent connects, disconnects and rejections of each client of this node, in bounded memory. */
import { compareStrings, SortedSet } from "../../../../common/sorted-set.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { ClientReason } from "../../../state-machine/sessions/commands.ts";
import type { ClientName } from "../base/report.ts";
import { isRefusalEvent } from "./advice.ts";
import type { OversizedMessages, RecordedClientEvent } from "./shapes.ts";
import { Takeovers } from "./takeovers.ts";

/**
 * A client event as reported by a protocol server. No field may contain a password, or a user name that could
 * be a misplaced password.
 */
export type ClientEventInput = Pick<RecordedClientEvent, "kind"> & {
  readonly [Field in "code" | "cause" | "detail" | "topic"]?: string | undefined;
} & { readonly clientReason?: ClientReason | undefined };

/** The recorded event history of one client. */
export interface ClientHistory extends Pick<ClientName, "id" | "edge"> {
  readonly named: boolean;
  /** The client's events, newest first. */
  readonly events: readonly RecordedClientEvent[];
  /** Whether any of the events is a refusal. It saves a search from reading the events of every client. */
  readonly wasRefused: boolean;
  /** The messages that exceeded the client's Maximum Packet Size, newest first. */
  readonly oversized?: readonly OversizedMessages[];
}

interface StoredHistory extends ClientHistory {
  events: RecordedClientEvent[];
  wasRefused: boolean;
  oversized?: readonly OversizedMessages[];
  /**
   * The group that this client belongs to when the event cache is full. The groups that use the most memory
   * lose their entries first. Accepted clients are grouped by host and user name, and rejected clients by
   * host and reason for rejection.
   */
  source: string;
  bytes: number;
}

/**
 * The maximum number of events of each kind stored per client. The limit is per kind so that rejected
 * publishes do not evict the client's disconnect events.
 */
export const EVENTS_PER_KIND_MAX = 5;
/** The same limit for connects and for disconnects. It is higher because their repeats are not merged. */
export const CONNECTIONS_MAX = 10;
/** The maximum stored length of a client id, event detail or topic, in characters. */
const TEXT_LENGTH_MAX = 256;
/**
 * The estimated heap overhead per client history and per event: objects, the map entry and string headers,
 * excluding the characters.
 */
const HISTORY_BYTES = 320;
const EVENT_BYTES = 200;
/**
 * The fraction of a full cache that is evicted at once. This keeps eviction scans rare and memory usage
 * steady.
 */
const EVICTION_RATIO = 1 / 32;
/**
 * When the cache of client events is full, the group of clients that uses the most memory, such as one user
 * on one host, loses entries first. Usage is compared in steps of this fraction of the cache's size. Groups
 * of similar size thus tie, and the oldest entries among them go first.
 */
const SOURCE_STEP_RATIO = 1 / 64;
const UNAUTHENTICATED_RATIO = 1 / 4;
const BYTES_MAX = 24 * 1024 * 1024;
const HEAP_RATIO = 1 / 50;

export function eventBytesWithin(heapBytes: number): number {
  return Math.min(BYTES_MAX, Math.floor(heapBytes * HEAP_RATIO));
}

/**
 * Truncates `text` to `TEXT_LENGTH_MAX`. The result is copied, because a slice would keep the whole string
 * alive.
 */
function shortened(text: string): string {
  return text.length <= TEXT_LENGTH_MAX ? text : Buffer.from(`${text.slice(0, TEXT_LENGTH_MAX)}…`).toString();
}

/** Joins the parts into one string. A template literal would keep a tree of them, which is larger. */
function joined(...parts: string[]): string {
  return parts.join(" ");
}

function bytesOf({ detail, topic, user, address, reasonString = "" }: RecordedClientEvent): number {
  return (
    EVENT_BYTES + 2 * (detail.length + topic.length + user.length + reasonString.length) + address.length
  );
}

function historyBytesOf({ id, source, events, oversized = [] }: StoredHistory): number {
  let bytes = HISTORY_BYTES + 4 * id.length + 2 * source.length;
  for (const event of events) bytes += bytesOf(event);
  for (const { topic } of oversized) bytes += EVENT_BYTES + 2 * topic.length;
  return bytes;
}

export function isConnectionEvent({ kind }: Pick<RecordedClientEvent, "kind">): boolean {
  return kind === "connected" || kind === "disconnected";
}

export function withoutPort(address: string): string {
  return address.slice(0, Math.max(0, address.lastIndexOf(":")));
}

/** A cache of client event histories, limited in bytes and ordered by each client's latest event. */
class HistoryCache {
  readonly histories = new Map<string, StoredHistory>();
  bytes = 0;
  readonly #bytesMax: number;
  readonly #onEvicted: (history: StoredHistory) => void;

  constructor(bytesMax: number, onEvicted: (history: StoredHistory) => void) {
    this.#bytesMax = bytesMax;
    this.#onEvicted = onEvicted;
  }

  take(key: string): StoredHistory | undefined {
    const history = this.histories.get(key);
    if (history === undefined) return undefined;
    this.histories.delete(key);
    this.bytes -= history.bytes;
    return history;
  }

  put(key: string, history: StoredHistory): void {
    this.histories.set(key, history);
    this.bytes += history.bytes;
    if (this.bytes > this.#bytesMax) this.#evict();
  }

  /**
   * Frees memory by dropping clients' event histories. It drops the oldest histories of the groups (`source`)
   * that use the most memory, so that a connection storm from one address evicts its own entries first.
   */
  #evict(): void {
    const newerBytes = new Map<string, number>();
    for (const { source, bytes } of this.histories.values())
      newerBytes.set(source, (newerBytes.get(source) ?? 0) + bytes);
    const keysByStep: string[][] = [];
    for (const [key, { source, bytes }] of this.histories) {
      const newer = (newerBytes.get(source) ?? 0) - bytes;
      newerBytes.set(source, newer);
      const step = Math.floor(newer / (this.#bytesMax * SOURCE_STEP_RATIO));
      keysByStep[step] ??= [];
      keysByStep[step].push(key);
    }
    for (const key of keysByStep.reverse().flat()) {
      if (this.bytes <= this.#bytesMax * (1 - EVICTION_RATIO)) return;
      const history = this.take(key);
      if (history !== undefined) this.#onEvicted(history);
    }
  }
}

export class ClientEvents {
  readonly takeovers: Takeovers;
  readonly #clock: Pick<Clock, "nowMs">;
  /**
   * The histories of clients that have connected successfully at least once. They have a separate cache so
   * that unauthenticated clients cannot evict them.
   */
  readonly #admitted: HistoryCache;
  readonly #unauthenticated: HistoryCache;
  /** The histories of both caches in order of client id, and those among them that have a refusal. */
  readonly #sorted = new SortedSet<ClientHistory>(
    (one, other) => compareStrings(one.id, other.id) || compareStrings(one.edge, other.edge),
  );
  readonly #refused = new Set<ClientHistory>();

  constructor(clock: Pick<Clock, "nowMs">, bytesMax: number) {
    this.#clock = clock;
    this.takeovers = new Takeovers(clock);
    const forget = (history: ClientHistory): void => {
      this.#sorted.remove(history);
      this.#refused.delete(history);
    };
    this.#admitted = new HistoryCache(bytesMax * (1 - UNAUTHENTICATED_RATIO), forget);
    this.#unauthenticated = new HistoryCache(bytesMax * UNAUTHENTICATED_RATIO, forget);
  }

  /** The estimated heap usage of the recorded events, in bytes. */
  get bytes(): number {
    return this.#admitted.bytes + this.#unauthenticated.bytes;
  }

  /** Records an event for a client with a known id. `client.address` must include the port. */
  note(client: ClientName, happening: ClientEventInput): void {
    // A rejected client may have sent any id, so truncate it and replace its control characters. The id of an
    // accepted client has already been validated.
    const id =
      happening.kind === "connect_refused" ? shortened(client.id.replace(/\p{Cc}/gu, "\ufffd")) : client.id;
    this.#add(id, true, client, withoutPort(client.address), happening);
  }

  /** Records an event for a client whose id is unknown. `client.address` must not include a port. */
  noteNameless(client: Omit<ClientName, "id">, happening: ClientEventInput): void {
    const { user, address } = client;
    this.#add(user === "" ? address : `${user}@${address}`, false, client, address, happening);
  }

  /** Records that a message exceeded the Maximum Packet Size of a connected MQTT client. */
  noteOversized(id: string, message: Omit<OversizedMessages, "count">): void {
    const key = joined("mqtt", id);
    const admitted = this.#admitted.take(key);
    const history = admitted ?? this.#unauthenticated.take(key) ?? this.#create(id, "mqtt", true);
    // The client is connected, so it must not keep the label of a rejected CONNECT.
    if (admitted === undefined) history.source = "";
    const known = history.oversized ?? [];
    const same = known.find(
      ({ topic, isCertain }) => topic === message.topic && isCertain === message.isCertain,
    );
    // A retained message is offered again at each SUBSCRIBE, and counts once.
    const count = (same?.count ?? 0) + Number(same?.position !== message.position);
    const others = known.filter((other) => other !== same).slice(0, EVENTS_PER_KIND_MAX - 1);
    history.oversized = [{ ...message, count }, ...others];
    history.bytes = historyBytesOf(history);
    this.#admitted.put(key, history);
  }

  of(client: Pick<ClientName, "id" | "edge">): ClientHistory | undefined {
    const key = joined(client.edge, client.id);
    return this.#admitted.histories.get(key) ?? this.#unauthenticated.histories.get(key);
  }

  /** Lists the present histories: those with a refusal, and all in order of client id, for one iteration. */
  snapshot(): { readonly refused: ReadonlySet<ClientHistory>; readonly inOrder: Iterable<ClientHistory> } {
    return { refused: new Set(this.#refused), inOrder: this.#sorted.snapshot() };
  }

  #create(id: string, edge: ClientName["edge"], named: boolean): StoredHistory {
    const history = { id, edge, named, events: [], wasRefused: false, source: "", bytes: 0 };
    this.#sorted.add(history);
    return history;
  }

  #add(
    id: string,
    named: boolean,
    client: Omit<ClientName, "id">,
    host: string,
    happening: ClientEventInput,
  ): void {
    const { edge, user } = client;
    const key = joined(edge, id);
    const admitted = this.#admitted.take(key);
    const history = admitted ?? this.#unauthenticated.take(key) ?? this.#create(id, edge, named);
    const isAdmitted = named && happening.kind !== "connect_refused";
    // Label the client's event history with where the client connected from (`source`). When the cache is
    // full, the source that uses the most memory loses histories first.
    //
    // A rejected CONNECT never changes the label of a client that has connected successfully. Anyone could
    // otherwise use that client's id to get its history evicted.
    if (isAdmitted) history.source = joined(edge, host, user);
    else if (admitted === undefined) history.source = joined(host, happening.cause ?? happening.code ?? "");
    history.events = withEvent(history.events, this.#eventOf(client, happening), host);
    history.wasRefused ||= isRefusalEvent(happening);
    if (history.wasRefused) this.#refused.add(history);
    history.bytes = historyBytesOf(history);
    (isAdmitted || admitted !== undefined ? this.#admitted : this.#unauthenticated).put(key, history);
  }

  #eventOf({ user, address }: Omit<ClientName, "id">, happening: ClientEventInput): RecordedClientEvent {
    const { kind, code = "", cause = code, detail = "", topic = "" } = happening;
    const atMs = this.#clock.nowMs();
    const event = {
      kind,
      code,
      cause,
      detail: shortened(detail),
      // Omit a long topic instead of truncating it. Permission to see it is checked against the stored text,
      // so a truncated topic could be shown to someone who may not read the real one.
      topic: topic.length > TEXT_LENGTH_MAX ? "" : topic,
      user,
      address,
      count: 1,
      firstAt: atMs,
      lastAt: atMs,
    };
    return happening.clientReason === undefined ? event : { ...event, ...happening.clientReason };
  }
}

/**
 * Returns `events` with `event` prepended. A refusal that repeats an earlier one from the same host replaces
 * it, and their counts are added. Connects and disconnects stay separate, so that each outage can be seen.
 */
function withEvent(
  events: readonly RecordedClientEvent[],
  event: RecordedClientEvent,
  host: string,
): RecordedClientEvent[] {
  const alike = events.filter(({ kind }) => kind === event.kind);
  const without = (gone: RecordedClientEvent | undefined): RecordedClientEvent[] =>
    [event].concat(events.filter((other) => other !== gone));
  if (isConnectionEvent(event)) return without(alike[CONNECTIONS_MAX - 1]);
  const repeated = alike.find(
    ({ cause, topic, user, address }) =>
      cause === event.cause &&
      topic === event.topic &&
      user === event.user &&
      (address === host || withoutPort(address) === host),
  );
  if (repeated !== undefined) {
    event.count += repeated.count;
    event.firstAt = repeated.firstAt;
  }
  return without(repeated ?? alike[EVENTS_PER_KIND_MAX - 1]);
}
