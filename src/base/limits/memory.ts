/**
 * This module computes how much of a node's memory may be used for the replicated state and for client
 * connections. The size of the state itself is estimated in state-machine/footprint.ts.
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
   * The memory set aside for messages that are scheduled for later delivery, which need extra memory when
   * they are saved to disk or published. A node counts it as used when deciding whether to accept new data.
   * It is not actually in use yet, so it is left out of the startup check that the state fits in memory.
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
 * The minimum memory that a node needs. With less, the process runs out of memory and is killed when it
 * receives a flood of messages and then compresses them for storage.
 */
export const MEMORY_BYTES_MIN = 128 * MIB;

export type MemoryBounds = ReturnType<typeof memoryBounds>;

/**
 * Returns the sizes of the heap, caches and buffers for a node with `totalBytes` of memory. Caches and
 * buffers grow in proportion to `totalBytes`, and most reach their maximum sizes by about 2 GiB.
 */
export function memoryBounds(totalBytes: number) {
  const part = (mibMax: number, divisor: number): number =>
    MIB * Math.max(1, Math.min(mibMax, Math.floor(totalBytes / divisor / MIB)));
  return {
    /**
     * The heap limit to set with `--max-old-space-size`: 57% of the node's memory. The replicated state may
     * take up to 40% of the memory (`TOTAL_RATIO`), and the rest of the heap is headroom for garbage
     * collection. V8's default is not used, because it is at least 256 MiB, which is too much for a small
     * node.
     */
    oldSpaceBytes: MIB * Math.ceil((0.57 * totalBytes) / MIB),
    /**
     * The value of V8's `--max-semi-space-size` for the main thread and the background maintenance thread.
     * The part of the heap that holds new objects is three times this size.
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
     * The size of the cache of message batches that were recently sent to subscribers. It lets a subscriber
     * that is slightly behind get a batch without encoding it again. A separate cache for messages read from
     * disk gets a quarter of this size.
     */
    recentBatchBytes: part(32, 64),
    /**
     * Caps the default size of a message file (`--message-segment-bytes`) on a node with little memory. The
     * file being written has its index in memory, which takes up to 40% of the file's size.
     */
    messageSegmentBytes: part(64, 16),
    /**
     * The size of the cache for the indexes of the message files on disk. A separate cache for decompressed
     * messages gets half of this size.
     */
    readCacheBytes: part(32, 64),
    /** The size of the cache of statistics that time series queries have computed from stored messages. */
    seriesCacheBytes: part(16, 128),
    /**
     * The maximum size of the HTTP response to a query for several time series: about 1% of the node's
     * memory, up to 24 MiB. The share is small because a node may be building twelve such responses in memory
     * at once.
     */
    seriesResponseBytes: part(24, 100),
    /** The maximum bytes of stored messages that are compressed together as one group on disk. */
    compressionGroupBytes: part(12, 64),
    /** The total for all that grows with subscribers times topics. topics/fanout-memory.ts divides it. */
    fanoutBytes: part(1024, 12),
    /**
     * The default of `--max-payload-bytes`: 1/64 of the memory, but 2 to 8 MiB. It is the largest payload for which the
     * pool of buffers needs no more than its usual share (see buffer-pool.ts).
     */
    payloadBytes: Math.max(2 * MIB, part(8, 64)),
    /**
     * The total size of the commands that wait for their commit, beyond which publishes are rejected. The write
     * scheduler keeps it far smaller, except for the commands that do not take turns.
     */
    submitBytes: Math.max(12 * MIB, part(32, 8)),
    /** The size of the entries that a leader accepts beyond those that are committed. */
    uncommittedLogBytes: Math.max(24 * MIB, part(64, 12)),
    /** The total body size of the webhook requests in flight. Further deliveries wait. */
    pushBytes: part(64, 16),
    /** The Raft entries that a leader has sent to one follower, and that are not acknowledged yet. */
    raftWindowBytes: part(16, 64),
    /**
     * The memory for login attempts that wait to be verified. Passwords and token signatures have separate
     * queues, each with this limit. One IP address may use half of it, which is up to 20,000 password attempts.
     */
    waitingAuthenticationBytes: part(128, 8),
    /**
     * The total size of the large MQTT CONNECT packets that wait for an external login service. Limiting the
     * size of the waiting credentials is not enough, because a CONNECT can also carry a large will message.
     */
    waitingConnectBytes: part(32, 32),
    /** The maximum number of outgoing MQTT topic aliases of all clients together, at about 100 bytes each. */
    topicAliases: Math.ceil(totalBytes / (8 * KIB)),
    /** Caps the messages in a lagging subscriber's page. Small ones take far more heap than their size. */
    catchUpPageMessages: Math.ceil(totalBytes / (512 * KIB)),
  };
}

/**
 * The baseline memory use of a busy node with an empty state and full caches and queues: on the heap, and for
 * the whole process.
 */
const BASE_HEAP_BYTES = 64 * MIB;
const BASE_TOTAL_BYTES = 128 * MIB;
/**
 * The fraction of the heap that the replicated state and client connections may use before the node counts as
 * full. What an empty node needs is subtracted from the heap first.
 *
 * The remaining 32% leaves room for garbage collection, and for the requests that a full node still accepts,
 * such as new connections (see `ALLOWANCES`).
 */
const HEAP_RATIO = 0.68;
/**
 * The fraction of the process's memory that the replicated state and client connections may use, after
 * subtracting what an empty node needs. It is below half, because the old and the new state's payloads are
 * both in memory while a snapshot is installed. Uncollected garbage needs room too.
 */
const TOTAL_RATIO = 0.4;
/**
 * A node refuses to run if the replicated state needs more than this fraction of the available heap. A node
 * does not get there through normal use, because it stops accepting new data of any kind at 85%.
 */
const HEAP_RATIO_MAX = 0.95;

/**
 * The memory use at which a node rejects each kind of request, as a multiple of its memory limit. For
 * example, new topics are rejected at 100% of the limit, but new connections only at 120%.
 *
 * - `lasting`: data that stays until it is deleted, such as a topic.
 * - `passing`: data that is freed in normal operation, such as an idempotency key.
 * - `connection`: a new connection. Clients must still reach a full node, to keep working or to delete data.
 * - `session`: a new MQTT session, which needs room on every member. This is above `connection`, so that a
 *   flood of connections to one member cannot block new sessions in the whole cluster.
 */
export const ALLOWANCES = Object.freeze({ lasting: 1, passing: 1.1, connection: 1.2, session: 1.25 });

/** The measured heap usage of a node's local clients, in bytes. */
const CLIENT_COSTS = Object.freeze({
  /**
   * The heap bytes used by one MQTT connection or SSE stream. The next two fields are the extra bytes for a
   * client that subscribes: `delivery` per client, and `filter` per subscription.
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
   * The extra bytes that a TLS connection counts towards the node's memory limit: its 3 KiB of heap, plus 40%
   * of the 20 KiB that it uses outside the heap. The limit is at most 40% of the real memory (`TOTAL_RATIO`),
   * so counting 8 KiB sets aside a real 20 KiB.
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
 * The fraction of the node's memory limit that may be used by HTTP requests that wait for a device's reply.
 * Without this cap, requests to offline devices could fill the memory, and those devices could not reconnect
 * to answer them.
 */
const WAITING_REQUESTS_RATIO = 0.25;

export function waitingRequestsWithin(memory: GivenMemory): number {
  const bytes = WAITING_REQUEST_BYTES + CLIENT_COSTS.otherSocket;
  return Math.floor((WAITING_REQUESTS_RATIO * memoryLimitOf(memory)) / bytes);
}

/** The size of a subscriber's topic filters, from which their memory is estimated. */
export interface FilterFootprint {
  /** The number of filters that the client subscribed to, such as `a/#`. */
  readonly filters: number;
  /** The number of filters after restricting them to what the client may read, such as `a/b` and `a/c`. */
  readonly parts: number;
  /** The number of those parts that have wildcards. */
  readonly wildcards: number;
  /** The total length of the filters. */
  readonly characters: number;
}

/**
 * The memory estimate for a typical subscriber assumes that its topic filters are this long on average, and
 * that at most `USUAL_WILDCARDS` of them have wildcards. Anything beyond that is added to the estimate
 * separately.
 */
const USUAL_FILTER_LENGTH = 48;
const USUAL_WILDCARDS = 16;
/**
 * The estimated memory of a subscriber's topic filters, in bytes:
 *
 * - `character`: per character. Each takes up to two bytes, and is stored in the filter and in a map key.
 * - `wildcard`: per filter with a wildcard, for its nodes in the two tries that match topics to filters.
 * - `part`: per additional filter. For example, `a/#` becomes two filters if the client may read only `a/b`
 *   and `a/c`.
 */
const FILTER_COSTS = Object.freeze({ character: 4, wildcard: 500, part: 150 });

/**
 * Estimates the memory that a subscriber's topic filters use beyond what is assumed for a typical client. It
 * counts unusually long filters and unusually many wildcards. It also counts filters added because of
 * permissions: `a/#` becomes two filters if the client may read only `a/b` and `a/c`.
 */
export function extraBytesOf({ filters, parts, wildcards, characters }: FilterFootprint): number {
  return (
    FILTER_COSTS.character * Math.max(0, characters - USUAL_FILTER_LENGTH * filters) +
    FILTER_COSTS.wildcard * Math.max(0, wildcards - USUAL_WILDCARDS) +
    FILTER_COSTS.part * Math.max(0, parts - filters)
  );
}

/** Estimates all the memory of topic filters that are kept while no connection accounts for them. */
export function keptBytesOf(footprint: FilterFootprint): number {
  const usualBytes = FILTER_COSTS.part + FILTER_COSTS.character * USUAL_FILTER_LENGTH;
  return footprint.filters * usualBytes + extraBytesOf(footprint);
}

/**
 * Estimates the memory needed to remember a new subscription's topic filters while the matching retained
 * messages are sent. It is counted separately from the subscription, because the filters are kept until the
 * sending ends, even if the client unsubscribes.
 */
export function passBytesOf({ parts, characters }: FilterFootprint): number {
  return FILTER_COSTS.part * parts + FILTER_COSTS.character * characters;
}

/**
 * The extra memory that a topic needs while it is in use, for example to measure its message rate, save it to
 * disk or expire its messages. This much is reserved for every topic, because all topics may be in use at
 * once.
 */
export const ACTIVE_TOPIC_BYTES = 550;
/**
 * The cap on the memory that is reserved for saving the replicated state to disk. A save temporarily makes
 * three copies of each payload that was added since the previous save.
 *
 * The reserve grows with the payloads in the state, up to this cap. A larger state needs no more, because
 * payloads that are already saved are not copied again.
 */
const COPIED_BYTES_MAX = 128 * MIB;

/**
 * Returns how many bytes the replicated state counts towards the node's memory limit. That is its current
 * size, plus the memory that it may need temporarily. The latter includes a fixed amount per topic, and the
 * copies of payloads that are made when the state is saved to disk.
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
 * Returns how many bytes one user's data (`held`) counts towards the node's memory limit. Saving data to disk
 * needs extra memory for copies, and the user is charged a proportional share of what the whole state (`all`)
 * needs for that.
 *
 * `held.memoryBytes` must already include the overhead per topic (`ACTIVE_TOPIC_BYTES`).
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
 * Returns the memory left for data: a node's memory, `bytes`, minus its estimated overhead, `baseBytes`.
 *
 * On a very small node, that would leave nothing. Such a node has smaller caches, and so less overhead than
 * estimated. The result is therefore never less than an eighth of `bytes`.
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

/** The heap that the broker's program itself needs, without any stored data, clients, caches or queues. */
const PROGRAM_HEAP_BYTES = 32 * MIB;

/**
 * Returns the heap available for processing one large request, given that the replicated state and the
 * clients occupy `usedBytes`.
 *
 * The result is at least an eighth of the heap, even on a node that is over its memory limit. With a result
 * of zero, no request body would fit, and clients could not even acknowledge messages.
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
 * Derives a JSON request body's limit on values from its limit on objects: a body that may have 1,000 objects
 * may have 6,000 values. That is enough for `PUT /access`, where each user or permission is an object with
 * four to six values.
 */
export const VALUES_PER_ENTRY = 6;

/**
 * Returns how many users, permissions and other entries one upload of access rules may contain without
 * exhausting the heap, of which `spareHeapBytes` are free. An entry needs far more memory than its JSON text,
 * because parsing, validation, audit logging, the Raft log and the state each keep a copy.
 */
export function documentEntriesMax({ heapBytes }: GivenMemory, spareHeapBytes = heapBytes): number {
  return Math.floor(Math.min(heapBytes / (2 * KIB), spareHeapBytes / KIB));
}
