/**
 * A member's side of one link. An edge is a cursor in the Raft log, as a subscriber is one in the stream: the member keeps no
 * queue for it. An edge at the end of the log gets entries as they are applied, one that is behind gets them from the log, and
 * one whose entries were compacted gets the state again.
 */
import { isCommand } from "../../../cluster/base/types.js";
import type { LogStore } from "../../../cluster/log/log-store.js";
import { encodeLinkFrame, type WireFrame, WireKind } from "../../../cluster/transport/frame-codec.js";
import type { CallParams } from "../../../cluster/transport/transport.js";
import { asError } from "../../../common/errors.js";
import { JangadaError, PAUSED } from "../../base/errors.js";
import type { Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import { EDGES_SINCE } from "../../state-machine/behaviour.js";
import type { Command } from "../../state-machine/command.js";
import { isEdge } from "../../state-machine/effects.js";
import type { MessageStore, PastQuery, ReadQuery, TopicSelection } from "../../store/message-store.js";
import { FilterSet } from "../../topics/filter-set.js";
import type { Replica } from "../replica.js";
import { encodeRecords } from "../state-file.js";
import type { Done } from "../submitter.js";
import { type Answer, type FeedLimits, type FeedSocket, Link } from "./link.js";
import {
  type EdgeFacts,
  encodePage,
  entriesFrame,
  FEED_VERSION,
  type Hello,
  isWellFormed,
  type MemberStatus,
  type Notice,
  type RefusalCode,
  type SentTopics,
} from "./protocol.js";

/** What feeding needs of the member. */
export interface FeedSource {
  readonly replica: Pick<Replica, "machine" | "appliedIndex" | "needsSnapshot" | "view" | "canRead">;
  readonly log: Pick<LogStore, "firstIndex" | "term" | "entries" | "isCached" | "load">;
  readonly store: Pick<
    MessageStore,
    "read" | "readRecent" | "startOfPast" | "trimmedThrough" | "lastPosition"
  >;
  readonly selection: (filters: FilterSet) => TopicSelection;
  readonly propose: (payload: Uint8Array) => boolean;
  readonly submit: (command: Command, done: Done) => void;
  readonly barrier: () => Promise<void>;
  readonly status: () => MemberStatus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits: FeedLimits;
}

/** What a feed tells the list of all feeds. */
export interface FeedEvents {
  onWelcomed(feed: Feed): void;
  /** The frames with all floors. */
  floors(): readonly Uint8Array[];
  onProposal(): void;
  onLeaving(feed: Feed): void;
  onClosed(feed: Feed, reason: string): void;
}

const NO_DATA = new Uint8Array(0);
const LOG_READ_BYTES = 1024 * 1024;
/** An edge loads the state in one turn, and says nothing meanwhile. Even a slow one loads this much in a beat. */
const LOADED_BYTES_PER_BEAT = 1024 * 1024;

export class Feed {
  readonly link: Link;
  /** A worker runs this member's own build, so its proposals need no check. */
  readonly isWorker: boolean;
  name = "";
  /** The newest that the edge's build knows. */
  behaviour = 0;
  facts: EdgeFacts = { version: "", mqtt: "", http: "", clients: 0 };
  /** As of the edge's last beat. */
  appliedIndex = 0;
  sinceMs = 0;
  readonly #source: FeedSource;
  readonly #events: FeedEvents;
  /** The last entry that the edge has or that is on its way; `null` while it needs the state. */
  #sentIndex: number | null = null;
  /** The index of the state that is on its way, until the edge says that it has loaded it. */
  #stateIndex: number | null = null;
  /** A lower bound of the edge's monotonic clock minus this node's; `null` if the edge does not send it. */
  #edgeClockOffsetMs: number | null = null;
  #lastBeat = { atMs: Number.NEGATIVE_INFINITY, lag: 0 };
  #isWelcomed = false;
  #isCatchingUp = false;
  #onRoom: (() => void) | null = null;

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
      onDrain: () => this.#onRoom?.(),
      onClose: (reason) => {
        this.#onRoom?.();
        events.onClosed(this, reason);
      },
    });
  }

  /** As of the last beat, because the entries since then are not lag. It grows while beats are overdue. */
  get lag(): number {
    const { replica, clock, limits } = this.#source;
    const isOverdue = clock.monotonicMs() - this.#lastBeat.atMs > 2 * limits.beatMs;
    return Math.max(0, isOverdue ? replica.appliedIndex - this.appliedIndex : this.#lastBeat.lag);
  }

  /** The next entry that the edge will be sent; infinity while that is open. */
  get neededFrom(): number {
    return (this.#sentIndex ?? this.#stateIndex ?? Number.POSITIVE_INFINITY) + 1;
  }

  /** Sends entries that are about to be applied, if they are the edge's next ones and it keeps up. */
  offer(firstIndex: number, lastIndex: number, frame: () => readonly Uint8Array[]): void {
    if (this.#isCatchingUp) return;
    if (this.#sentIndex === firstIndex - 1 && this.link.hasRoom) {
      this.#sentIndex = lastIndex;
      this.link.write(frame());
    } else this.catchUp();
  }

  /** Begins in a later microtask, when the entries that are being applied count. */
  catchUp(): void {
    if (this.#isCatchingUp) return;
    this.#isCatchingUp = true;
    Promise.resolve()
      .then(() => this.#sendMissing())
      .catch(this.#giveUp);
  }

  tellStatus(): void {
    if (!this.#isWelcomed) return;
    const offsetMs = this.#edgeClockOffsetMs;
    const bound = offsetMs !== null && { notBeforeMs: this.#source.clock.monotonicMs() + offsetMs };
    const status = this.#source.status();
    const stamped = status.clock ? { ...status, clock: { ...status.clock, ...bound } } : status;
    this.link.tell({ kind: "status", status: stamped });
  }

  readonly #giveUp = (error: unknown): void =>
    this.link.close(`the member could not feed it: ${asError(error).message}`);

  #noticed(notice: Notice): void {
    if ((notice.kind === "hello" || notice.kind === "beat") && typeof notice.sentMs === "number")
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
    const { replica, barrier, clock } = this.#source;
    if (!isEdge(hello.name)) return this.link.close("it gave no valid name");
    this.name = hello.name;
    // After a barrier this member has every entry that an edge of its cluster can have.
    const isCurrent =
      replica.appliedIndex >= hello.index ||
      (await barrier().then(
        () => true,
        () => false,
      ));
    const refusal = this.#refusalOf(hello, isCurrent);
    if (refusal !== null) {
      const [code, text] = refusal;
      this.link.tell({ kind: "refusal", code, text });
      this.link.close(text);
    }
    if (!this.link.isOpen) return;
    this.#isWelcomed = true;
    this.behaviour = hello.behaviour;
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

  #refusalOf(hello: Hello, isCurrent: boolean): readonly [RefusalCode, string] | null {
    const { replica, log, status } = this.#source;
    const { behaviour, streamTag } = replica.machine;
    const { index, term } = hello;
    if (hello.behaviour < behaviour)
      return [
        "edge_too_old",
        "this edge runs an older release than the cluster needs: upgrade it to the members' release",
      ];
    if (hello.feedVersion > FEED_VERSION)
      return ["member_too_old", "the member runs an older release than this edge: upgrade the members first"];
    if (behaviour < EDGES_SINCE)
      return [
        "member_unfit",
        "the cluster takes edges once every member runs a release that knows them: finish the upgrade",
      ];
    if (replica.needsSnapshot || (status().isPaused && !this.isWorker)) return ["member_unfit", PAUSED];
    if (!isCurrent) return ["member_unfit", "the member is behind this edge, and has no leader"];
    if (hello.streamTag === "") return null;
    const isForked =
      index > replica.appliedIndex ||
      (term !== 0 && index >= log.firstIndex() - 1 && log.term(index) !== term);
    if (hello.streamTag === streamTag && !isForked) return null;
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
      if (!link.hasRoom) await this.#room();
      else if (sent === null || sent + 1 < log.firstIndex()) await this.#sendState();
      else await this.#sendFromLog(sent + 1);
    }
    this.#isCatchingUp = false;
  }

  async #sendFromLog(from: number): Promise<void> {
    const { replica, log, logger } = this.#source;
    // Entries beyond it may still be replaced.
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
      // Compacted meanwhile: the next round sends the state.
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
        if (!link.hasRoom) await this.#room();
        if (!link.isOpen) return;
      }
    } finally {
      records.release();
    }
    link.tell({ kind: "state-ends" });
    link.write(this.#events.floors());
    this.#sentIndex = index;
  }

  #room(): Promise<void> {
    return new Promise((resolve) => {
      if (this.link.isOpen) this.#onRoom = resolve;
      else resolve();
    });
  }

  #proposed({ kind, content }: WireFrame): void {
    const { replica, propose } = this.#source;
    // An entry that cannot be read would stop every member, at each of its starts.
    if (!this.#isWelcomed || kind !== WireKind.Proposal || !(this.isWorker || replica.canRead(content))) {
      this.link.close("it sent a malformed frame");
      return;
    }
    if (!propose(content)) this.link.tell({ kind: "propose-again" });
    this.#events.onProposal();
  }

  /** Each answer has the applied index, which the edge waits for: it then knows of every deletion that the answer reflects. */
  #handleCalls(): void {
    const { replica, store, barrier } = this.#source;
    const handle = (
      method: string,
      work: (params: CallParams) => Promise<Partial<Answer> | undefined>,
    ): void =>
      this.link.handle(method, async (params) => {
        const answer = await work(params);
        return { ...answer, params: { ...answer?.params, index: replica.appliedIndex } };
      });
    handle("barrier", () => barrier().then(() => undefined));
    handle("admit", () => this.#admit());
    handle("read", async (params) => {
      // Pages whose calls have timed out may still be queued. The edge asks again.
      if (!this.link.hasRoom) throw new JangadaError("not_ready", "the link to this edge is full");
      const query = this.#queryOf<ReadQuery>(params);
      const {
        messages,
        next,
        trimmedThrough,
        skipped = 0,
      } = store.readRecent(query) ?? (await store.read(query));
      this.#assertHas(query.through);
      return { params: { next, trimmedThrough, skipped }, bytes: encodePage(messages) };
    });
    handle("past", async (params) => {
      const query = this.#queryOf<PastQuery>(params);
      // JSON has no infinity. With a finite number the search would read every message since the time.
      const last = query.last < Number.MAX_SAFE_INTEGER ? query.last : Number.POSITIVE_INFINITY;
      return {
        params: { start: await store.startOfPast({ ...query, last, isWanted: () => this.link.isOpen }) },
      };
    });
  }

  #admit(): Promise<undefined> {
    return new Promise((resolve, reject) =>
      this.#source.submit({ kind: "admit-edge", name: this.name }, (result) =>
        result.kind === "failed" ? reject(new JangadaError(result.code)) : resolve(undefined),
      ),
    );
  }

  #queryOf<Query extends ReadQuery | PastQuery>(params: CallParams): Query {
    const sent = params["topics"] as SentTopics;
    this.#assertHas(Number(params["through"]));
    const topics =
      "ids" in sent
        ? sent
        : this.#source.selection(new FilterSet(sent.filters.map((filter) => ({ filter, qos: 0 }))));
    return { ...params, topics } as Query;
  }

  /** Without its messages a member would answer with an empty page, and the edge's reader would pass over them. */
  #assertHas(position: number): void {
    const { replica, store } = this.#source;
    if (replica.needsSnapshot || store.lastPosition < position) throw new JangadaError("not_ready", PAUSED);
  }
}
