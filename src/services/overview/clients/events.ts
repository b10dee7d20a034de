/** Records the recent connects, disconnects and rejections of each client of this node, in bounded memory. */
import type { Clock } from "../../../base/runtime/clock.js";
import { type ClientName, clientKey } from "../report.js";
import type { ClientEvent } from "./shapes.js";

/**
 * A client event as reported by a protocol server. No field may contain a password, or a user name that could
 * be a misplaced password.
 */
export type Happening = Pick<ClientEvent, "kind"> & {
  readonly [Field in "code" | "cause" | "detail" | "topic"]?: string | undefined;
};

/** The recorded event history of one client. */
export interface Trail extends Pick<ClientName, "id" | "edge"> {
  readonly named: boolean;
  /** The client's events, newest first. */
  readonly events: readonly ClientEvent[];
}

interface KeptTrail extends Trail {
  events: ClientEvent[];
  /**
   * The client's origin: its host, with its user or failure cause. Eviction starts with the sources that use
   * the most memory.
   */
  source: string;
  bytes: number;
}

/**
 * The maximum number of events of each kind stored per client. The limit is per kind so that rejected
 * publishes do not evict the client's disconnect events.
 */
export const EVENTS_PER_KIND_MAX = 5;
/** The maximum stored length of a client id, event detail or topic, in characters. */
const TEXT_LENGTH_MAX = 256;
/**
 * The estimated heap overhead per client history and per event: objects, the map entry and string headers,
 * excluding the characters.
 */
const TRAIL_BYTES = 320;
const EVENT_BYTES = 200;
/**
 * The fraction of a full cache that is evicted at once. This keeps eviction scans rare and memory usage
 * steady.
 */
const FREED_SHARE = 1 / 32;
/**
 * The granularity, as a fraction of the cache size, at which eviction compares the memory usage of sources.
 */
const SOURCE_STEP_SHARE = 1 / 64;
const STRANGERS_SHARE = 1 / 4;
const BYTES_MAX = 24 * 1024 * 1024;
const HEAP_SHARE = 1 / 50;

export function eventBytesWithin(heapBytes: number): number {
  return Math.min(BYTES_MAX, Math.floor(heapBytes * HEAP_SHARE));
}

/**
 * Truncates `text` to `TEXT_LENGTH_MAX`. The result is copied, because a slice would keep the whole string
 * alive.
 */
function shortened(text: string): string {
  return text.length <= TEXT_LENGTH_MAX ? text : Buffer.from(`${text.slice(0, TEXT_LENGTH_MAX)}…`).toString();
}

function bytesOf({ detail, topic, user, address }: ClientEvent): number {
  return EVENT_BYTES + 2 * (detail.length + topic.length + user.length) + address.length;
}

export function hostOf(address: string): string {
  return address.slice(0, Math.max(0, address.lastIndexOf(":")));
}

/** A cache of client event histories, limited in bytes and ordered by each client's latest event. */
class Shelf {
  readonly trails = new Map<string, KeptTrail>();
  bytes = 0;
  readonly #bytesMax: number;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  take(key: string): KeptTrail | undefined {
    const trail = this.trails.get(key);
    if (trail === undefined) return undefined;
    this.trails.delete(key);
    this.bytes -= trail.bytes;
    return trail;
  }

  put(key: string, trail: KeptTrail): void {
    this.trails.set(key, trail);
    this.bytes += trail.bytes;
    if (this.bytes > this.#bytesMax) this.#makeRoom();
  }

  /**
   * Evicts the oldest histories of the sources that use the most memory, so that a connection storm from one
   * address evicts only its own entries.
   */
  #makeRoom(): void {
    const newerBytes = new Map<string, number>();
    for (const { source, bytes } of this.trails.values())
      newerBytes.set(source, (newerBytes.get(source) ?? 0) + bytes);
    const keysByStep: string[][] = [];
    for (const [key, { source, bytes }] of this.trails) {
      const newer = (newerBytes.get(source) ?? 0) - bytes;
      newerBytes.set(source, newer);
      const step = Math.floor(newer / (this.#bytesMax * SOURCE_STEP_SHARE));
      keysByStep[step] ??= [];
      keysByStep[step].push(key);
    }
    for (const key of keysByStep.reverse().flat()) {
      if (this.bytes <= this.#bytesMax * (1 - FREED_SHARE)) return;
      this.take(key);
    }
  }
}

export class ClientEvents {
  readonly #clock: Pick<Clock, "nowMs">;
  /**
   * The histories of clients that have connected successfully at least once. They have a separate cache so
   * that unauthenticated clients cannot evict them.
   */
  readonly #admitted: Shelf;
  readonly #strangers: Shelf;

  constructor(clock: Pick<Clock, "nowMs">, bytesMax: number) {
    this.#clock = clock;
    this.#admitted = new Shelf(bytesMax * (1 - STRANGERS_SHARE));
    this.#strangers = new Shelf(bytesMax * STRANGERS_SHARE);
  }

  /** The estimated heap usage of the recorded events, in bytes. */
  get bytes(): number {
    return this.#admitted.bytes + this.#strangers.bytes;
  }

  /** Records an event for a client with a known id. `client.address` must include the port. */
  note(client: ClientName, happening: Happening): void {
    // Sanitize the client id only for rejected connections, since an accepted id is always printable.
    const id =
      happening.kind === "connect_refused" ? shortened(client.id.replace(/\p{Cc}/gu, "\ufffd")) : client.id;
    this.#add(id, true, client, hostOf(client.address), happening);
  }

  /** Records an event for a client whose id is unknown. `client.address` must not include a port. */
  noteNameless(client: Omit<ClientName, "id">, happening: Happening): void {
    const { user, address } = client;
    this.#add(user === "" ? address : `${user}@${address}`, false, client, address, happening);
  }

  of(client: Pick<ClientName, "id" | "edge">): Trail | undefined {
    const key = clientKey(client);
    return this.#admitted.trails.get(key) ?? this.#strangers.trails.get(key);
  }

  all(): readonly Trail[] {
    return [...this.#admitted.trails.values(), ...this.#strangers.trails.values()];
  }

  #add(id: string, named: boolean, client: Omit<ClientName, "id">, host: string, happening: Happening): void {
    const { edge, user } = client;
    const key = clientKey({ id, edge });
    const admitted = this.#admitted.take(key);
    const trail = admitted ??
      this.#strangers.take(key) ?? { id, edge, named, events: [], source: "", bytes: 0 };
    const isAdmitted = named && happening.kind !== "connect_refused";
    // Keep a known client's source when a connection with its id is rejected. Otherwise its history could be
    // evicted along with the entries of the rejected sender.
    if (isAdmitted) trail.source = `${edge} ${host} ${user}`;
    else if (admitted === undefined) trail.source = `${host} ${happening.cause ?? happening.code}`;
    trail.events = withEvent(trail.events, this.#eventOf(client, happening), host);
    trail.bytes = TRAIL_BYTES + 4 * id.length + 2 * trail.source.length;
    for (const event of trail.events) trail.bytes += bytesOf(event);
    (isAdmitted || admitted !== undefined ? this.#admitted : this.#strangers).put(key, trail);
  }

  #eventOf({ user, address }: Omit<ClientName, "id">, happening: Happening): ClientEvent {
    const { kind, code = "", cause = code, detail = "", topic = "" } = happening;
    const atMs = this.#clock.nowMs();
    return {
      kind,
      code,
      cause,
      detail: shortened(detail),
      // Omit a long topic instead of truncating it: a viewer may have permission to read the truncated filter
      // but not the full one.
      topic: topic.length > TEXT_LENGTH_MAX ? "" : topic,
      user,
      address,
      count: 1,
      firstAt: atMs,
      lastAt: atMs,
    };
  }
}

/**
 * Returns `events` with `event` prepended. If it repeats an earlier event from the same host, it replaces
 * that event and their counts are added.
 */
function withEvent(events: readonly ClientEvent[], event: ClientEvent, host: string): ClientEvent[] {
  const alike = events.filter(({ kind }) => kind === event.kind);
  const repeated = alike.find(
    ({ cause, topic, user, address }) =>
      cause === event.cause &&
      topic === event.topic &&
      user === event.user &&
      (address === host || hostOf(address) === host),
  );
  if (repeated !== undefined) {
    event.count += repeated.count;
    event.firstAt = repeated.firstAt;
  }
  const gone = repeated ?? alike[EVENTS_PER_KIND_MAX - 1];
  return [event].concat(events.filter((other) => other !== gone));
}
