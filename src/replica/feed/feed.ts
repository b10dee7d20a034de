/**
 * Streams the Raft log from a member to one edge, a process that serves clients but stores no log. The member
 * keeps no queue for it, only the index that it has reached.
 *
 * An up-to-date edge receives entries as they are applied, and a lagging one receives them from the log. If
 * the entries that it needs have been compacted, it receives the whole state again.
 */
import { isCommand } from "../../../cluster/base/types.ts";
import type { LogStore } from "../../../cluster/log/log-store.ts";
import { encodeLinkFrame, type WireFrame, WireKind } from "../../../cluster/transport/frame-codec.ts";
import type { CallParams } from "../../../cluster/transport/transport.ts";
import { asError } from "../../../common/errors.ts";
import { JangadaError, PAUSED } from "../../base/errors.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import { OLDEST_SERVING_VERSION } from "../../state-machine/cluster-version.ts";
import type { Command } from "../../state-machine/command.ts";
import { isEdge } from "../../state-machine/effects.ts";
import type {
  HistoryStartQuery,
  ReadableStore,
  ReadQuery,
  TopicSelection,
} from "../../store/message-store.ts";
import { type FilterSet, filterSetOf } from "../../topics/filter-set.ts";
import type { Replica } from "../applying/replica.ts";
import { encodeRecords } from "../applying/state-file.ts";
import type { TagRenewal } from "../durability/tag-renewal.ts";
import type { Done } from "../submitting/batch.ts";
import { type FeedLimits, type FeedSocket, Link, type LinkResponse } from "./link.ts";
import {
  type EdgeFacts,
  encodeFeedPage,
  entriesFrame,
  FEED_VERSION,
  type FeedRefusalCode,
  type Hello,
  isWellFormed,
  type MemberStatus,
  type Notice,
  type SentTopics,
} from "./protocol.ts";

/** The parts of a member that are needed to stream its state and log to an edge. */
export interface FeedSource {
  readonly replica: Pick<Replica, "machine" | "appliedIndex" | "needsSnapshot" | "view" | "canRead">;
  readonly log: Pick<LogStore, "firstIndex" | "term" | "entries" | "isCached" | "load" | "deferred">;
  readonly tagRenewal: Pick<TagRenewal, "isPending" | "isAheadOf">;
  readonly store: Pick<
    ReadableStore,
    "read" | "readRecent" | "startOfHistory" | "trimmedThrough" | "lastPosition"
  >;
  /** The handlers of the RPCs for time series, by method. Each reads up to the position `params.through`. */
  readonly seriesHandlers?: Readonly<Record<string, (params: CallParams) => Promise<Partial<LinkResponse>>>>;
  readonly selection: (filters: FilterSet) => TopicSelection;
  readonly propose: (payload: Uint8Array) => boolean;
  readonly submit: (command: Command, done: Done) => void;
  readonly barrier: () => Promise<void>;
  readonly status: () => MemberStatus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits: FeedLimits;
}

/**
 * The callbacks through which the connection to one edge server notifies `Feeds`, which manages all such
 * connections of this node.
 */
export interface FeedEvents {
  onWelcomed(feed: Feed): void;
  /**
   * Returns encoded frames that tell an edge server, for every topic, the newest position that retention has
   * removed.
   */
  floors(): readonly Uint8Array[];
  onProposal(): void;
  onLeaving(feed: Feed): void;
  onClosed(feed: Feed, reason: string): void;
}

const NO_DATA = new Uint8Array(0);
const LOG_READ_BYTES = 1024 * 1024;
/**
 * How many bytes of a snapshot even a slow edge server can load in one heartbeat interval. An edge server
 * sends no heartbeats while it loads, so its timeout must be extended: by 50 intervals for a 50 MiB snapshot.
 */
const LOADED_BYTES_PER_BEAT = 1024 * 1024;

export class Feed {
  readonly link: Link;
  /**
   * Whether the other end is one of this node's worker processes, rather than a separate edge server. A
   * worker runs the same build, so its Raft proposals need no validation.
   */
  readonly isWorker: boolean;
  name = "";
  /** The highest cluster version that the edge's build supports. */
  clusterVersion = 0;
  facts: EdgeFacts = { version: "", mqtt: "", http: "", clients: 0 };
  /** The edge's applied log index, as of its last heartbeat. */
  appliedIndex = 0;
  sinceMs = 0;
  readonly #source: FeedSource;
  readonly #events: FeedEvents;
  /**
   * The index of the last log entry that the edge server already has or was sent. It is `null` while the edge
   * server needs a snapshot instead.
   */
  #sentIndex: number | null = null;
  /**
   * The log index of the snapshot being sent to the edge server. It returns to `null` once the edge server
   * reports having loaded it.
   */
  #stateIndex: number | null = null;
  /**
   * How far the edge server's monotonic clock is ahead of this node's, estimated from the timestamps in its
   * messages. The true value may be higher, because a timestamp is already old when it arrives.
   */
  #edgeClockOffsetMs = 0;
  #lastBeat = { atMs: Number.NEGATIVE_INFINITY, lag: 0 };
  #isWelcomed = false;
  #isCatchingUp = false;
  #onCapacity: (() => void) | null = null;

  constructor(source: FeedSource, events: FeedEvents, socket: FeedSocket, isWorker: boolean) {
    this.#source = source;
    this.#events = events;
    this.isWorker = isWorker;
    this.link = new Link({
      socket,
      clock: source.clock,
      limits: source.limits,
      silenceBeats: source.limits.edgeSilenceBeats,
      onNotice: (notice) => this.#noticed(notice),
      onFrame: (frame) => this.#proposed(frame),
      onBeat: () => this.tellStatus(),
      onDrain: () => this.#onCapacity?.(),
      onClose: (reason) => {
        this.#onCapacity?.();
        events.onClosed(this, reason);
      },
    });
  }

  /**
   * How many log entries the edge server is behind this node, as of its last heartbeat. If its heartbeats
   * have stopped, it is assumed to have applied nothing since, so the lag keeps growing.
   */
  get lag(): number {
    const { replica, clock, limits } = this.#source;
    const isOverdue = clock.monotonicMs() - this.#lastBeat.atMs > 2 * limits.beatMs;
    return Math.max(0, isOverdue ? replica.appliedIndex - this.appliedIndex : this.#lastBeat.lag);
  }

  /** The index of the next log entry to send to the edge, or `Infinity` while that is not yet known. */
  get neededFrom(): number {
    return (this.#sentIndex ?? this.#stateIndex ?? Number.POSITIVE_INFINITY) + 1;
  }

  /**
   * Forwards newly committed log entries to the edge server. If it still lacks earlier entries or its
   * connection is congested, it is caught up from the Raft log instead.
   */
  offer(firstIndex: number, lastIndex: number, frame: () => readonly Uint8Array[]): void {
    if (this.#isCatchingUp) return;
    if (this.#sentIndex === firstIndex - 1 && this.link.hasCapacity) {
      this.#sentIndex = lastIndex;
      this.link.write(frame());
    } else this.catchUp();
  }

  /**
   * Starts sending the edge server the log entries or snapshot that it lacks. The work is deferred to a
   * microtask, because the caller may be about to apply new entries. Catching up covers only applied entries,
   * so starting at once would miss those.
   */
  catchUp(): void {
    if (this.#isCatchingUp) return;
    this.#isCatchingUp = true;
    Promise.resolve()
      .then(() => this.#sendMissing())
      .catch(this.#giveUp);
  }

  tellStatus(): void {
    if (!this.#isWelcomed) return;
    const status = this.#source.status();
    const clock = status.clock && {
      ...status.clock,
      notBeforeMs: status.clock.notBeforeMs + this.#edgeClockOffsetMs,
    };
    this.link.tell({ kind: "status", status: { ...status, clock } });
  }

  readonly #giveUp = (error: unknown): void =>
    this.link.close(`the member could not feed it: ${asError(error).message}`);

  #noticed(notice: Notice): void {
    if (notice.kind === "hello" || notice.kind === "beat")
      this.#edgeClockOffsetMs = notice.sentMs - this.#source.clock.monotonicMs();
    if (!isWellFormed(notice)) this.link.close("it sent a malformed frame");
    else if (notice.kind === "hello" && this.name === "") this.#greet(notice).catch(this.#giveUp);
    else if (notice.kind === "leaving" && this.#isWelcomed) this.#events.onLeaving(this);
    else if (notice.kind === "beat") {
      const { replica, clock } = this.#source;
      this.#lastBeat = { atMs: clock.monotonicMs(), lag: replica.appliedIndex - notice.index };
      this.appliedIndex = notice.index;
      this.facts = notice.facts;
      if (this.#sentIndex !== null && notice.index >= (this.#stateIndex ?? Number.POSITIVE_INFINITY)) {
        this.#stateIndex = null;
        this.link.excusedBeats = 0;
      }
    }
  }

  async #greet(hello: Hello): Promise<void> {
    const { replica, log, barrier, clock } = this.#source;
    if (!isEdge(hello.name)) return this.link.close("it gave no valid name");
    this.name = hello.name;
    // An edge server must not receive entries that a power cut could still take from this node.
    if (!this.isWorker && log.deferred !== undefined) await log.deferred.sync();
    // If the edge server has applied more of the log than this node, either this node is lagging, or the edge
    // server's state comes from another cluster. Rule out lag by first catching up with the leader through
    // ReadIndex.
    const isCurrent =
      replica.appliedIndex >= hello.index ||
      (await barrier().then(
        () => true,
        () => false,
      ));
    const refusal = this.#checkHello(hello, isCurrent);
    if (refusal !== null) {
      const [code, text] = refusal;
      this.link.tell({ kind: "refusal", code, text });
      this.link.close(text);
    }
    if (!this.link.isOpen) return;
    this.#isWelcomed = true;
    this.clusterVersion = hello.behaviour;
    this.facts = hello.facts;
    this.appliedIndex = hello.index;
    this.sinceMs = clock.nowMs();
    this.#sentIndex = hello.streamTag === "" ? null : hello.index;
    this.#handleCalls();
    this.#events.onWelcomed(this);
    this.tellStatus();
    if (this.#sentIndex !== null) this.link.write(this.#events.floors());
    this.catchUp();
  }

  #checkHello(hello: Hello, isCurrent: boolean): readonly [FeedRefusalCode, string] | null {
    const { replica, log, status, tagRenewal } = this.#source;
    const { clusterVersion, streamTag } = replica.machine;
    const { index, term } = hello;
    if (hello.behaviour < clusterVersion)
      return [
        "edge_too_old",
        "this edge runs an older release than the cluster needs: upgrade it to the members' release",
      ];
    if (hello.feedVersion > FEED_VERSION)
      return ["member_too_old", "the member runs an older release than this edge: upgrade the members first"];
    if (clusterVersion < OLDEST_SERVING_VERSION)
      return [
        "member_unfit",
        `the cluster accepts edges from cluster version ${OLDEST_SERVING_VERSION}: finish the upgrade of its members`,
      ];
    if (replica.needsSnapshot || (status().isPaused && !this.isWorker)) return ["member_unfit", PAUSED];
    if (tagRenewal.isPending) return ["member_unfit", "the member is recovering from a crash"];
    if (!isCurrent) return ["member_unfit", "the member is behind this edge, and has no leader"];
    if (hello.streamTag === "") return null;
    const isForked =
      index > replica.appliedIndex ||
      (term !== 0 && index >= log.firstIndex() - 1 && log.term(index) !== term);
    const isSameStream = hello.streamTag === streamTag || tagRenewal.isAheadOf(hello.streamTag, index);
    if (isSameStream && !isForked) return null;
    return [
      "history_differs",
      "the member has other data than this edge was given, as after a restore: start the edge again, and name members of one cluster in --edge-of",
    ];
  }

  async #sendMissing(): Promise<void> {
    const { replica, log } = this.#source;
    const { link } = this;
    while (link.isOpen && (this.#sentIndex ?? -1) < replica.appliedIndex) {
      const sent = this.#sentIndex;
      if (!link.hasCapacity) await this.#waitForCapacity();
      else if (sent === null || sent + 1 < log.firstIndex()) await this.#sendState();
      else await this.#sendFromLog(sent + 1);
    }
    this.#isCatchingUp = false;
  }

  async #sendFromLog(from: number): Promise<void> {
    const { replica, log, logger } = this.#source;
    // Send only applied entries, because later ones may still be overwritten.
    const through = replica.appliedIndex;
    try {
      const read = log.isCached(from)
        ? log.entries(from, through + 1, LOG_READ_BYTES)
        : await log.load(from, LOG_READ_BYTES);
      const entries = read
        .filter(({ index }) => index <= through)
        .map((entry) => ({
          index: entry.index,
          term: entry.term,
          data: isCommand(entry) ? entry.data : NO_DATA,
        }));
      this.#sentIndex = from + entries.length - 1;
      this.link.write([entriesFrame(entries)]);
    } catch (error) {
      // The read failed because the entries were compacted meanwhile. The caller will notice, and send the
      // edge server a snapshot instead.
      if (from < log.firstIndex()) return;
      logger.warn(
        { name: this.name, reason: asError(error).message },
        "the log cannot be read for an edge that is behind, so the edge gets the whole state again",
      );
      this.#sentIndex = null;
    }
  }

  async #sendState(): Promise<void> {
    const { replica, logger } = this.#source;
    const { link } = this;
    if (this.#sentIndex !== null)
      logger.info(
        { name: this.name },
        "an edge is further behind than the log reaches, and gets the whole state again",
      );
    this.#sentIndex = null;
    const { index, records } = await replica.view();
    this.#stateIndex = index;
    try {
      link.tell({ kind: "state-begins" });
      for await (const chunk of records.entries()) {
        const frame = encodeLinkFrame(WireKind.Records, encodeRecords(chunk));
        link.write([frame]);
        link.excusedBeats += frame.byteLength / LOADED_BYTES_PER_BEAT;
        if (!link.hasCapacity) await this.#waitForCapacity();
        if (!link.isOpen) return;
      }
    } finally {
      records.release();
    }
    link.tell({ kind: "state-ends" });
    link.write(this.#events.floors());
    this.#sentIndex = index;
  }

  #waitForCapacity(): Promise<void> {
    return new Promise((resolve) => {
      if (this.link.isOpen) this.#onCapacity = resolve;
      else resolve();
    });
  }

  #proposed({ kind, content }: WireFrame): void {
    const { replica, propose } = this.#source;
    // Check that the edge server's proposal can be decoded before passing it to Raft. An undecodable log
    // entry would stop every member, and again at each restart.
    if (!this.#isWelcomed || kind !== WireKind.Proposal || !(this.isWorker || replica.canRead(content))) {
      this.link.close("it sent a malformed frame");
      return;
    }
    if (!propose(content)) this.link.tell({ kind: "propose-again" });
    this.#events.onProposal();
  }

  /**
   * Registers the handlers for an edge server's RPCs, such as reads of stored messages. Each response carries
   * this node's applied log index, and the edge server uses the response only after applying that index too.
   * Otherwise, it could find messages missing before it has applied the entry that deleted them.
   */
  #handleCalls(): void {
    const { replica, store, barrier, seriesHandlers = {} } = this.#source;
    const handle = (
      method: string,
      work: (params: CallParams) => Promise<Partial<LinkResponse> | undefined>,
    ): void =>
      this.link.handle(method, async (params) => {
        const response = await work(params);
        return { ...response, params: { ...response?.params, index: replica.appliedIndex } };
      });
    handle("barrier", () => barrier().then(() => undefined));
    handle("admit", () => this.#admit());
    handle("read", async (params) => {
      this.#assertCapacity();
      const query = this.#queryOf<ReadQuery>(params);
      const {
        messages,
        next,
        trimmedThrough,
        skipped = 0,
      } = store.readRecent(query) ?? (await store.read(query));
      this.#assertHas(query.through);
      return { params: { next, trimmedThrough, skipped }, bytes: encodeFeedPage(messages) };
    });
    handle("past", async (params) => {
      const query = this.#queryOf<HistoryStartQuery>(params);
      // `last` is how many recent messages the client wants. JSON has no `Infinity`, so "no limit" arrives as
      // `MAX_SAFE_INTEGER`. Convert it back, or the search would needlessly read the messages to count them
      // against that limit.
      const last = query.last < Number.MAX_SAFE_INTEGER ? query.last : Number.POSITIVE_INFINITY;
      return {
        params: { start: await store.startOfHistory({ ...query, last, isWanted: () => this.link.isOpen }) },
      };
    });
    for (const [method, handler] of Object.entries(seriesHandlers))
      handle(method, async (params) => {
        this.#assertCapacity();
        this.#assertHas(Number(params["through"]));
        const response = await handler(params);
        this.#assertHas(Number(params["through"]));
        return response;
      });
  }

  /**
   * Rejects a read while the connection's send queue is full; the edge server will retry. Otherwise each read
   * that times out and is retried would add another response to the queue.
   */
  #assertCapacity(): void {
    if (!this.link.hasCapacity) throw new JangadaError("not_ready", "the link to this edge is full");
  }

  #admit(): Promise<undefined> {
    return new Promise((resolve, reject) =>
      this.#source.submit({ kind: "admit-edge", name: this.name }, (result) =>
        result.kind === "failed" ? reject(new JangadaError(result.code)) : resolve(undefined),
      ),
    );
  }

  #queryOf<Query extends ReadQuery | HistoryStartQuery>(params: CallParams): Query {
    const sent = params["topics"] as SentTopics;
    this.#assertHas(Number(params["through"]));
    const topics = "ids" in sent ? sent : this.#source.selection(filterSetOf(sent.filters, sent.except));
    return { ...params, topics } as Query;
  }

  /**
   * Throws `not_ready` unless this Raft member has stored the messages up to `position`, which an edge server
   * wants to read. Without this check, the read would come back empty. The edge server would conclude that
   * there are no such messages, and its subscriber would miss them.
   */
  #assertHas(position: number): void {
    const { replica, store } = this.#source;
    if (replica.needsSnapshot || store.lastPosition < position) throw new JangadaError("not_ready", PAUSED);
  }
}
