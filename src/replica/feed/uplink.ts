/**
 * An edge's connection to the cluster. It tries the members in turn until one accepts it, and switches to the
 * next when that member dies, stops responding, loses its leader or falls behind. Replication resumes from
 * the edge's last entry, so its clients notice only a pause.
 */
import type { CommittedEntry } from "../../../cluster/state-machine.ts";
import { encodeFrame, type WireFrame, WireKind } from "../../../cluster/transport/frame-codec.ts";
import type { CallParams } from "../../../cluster/transport/transport.ts";
import { asError } from "../../../common/errors.ts";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import { FatalError, JangadaError } from "../../base/errors.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { BacklogFloor } from "../../store/messages/format/trims.ts";
import { type FeedLimits, type FeedSocket, Link, type LinkResponse } from "./link.ts";
import type { Mirror } from "./mirror.ts";
import type { MirrorStore } from "./mirror-store.ts";
import {
  decodeEntries,
  decodeFloors,
  type EdgeFacts,
  FEED_VERSION,
  type MemberStatus,
  type Notice,
} from "./protocol.ts";

export interface UplinkOptions {
  readonly name: string;
  readonly members: readonly string[];
  /**
   * Connects to a member. On failure it must reject within a few seconds, stating the cause and the remedy,
   * and with a `FatalError` if retrying cannot help.
   */
  readonly dial: (member: string) => Promise<FeedSocket>;
  /**
   * Whether this process is a worker that a Raft member has started to serve clients, rather than a separate
   * edge server. A worker always replicates from its parent member, even if that member is unhealthy.
   */
  readonly isWorker: boolean;
  /** The highest cluster version that this build supports. */
  readonly clusterVersion: number;
  readonly facts: () => EdgeFacts;
  readonly mirror: Mirror;
  readonly store: Pick<MirrorStore, "trim">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits: FeedLimits;
  /**
   * Called whenever the cluster member that this edge node is connected to reports its status, and with
   * `null` when that connection is lost.
   */
  readonly onStatus: (status: MemberStatus | null) => void;
  readonly onProposeAgain: () => void;
  readonly onFailed: (error: Error) => void;
}

/**
 * How many heartbeat intervals an edge node stays connected to a cluster member that has no leader. After
 * that, it tries another member.
 */
const LEADERLESS_BEATS = 4;
/** The delay between two attempts to connect to a cluster member, as a fraction of the heartbeat interval. */
const RETRY_RATIO = 1 / 4;
const LEADERLESS = "it has no leader: the cluster needs a majority of its voters";
const BEHIND = "it does not reach its leader, or is far behind it";

export class Uplink {
  readonly #options: UplinkOptions;
  readonly #log: RateLimitedLog;
  readonly #handlers = new Map<string, (params: CallParams) => Promise<Partial<LinkResponse>>>();
  /** The reason for the last failed or lost connection to each member. */
  readonly #troubles = new Map<string, string>();
  #turn = 0;
  #member = "";
  #link: Link | null = null;
  /** The latest status of the connected member, or `null` until that member has accepted this edge. */
  #status: MemberStatus | null = null;
  #chunks: Buffer[] = [];
  /** The content of the `backlog-floors` notice that belongs to the next `floors` frame. */
  #backlogFloors: readonly BacklogFloor[] = [];
  /**
   * For how many heartbeats in a row the Raft member that this edge server replicates from has been out of
   * touch with a leader. If that lasts too long, the edge server tries another member.
   */
  #troubledBeats = 0;
  /**
   * How many times this edge node has tried to connect to a cluster member since it last had a healthy one.
   * The members are tried in turn, so this shows when it has run out of alternatives.
   */
  #tries = 0;
  #cancelRetry: Cancel | null = null;
  #isStopped = false;

  constructor(options: UplinkOptions) {
    this.#options = options;
    this.#log = new RateLimitedLog(options.logger, options.clock);
  }

  /**
   * Starts connecting. `random`, between 0 and 1, selects the first member to try, which spreads the edges
   * over the members.
   */
  start(random: number): void {
    this.#turn = Math.floor(random * this.#options.members.length);
    void this.#dial();
  }

  /**
   * Closes the connection and stops reconnecting. With `hasLeft`, it first notifies the member that this edge
   * has no clients left.
   */
  stop(hasLeft: boolean): void {
    this.#isStopped = true;
    this.#cancelRetry?.();
    if (hasLeft) this.#link?.tell({ kind: "leaving" });
    this.#link?.close("this edge stops");
  }

  /** The member that this edge is connected to, or was last connected to. */
  get member(): string {
    return this.#member;
  }

  /** Returns whether this edge is connected to `member`, and has received its recent heartbeats. */
  hearsFrom(member: string): boolean {
    return member === this.#member && this.#link?.isSilent === false;
  }

  /** A number that rises with each attempt to connect to a member. */
  get connections(): number {
    return this.#turn;
  }

  /** The reason why this edge is not connected to any member, or `null` while it is connected. */
  get trouble(): string | null {
    if (this.#status !== null) return null;
    return this.#options.members
      .map((member) => `${member}: ${this.#troubles.get(member) ?? "no response yet"}`)
      .join("; ");
  }

  /**
   * Sends a batch of commands to the member. Returns false if there is no connection or its send queue is
   * full. See `SubmitterOptions.propose`.
   */
  propose(payload: Uint8Array): boolean {
    if (this.#link === null || this.#status === null || !this.#link.hasCapacity) return false;
    this.#link.write(encodeFrame({ kind: "proposal", group: 0, payload }).parts);
    return true;
  }

  /**
   * Registers `answer` as the handler for the RPC `method`, which the connected cluster member can call on
   * this edge node.
   */
  handle(method: string, answer: (params: CallParams) => Promise<Partial<LinkResponse>>): void {
    this.#handlers.set(method, answer);
    this.#link?.handle(method, answer);
  }

  /**
   * Sends an RPC to the cluster member that this edge node is connected to, without retrying. Rejects with
   * `not_ready` if there is no connection.
   */
  async call(method: string, params: CallParams = {}, timeoutMs?: number): Promise<LinkResponse> {
    if (this.#link === null || this.#status === null)
      throw new JangadaError("not_ready", noMember(this.trouble ?? ""));
    return this.#link.call(method, params, timeoutMs);
  }

  /**
   * Sends an RPC to the connected cluster member. A failed call is retried, even if this edge node has
   * switched to another member. Rejects with `not_ready` after `timeoutMs`.
   *
   * The response is returned only when this node has applied the Raft log as far as the responding member
   * had.
   */
  ask(
    method: string,
    params: CallParams = {},
    timeoutMs = this.#options.limits.timeoutMs,
  ): Promise<LinkResponse> {
    return this.#ask(method, params, timeoutMs, true);
  }

  /** The same as `ask`, but without retries. It is for calls that only save time. */
  askOnce(method: string, params: CallParams): Promise<LinkResponse> {
    return this.#ask(method, params, this.#options.limits.timeoutMs, false);
  }

  #ask(method: string, params: CallParams, timeoutMs: number, retries: boolean): Promise<LinkResponse> {
    const { clock, mirror, limits } = this.#options;
    return new Promise((resolve, reject) => {
      let reason = "this edge is behind its member, or the member does not respond";
      let cancelStep: Cancel = () => undefined;
      let isOver = false;
      const cancelDeadline = clock.after(timeoutMs, () => {
        isOver = true;
        cancelStep();
        reject(new JangadaError("not_ready", reason));
      });
      const onResponse = (answer: LinkResponse): void => {
        if (isOver) return;
        cancelStep = mirror.whenApplied(Number(answer.params["index"]), () => {
          cancelDeadline();
          resolve(answer);
        });
      };
      const failed = (error: unknown): void => {
        reason = asError(error).message;
        if (this.#isStopped) reject(new JangadaError("shutting_down"));
        else if (!retries) {
          cancelDeadline();
          reject(new JangadaError("not_ready", reason));
        } else if (!isOver) cancelStep = clock.after(limits.beatMs * RETRY_RATIO, attempt);
      };
      const attempt = (): void => void this.call(method, params).then(onResponse, failed);
      attempt();
    });
  }

  async #dial(): Promise<void> {
    const { members, dial } = this.#options;
    const member = members[this.#turn % members.length] ?? "";
    this.#turn += 1;
    this.#tries += 1;
    try {
      const socket = await dial(member);
      if (this.#isStopped) socket.close();
      else this.#open(member, socket);
    } catch (error) {
      if (error instanceof FatalError) this.#refused(member, error);
      else this.#missed(member, "unreached", asError(error).message);
    }
  }

  /**
   * Handles a cluster member's rejection of this edge node. The node stops if it has never received the
   * cluster's state, or if the rejection is permanent. Otherwise it keeps trying, because a rejection may be
   * temporary during a rolling upgrade or a change of the cluster secret.
   */
  #refused(member: string, error: FatalError): void {
    const isFinal =
      this.#options.mirror.machine.streamTag === "" ||
      error.code === "edge_too_old" ||
      error.code === "history_differs";
    if (isFinal) this.#fail(new FatalError(error.code, `${member}: ${error.message}`));
    else this.#missed(member, "refused", error.message);
  }

  /**
   * Logs that a connection to `member` failed or was lost, and schedules the next attempt. Each `kind` has
   * its own log rate limit. Otherwise the warning about a lost connection would suppress the next warning,
   * which says why reconnecting fails.
   */
  #missed(member: string, kind: "unreached" | "refused" | "lost", reason: string): void {
    if (this.#isStopped) return;
    const delayMs = kind === "lost" ? 1 : this.#options.limits.beatMs * RETRY_RATIO;
    this.#troubles.set(member, reason);
    this.#log.warn(
      `${kind} ${member}`,
      { member, reason },
      this.#options.isWorker
        ? "this worker has lost the link to its node's own process, and connects again"
        : "a member does not feed this edge; trying the members of --edge-of in turn",
    );
    this.#cancelRetry = this.#options.clock.after(delayMs, () => void this.#dial());
  }

  #fail(error: Error): void {
    this.stop(false);
    this.#options.onFailed(error);
  }

  #open(member: string, socket: FeedSocket): void {
    const { name, clusterVersion, facts, mirror, clock, limits, onStatus } = this.#options;
    let refusal: FatalError | null = null;
    const link: Link = new Link({
      socket,
      clock,
      limits,
      // Close the connection if the Raft member is silent for this many heartbeats. A member's own worker
      // process waits forever instead. It has no other member to switch to, and its socket closes anyway if
      // the parent process dies.
      silenceBeats: this.#options.isWorker ? Number.POSITIVE_INFINITY : limits.memberSilenceBeats,
      onNotice: (notice) => {
        if (notice.kind !== "refusal") return this.#orFail(() => this.#noticed(member, notice));
        if (notice.code !== "member_unfit") refusal = new FatalError(notice.code, notice.text);
        link.close(notice.text);
      },
      onFrame: (frame) => this.#orFail(() => this.#take(frame)),
      onBeat: () => this.#beat(link),
      onClose: (reason) => {
        const wasFed = this.#status !== null;
        this.#link = null;
        this.#status = null;
        this.#chunks = [];
        this.#backlogFloors = [];
        if (wasFed) onStatus(null);
        if (refusal !== null) this.#refused(member, refusal);
        else this.#missed(member, wasFed ? "lost" : "unreached", reason);
      },
    });
    this.#link = link;
    this.#troubledBeats = 0;
    for (const [method, answer] of this.#handlers) link.handle(method, answer);
    const { streamTag, appliedIndex: index } = mirror.machine;
    link.tell({
      kind: "hello",
      feedVersion: FEED_VERSION,
      name,
      behaviour: clusterVersion,
      streamTag,
      index,
      term: mirror.term,
      facts: facts(),
      sentMs: clock.monotonicMs(),
    });
  }

  /**
   * Runs `work`, and stops this edge node if `work` throws. The exception may have left the node's copy of
   * the replicated state half updated.
   */
  #orFail(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#fail(asError(error));
    }
  }

  #noticed(member: string, notice: Notice): void {
    const { mirror, logger, isWorker, onStatus, onProposeAgain } = this.#options;
    if (notice.kind === "propose-again") onProposeAgain();
    else if (notice.kind === "backlog-floors") this.#backlogFloors = notice.floors;
    else if (notice.kind === "state-begins") this.#chunks = [];
    else if (notice.kind === "state-ends") mirror.load(this.#chunks);
    else if (notice.kind === "status") {
      if (this.#status === null && !isWorker)
        logger.info({ member, memberId: notice.status.cluster.nodeId }, "a member feeds this edge");
      this.#member = member;
      this.#status = notice.status;
      this.#link?.beatEvery(notice.status.beatMs);
      onStatus(notice.status);
    }
  }

  #take({ kind, content }: WireFrame): void {
    const { store } = this.#options;
    if (kind === WireKind.Entries) this.#apply(decodeEntries(content));
    else if (kind === WireKind.Records) this.#chunks.push(content);
    else if (kind === WireKind.Floors) {
      store.trim(decodeFloors(content), this.#backlogFloors);
      this.#backlogFloors = [];
    }
  }

  /**
   * Applies committed log entries a few at a time, yielding to the event loop in between. Even small entries
   * can generate a lot of data, so applying all at once could stall clients and heartbeats.
   */
  #apply(entries: readonly CommittedEntry[]): void {
    const { mirror, limits } = this.#options;
    const left = mirror.apply(entries, limits.queueBytesMax);
    if (left !== null) this.#link?.yieldBefore(() => this.#orFail(() => this.#apply(left)));
  }

  #beat(link: Link): void {
    const { mirror, facts, isWorker, members, clock } = this.#options;
    const status = this.#status;
    link.tell({
      kind: "beat",
      index: mirror.machine.appliedIndex,
      facts: facts(),
      sentMs: clock.monotonicMs(),
    });
    if (status === null || isWorker) return;
    const { isInDoubt, cluster } = status;
    this.#troubledBeats = isInDoubt || cluster.leaderId === "" ? this.#troubledBeats + 1 : 0;
    if (this.#troubledBeats === 0) this.#tries = 0;
    // Decide how many heartbeats this edge server waits before it leaves an unhealthy Raft member. Leave at
    // once if the member has been out of touch with the leader for a while (`isInDoubt`) and there are other
    // members left to try. Otherwise wait, since this member can at least serve stored messages.
    const beatsMax = isInDoubt && this.#tries < members.length - 1 ? 0 : LEADERLESS_BEATS;
    if (status.isPaused) link.close("its disk is full");
    else if (this.#troubledBeats > beatsMax) link.close(cluster.leaderId === "" ? LEADERLESS : BEHIND);
  }
}

export function noMember(trouble: string): string {
  return `this edge has no member (${trouble})`;
}
