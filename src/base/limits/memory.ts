/** How much of a node's memory its state and its clients may take. The costs of the state are in state-machine/footprint.ts. */
const KIB = 1024;
const MIB = 1024 * KIB;

/** The memory that a process was given. */
export interface GivenMemory {
  /** V8's limit for long-lived objects, which `--max-old-space-size` sets. */
  readonly heapBytes: number;
  /** The container's limit, or else the machine's memory. */
  readonly totalBytes: number;
}

export interface StateSize {
  readonly memoryBytes: number;
  /** The part of it that lies outside the heap. */
  readonly outsideBytes: number;
  readonly topicCount: number;
  /** Not held now, but needed for the next checkpoint or for what will become due. It keeps growth out, and hinders no start. */
  readonly reservedBytes?: number;
}

export interface MemoryUse {
  readonly node: string;
  /** By the state and the member's clients. */
  readonly usedBytes: number;
  readonly limitBytes: number;
  /** Says what takes most, and how to free it. */
  readonly advice?: string;
}

/** In less, a flood and the packing that follows it get the node killed. */
export const MEMORY_BYTES_MIN = 128 * MIB;

export type MemoryBounds = ReturnType<typeof memoryBounds>;

/** The caches and buffers beside the heap. Each is a part of the memory, up to the size that it has with 2 GiB. */
export function memoryBounds(totalBytes: number) {
  const part = (mibMax: number, divisor: number): number =>
    MIB * Math.max(1, Math.min(mibMax, Math.floor(totalBytes / divisor / MIB)));
  return {
    /** V8's own limit is half of the memory, but 256 MiB at least. This one still leaves the state its `TOTAL_SHARE`. */
    oldSpaceBytes: MIB * Math.ceil((0.57 * totalBytes) / MIB),
    /** V8's young generation is three of these, in the serving thread and in that of the chores. */
    semiSpaceBytes: part(16, 128),
    /** The newest entries of the log, for members and edges that are a little behind. */
    logCacheBytes: part(8, 64),
    /** The newest messages, so that readers near the head never touch the disk. */
    recentMessageBytes: part(16, 64),
    /** Encoded batches for subscribers that are a little behind. Pages from the store get a quarter more. */
    recentBatchBytes: part(32, 64),
    /** A ceiling for the default of that setting. The index of the newest file is in memory, and takes up to 40% of its size. */
    messageSegmentBytes: part(64, 16),
    /** The indexes of open files, and half as much again for what readers have unpacked. */
    readCacheBytes: part(32, 64),
    /** The sums that series keep of the past. They are in the heap. */
    seriesCacheBytes: part(16, 128),
    /** The text of an answer with several series. Twelve are made at a time. */
    seriesAnswerBytes: part(24, 100),
    /** The messages that are packed together. */
    packGroupBytes: part(12, 64),
  };
}

/**
 * The limit of `BufferBudget`: an eighth of the memory. One message must always fit, and an event stream may
 * encode a byte of its payload as seven.
 */
export function connectionBufferBytesMax({ totalBytes }: GivenMemory, payloadBytesMax: number): number {
  return Math.max(Math.floor(totalBytes / 8), 8 * payloadBytesMax);
}

/** A busy node without state, with its caches and queues full: in the heap, and as a process. */
const BASE_HEAP_BYTES = 64 * MIB;
const BASE_TOTAL_BYTES = 128 * MIB;
/** The rest of the heap is for `ALLOWANCES` and the collector. */
const HEAP_SHARE = 0.68;
/** Installing a snapshot holds the payloads twice, and the heap has garbage. */
const TOTAL_SHARE = 0.4;
/** A state that needs more of the heap than this cannot be served. Above `HEAP_SHARE` with all allowances. */
const HELD_SHARE = 0.95;

/**
 * The multiples of the limit up to which each kind of growth is taken. Clients must get into a full node, to go on with their work or to delete.
 * The session of a connection comes last: it is replicated, and one member's crowd must not keep clients out of the others.
 */
export const ALLOWANCES = Object.freeze({ lasting: 1, passing: 1.1, connection: 1.2, session: 1.25 });

/** The measured heap of a node's own clients. */
const CLIENT_COSTS = Object.freeze({
  /** An MQTT connection or an event stream; its delivery, if it has a filter; each filter. */
  client: 3.5 * KIB,
  delivery: 4 * KIB,
  filter: 300,
  /** Mostly an HTTP connection. */
  otherSocket: 6 * KIB,
  /** 3 KiB of heap, and 20 outside it, which count by `TOTAL_SHARE`. */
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

/** The measured heap of a request that waits for its reply, beside its socket. */
export const WAITING_REQUEST_BYTES = 6 * KIB;
/** Callers of devices that are away must leave room for those devices to return. */
const WAITING_REQUESTS_SHARE = 0.25;

export function waitingRequestsWithin(memory: GivenMemory): number {
  const bytes = WAITING_REQUEST_BYTES + CLIENT_COSTS.otherSocket;
  return Math.floor((WAITING_REQUESTS_SHARE * memoryLimitOf(memory)) / bytes);
}

/** The parts of a `FilterSet` that decide its cost. */
interface Filters {
  readonly asked: readonly unknown[];
  readonly filters: readonly { readonly filter: string }[];
  readonly key: string;
}

/** `CLIENT_COSTS` allow for filters of this length, and for so many wildcards of a client. */
const USUAL_FILTER_LENGTH = 48;
const USUAL_WILDCARDS = 16;
/** A character is in the filter and in the set's key, with up to two bytes. A wildcard may need a branch in two tries. */
const FILTER_COSTS = Object.freeze({ character: 4, wildcard: 500, part: 150 });

/** What a subscriber's filters take beyond `CLIENT_COSTS`: long ones, many wildcards, and the parts of narrowed ones. */
export function extraBytesOf({ asked, filters, key }: Filters): number {
  const wildcards = filters.reduce((sum, { filter }) => sum + Number(/[+#]/.test(filter)), 0);
  return (
    FILTER_COSTS.character * Math.max(0, key.length - USUAL_FILTER_LENGTH * asked.length) +
    FILTER_COSTS.wildcard * Math.max(0, wildcards - USUAL_WILDCARDS) +
    FILTER_COSTS.part * Math.max(0, filters.length - asked.length)
  );
}

/** A pending pass over retained messages keeps its filters, even if the client has replaced or removed them. */
export function passBytesOf({ filters, key }: Filters): number {
  return FILTER_COSTS.part * filters.length + FILTER_COSTS.character * key.length;
}

/** Every topic may be in use at once: it then has a meter, and a place in a checkpoint or in a round of retention. */
export const TOPIC_AT_WORK_BYTES = 550;
/** A checkpoint copies new payloads three times, and this much of them can arrive during the one before. */
const COPIED_BYTES_MAX = 128 * MIB;

/** The bytes that count against the limit: the state at rest, and the room to work on it. */
export function chargedBytesOf(size: StateSize): number {
  const { memoryBytes, topicCount, reservedBytes = 0 } = size;
  return (
    memoryBytes +
    reservedBytes +
    TOPIC_AT_WORK_BYTES * topicCount +
    Math.min(copiedBytesOf(size), COPIED_BYTES_MAX)
  );
}

function copiedBytesOf({ outsideBytes, reservedBytes = 0 }: StateSize): number {
  return outsideBytes + reservedBytes;
}

/** The part of `chargedBytesOf(all)` that counts to a user. Its `memoryBytes` include the room to work on its topics. */
export function chargedPartOf(held: Omit<StateSize, "topicCount">, all: StateSize): number {
  return held.memoryBytes + held.outsideBytes * Math.min(1, COPIED_BYTES_MAX / copiedBytesOf(all));
}

/** The bytes of state and clients at which a node is full. */
export function memoryLimitOf({ heapBytes, totalBytes }: GivenMemory): number {
  const heap = HEAP_SHARE * beyond(BASE_HEAP_BYTES, heapBytes);
  return Math.floor(Math.min(heap, TOTAL_SHARE * beyond(BASE_TOTAL_BYTES, totalBytes)));
}

/** A process too small for the base never fills its caches either. */
function beyond(baseBytes: number, bytes: number): number {
  return Math.max(bytes - baseBytes, bytes / 8);
}

export function canHold(given: GivenMemory, { memoryBytes, outsideBytes }: StateSize): boolean {
  return (
    memoryBytes - outsideBytes <= HELD_SHARE * beyond(BASE_HEAP_BYTES, given.heapBytes) &&
    memoryBytes <= beyond(BASE_TOTAL_BYTES, given.totalBytes)
  );
}

/** The memory in which a state leaves room to grow. */
export function memoryFor(size: StateSize): GivenMemory {
  const wantedBytes = ALLOWANCES.session * chargedBytesOf(size);
  return {
    heapBytes: wantedBytes / HEAP_SHARE + BASE_HEAP_BYTES,
    totalBytes: wantedBytes / TOTAL_SHARE + BASE_TOTAL_BYTES,
  };
}

/** The program's own part of `BASE_HEAP_BYTES`, without caches and queues. */
const PROGRAM_HEAP_BYTES = 32 * MIB;

/** The heap that one large request may take, beside `usedBytes` of state and clients. A node over its limit still takes acknowledgements. */
export function spareHeapBytesOf({ heapBytes }: GivenMemory, usedBytes: number): number {
  return Math.max(heapBytes - PROGRAM_HEAP_BYTES - usedBytes, heapBytes / 8);
}

export interface JsonSize {
  readonly objects: number;
  readonly values: number;
  /** Within strings. */
  readonly characters: number;
}

/** The heap of a JSON body while its route works on it. A string may have two bytes a character, and be held three times. */
export function bodyHeapBytes({ objects, values, characters }: JsonSize): number {
  return 100 * (objects + values) + 6 * characters;
}

/** A user or a grant of an access document has four to six values. */
export const VALUES_PER_ENTRY = 6;

/**
 * Users, grants, limits and issuers in one document or import. Each is held several times over until it is applied: parsed,
 * checked, as a change, in words for the audit, in the log and in the state.
 */
export function documentEntriesMax({ heapBytes }: GivenMemory, spareHeapBytes = heapBytes): number {
  return Math.floor(Math.min(heapBytes / (2 * KIB), spareHeapBytes / KIB));
}
