/**
 * Manages the edges connected to this Raft member. An edge is a process that serves clients but stores no
 * log. Each is sent the new log entries, this member's status, and how far retention has deleted each topic's
 * messages.
 */
import type { CommittedEntry } from "../../../cluster/state-machine.ts";
import type { CallParams } from "../../../cluster/transport/transport.ts";
import type { BacklogFloor } from "../../store/messages/format/trims.ts";
import type { EdgeView } from "../broker.ts";
import { Feed, type FeedEvents, type FeedSource } from "./feed.ts";
import type { FeedSocket, LinkResponse } from "./link.ts";
import { entriesFrame, floorsFrame, type MemberStatus, noticeFrame } from "./protocol.ts";

/** Handles an RPC that the edge server named `from` has sent to this Raft member. */
export type EdgeCallHandler = (params: CallParams, from: string) => Promise<Partial<LinkResponse>>;

export interface FeedsOptions extends FeedSource {
  readonly nodeId: string;
  /**
   * Returns which commands are rejected for lack of disk space. This is cheaper than building the whole
   * `status`.
   */
  readonly refuses: () => MemberStatus["refuses"];
  readonly spareBytes: () => number;
}

/**
 * Edge servers are told what retention has deleted as a list of numbers: a topic id and a stream position for
 * each topic. This is the most numbers in one frame, which keeps it far below the maximum frame size.
 */
const FLOOR_NUMBERS_MAX = 2 ** 15;

/**
 * When free disk space falls below this fraction of its recent peak, the edge servers are told at once,
 * instead of at the next heartbeat.
 */
const STALE_FREE_SPACE_RATIO = 0.875;

export class Feeds {
  readonly #options: FeedsOptions;
  readonly #all = new Set<Feed>();
  readonly #byName = new Map<string, Feed>();
  readonly #handlers = new Map<string, EdgeCallHandler>();
  /**
   * For each topic id, the stream position of the newest message that retention has deleted, as last sent to
   * the edge servers. It is `null` while none is connected.
   */
  #floors: Map<number, number> | null = null;
  #refuses: MemberStatus["refuses"] = "nothing";
  /**
   * The baseline for noticing a sudden drop in free disk space. When free space falls below
   * `STALE_FREE_SPACE_RATIO` of this value, the edge servers are told at once, instead of at the next
   * heartbeat. It is the most free space seen since the last such notice.
   */
  #spareBytes = 0;
  #isStopped = false;

  constructor(options: FeedsOptions) {
    this.#options = options;
  }

  /** Starts replicating to a newly connected edge server, or to one of this node's worker processes. */
  attach(socket: FeedSocket, isWorker = false): void {
    if (this.#isStopped) socket.close();
    else this.#all.add(new Feed(this.#options, this.#events, socket, isWorker));
  }

  has(name: string): boolean {
    return this.#byName.has(name);
  }

  /** Whether an edge that is not one of this node's worker processes is connected or connecting. */
  get hasEdgeServers(): boolean {
    for (const { isWorker } of this.#all) if (!isWorker) return true;
    return false;
  }

  list(): readonly EdgeView[] {
    const { nodeId: member } = this.#options;
    return [...this.#byName.values()].map(({ name, isWorker, facts, appliedIndex, lag, sinceMs }) => {
      const { version, mqtt, http, clients } = facts;
      return { name, member, isWorker, version, mqtt, http, clients, appliedIndex, lag, sinceMs };
    });
  }

  /** Returns the highest cluster version that each connected edge supports. */
  clusterVersions(): readonly (readonly [name: string, behaviour: number])[] {
    return Array.from(this.#byName.values(), ({ name, clusterVersion }) => [name, clusterVersion]);
  }

  /** Returns the lowest log index that still has to be sent to some edge, or `null` if there is none. */
  neededFrom(): number | null {
    const lowest = Math.min(...Array.from(this.#byName.values(), (feed) => feed.neededFrom));
    return Number.isFinite(lowest) ? lowest : null;
  }

  /**
   * Tells the cluster that the edge server or worker process `name` is down. Its clients' sessions are then
   * marked as disconnected, without waiting for the leader to notice.
   */
  end(name: string): void {
    const { replica, submit } = this.#options;
    const { incarnation } = replica.machine.origins.lastOf(name);
    if (incarnation !== 0) submit({ kind: "node-down", node: name, incarnation }, () => undefined);
  }

  /**
   * Sends an RPC to an edge, which handles it through `Uplink.handle`. Rejects if there is no response in
   * time.
   */
  async ask(
    name: string,
    method: string,
    params: CallParams = {},
    timeoutMs?: number,
  ): Promise<LinkResponse> {
    const feed = this.#byName.get(name);
    if (feed === undefined) throw new Error(`${name} is no edge of this member`);
    return feed.link.call(method, params, timeoutMs);
  }

  /** Registers a handler for RPCs that edges send with `Uplink.call`. Call this before any edge connects. */
  handle(method: string, handler: EdgeCallHandler): void {
    this.#handlers.set(method, handler);
  }

  /**
   * Forwards committed log entries to the connected edge servers. Called just before this Raft member applies
   * them.
   */
  applying(entries: readonly CommittedEntry[]): void {
    if (this.#byName.size === 0) return;
    const first = entries[0]?.index ?? 0;
    let parts: readonly Uint8Array[] | undefined;
    const frame = (): readonly Uint8Array[] => (parts ??= [entriesFrame(entries)]);
    for (const feed of this.#byName.values()) feed.offer(first, first + entries.length - 1, frame);
  }

  /** Brings the edges up to date after a snapshot has replaced the member's state and messages. */
  restored(): void {
    for (const feed of this.#byName.values()) feed.catchUp();
    this.retained();
  }

  /** Sends the member's status to all edges now, for example after a change of leader. */
  tellStatus(): void {
    for (const feed of this.#byName.values()) feed.tellStatus();
  }

  /**
   * Called after retention has deleted messages. Tells the connected edge servers the newest deleted position
   * of each affected topic.
   */
  retained(): void {
    if (this.#floors === null) return;
    const frames = this.#framesOf(this.#updateFloors(this.#floors));
    if (frames.length > 0) for (const { link } of this.#byName.values()) link.write(frames);
  }

  /** Closes all edge connections. The edges then connect to another member. */
  stop(): void {
    this.#isStopped = true;
    for (const { link } of [...this.#all]) link.close("this member stops");
  }

  readonly #events: FeedEvents = {
    onWelcomed: (feed) => {
      const { name, link } = feed;
      const former = this.#byName.get(name);
      this.#byName.set(name, feed);
      former?.link.close("it has connected anew");
      for (const [method, handler] of this.#handlers) link.handle(method, (params) => handler(params, name));
      if (!feed.isWorker) this.#options.logger.info({ name }, "an edge has connected");
    },
    floors: () => {
      if (this.#floors === null) {
        this.#floors = new Map();
        return this.#framesOf(this.#updateFloors(this.#floors));
      }
      const numbers: number[] = [];
      for (const [id, floor] of this.#floors) numbers.push(id, floor);
      return this.#framesOf(numbers);
    },
    // Edge servers normally learn this node's free disk space from its heartbeats, but a burst of writes can
    // fill the disk sooner. So check after each of their proposals, and report a significant change at once.
    onProposal: () => {
      const before = this.#refuses;
      this.#refuses = this.#options.refuses();
      const spareBytes = Math.max(0, this.#options.spareBytes());
      const isNews = this.#refuses !== before || spareBytes < STALE_FREE_SPACE_RATIO * this.#spareBytes;
      if (isNews || spareBytes > this.#spareBytes) this.#spareBytes = spareBytes;
      if (isNews) this.tellStatus();
    },
    onLeaving: ({ name }) => this.end(name),
    onClosed: (feed, reason) => {
      const { name } = feed;
      this.#all.delete(feed);
      if (this.#byName.get(name) !== feed) return;
      this.#byName.delete(name);
      if (this.#byName.size === 0) this.#floors = null;
      if (!feed.isWorker) this.#options.logger.info({ name, reason }, "an edge has disconnected");
    },
  };

  /**
   * Updates `floors`, which maps each topic id to the stream position of the newest message that retention
   * has deleted. Returns the changed entries as a flat list: `[id, position, id, position, ...]`. The loop
   * visits every topic, so it reuses one query object to save allocations.
   */
  #updateFloors(floors: Map<number, number>): readonly number[] {
    const { replica, store } = this.#options;
    const moved: number[] = [];
    const one = { ids: [0] };
    let trimmed = 0;
    for (const { id } of replica.machine.topics.all()) {
      one.ids[0] = id;
      // Get the sequence number up to which retention has deleted this topic's messages. Edge servers, which
      // cache messages, will hide all up to that number.
      //
      // The final 0 means "do not count messages lost to disk damage". Otherwise, losing message 50 would
      // also hide the intact messages 1 to 49.
      const floor = store.trimmedThrough(one, 0, 0);
      if (floor === 0) continue;
      trimmed += 1;
      if (floors.get(id) === floor) continue;
      floors.set(id, floor);
      moved.push(id, floor);
    }
    if (floors.size > trimmed)
      for (const id of floors.keys()) if (replica.machine.topics.byId(id) === undefined) floors.delete(id);
    return moved;
  }

  /** Encodes a list of the form `[id, position, id, position, ...]`, with the topics' backlog floors. */
  #framesOf(numbers: readonly number[]): readonly Uint8Array[] {
    const frames: Uint8Array[] = [];
    for (let start = 0; start < numbers.length; start += FLOOR_NUMBERS_MAX) {
      const part = numbers.slice(start, start + FLOOR_NUMBERS_MAX);
      const floors: BacklogFloor[] = [];
      for (let at = 0; at < part.length; at += 2) {
        const id = part[at] ?? 0;
        const backlogFloor = this.#options.store.trimmedThrough({ ids: [id] }, 0, 0, true);
        if (backlogFloor < (part[at + 1] ?? 0)) floors.push([id, backlogFloor]);
      }
      if (floors.length > 0) frames.push(noticeFrame({ kind: "backlog-floors", floors }));
      frames.push(floorsFrame(part));
    }
    return frames;
  }
}
