/**
 * An edge's side of the link. It dials the members in turn until one feeds it, and takes the next when that one dies, falls
 * silent, loses its leader or falls behind. The feed goes on at the edge's last entry, so its clients notice only a pause.
 */
import type { CommittedEntry } from "../../../cluster/state-machine.js";
import { encodeFrame, type WireFrame, WireKind } from "../../../cluster/transport/frame-codec.js";
import type { CallParams } from "../../../cluster/transport/transport.js";
import { asError } from "../../../common/errors.js";
import { RateLimitedLog } from "../../../common/rate-limited-log.js";
import { FatalError, JangadaError } from "../../base/errors.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import { type Answer, type FeedLimits, type FeedSocket, Link } from "./link.js";
import type { Mirror } from "./mirror.js";
import type { MirrorStore } from "./mirror-store.js";
import {
  decodeEntries,
  decodeFloors,
  type EdgeFacts,
  FEED_VERSION,
  type MemberStatus,
  type Notice,
} from "./protocol.js";

export interface UplinkOptions {
  readonly name: string;
  readonly members: readonly string[];
  /** Port. Rejects within a few seconds with the cause and the remedy; with a `FatalError` if waiting cannot help. */
  readonly dial: (member: string) => Promise<FeedSocket>;
  /** A worker stays with its node, whatever happens to that. */
  readonly isWorker: boolean;
  /** The newest behaviour that this build knows. */
  readonly behaviour: number;
  readonly facts: () => EdgeFacts;
  readonly mirror: Mirror;
  readonly store: Pick<MirrorStore, "trim">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits: FeedLimits;
  /** Called with each status of the member, and with `null` when the link is lost. */
  readonly onStatus: (status: MemberStatus | null) => void;
  readonly onProposeAgain: () => void;
  readonly onFailed: (error: Error) => void;
}

/** A member gets so many beats to see an election through, before the edge tries another. */
const LEADERLESS_BEATS = 4;
/** The pause between two attempts is this part of a beat. */
const RETRY_SHARE = 1 / 4;
const LEADERLESS = "it has no leader: the cluster needs a majority of its voters";
const BEHIND = "it does not reach its leader, or is far behind it";

export class Uplink {
  readonly #options: UplinkOptions;
  readonly #log: RateLimitedLog;
  readonly #questions = new Map<string, (params: CallParams) => Promise<Partial<Answer>>>();
  /** By member: why it does not feed this edge. */
  readonly #troubles = new Map<string, string>();
  #turn = 0;
  #member = "";
  #link: Link | null = null;
  /** `null` until the member of `#link` has welcomed the edge. */
  #status: MemberStatus | null = null;
  #chunks: Buffer[] = [];
  /** The beats for which the member has been without a leader or in doubt. */
  #troubledBeats = 0;
  /** The members that were dialled since one was last seen to be well. */
  #tries = 0;
  #cancelRetry: Cancel | null = null;
  #isStopped = false;

  constructor(options: UplinkOptions) {
    this.#options = options;
    this.#log = new RateLimitedLog(options.logger, options.clock);
  }

  /** `random` is from 0 to 1, and spreads the edges over the members. */
  start(random: number): void {
    this.#turn = Math.floor(random * this.#options.members.length);
    void this.#dial();
  }

  /** With `hasLeft`, the member is told that this edge has no clients any more. */
  stop(hasLeft: boolean): void {
    this.#isStopped = true;
    this.#cancelRetry?.();
    if (hasLeft) this.#link?.tell({ kind: "leaving" });
    this.#link?.close("this edge stops");
  }

  /** The member that feeds this edge, or did so last. */
  get member(): string {
    return this.#member;
  }

  /** Why no member feeds this edge; `null` while one does. */
  get trouble(): string | null {
    if (this.#status !== null) return null;
    return this.#options.members
      .map((member) => `${member}: ${this.#troubles.get(member) ?? "no answer yet"}`)
      .join("; ");
  }

  /** See `SubmitterOptions.propose`. */
  propose(payload: Uint8Array): boolean {
    if (this.#link === null || this.#status === null || !this.#link.hasRoom) return false;
    this.#link.write(encodeFrame({ kind: "proposal", group: 0, payload }).parts);
    return true;
  }

  /** Answers the member's `Feeds.ask`. */
  handle(method: string, answer: (params: CallParams) => Promise<Partial<Answer>>): void {
    this.#questions.set(method, answer);
    this.#link?.handle(method, answer);
  }

  /** Puts a question to the present member, once; see `Feeds.handle`. */
  async call(method: string, params: CallParams = {}, timeoutMs?: number): Promise<Answer> {
    if (this.#link === null || this.#status === null)
      throw new JangadaError("not_ready", noMember(this.trouble ?? ""));
    return this.#link.call(method, params, timeoutMs);
  }

  /**
   * Repeats a call through a change of member, and resolves when this edge has applied what the member had when it answered.
   * Rejects with `not_ready` after `patienceMs`.
   */
  ask(
    method: string,
    params: CallParams = {},
    patienceMs = this.#options.limits.patienceMs,
  ): Promise<Answer> {
    const { clock, mirror, limits } = this.#options;
    return new Promise((resolve, reject) => {
      let reason = "this edge is behind its member, or the member does not answer";
      let cancelStep: Cancel = () => undefined;
      let isOver = false;
      const cancelDeadline = clock.after(patienceMs, () => {
        isOver = true;
        cancelStep();
        reject(new JangadaError("not_ready", reason));
      });
      const answered = (answer: Answer): void => {
        if (isOver) return;
        cancelStep = mirror.whenApplied(Number(answer.params["index"]), () => {
          cancelDeadline();
          resolve(answer);
        });
      };
      const failed = (error: unknown): void => {
        reason = asError(error).message;
        if (this.#isStopped) reject(new JangadaError("shutting_down"));
        else if (!isOver) cancelStep = clock.after(limits.beatMs * RETRY_SHARE, attempt);
      };
      const attempt = (): void => void this.call(method, params).then(answered, failed);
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

  /** An edge that serves goes on trying: the members may be getting a new secret or release one by one. */
  #refused(member: string, error: FatalError): void {
    const isFinal =
      this.#options.mirror.machine.streamTag === "" ||
      error.code === "edge_too_old" ||
      error.code === "history_differs";
    if (isFinal) this.#fail(new FatalError(error.code, `${member}: ${error.message}`));
    else this.#missed(member, "refused", error.message);
  }

  /** Each kind of trouble has its own line in the log, so that the loss of a link does not hide why it stays lost. */
  #missed(member: string, kind: "unreached" | "refused" | "lost", reason: string): void {
    if (this.#isStopped) return;
    const delayMs = kind === "lost" ? 1 : this.#options.limits.beatMs * RETRY_SHARE;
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
    const { name, behaviour, facts, mirror, clock, limits, onStatus } = this.#options;
    let refusal: FatalError | null = null;
    const link: Link = new Link({
      socket,
      clock,
      limits,
      // A worker's node cannot be replaced, and its death closes the socket.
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
        if (wasFed) onStatus(null);
        if (refusal !== null) this.#refused(member, refusal);
        else this.#missed(member, wasFed ? "lost" : "unreached", reason);
      },
    });
    this.#link = link;
    this.#troubledBeats = 0;
    for (const [method, answer] of this.#questions) link.handle(method, answer);
    const { streamTag, appliedIndex: index } = mirror.machine;
    link.tell({
      kind: "hello",
      feedVersion: FEED_VERSION,
      name,
      behaviour,
      streamTag,
      index,
      term: mirror.term,
      facts: facts(),
      sentMs: clock.monotonicMs(),
    });
  }

  /** After an error the state may be half changed. */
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
    else if (kind === WireKind.Floors) store.trim(decodeFloors(content));
  }

  /** In steps, so that clients are served and the member hears beats while small entries have large effects. */
  #apply(entries: readonly CommittedEntry[]): void {
    const { mirror, limits } = this.#options;
    const left = mirror.apply(entries, limits.queueBytesMax);
    if (left !== null) this.#link?.restBefore(() => this.#orFail(() => this.#apply(left)));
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
    const { isInDoubt = false, cluster } = status;
    this.#troubledBeats = isInDoubt || cluster.leaderId === "" ? this.#troubledBeats + 1 : 0;
    if (this.#troubledBeats === 0) this.#tries = 0;
    // A member in doubt has had its time. But when all are in trouble, the edge stays long enough to read stored messages.
    const beatsMax = isInDoubt && this.#tries < members.length - 1 ? 0 : LEADERLESS_BEATS;
    if (status.isPaused) link.close("its disk is full");
    else if (this.#troubledBeats > beatsMax) link.close(cluster.leaderId === "" ? LEADERLESS : BEHIND);
  }
}

export function noMember(trouble: string): string {
  return `this edge has no member (${trouble})`;
}
