/** The last arrivals, departures and refusals of each client of this node, in a fixed amount of memory. */
import type { Clock } from "../../../base/runtime/clock.js";
import { type ClientName, clientKey } from "../report.js";
import type { ClientEvent } from "./shapes.js";

/** A protocol server must never put a password, or a name that could be one, into any field. */
export type Happening = Pick<ClientEvent, "kind"> & {
  readonly [Field in "code" | "cause" | "detail" | "topic"]?: string | undefined;
};

/** What is remembered of one client. */
export interface Trail extends Pick<ClientName, "id" | "edge"> {
  readonly named: boolean;
  /** The newest first. */
  readonly events: readonly ClientEvent[];
}

interface KeptTrail extends Trail {
  events: ClientEvent[];
  /** The trails of one source take room from each other first. */
  source: string;
  bytes: number;
}

/** For each kind, so that refused messages do not push out the departures of their client. */
export const EVENTS_PER_KIND_MAX = 5;
/** Characters of an id, a detail or a topic. */
const TEXT_LENGTH_MAX = 256;
/** What the objects, the map's entry and the strings' headers take in the heap, without the characters. */
const TRAIL_BYTES = 320;
const EVENT_BYTES = 200;
/** A full shelf frees this share at once: the search for what goes is rare, and the memory in use stays level. */
const FREED_SHARE = 1 / 32;
/** Sources whose sizes differ by less than this share of a shelf count as equal. */
const SOURCE_STEP_SHARE = 1 / 64;
const STRANGERS_SHARE = 1 / 4;
const BYTES_MAX = 24 * 1024 * 1024;
const HEAP_SHARE = 1 / 50;

export function eventBytesWithin(heapBytes: number): number {
  return Math.min(BYTES_MAX, Math.floor(heapBytes * HEAP_SHARE));
}

/** A copy, because a slice would keep the whole text in memory. */
function shortened(text: string): string {
  return text.length <= TEXT_LENGTH_MAX ? text : Buffer.from(`${text.slice(0, TEXT_LENGTH_MAX)}…`).toString();
}

function bytesOf({ detail, topic, user, address }: ClientEvent): number {
  return EVENT_BYTES + 2 * (detail.length + topic.length + user.length) + address.length;
}

export function hostOf(address: string): string {
  return address.slice(0, Math.max(0, address.lastIndexOf(":")));
}

/** Trails in the order of their last events, up to a number of bytes. */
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

  /** Forgets the oldest trails of the largest sources, so that a crowd from one address pushes out only itself. */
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
  /** Clients that were let in at least once. Ids that never were cannot take their room. */
  readonly #admitted: Shelf;
  readonly #strangers: Shelf;

  constructor(clock: Pick<Clock, "nowMs">, bytesMax: number) {
    this.#clock = clock;
    this.#admitted = new Shelf(bytesMax * (1 - STRANGERS_SHARE));
    this.#strangers = new Shelf(bytesMax * STRANGERS_SHARE);
  }

  /** An estimate of the heap in use. */
  get bytes(): number {
    return this.#admitted.bytes + this.#strangers.bytes;
  }

  /** `client.address` has a port. */
  note(client: ClientName, happening: Happening): void {
    // Only a refused id can be unprintable.
    const id =
      happening.kind === "connect_refused" ? shortened(client.id.replace(/\p{Cc}/gu, "\ufffd")) : client.id;
    this.#add(id, true, client, hostOf(client.address), happening);
  }

  /** For a client whose id is not known. `client.address` has no port. */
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
    // A refusal under the id of an admitted client must not move that client into the crowd of its sender.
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
      // The start of a filter may be readable where the whole is not, so a long one is left out.
      topic: topic.length > TEXT_LENGTH_MAX ? "" : topic,
      user,
      address,
      count: 1,
      firstAt: atMs,
      lastAt: atMs,
    };
  }
}

/** A repeat from the same host takes over the count of the event that it repeats. */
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
