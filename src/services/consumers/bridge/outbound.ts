/** Sends a bridge's open jobs over one connection, in their order and many at a time. */

import { limits } from "../../../base/limits/limits.js";
import type { Cancel } from "../../../base/runtime/clock.js";
import { ALARMS_PREFIX } from "../../../base/topic-names/topic-name.js";
import type { Consumer, Job } from "../../../state-machine/consumers/consumer-view.js";
import { type Lease, leaseOf, type StoredMessage } from "../../../state-machine/effects.js";
import { judge, readJobs } from "../job-reader.js";
import { ackOf, type ConsumerParts } from "../parts.js";
import type { Answers } from "./answers.js";
import type { BridgeLink, LinkEnd, LinkMessage } from "./link.js";
import type { TopicMap } from "./mapping.js";
import { Pace, pauseMs } from "./pace.js";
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

interface Taken {
  readonly lease: Lease;
  readonly lane: number;
  readonly bytes: number;
  message: StoredMessage | undefined;
}

interface Sent {
  /** `null` for a message that goes outside its turn, and finishes no job. */
  readonly taken: Taken | null;
  /** Set once the link has answered. */
  refusal: string | null;
  isCertain: boolean;
}

/** A refused job, until the messages of its topic that follow it are answered. Its topic must be at rest when it is set aside. */
interface Hold {
  readonly taken: Taken;
  readonly reason: string;
  /** The other jobs of its topic that are taken. */
  left: number;
}

/** A broker that has read a message and not acknowledged it after twice this time, or more on a slow line, has discarded it. */
const DISCARD_MS = 1_000;
/** Fewer messages a second than this are no limit of a rate. */
const PEAK_MIN = 5;
/** The drops and refusals of this time are shown as one. */
const NOTE_MS = 1_000;

export class Outbound {
  /** The messages that the other broker has taken. */
  delivered = 0;
  readonly #parts: OutboundParts;
  /** The numbers of the jobs that are being read, queued or sent, and their bodies. */
  readonly #taken = new Set<number>();
  #bytes = 0;
  /** Read, and sent up to `#next`. */
  #queue: Taken[] = [];
  #next = 0;
  /**
   * Oldest first. An answer counts only after those before it: if an earlier message has to go again, so do the later ones.
   * A Set would pass over all its deleted entries to find the oldest one, for every PUBACK.
   */
  readonly #sent: Sent[] = [];
  /** Begins at 1 and grows with each PUBACK, so that a message on which the other broker hangs up is soon sent alone. */
  #window = 1;
  /** Shows whether the other broker takes any message. It is not finished, and goes again in its turn. */
  #probe: Taken | "wanted" | null;
  readonly #pace: Pace;
  readonly #refusals: Refusals;
  /** By lane. */
  readonly #holds = new Map<number, Hold>();
  #resend: Resend | null = null;
  #reading: readonly Taken[] = [];
  #dropped = 0;
  /** How long the first answer took; `null` until then. */
  #answerMs: number | null = null;
  #firstSentMs = 0;
  #cancelWatch: Cancel | null = null;
  #cancelDoubt: Cancel | null = null;
  #cancelPace: Cancel | null = null;
  #cancelNote: Cancel | null = null;
  #note = "";
  #isReading = false;
  #isSending = false;
  #isStopped = false;

  constructor(parts: OutboundParts) {
    this.#parts = parts;
    this.#probe = parts.suspect === null ? null : "wanted";
    const { clock } = parts.parts;
    this.#pace = new Pace(clock, parts.rate);
    this.#refusals = new Refusals(clock);
  }

  /** The most messages that the other broker has taken in a second. */
  get peak(): number {
    return this.#pace.peak;
  }

  /** The job that waits for its PUBACK, if it is the only one. */
  get alone(): Pick<Taken, "lease" | "lane"> | undefined {
    const isAlone = this.#sent.length === 1 && this.#probe === null && this.#holds.size === 0;
    return (isAlone && this.#sent[0]?.taken) || undefined;
  }

  /** Whether retained messages were being sent again. */
  get isResending(): boolean {
    return this.#resend !== null;
  }

  /** They go when no job waits. */
  resend(resend: Resend): void {
    this.#resend = resend;
    this.#sendQueued();
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of [this.#cancelWatch, this.#cancelDoubt, this.#cancelPace, this.#cancelNote])
      cancel?.();
  }

  /** Reads the open jobs that there is room for. */
  look(): void {
    const consumer = this.#parts.consumer();
    if (this.#isStopped || this.#isReading || consumer === undefined) return;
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
    const stopped = new Set(this.#holds.keys());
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

  /** One of another topic if there is one, because it overtakes the suspect. */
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
    this.#isReading = true;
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
    this.#isReading = false;
    this.#queue = this.#queue.slice(this.#next).concat(this.#reading);
    this.#reading = [];
    this.#next = 0;
    this.#sendQueued();
    this.look();
  }

  #sendQueued(): void {
    const consumer = this.#parts.consumer();
    // A link may refuse a message at once, and the next one would then be sent from deeper and deeper calls.
    if (this.#isSending || consumer === undefined) return;
    this.#isSending = true;
    while (!this.#isStopped && this.#cancelPace === null && this.#sent.length < this.#window) {
      const taken = this.#queue[this.#next];
      if (taken !== undefined) this.#sendJob(consumer, taken);
      else if (!this.#sendRetained(consumer)) break;
    }
    this.#isSending = false;
    if (this.#cancelWatch === null) this.#watch(consumer.settings.ackWaitMs);
    if (this.#cancelDoubt === null) this.#doubt();
  }

  /** Sends or finishes the next job of the queue, unless the rate makes it wait. */
  #sendJob(consumer: Consumer, taken: Taken): void {
    const message = this.#toSend(consumer, taken);
    if (message !== null && this.#mustWait()) return;
    this.#next += 1;
    taken.message = undefined;
    if (message !== null) this.#send(message, taken);
  }

  /** Sends a retained message again. Returns whether it did. */
  #sendRetained(consumer: Consumer): boolean {
    const message = this.#resend?.peek(consumer);
    if (message === undefined && this.#sent.length === 0) this.#resend = null;
    if (message === undefined || this.#mustWait()) return false;
    this.#resend?.shift();
    this.#send(message, null);
    return true;
  }

  #mustWait(): boolean {
    const waitMs = this.#pace.waitMs();
    if (waitMs > 0)
      this.#cancelPace = this.#parts.parts.clock.after(waitMs, () => {
        this.#cancelPace = null;
        this.#sendQueued();
      });
    return waitMs > 0;
  }

  #send(message: StoredMessage, taken: Taken | null): void {
    const { parts, link } = this.#parts;
    const sent: Sent = { taken, refusal: null, isCertain: false };
    if (this.#answerMs === null) this.#firstSentMs = parts.clock.monotonicMs();
    this.#sent.push(sent);
    link.send(this.#crossing(message), (refusal, isCertain = false) => {
      this.#answerMs ??= parts.clock.monotonicMs() - this.#firstSentMs;
      sent.refusal = refusal;
      sent.isCertain = isCertain;
      for (let oldest = this.#sent[0]; oldest?.refusal != null; oldest = this.#sent[0]) {
        this.#sent.shift();
        this.#answered(oldest, oldest.refusal);
      }
      this.#sendQueued();
    });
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

  #answered(sent: Sent, refusal: string): void {
    const { sendMax } = this.#parts;
    const { taken } = sent;
    if (refusal === "") {
      this.delivered += 1;
      this.#pace.taken();
    }
    if (taken !== null && taken === this.#probe) {
      this.#endProbe(taken);
      return;
    }
    if (this.#window < sendMax) this.#window += 1;
    if (taken === null) {
      if (refusal === "") this.#refusals.taken();
      else this.#noteSoon(refusal);
    } else if (this.#holds.has(taken.lane)) {
      if (refusal === "") {
        if (!this.#refusals.isOvertaken(taken.lane)) this.#putBack(taken.lane);
        this.#refusals.overtook({ number: taken.lease.number, lane: taken.lane });
      }
      this.#finish(taken, null);
    } else if (refusal === "") {
      this.#refusals.taken(taken.lane);
      this.#finish(taken, "done");
    } else this.#refused(taken, refusal, sent.isCertain);
  }

  #refused(taken: Taken, reason: string, isCertain: boolean): void {
    const { lease, lane } = taken;
    const consumer = this.#parts.consumer();
    const canRetry = !isCertain && consumer?.setsAside === true;
    if (!canRetry || this.#refusals.refused({ number: lease.number, lane })) {
      this.#finish(taken, "dead", reason);
      return;
    }
    // When a retry fails and nothing else is taken, the later jobs of the topic go on, to show whether any is.
    const isRetry = (consumer.job(lease.number)?.reason ?? "") !== "";
    if (!isRetry || this.#refusals.isToBlame(lane)) this.#putBack(lane);
    const others = [...this.#sent.map((it) => it.taken), ...this.#queue.slice(this.#next), ...this.#reading];
    const hold: Hold = { taken, reason, left: others.filter((it) => it?.lane === lane).length };
    if (hold.left === 0) this.#setAside(hold);
    else this.#holds.set(lane, hold);
  }

  #setAside({ taken, reason }: Hold): void {
    const { lease, lane } = taken;
    this.#holds.delete(lane);
    this.#finish(taken, null);
    const isToBlame = this.#refusals.isToBlame(lane);
    if (isToBlame) this.#refusals.blame(lane);
    this.#parts.answers.add(
      isToBlame
        ? { ...ackOf(lease, "retry", reason), afterMs: pauseMs(lease.attempt - 1) }
        : ackOf(lease, "failed", reason),
    );
  }

  /** Forgets the unsent messages of a topic that was refused. They are read again in their turn. */
  #putBack(lane: number): void {
    const unsent = this.#queue.slice(this.#next);
    for (const taken of [...unsent, ...this.#reading]) if (taken.lane === lane) this.#finish(taken, null);
    this.#queue = unsent.filter((taken) => taken.lane !== lane);
    this.#reading = this.#reading.filter((taken) => taken.lane !== lane);
    this.#next = 0;
  }

  #crossing({ topic, payload, contentType, retain, properties, expiresAtMs }: StoredMessage): LinkMessage {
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
    const hold = this.#holds.get(lane);
    if (hold === undefined) return;
    hold.left -= 1;
    if (hold.left === 0) this.#setAside(hold);
  }

  #noteSoon(text: string): void {
    this.#note = text;
    this.#cancelNote ??= this.#parts.parts.clock.after(NOTE_MS, () => {
      this.#cancelNote = null;
      this.#parts.note(this.#note);
    });
  }

  /** Some services discard what exceeds their rate, without an answer. A ping tells that from a slow or broken line. */
  #doubt(): void {
    const { parts, link, fail } = this.#parts;
    const oldest = this.#sent[0];
    this.#cancelDoubt = null;
    if (oldest === undefined || this.#isStopped || link.ping === undefined || this.peak < PEAK_MIN) return;
    const waitMs = Math.max(DISCARD_MS, 4 * (this.#answerMs ?? 0));
    const ifUnanswered = (next: () => void) => (): void => {
      if (this.#isStopped) return;
      if (this.#sent[0] === oldest && this.#sent.length > 1) next();
      else this.#doubt();
    };
    const after = (next: () => void): void => {
      this.#cancelDoubt = parts.clock.after(waitMs, ifUnanswered(next));
    };
    const reason = "the other broker has read messages and not acknowledged them";
    const end = (): void => fail({ reason, mayBeRefusal: false, wasTooFast: true });
    after(() => link.ping?.(ifUnanswered(() => after(end))));
  }

  /** Some brokers of MQTT 3.1.1 refuse a message by never answering it. */
  #watch(ackWaitMs: number): void {
    const oldest = this.#sent[0];
    this.#cancelWatch = null;
    if (oldest === undefined || this.#isStopped) return;
    this.#cancelWatch = this.#parts.parts.clock.after(ackWaitMs, () => {
      const reason = `the other broker did not acknowledge a message within ${ackWaitMs / 1_000} s; on a slow line, raise ackWaitSeconds`;
      if (this.#sent[0] === oldest) this.#parts.fail({ reason, mayBeRefusal: true });
      else this.#watch(ackWaitMs);
    });
  }
}
