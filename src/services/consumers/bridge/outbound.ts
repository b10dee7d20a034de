/** Sends a bridge's open jobs over one connection, in their order and many at a time. */

import { limits } from "../../../base/limits/limits.js";
import { exponentialBackoffMs } from "../../../base/runtime/backoff.js";
import type { Cancel } from "../../../base/runtime/clock.js";
import { ALARMS_PREFIX } from "../../../base/topic-names/topic-name.js";
import type { Consumer, Job } from "../../../state-machine/consumers/consumer-view.js";
import { type Lease, leaseOf, type StoredMessage } from "../../../state-machine/effects.js";
import { judge, readJobs } from "../job-reader.js";
import { ackOf, type ConsumerParts } from "../parts.js";
import { Throttle } from "../throttle.js";
import type { Answers } from "./answers.js";
import { InFlight } from "./in-flight.js";
import type { BridgeLink, LinkEnd, LinkMessage } from "./link.js";
import type { TopicMap } from "./mapping.js";
import { Refusals } from "./refusals.js";
import type { Resend } from "./resend.js";
import type { Probing } from "./suspects.js";

export interface OutboundParts {
  readonly parts: ConsumerParts;
  readonly consumer: () => Consumer | undefined;
  readonly answers: Answers;
  readonly link: BridgeLink;
  readonly topics: TopicMap;
  readonly sendMax: number;
  /** Messages a second; 0 for no limit. */
  readonly rate: () => number;
  /** The position of the newest message when the connection began. */
  readonly outageThrough: number;
  /** Shows a text as the last error. */
  readonly note: (text: string) => void;
  readonly suspect: Probing | null;
  /** Ends the connection. */
  readonly fail: (end: LinkEnd) => void;
}

/** A job that this connection is reading, has queued or has sent. */
interface Taken {
  readonly lease: Lease;
  readonly lane: number;
  readonly bytes: number;
  message: StoredMessage | undefined;
}

/** A refused job is set aside only when no other job of its topic is under way. */
interface Refused {
  readonly taken: Taken;
  readonly reason: string;
  /** The other jobs of its topic that are taken. */
  left: number;
}

/** See `Throttle`. */
const BURST_MS = 10;
/** The drops and refusals of this time are shown as one. */
const NOTE_MS = 1_000;

/** The pause before a bridge tries a connection or a message again. */
export function pauseMs(earlier: number): number {
  return exponentialBackoffMs(earlier, limits.bridgePauseFirstMs, limits.bridgePauseMsMax);
}

export class Outbound {
  /** `null` stands for a retained message that is sent again, and finishes no job. */
  readonly inFlight: InFlight<Taken | null>;
  readonly #parts: OutboundParts;
  /** The numbers of the taken jobs, and the size of their bodies. */
  readonly #taken = new Set<number>();
  #bytes = 0;
  /** `null` while the store is not being read. */
  #reading: readonly Taken[] | null = null;
  /** Read and not yet sent. The next one is last, so that taking it moves no others. */
  #queue: Taken[] = [];
  /** Begins at 1 and grows with each PUBACK, so that a message on which the other broker hangs up is soon sent alone. */
  #window = 1;
  /** Shows whether the other broker takes any message. It is not finished, and goes again in its turn. */
  #probe: Taken | "wanted" | null;
  readonly #throttle: Throttle;
  readonly #refusals: Refusals;
  /** By lane. */
  readonly #refused = new Map<number, Refused>();
  #resend: Resend | null = null;
  #dropped = 0;
  #cancelNote: Cancel | null = null;
  #note = "";
  #isSending = false;
  #isStopped = false;

  constructor(parts: OutboundParts) {
    this.#parts = parts;
    this.#probe = parts.suspect === null ? null : "wanted";
    const { clock } = parts.parts;
    const { link, fail } = parts;
    const sendMore = (): void => this.#sendQueued();
    this.inFlight = new InFlight({ clock, link, fail, sendMore, answered: this.#answered.bind(this) });
    this.#throttle = new Throttle(clock, BURST_MS, sendMore);
    this.#refusals = new Refusals(clock);
  }

  /** The job that waits for its PUBACK, if it is the only one. */
  get alone(): Pick<Taken, "lease" | "lane"> | undefined {
    const isAlone = this.inFlight.sent.length === 1 && this.#probe === null && this.#refused.size === 0;
    return (isAlone && this.inFlight.sent[0]?.item) || undefined;
  }

  /** Whether retained messages were being sent again. */
  get isResending(): boolean {
    return this.#resend !== null;
  }

  /** The retained messages are sent whenever no job waits. */
  resend(resend: Resend): void {
    this.#resend = resend;
    this.#sendQueued();
  }

  stop(): void {
    this.#isStopped = true;
    this.inFlight.stop();
    this.#throttle.reset();
    this.#cancelNote?.();
  }

  /** Reads the open jobs that there is room for. */
  look(): void {
    const consumer = this.#parts.consumer();
    if (this.#isStopped || this.#reading !== null || consumer === undefined) return;
    if (this.#bytes > limits.bridgeBytesMax / 2) return;
    if (typeof this.#probe === "object" && this.#probe !== null) return;
    const idle = this.#idle(consumer);
    const probe = this.#probe === "wanted" ? this.#probeAmong(idle) : undefined;
    const batch: Taken[] = [];
    for (const job of probe === undefined ? idle : [probe]) {
      this.#taken.add(job.number);
      this.#bytes += job.bytes;
      const { lane, bytes } = job;
      batch.push({ lease: leaseOf(job), lane, bytes, message: undefined });
      if (this.#bytes >= limits.bridgeBytesMax) break;
    }
    this.#probe = probe === undefined ? null : (batch[0] ?? null);
    if (batch.length > 0) void this.#read(batch);
  }

  /** The open jobs that may be sent now, oldest first. It finishes those that have arrived already. */
  #idle({ open }: Consumer): readonly Job[] {
    const { answers } = this.#parts;
    const stopped = new Set(this.#refused.keys());
    const idle: Job[] = [];
    const hasRefusals = !this.#refusals.isEmpty;
    // Every look passes thousands of jobs that are under way, so these cost one lookup.
    const jobs = [...open].filter(({ number }) => hasRefusals || !this.#taken.has(number));
    // A job that was leased again stands behind later ones in `open`, and has to stop them all the same.
    for (const job of jobs.sort((one, other) => one.number - other.number)) {
      const { number, lane } = job;
      if (stopped.size > 0 && stopped.has(lane)) continue;
      if (answers.has(number)) {
        if (answers.setsAside(number)) stopped.add(lane);
      } else if (!hasRefusals) idle.push(job);
      else if (this.#refusals.hasArrived(job)) answers.add(ackOf(job, "done"));
      else {
        if (this.#refusals.isOvertaken(lane)) stopped.add(lane);
        if (!this.#taken.has(number)) idle.push(job);
      }
    }
    return idle;
  }

  /** Prefers a job of another topic, because a probe overtakes the suspect, which would break the order within one topic. */
  #probeAmong([first, ...later]: readonly Job[]): Job | undefined {
    const { suspect } = this.#parts;
    if (first === undefined || first.number !== suspect?.job) return undefined;
    const byTopic = new Map(later.toReversed().map((job) => [job.lane, job]));
    byTopic.delete(first.lane);
    const choice = byTopic.size > 0 ? [...byTopic.values()].reverse() : later;
    return choice[suspect.probes % choice.length];
  }

  #endProbe(taken: Taken): void {
    this.#finish(taken, null);
    this.#probe = null;
    this.#parts.parts.clock.soon(() => this.look());
  }

  async #read(batch: readonly Taken[]): Promise<void> {
    this.#reading = batch;
    try {
      const leases = batch.map(({ lease }) => lease);
      const messages = await readJobs(this.#parts.parts, leases);
      for (const taken of batch) taken.message = messages.get(taken.lease.position);
    } catch (error) {
      const reason = `this node cannot read the messages: ${(error as Error).message}`;
      if (!this.#isStopped) this.#parts.fail({ reason, mayBeRefusal: false });
      return;
    }
    this.#queue = this.#reading.toReversed().concat(this.#queue);
    this.#reading = null;
    this.#sendQueued();
    this.look();
  }

  #sendQueued(): void {
    const consumer = this.#parts.consumer();
    // A link may refuse a message at once, and the next one would then be sent from deeper and deeper calls.
    if (this.#isSending || consumer === undefined) return;
    this.#isSending = true;
    while (!this.#isStopped && !this.#throttle.isWaiting && this.inFlight.sent.length < this.#window) {
      const taken = this.#queue.at(-1);
      if (taken !== undefined) this.#sendJob(consumer, taken);
      else if (!this.#sendRetained(consumer)) break;
    }
    this.#isSending = false;
    this.inFlight.watch(consumer.settings.ackWaitMs);
  }

  /** Sends or finishes the next job of the queue, unless the rate makes it wait. */
  #sendJob(consumer: Consumer, taken: Taken): void {
    const message = this.#toSend(consumer, taken);
    if (message !== null && !this.#throttle.take(this.#parts.rate())) return;
    this.#queue.pop();
    taken.message = undefined;
    if (message !== null) this.inFlight.send(this.#linkMessageOf(message), taken);
  }

  /** Sends a retained message again. Returns whether it did. */
  #sendRetained(consumer: Consumer): boolean {
    const message = this.#resend?.peek(consumer);
    if (message === undefined && this.inFlight.sent.length === 0) this.#resend = null;
    if (message === undefined || !this.#throttle.take(this.#parts.rate())) return false;
    this.#resend?.shift();
    this.inFlight.send(this.#linkMessageOf(message), null);
    return true;
  }

  /** Finishes a job that is not to be sent, and then gives `null`. */
  #toSend(consumer: Consumer, taken: Taken): StoredMessage | null {
    const { lease } = taken;
    const verdict = judge(this.#parts.parts, consumer, lease, taken.message);
    if (verdict === null || typeof verdict === "string") {
      if (taken === this.#probe) this.#endProbe(taken);
      else this.#finish(taken, verdict);
      return null;
    }
    const isStale = !lease.isRedriven && this.#isStale(verdict.message);
    if (taken === this.#probe) {
      if (!isStale) return verdict.message;
      this.#endProbe(taken);
    } else if (isStale) {
      this.#dropped += 1;
      this.#noteSoon(
        `messages from before this connection were dropped, as the bridge's settings ask: ${this.#dropped}`,
      );
      this.#finish(taken, "skip");
    } else return verdict.message;
    return null;
  }

  /** A topic's present retained message, or the one that cleared it, is never stale. */
  #isStale({ position, topic, retain, payload }: StoredMessage): boolean {
    const { parts, topics, outageThrough } = this.#parts;
    if (position > outageThrough || !topics.dropsOutgoing(topic.name)) return false;
    if (!retain) return true;
    const present = parts.machine().retainedOf(topic.name, parts.clock.nowMs());
    return present === undefined ? payload.length > 0 : present.position !== position;
  }

  #answered(taken: Taken | null, refusal: string, isCertain: boolean): void {
    if (taken !== null && taken === this.#probe) {
      this.#endProbe(taken);
      return;
    }
    if (this.#window < this.#parts.sendMax) this.#window += 1;
    if (taken === null) {
      if (refusal === "") this.#refusals.accepted();
      else this.#noteSoon(refusal);
    } else if (this.#refused.has(taken.lane)) {
      if (refusal === "") {
        if (!this.#refusals.isOvertaken(taken.lane)) this.#putBack(taken.lane);
        this.#refusals.overtook({ number: taken.lease.number, lane: taken.lane });
      }
      this.#finish(taken, null);
    } else if (refusal === "") {
      this.#refusals.accepted(taken.lane);
      this.#finish(taken, "done");
    } else this.#onRefusal(taken, refusal, isCertain);
  }

  #onRefusal(taken: Taken, reason: string, isCertain: boolean): void {
    const { lease, lane } = taken;
    const consumer = this.#parts.consumer();
    const canRetry = !isCertain && consumer?.setsAside === true;
    if (!canRetry || this.#refusals.refused({ number: lease.number, lane })) {
      this.#finish(taken, "dead", reason);
      return;
    }
    // If a retry fails and nothing was accepted meanwhile, the topic's later jobs are sent, to tell a bad message from an outage.
    const isRetry = (consumer.job(lease.number)?.reason ?? "") !== "";
    if (!isRetry || this.#refusals.isToBlame(lane)) this.#putBack(lane);
    const others = [...this.inFlight.sent.map((it) => it.item), ...this.#unsent()];
    const refused: Refused = { taken, reason, left: others.filter((it) => it?.lane === lane).length };
    if (refused.left === 0) this.#setAside(refused);
    else this.#refused.set(lane, refused);
  }

  #setAside({ taken, reason }: Refused): void {
    const { lease, lane } = taken;
    this.#refused.delete(lane);
    this.#finish(taken, null);
    this.#parts.answers.add(
      this.#refusals.blame(lane)
        ? { ...ackOf(lease, "retry", reason), afterMs: pauseMs(lease.attempt - 1) }
        : ackOf(lease, "failed", reason),
    );
  }

  /** Forgets the unsent messages of a topic that was refused. They are read again in their turn. */
  #putBack(lane: number): void {
    for (const taken of this.#unsent()) if (taken.lane === lane) this.#finish(taken, null);
    this.#queue = this.#queue.filter((taken) => taken.lane !== lane);
    this.#reading &&= this.#reading.filter((taken) => taken.lane !== lane);
  }

  #unsent(): readonly Taken[] {
    return this.#queue.concat(this.#reading ?? []);
  }

  #linkMessageOf({
    topic,
    payload,
    contentType,
    retain,
    properties,
    expiresAtMs,
  }: StoredMessage): LinkMessage {
    const { parts, topics } = this.#parts;
    const expirySeconds =
      expiresAtMs === 0 ? 0 : Math.max(1, Math.ceil((expiresAtMs - parts.clock.nowMs()) / 1_000));
    return {
      topic: topics.remoteOf(topic.name),
      payload,
      contentType,
      qos: 1,
      // The other broker would keep a raised alarm for ever, since the message that clears it is not retained.
      retain: retain && !topic.name.startsWith(ALARMS_PREFIX),
      properties,
      expirySeconds,
    };
  }

  #finish(
    { lease, lane, bytes }: Taken,
    outcome: "done" | "dead" | "release" | "skip" | "lost" | null,
    reason = "",
  ): void {
    this.#taken.delete(lease.number);
    this.#bytes -= bytes;
    if (outcome !== null) this.#parts.answers.add(ackOf(lease, outcome, reason));
    const refused = this.#refused.get(lane);
    if (refused === undefined) return;
    refused.left -= 1;
    if (refused.left === 0) this.#setAside(refused);
  }

  #noteSoon(text: string): void {
    this.#note = text;
    this.#cancelNote ??= this.#parts.parts.clock.after(NOTE_MS, () => {
      this.#cancelNote = null;
      this.#parts.note(this.#note);
    });
  }
}
