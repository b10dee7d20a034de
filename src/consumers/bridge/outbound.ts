/** Sends a bridge's open jobs over one connection, in their order and many at a time. */
import { limits } from "../../limits/limits.js";
import type { Cancel } from "../../runtime/clock.js";
import type { Consumer, Job } from "../../state-machine/consumers/consumer-view.js";
import { type Lease, leaseOf, type StoredMessage } from "../../state-machine/effects.js";
import { judge, readJobs } from "../job-reader.js";
import { ackOf, type ConsumerParts } from "../parts.js";
import type { Answers } from "./answers.js";
import type { BridgeLink, LinkEnd, LinkMessage } from "./link.js";
import type { TopicMap } from "./mapping.js";
import { Pace } from "./pace.js";
import type { Patience } from "./patience.js";
import { Refusals } from "./refusals.js";
import type { Resend } from "./resend.js";
import { Scout } from "./scout.js";

export interface OutboundParts {
  readonly parts: ConsumerParts;
  readonly consumer: () => Consumer | undefined;
  readonly answers: Answers;
  readonly link: BridgeLink;
  readonly topics: TopicMap;
  readonly sendMax: number;
  readonly patience: Patience;
  /** Messages a second; 0 for no limit. */
  readonly rate: () => number;
  /** The position of the newest message when the connection began, and whether all topics drop their messages up to there. */
  readonly outage: { readonly through: number; readonly dropsAll: boolean };
  /** Shows a text as the last error. */
  readonly note: (text: string) => void;
  /** A job before which another one is sent as a probe, and the number of earlier probes. */
  readonly suspect: { readonly job: number; readonly probes: number } | null;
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
  /** Oldest first. An answer counts only after those before it: if an earlier message has to go again, so do the later ones. */
  readonly #sent = new Set<Sent>();
  /** Begins at 1 and grows with each PUBACK, so that a message on which the other broker hangs up is soon sent alone. */
  #window = 1;
  /** Shows whether the other broker takes any message. It is not finished, and goes again in its turn. */
  #probe: Taken | "wanted" | null;
  readonly #pace: Pace;
  readonly #refusals: Refusals;
  readonly #scout: Scout;
  #isScouting = false;
  #deliveredAtScout = 0;
  /** What the scout has found. */
  #ahead: StoredMessage | null = null;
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
    this.#refusals = new Refusals(clock, parts.patience, () => this.#beginRound());
    this.#scout = new Scout(parts.parts, () => (this.#isStopped ? undefined : parts.consumer()));
  }

  /** The most messages that the other broker has taken in a second. */
  get peak(): number {
    return this.#pace.peak;
  }

  /** The job that waits for its PUBACK, if it is the only one. */
  get alone(): Lease | undefined {
    return this.#sent.size === 1 && this.#probe === null ? this.#oldest()?.taken?.lease : undefined;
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
    this.#refusals.stop();
    for (const cancel of [this.#cancelWatch, this.#cancelDoubt, this.#cancelPace, this.#cancelNote])
      cancel?.();
  }

  /** Reads the open jobs that there is room for. */
  look(): void {
    const consumer = this.#parts.consumer();
    if (this.#isStopped || this.#isReading || consumer === undefined) return;
    if (this.#bytes > limits.bridgeBytesMax / 2) return;
    if (typeof this.#probe === "object" && this.#probe !== null) return;
    const idle = [...consumer.open]
      .filter(({ number }) => !this.#taken.has(number) && !this.#parts.answers.has(number))
      .sort((one, other) => one.number - other.number);
    const probe = this.#probe === "wanted" ? this.#probeAmong(idle) : undefined;
    const batch: Taken[] = [];
    for (const job of probe === undefined ? this.#refusals.sendable(idle) : [probe]) {
      this.#taken.add(job.number);
      this.#bytes += job.bytes;
      const { lane, bytes } = job;
      batch.push({ lease: leaseOf(job), lane, bytes, message: undefined });
      if (this.#bytes >= limits.bridgeBytesMax) break;
    }
    this.#probe = probe === undefined ? null : (batch[0] ?? null);
    if (batch.length > 0) void this.#read(batch);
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

  #beginRound(): void {
    const consumer = this.#parts.consumer();
    if (consumer === undefined) return;
    this.#refusals.keepOnly(consumer.open);
    const isStuck =
      this.#taken.size + this.#sent.size === 0 && consumer.open.size >= consumer.settings.maxOpen;
    if (isStuck && this.#refusals.lacksProof && !this.#isScouting && this.#ahead === null)
      void this.#sendScout();
    this.look();
  }

  async #sendScout(): Promise<void> {
    this.#isScouting = true;
    if (this.delivered > this.#deliveredAtScout) this.#scout.forget();
    this.#deliveredAtScout = this.delivered;
    const message = await this.#scout.next((it) => !this.#isStale(it)).catch(() => undefined);
    this.#isScouting = false;
    const isStuck = [...(this.#parts.consumer()?.open ?? [])].every(({ lane }) => this.#refusals.holds(lane));
    if (message === undefined || this.#isStopped || !isStuck) return;
    this.#ahead = message;
    this.#sendQueued();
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
    while (!this.#isStopped && this.#cancelPace === null && this.#sent.size < this.#window) {
      const taken = this.#queue[this.#next];
      if (taken !== undefined) this.#sendJob(consumer, taken);
      else if (!this.#sendExtra(consumer)) break;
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
    // What the scout has found may be this job, or older.
    this.#ahead = null;
    if (message !== null) this.#send(message, taken);
  }

  /** Sends what the scout has found, or a retained message again. Returns whether it did. */
  #sendExtra(consumer: Consumer): boolean {
    const message = this.#ahead ?? this.#resend?.peek(consumer);
    if (message === undefined && this.#sent.size === 0) this.#resend = null;
    if (message === undefined || this.#mustWait()) return false;
    if (this.#ahead === null) this.#resend?.shift();
    this.#ahead = null;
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
    this.#sent.add(sent);
    link.send(this.#crossing(message), (refusal, isCertain = false) => {
      this.#answerMs ??= parts.clock.monotonicMs() - this.#firstSentMs;
      sent.refusal = refusal;
      sent.isCertain = isCertain;
      for (const oldest of this.#sent) {
        if (oldest.refusal === null) break;
        this.#answered(oldest, oldest.refusal);
      }
      this.#sendQueued();
    });
  }

  /** Finishes a job that is not to be sent, and then gives `null`. */
  #toSend(consumer: Consumer, taken: Taken): StoredMessage | null {
    const { lease, lane } = taken;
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
    } else if (this.#refusals.hasArrived({ number: lease.number, lane })) this.#finish(taken, "done");
    else return verdict.message;
    return null;
  }

  /** A topic's present retained message, or the one that cleared it, is never stale. */
  #isStale({ position, topic, retain, payload }: StoredMessage): boolean {
    const { parts, topics, outage } = this.#parts;
    if (position > outage.through || !(outage.dropsAll || topics.dropsOutgoing(topic.name))) return false;
    if (!retain) return true;
    const present = parts.machine().retained(topic.name, parts.clock.nowMs());
    return present === undefined ? payload.length > 0 : present.position !== position;
  }

  #answered(sent: Sent, refusal: string): void {
    const { sendMax, consumer: present } = this.#parts;
    const { taken } = sent;
    this.#sent.delete(sent);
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
      if (refusal === "") this.#refusals.proven();
      else this.#noteSoon(refusal);
      return;
    }
    const job = { number: taken.lease.number, lane: taken.lane };
    const consumer = refusal === "" || sent.isCertain ? undefined : present();
    if (refusal === "") this.#finish(taken, this.#refusals.accepted(job));
    else if (consumer === undefined) this.#finish(taken, "dead", refusal);
    else {
      const wasHeld = this.#refusals.holds(job.lane);
      const outcome = this.#refusals.refused(job, consumer);
      this.#finish(taken, outcome, refusal);
      if (!wasHeld && this.#refusals.holds(job.lane)) this.#putBack(job.lane);
      if (outcome === null) this.#noteSoon(refusal);
      // No commit follows that would make the bridge look.
      if (outcome === null && this.#sent.size === 0) this.#parts.parts.clock.soon(() => this.look());
    }
  }

  /** Forgets the unsent messages of a topic that is now held. They are read again in their turn. */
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
      retain,
      properties,
      expirySeconds,
    };
  }

  #finish(
    { lease, bytes }: Taken,
    outcome: "done" | "dead" | "release" | "skip" | "lost" | null,
    reason = "",
  ): void {
    this.#taken.delete(lease.number);
    this.#bytes -= bytes;
    if (outcome !== null) this.#parts.answers.add(ackOf(lease, outcome, reason));
  }

  #oldest(): Sent | undefined {
    return this.#sent.values().next().value;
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
    const oldest = this.#oldest();
    this.#cancelDoubt = null;
    if (oldest === undefined || this.#isStopped || link.ping === undefined || this.peak < PEAK_MIN) return;
    const waitMs = Math.max(DISCARD_MS, 4 * (this.#answerMs ?? 0));
    const ifUnanswered = (next: () => void) => (): void => {
      if (this.#isStopped) return;
      if (this.#sent.has(oldest) && this.#sent.size > 1) next();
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
    const oldest = this.#oldest();
    this.#cancelWatch = null;
    if (oldest === undefined || this.#isStopped) return;
    this.#cancelWatch = this.#parts.parts.clock.after(ackWaitMs, () => {
      const reason = `the other broker did not acknowledge a message within ${ackWaitMs / 1_000} s; on a slow line, raise ackWaitSeconds`;
      if (this.#sent.has(oldest)) this.#parts.fail({ reason, mayBeRefusal: true });
      else this.#watch(ackWaitMs);
    });
  }
}
