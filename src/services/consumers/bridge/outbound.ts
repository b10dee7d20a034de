/**
 * Sends a bridge's outgoing messages to the remote broker over one connection. They are sent in order, and
 * many may be awaiting a PUBACK at once.
 */

import { limits } from "../../../base/limits/limits.ts";
import { exponentialBackoffMs } from "../../../base/runtime/backoff.ts";
import type { Cancel } from "../../../base/runtime/clock.ts";
import { ALARMS_PREFIX } from "../../../base/topic-names/topic-name.ts";
import type { Consumer, ConsumerJob } from "../../../state-machine/consumers/consumer-view.ts";
import { type Lease, leaseOf } from "../../../state-machine/effects.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { readJobs } from "../../queues/reading.ts";
import { evaluateLease } from "../evaluate-lease.ts";
import { ackOf, type ConsumerParts } from "../parts.ts";
import type { SentMessages } from "../sent-messages.ts";
import { Throttle } from "../throttle.ts";
import type { AckBatcher } from "./ack-batcher.ts";
import { InFlight } from "./in-flight.ts";
import type { BridgeLink, LinkEnd, LinkMessage } from "./link.ts";
import type { TopicMap } from "./mapping.ts";
import type { Probing } from "./poison-message-detector.ts";
import { Refusals } from "./refusals.ts";
import type { Resend } from "./resend.ts";

export interface OutboundParts {
  readonly parts: ConsumerParts;
  readonly consumer: () => Consumer | undefined;
  readonly acks: AckBatcher;
  readonly link: BridgeLink;
  readonly topics: TopicMap;
  /** What the bridge has sent, on this connection and on earlier ones. */
  readonly sent: SentMessages;
  /** Whether messages go out at QoS 0, so that "accepted" only means that they were written to the socket. */
  readonly isQos0: boolean;
  readonly sendMax: number;
  /** Returns the current send rate limit in messages per second, or 0 for no limit. */
  readonly rate: () => number;
  /**
   * The position of the newest local message when the connection was established. Messages up to this
   * position count as queued during an outage.
   */
  readonly outageThrough: number;
  /** Records `text` as the bridge's last error, which operators can see. */
  readonly note: (text: string) => void;
  readonly suspect: Probing | null;
  /** Closes the bridge's connection with the given reason. */
  readonly fail: (end: LinkEnd) => void;
}

/**
 * A message that this bridge connection is forwarding. It is being read from the store, waiting to be sent,
 * or awaiting its PUBACK.
 */
interface ActiveJob {
  readonly lease: Lease;
  readonly lane: number;
  readonly bytes: number;
  message: StoredMessage | undefined;
}

/**
 * A message that the remote broker rejected, and that the bridge has not yet reported as failed. The bridge
 * first waits for the responses to the other messages on the same topic. If the broker accepts those, the
 * fault lies with this message and not with the broker.
 */
interface Refused {
  readonly taken: ActiveJob;
  readonly reason: string;
  /**
   * After the remote broker rejects a message, the bridge waits to see whether it accepts others on the same
   * topic. This is how many of those are still unsent or unanswered.
   */
  left: number;
}

/**
 * When the rate limiter's timer fires late, the bridge catches up by sending a burst of messages. This is the
 * most lost time that it makes up for.
 */
const BURST_MS = 10;
/**
 * How long a bridge waits before it reports a dropped or rejected message in its status. If more follow in
 * that time, only the latest report is made.
 */
const NOTE_MS = 1_000;

/**
 * Returns the backoff before a bridge retries a connection or a message, given the number of earlier retries.
 */
export function pauseMs(earlier: number): number {
  return exponentialBackoffMs(earlier, limits.bridgePauseFirstMs, limits.bridgePauseMsMax);
}

export class Outbound {
  /**
   * The messages awaiting a PUBACK, each with its entry from the bridge's delivery queue. The entry is `null`
   * for a retained message that is sent again because the remote broker may have lost it.
   */
  readonly inFlight: InFlight<ActiveJob | null>;
  readonly #parts: OutboundParts;
  /**
   * The messages that this connection is currently forwarding, identified by their numbers in the bridge's
   * delivery queue. `#bytes` is their total size.
   */
  readonly #taken = new Set<number>();
  #bytes = 0;
  /**
   * The outgoing messages that are being loaded from the message store, or `null` if no read is in progress.
   */
  #reading: readonly ActiveJob[] | null = null;
  /**
   * The messages that have been loaded from the store and are waiting to be sent. They are in reverse order,
   * so that the next one can be taken cheaply with `pop`.
   */
  #queue: ActiveJob[] = [];
  /**
   * How many messages may be awaiting a PUBACK at once. It starts at 1 on each connection and grows with each
   * PUBACK.
   *
   * Starting at 1 exposes a message that makes the remote broker disconnect. After some reconnects, that
   * message is the first to be sent, and so the only one in flight when the connection closes.
   */
  #window = 1;
  /**
   * When the remote broker keeps disconnecting on one message, the bridge sends a later message first, to
   * test whether the broker accepts anything at all. This is that test message, "wanted" if it has yet to be
   * chosen, or `null` if no test is needed. The test message is sent again in its normal turn.
   */
  #probe: ActiveJob | "wanted" | null;
  readonly #throttle: Throttle;
  readonly #refusals: Refusals;
  /**
   * The messages that the remote broker has just rejected, keyed by topic id. Before reporting one as failed,
   * the bridge waits for the responses to the other messages on its topic. If the broker accepts those, the
   * fault lies with the rejected message and not with the broker.
   */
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
    this.inFlight = new InFlight({ clock, link, fail, sendMore, onResult: this.#onResult.bind(this) });
    this.#throttle = new Throttle(clock, BURST_MS, sendMore);
    this.#refusals = new Refusals(clock);
  }

  /**
   * The message awaiting a PUBACK, if there is exactly one. If the remote broker disconnects now, this
   * message is suspected of being the cause.
   */
  get alone(): Pick<ActiveJob, "lease" | "lane"> | undefined {
    const isAlone = this.inFlight.sent.length === 1 && this.#probe === null && this.#refused.size === 0;
    return (isAlone && this.inFlight.sent[0]?.item) || undefined;
  }

  /** Whether a resend of the retained messages has started and not finished. */
  get isResending(): boolean {
    return this.#resend !== null;
  }

  /**
   * Starts sending retained messages again to a remote broker that may have lost them. They are sent only
   * while no ordinary message is waiting to be sent.
   */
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

  /**
   * Starts loading the next messages to forward from the message store, as many as fit in the bridge's memory
   * limit.
   */
  look(): void {
    const consumer = this.#parts.consumer();
    if (this.#isStopped || this.#reading !== null || consumer === undefined) return;
    if (this.#bytes > limits.bridgeBytesMax / 2) return;
    if (typeof this.#probe === "object" && this.#probe !== null) return;
    const idle = this.#idle(consumer);
    const probe = this.#probe === "wanted" ? this.#probeAmong(idle) : undefined;
    const batch: ActiveJob[] = [];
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

  /**
   * Returns the messages that the bridge may start to forward now, oldest first. As a side effect, any
   * waiting message that the remote broker has already accepted is marked as delivered.
   */
  #idle({ open }: Consumer): readonly ConsumerJob[] {
    const { acks } = this.#parts;
    const stopped = new Set(this.#refused.keys());
    const idle: ConsumerJob[] = [];
    const hasRefusals = !this.#refusals.isEmpty;
    // List the bridge's queued messages. Leave out those already being sent (`#taken`), since sorting
    // thousands of them would be slow. But keep them if the remote broker has rejected a message
    // (`hasRefusals`). Its retry may be among them, and must be seen so that newer messages on its topic can
    // be held back.
    const jobs = [...open].filter(({ number }) => hasRefusals || !this.#taken.has(number));
    // Go through the messages oldest first, so that a message being retried can hold back newer ones on its
    // topic. Sorting is needed because `open` lists a retried message after the newer ones.
    for (const job of jobs.sort((one, other) => one.number - other.number)) {
      const { number, lane } = job;
      if (stopped.size > 0 && stopped.has(lane)) continue;
      if (acks.has(number)) {
        if (acks.setsAside(number)) stopped.add(lane);
      } else if (!hasRefusals) idle.push(job);
      else if (this.#refusals.hasArrived(job)) acks.add(ackOf(job, "done"));
      else {
        if (this.#refusals.isOvertaken(lane)) stopped.add(lane);
        if (!this.#taken.has(number)) idle.push(job);
      }
    }
    return idle;
  }

  /**
   * Chooses a message with which to test a remote broker that keeps disconnecting on the message `first`. If
   * the broker accepts one of the `later` messages, `first` is at fault. The test message jumps the queue, so
   * one from another topic is preferred, which keeps each topic in order.
   */
  #probeAmong([first, ...later]: readonly ConsumerJob[]): ConsumerJob | undefined {
    const { suspect } = this.#parts;
    if (first === undefined || first.number !== suspect?.job) return undefined;
    const byTopic = new Map(later.toReversed().map((job) => [job.lane, job]));
    byTopic.delete(first.lane);
    const choice = byTopic.size > 0 ? [...byTopic.values()].reverse() : later;
    return choice[suspect.probes % choice.length];
  }

  #endProbe(taken: ActiveJob): void {
    this.#finish(taken, null);
    this.#probe = null;
    this.#parts.parts.clock.soon(() => this.look());
  }

  async #read(batch: readonly ActiveJob[]): Promise<void> {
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
    // Prevent reentrant calls. The connection may reject messages synchronously, which would otherwise cause
    // unbounded recursion.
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

  /**
   * Sends `taken`, the next message in the send queue, to the remote broker. If the rate limit has been
   * reached, the message stays queued. If it should no longer be sent, for example because it has expired, it
   * is only removed from the queue.
   */
  #sendJob(consumer: Consumer, taken: ActiveJob): void {
    const message = this.#toSend(consumer, taken);
    if (message !== null && !this.#throttle.take(this.#parts.rate())) return;
    if (this.#queue.at(-1) === taken) this.#queue.pop();
    taken.message = undefined;
    if (message !== null) this.#send(message, taken);
  }

  #send(message: StoredMessage, taken: ActiveJob | null): void {
    this.#parts.sent.note(message.position);
    this.inFlight.send(this.#linkMessageOf(message), taken);
  }

  /** Resends the next retained message, and returns whether a message was sent. */
  #sendRetained(consumer: Consumer): boolean {
    const message = this.#resend?.peek(consumer);
    if (message === undefined && this.inFlight.sent.length === 0) this.#resend = null;
    if (message === undefined || !this.#throttle.take(this.#parts.rate())) return false;
    this.#resend?.shift();
    this.#send(message, null);
    return true;
  }

  /**
   * Returns the message of `taken` if it should still be forwarded to the remote broker. If not, for example
   * because it has expired, ends its delivery and returns `null`.
   */
  #toSend(consumer: Consumer, taken: ActiveJob): StoredMessage | null {
    const { lease } = taken;
    const verdict = evaluateLease(this.#parts.parts, consumer, lease, taken.message);
    if (verdict === null || "outcome" in verdict) {
      if (taken === this.#probe) this.#endProbe(taken);
      else if (verdict?.outcome === "release") this.#releaseLane(consumer, taken.lane);
      else this.#finish(taken, verdict?.outcome ?? null, verdict?.reason);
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

  /**
   * Returns whether a message should be dropped because it predates this connection and its topic is
   * configured not to queue during outages. A topic's current retained message, or the message that cleared
   * it, is never dropped.
   */
  #isStale({ position, topic, retain, payload }: StoredMessage): boolean {
    const { parts, topics, outageThrough } = this.#parts;
    if (position > outageThrough || !topics.dropsOutgoing(topic.name)) return false;
    if (!retain) return true;
    const present = parts.machine().retainedOf(topic.name, parts.clock.nowMs());
    return present === undefined ? payload.length > 0 : present.position !== position;
  }

  #onResult(taken: ActiveJob | null, refusal: string, isCertain: boolean): void {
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
      this.#finish(taken, this.#parts.isQos0 ? "unconfirmed" : "done");
    } else this.#onRefusal(taken, refusal, isCertain);
  }

  #onRefusal(taken: ActiveJob, reason: string, isCertain: boolean): void {
    const { lease, lane } = taken;
    const consumer = this.#parts.consumer();
    if (isCertain || consumer === undefined || this.#refusals.refused({ number: lease.number, lane })) {
      this.#finish(taken, "dead", reason);
      return;
    }
    // Find out whether the message that the remote broker rejected has failed before. The topic's later
    // messages normally wait, so that they do not overtake it. But after a repeated failure they may be sent
    // anyway, to test whether that broker accepts any messages at all.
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
    this.#parts.acks.add(
      this.#refusals.blame(lane)
        ? { ...ackOf(lease, "retry", reason), afterMs: pauseMs(lease.attempt - 1) }
        : ackOf(lease, "failed", reason),
    );
  }

  /**
   * Removes a topic's unsent messages from the send queue, so that they do not overtake one that the remote
   * broker rejected. They are read from the store again later. `lane` is the topic id.
   */
  #putBack(lane: number): void {
    for (const taken of this.#unsent()) if (taken.lane === lane) this.#finish(taken, null);
    this.#queue = this.#queue.filter((taken) => taken.lane !== lane);
    this.#reading &&= this.#reading.filter((taken) => taken.lane !== lane);
  }

  /**
   * Returns all of a topic's unsent messages to the consumer's queue. If the missing permission came back while
   * some were still leased, they would overtake those that had been returned.
   */
  #releaseLane({ open }: Consumer, lane: number): void {
    const { acks } = this.#parts;
    this.#putBack(lane);
    for (const job of open)
      if (job.lane === lane && !this.#taken.has(job.number) && !acks.has(job.number))
        acks.add(ackOf(job, "release"));
  }

  #unsent(): readonly ActiveJob[] {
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
      // Never forward alarms as retained. The message that clears an alarm is not retained, so the remote
      // broker would keep the raised alarm forever.
      retain: retain && !topic.name.startsWith(ALARMS_PREFIX),
      properties,
      expirySeconds,
    };
  }

  #finish(
    { lease, lane, bytes }: ActiveJob,
    outcome: "done" | "unconfirmed" | "dead" | "release" | "skip" | "lost" | null,
    reason = "",
  ): void {
    this.#taken.delete(lease.number);
    this.#bytes -= bytes;
    if (outcome !== null) this.#parts.acks.add(this.#parts.sent.ackOf(lease, outcome, reason));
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
