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
  /**
   * How much of the replicated state's memory (`memoryBytes`) is outside the JavaScript heap, such as payload
   * buffers.
   */
  readonly outsideBytes: number;
  readonly topicCount: number;
  /**
   * Memory that is not in use yet, but will be needed to save the state to disk or to run scheduled work. It
   * counts when the node decides whether to accept new data. It does not count when a starting node checks
   * that the state fits in memory.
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
     * The heap limit to set with `--max-old-space-size`. It is large enough for the replicated state to reach
     * its allowed fraction of the memory (`TOTAL_RATIO`). V8's default would be half of the memory, but at
     * least 256 MiB.
     */
    oldSpaceBytes: MIB * Math.ceil((0.57 * totalBytes) / MIB),
    /**
     * V8's semi-space size for the main thread and the maintenance thread. The young generation is three
     * times this size.
     */
    semiSpaceBytes: part(16, 128),
    /**
     * The size of the cache of recent Raft log entries. It lets nodes that are slightly behind catch up
     * without disk reads on this node.
     */
    logCacheBytes: part(8, 64),
    /**
     * The size of the cache of recent messages, so that readers that are nearly caught up never read from
     * disk.
     */
    recentMessageBytes: part(16, 64),
    /**
     * The size of the cache of recently sent message batches, which are kept in encoded form for subscribers
     * that are slightly behind. A second cache, a quarter of this size, holds messages read from disk.
     */
    recentBatchBytes: part(32, 64),
    /**
     * Caps the default size of a message file (`--message-segment-bytes`) on a node with little memory. The
     * file being written has its index in memory, which takes up to 40% of the file's size.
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
     * The maximum size of the HTTP response to a query for several time series. It must allow for up to
     * twelve such responses being built in memory at once.
     */
    seriesResponseBytes: part(24, 100),
    /** The size of a group of messages that are compressed together. */
    compressionGroupBytes: part(12, 64),
  };
}

/**
 * Returns how many bytes all client connections together may buffer, normally an eighth of the memory. It is
 * at least eight times the maximum payload, so that one message always fits. Encoding for SSE can make a
 * payload seven times larger.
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
 * The fraction of the heap that the replicated state and the clients may use, after subtracting the node's
 * own fixed needs. The rest is headroom for the garbage collector, and for the permitted overshoot of the
 * memory limit (`ALLOWANCES`).
 */
const HEAP_RATIO = 0.68;
/**
 * The fraction of the total memory above the baseline that the state and the clients may use. It is low
 * because installing a snapshot holds the payloads twice, and the heap contains garbage.
 */
const TOTAL_RATIO = 0.4;
/**
 * The largest fraction of the available heap that the replicated state may fill for the node to run at all.
 * It is higher than the fraction at which the node rejects all new data (`HEAP_RATIO` times the largest of
 * `ALLOWANCES`).
 */
const HEAP_RATIO_MAX = 0.95;

/**
 * The memory use at which a node rejects each kind of request, as a multiple of its memory limit:
 *
 * - `lasting`: data that stays until it is deleted, such as a topic.
 * - `passing`: data that is freed in normal operation, such as an idempotency key.
 * - `connection`: a new connection. Clients must reach a full node to continue their work or delete data.
 * - `session`: a new session. This is highest because sessions are replicated, and a connection storm on one
 *   member must not lock clients out of the others.
 */
export const ALLOWANCES = Object.freeze({ lasting: 1, passing: 1.1, connection: 1.2, session: 1.25 });

/** The measured heap usage of a node's local clients, in bytes. */
const CLIENT_COSTS = Object.freeze({
  /**
   * The heap bytes used by one MQTT connection or SSE stream. A client that subscribes also uses `delivery`
   * bytes once, and `filter` bytes per subscription.
   */
  client: 3.5 * KIB,
  delivery: 4 * KIB,
  filter: 300,
  /**
   * The heap bytes used by a socket that is neither an MQTT client nor an SSE stream, usually a plain HTTP
   * connection.
   */
  otherSocket: 6 * KIB,
  /**
   * The extra memory counted for a connection that uses TLS. It takes 3 KiB of heap and 20 KiB outside the
   * heap. The latter counts at 40% (`TOTAL_RATIO`), which gives 11 KiB in total.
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
 * The standard memory estimate for a client assumes topic filters of this length, and up to `USUAL_WILDCARDS`
 * filters with wildcards. Anything beyond that is counted as extra memory.
 */
const USUAL_FILTER_LENGTH = 48;
const USUAL_WILDCARDS = 16;
/**
 * The estimated memory of a subscriber's topic filters, in bytes:
 *
 * - `character`: per character, which takes up to two bytes and is stored twice, in the filter and in a
 *   lookup key.
 * - `wildcard`: per wildcard filter, which may need a branch in each of two tries.
 * - `part`: per additional filter, as when a subscription is split to fit the client's permissions.
 */
const FILTER_COSTS = Object.freeze({ character: 4, wildcard: 500, part: 150 });

/**
 * Estimates the memory that a subscriber's topic filters use on top of the standard estimate per client. It
 * counts unusually long filters and unusually many wildcards. It also counts the filters added by splitting a
 * subscription to fit the client's permissions.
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
 * Estimates the memory of the topic filters that are kept while retained messages are being sent to a new
 * subscriber. They stay in memory until that is done, even if the client has unsubscribed.
 */
export function passBytesOf({ filters, key }: Filters): number {
  return FILTER_COSTS.part * filters.length + FILTER_COSTS.character * key.length;
}

/**
 * The extra memory that a topic needs while it is active: for measuring its message rate, and for saving its
 * state or expiring its messages. It is reserved for every topic, because all may be active at once.
 */
export const ACTIVE_TOPIC_BYTES = 550;
/**
 * The maximum memory reserved for temporary copies of payloads while the state is saved to disk. Each save
 * copies new payloads three times. The value reflects how much can accumulate while the previous save is
 * running.
 */
const COPIED_BYTES_MAX = 128 * MIB;

/**
 * Returns how many bytes the replicated state counts towards the node's memory limit. That is its current
 * size, plus reserves for active topics and for the copies made while it is saved to disk.
 */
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
 * Returns how many bytes one user's data counts towards the node's memory limit. `held` is the size of that
 * user's data, and `all` is the size of the whole replicated state. Unlike `chargedBytesOf`, it adds no
 * reserve per topic, because `held.memoryBytes` already includes that.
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
 * Returns how much of `bytes` of memory remains after the node's own needs, `baseBytes`. The result is at
 * least an eighth of `bytes`. `baseBytes` assumes full caches, which a node with so little memory never has.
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
 * Returns the heap available for processing one large request, given that the replicated state and the
 * clients occupy `usedBytes`. It is at least an eighth of the heap, so that a node over its memory limit
 * still accepts requests that acknowledge messages.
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
 * Estimates the heap bytes needed to process a JSON request body. Each string character counts as six bytes,
 * because it may take two bytes and exist in three copies.
 */
export function bodyHeapBytes({ objects, values, characters }: JsonSize): number {
  return 100 * (objects + values) + 6 * characters;
}

/**
 * The number of JSON values assumed for each user or permission in an uploaded access control document
 * (`PUT /access`). Real entries have four to six.
 */
export const VALUES_PER_ENTRY = 6;

/**
 * Returns how many entries, such as users and permissions, one upload of access rules may contain without
 * exhausting the heap. Until the upload is applied, each entry exists in several copies: parsed, validated,
 * as a change, as audit text, in the Raft log and in the state.
 */
export function documentEntriesMax({ heapBytes }: GivenMemory, spareHeapBytes = heapBytes): number {
  return Math.floor(Math.min(heapBytes / (2 * KIB), spareHeapBytes / KIB));
}
