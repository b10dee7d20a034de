/**
 * Computes how much of a node's memory the replicated state and the clients may use. The state's size
 * estimates are in state-machine/footprint.ts.
 */
const KIB = 1024;
const MIB = 1024 * KIB;

/** The memory available to a process. */
export interface GivenMemory {
  /** V8's limit for long-lived objects, which `--max-old-space-size` sets. */
  readonly heapBytes: number;
  /** The container's memory limit, or the machine's physical memory if there is none. */
  readonly totalBytes: number;
}

export interface StateSize {
  readonly memoryBytes: number;
  /** The part of `memoryBytes` that is outside the JavaScript heap. */
  readonly outsideBytes: number;
  readonly topicCount: number;
  /**
   * Memory that is not in use yet, but is reserved for the next checkpoint or for scheduled work. It counts
   * when new data is admitted, but not in the memory check at startup.
   */
  readonly reservedBytes?: number;
}

export interface MemoryUse {
  readonly node: string;
  /** The memory used by the replicated state and by the member's clients. */
  readonly usedBytes: number;
  readonly limitBytes: number;
  /** A message for operators that says what uses the most memory, and how to free it. */
  readonly advice?: string;
}

/**
 * The minimum memory of a node. With less, a flood of messages and their subsequent compression get the
 * process killed.
 */
export const MEMORY_BYTES_MIN = 128 * MIB;

export type MemoryBounds = ReturnType<typeof memoryBounds>;

/**
 * Returns the sizes of the heap, caches and buffers for a node with `totalBytes` of memory. Caches and
 * buffers scale with the memory, up to about 2 GiB of it.
 */
export function memoryBounds(totalBytes: number) {
  const part = (mibMax: number, divisor: number): number =>
    MIB * Math.max(1, Math.min(mibMax, Math.floor(totalBytes / divisor / MIB)));
  return {
    /**
     * The size of V8's old generation, chosen so that the state still gets `TOTAL_RATIO` of the memory. V8's
     * default is half of the memory, but at least 256 MiB.
     */
    oldSpaceBytes: MIB * Math.ceil((0.57 * totalBytes) / MIB),
    /**
     * V8's semi-space size for the main thread and the maintenance thread. The young generation is three
     * times this size.
     */
    semiSpaceBytes: part(16, 128),
    /**
     * The size of the cache of recent Raft log entries, which serves members and edges that are slightly
     * behind.
     */
    logCacheBytes: part(8, 64),
    /**
     * The size of the cache of recent messages, so that readers that are nearly caught up never read from
     * disk.
     */
    recentMessageBytes: part(16, 64),
    /**
     * The size of the cache of encoded batches for subscribers that are slightly behind. An additional
     * quarter is used for pages read from the store.
     */
    recentBatchBytes: part(32, 64),
    /**
     * An upper bound on the default of `--message-segment-bytes`. The newest segment's index is in memory,
     * and takes up to 40% of the segment's size.
     */
    messageSegmentBytes: part(64, 16),
    /**
     * The size of the cache for the indexes of open segment files. An additional half is used for
     * decompressed data.
     */
    readCacheBytes: part(32, 64),
    /** The size of the cache of aggregates for time series queries. It is on the heap. */
    seriesCacheBytes: part(16, 128),
    /**
     * The maximum size of a response with several time series. Up to twelve responses are built concurrently.
     */
    seriesResponseBytes: part(24, 100),
    /** The size of a group of messages that are compressed together. */
    compressionGroupBytes: part(12, 64),
  };
}

/**
 * Returns the limit on the buffers of all connections (`BufferBudget`): an eighth of the memory. One message
 * must always fit, and an event stream may encode each payload byte as seven bytes.
 */
export function connectionBufferBytesMax({ totalBytes }: GivenMemory, payloadBytesMax: number): number {
  return Math.max(Math.floor(totalBytes / 8), 8 * payloadBytesMax);
}

/**
 * The baseline memory use of a busy node with an empty state and full caches and queues: on the heap, and for
 * the whole process.
 */
const BASE_HEAP_BYTES = 64 * MIB;
const BASE_TOTAL_BYTES = 128 * MIB;
/**
 * The fraction of the heap above the baseline that the state and the clients may use. The rest is headroom
 * for `ALLOWANCES` and the garbage collector.
 */
const HEAP_RATIO = 0.68;
/**
 * The fraction of the total memory above the baseline that the state and the clients may use. It is low
 * because installing a snapshot holds the payloads twice, and the heap contains garbage.
 */
const TOTAL_RATIO = 0.4;
/**
 * The fraction of the heap above which a state is too large to serve. It exceeds `HEAP_RATIO` times the
 * largest of `ALLOWANCES`.
 */
const HEAP_RATIO_MAX = 0.95;

/**
 * The multiples of the memory limit up to which each kind of growth is admitted. Connections get extra,
 * because clients must reach a full node to continue their work or delete data. Sessions get the most: they
 * are replicated, and a connection storm on one member must not lock clients out of the others.
 */
export const ALLOWANCES = Object.freeze({ lasting: 1, passing: 1.1, connection: 1.2, session: 1.25 });

/** The measured heap usage of a node's local clients, in bytes. */
const CLIENT_COSTS = Object.freeze({
  /**
   * The cost of an MQTT connection or event stream. `delivery` is added once if it subscribes, and `filter`
   * for each subscription.
   */
  client: 3.5 * KIB,
  delivery: 4 * KIB,
  filter: 300,
  /** The cost of a socket that is neither an MQTT client nor an event stream, usually an HTTP connection. */
  otherSocket: 6 * KIB,
  /**
   * The extra cost of a TLS connection: 3 KiB of heap, plus 20 KiB outside the heap weighted by
   * `TOTAL_RATIO`.
   */
  tls: 11 * KIB,
});

export function clientBytesOf(
  counts: Readonly<Record<"sockets" | "tlsSockets" | "clients" | "filters", number>>,
): number {
  const { sockets, tlsSockets, clients, filters } = counts;
  const { client, delivery, filter, otherSocket, tls } = CLIENT_COSTS;
  const ofClients = clients * client + Math.min(clients, filters) * delivery + filters * filter;
  return ofClients + Math.max(0, sockets - clients) * otherSocket + tlsSockets * tls;
}

/** The measured heap usage of a request that is waiting for its reply, excluding its socket. */
export const WAITING_REQUEST_BYTES = 6 * KIB;
/**
 * The fraction of the memory limit that requests waiting for a reply may use. Requests to offline devices
 * must leave memory for those devices to reconnect.
 */
const WAITING_REQUESTS_RATIO = 0.25;

export function waitingRequestsWithin(memory: GivenMemory): number {
  const bytes = WAITING_REQUEST_BYTES + CLIENT_COSTS.otherSocket;
  return Math.floor((WAITING_REQUESTS_RATIO * memoryLimitOf(memory)) / bytes);
}

/** The fields of a `FilterSet` that determine its memory cost. */
interface Filters {
  readonly asked: readonly unknown[];
  readonly filters: readonly { readonly filter: string }[];
  readonly key: string;
}

/**
 * The filter length, and the number of wildcard filters per client, that `CLIENT_COSTS` already accounts for.
 */
const USUAL_FILTER_LENGTH = 48;
const USUAL_WILDCARDS = 16;
/**
 * The additional memory costs of topic filters, in bytes. Each character takes up to two bytes, in both the
 * filter and the set's key. A wildcard filter may need a branch in two tries.
 */
const FILTER_COSTS = Object.freeze({ character: 4, wildcard: 500, part: 150 });

/**
 * Returns the memory that a subscriber's filters use beyond `CLIENT_COSTS`: for long filters, many wildcards,
 * and filters that were split into their readable parts.
 */
export function extraBytesOf({ asked, filters, key }: Filters): number {
  const wildcards = filters.reduce((sum, { filter }) => sum + Number(/[+#]/.test(filter)), 0);
  return (
    FILTER_COSTS.character * Math.max(0, key.length - USUAL_FILTER_LENGTH * asked.length) +
    FILTER_COSTS.wildcard * Math.max(0, wildcards - USUAL_WILDCARDS) +
    FILTER_COSTS.part * Math.max(0, filters.length - asked.length)
  );
}

/**
 * Returns the memory held by a pending delivery of retained messages. It keeps its filters even after the
 * client has replaced or removed them.
 */
export function passBytesOf({ filters, key }: Filters): number {
  return FILTER_COSTS.part * filters.length + FILTER_COSTS.character * key.length;
}

/**
 * The working memory reserved for each topic, because all topics may be active at once. An active topic has a
 * rate meter, and an entry in a checkpoint or a retention pass.
 */
export const ACTIVE_TOPIC_BYTES = 550;
/**
 * The maximum memory reserved for a checkpoint's copies of payloads. A checkpoint copies new payloads three
 * times, and this much can accumulate during the previous checkpoint.
 */
const COPIED_BYTES_MAX = 128 * MIB;

/** Returns the bytes that the state counts against the memory limit: its idle size plus working memory. */
export function chargedBytesOf(size: StateSize): number {
  const { memoryBytes, topicCount, reservedBytes = 0 } = size;
  return (
    memoryBytes +
    reservedBytes +
    ACTIVE_TOPIC_BYTES * topicCount +
    Math.min(copiedBytesOf(size), COPIED_BYTES_MAX)
  );
}

function copiedBytesOf({ outsideBytes, reservedBytes = 0 }: StateSize): number {
  return outsideBytes + reservedBytes;
}

/**
 * Returns the part of `chargedBytesOf(all)` that is attributed to one user. `held.memoryBytes` already
 * includes the working memory of the user's topics.
 */
export function chargedPartOf(held: Omit<StateSize, "topicCount">, all: StateSize): number {
  return held.memoryBytes + held.outsideBytes * Math.min(1, COPIED_BYTES_MAX / copiedBytesOf(all));
}

/** Returns a node's memory limit: the combined size of state and clients at which it counts as full. */
export function memoryLimitOf({ heapBytes, totalBytes }: GivenMemory): number {
  const heap = HEAP_RATIO * beyond(BASE_HEAP_BYTES, heapBytes);
  return Math.floor(Math.min(heap, TOTAL_RATIO * beyond(BASE_TOTAL_BYTES, totalBytes)));
}

/**
 * Returns the memory left above the baseline, but at least an eighth of `bytes`: a process smaller than the
 * baseline never fills its caches.
 */
function beyond(baseBytes: number, bytes: number): number {
  return Math.max(bytes - baseBytes, bytes / 8);
}

export function canHold(given: GivenMemory, { memoryBytes, outsideBytes }: StateSize): boolean {
  return (
    memoryBytes - outsideBytes <= HEAP_RATIO_MAX * beyond(BASE_HEAP_BYTES, given.heapBytes) &&
    memoryBytes <= beyond(BASE_TOTAL_BYTES, given.totalBytes)
  );
}

/** Returns the memory that a node needs to hold a state of this size with headroom for growth. */
export function memoryFor(size: StateSize): GivenMemory {
  const wantedBytes = ALLOWANCES.session * chargedBytesOf(size);
  return {
    heapBytes: wantedBytes / HEAP_RATIO + BASE_HEAP_BYTES,
    totalBytes: wantedBytes / TOTAL_RATIO + BASE_TOTAL_BYTES,
  };
}

/** The part of `BASE_HEAP_BYTES` that the program itself uses, excluding caches and queues. */
const PROGRAM_HEAP_BYTES = 32 * MIB;

/**
 * Returns the heap that one large request may use when state and clients use `usedBytes`. It is at least an
 * eighth of the heap, so that a node over its limit still accepts acknowledgements.
 */
export function spareHeapBytesOf({ heapBytes }: GivenMemory, usedBytes: number): number {
  return Math.max(heapBytes - PROGRAM_HEAP_BYTES - usedBytes, heapBytes / 8);
}

export interface JsonSize {
  readonly objects: number;
  readonly values: number;
  /** The total number of characters inside the JSON document's strings. */
  readonly characters: number;
}

/**
 * Estimates the heap used while a route processes a JSON body. A string may take two bytes per character, and
 * exist in three copies.
 */
export function bodyHeapBytes({ objects, values, characters }: JsonSize): number {
  return 100 * (objects + values) + 6 * characters;
}

/** The number of JSON values assumed per user or grant in an access document. Each has four to six. */
export const VALUES_PER_ENTRY = 6;

/**
 * Returns the maximum number of users, grants, limits and issuers in one access document or import. Until it
 * is applied, each entry exists in several copies: parsed, validated, as a change, as audit text, in the log
 * and in the state.
 */
export function documentEntriesMax({ heapBytes }: GivenMemory, spareHeapBytes = heapBytes): number {
  return Math.floor(Math.min(heapBytes / (2 * KIB), spareHeapBytes / KIB));
}
