/** Sends a bridge's open jobs over one connection, in their order and many at a time. */
import { limits } from "../../limits/limits.js";
import type { Cancel } from "../../runtime/clock.js";
import type { Consumer, Job } from "../../state-machine/consumers/consumer-view.js";
import { type Lease, leaseOf, type StoredMessage } from "../../state-machine/effects.js";
import { judge, readJobs } from "../job-reader.js";
import { ackOf, type ConsumerParts } from "../parts.js";
import type { Answers } from "./answers.js";
import type { Link, LinkEnd, LinkMessage } from "./link.js";
import type { TopicMap } from "./mapping.js";

export interface OutboundParts {
  readonly parts: ConsumerParts;
  readonly consumer: () => Consumer | undefined;
  readonly answers: Answers;
  readonly link: Link;
  readonly topics: TopicMap;
  readonly sendMax: number;
  /** A job before which another one is sent as a probe, and the number of earlier probes. */
  readonly suspect: { readonly job: number; readonly probes: number } | null;
  /** Ends the connection. */
  readonly fail: (end: LinkEnd) => void;
}

interface Taken {
  readonly lease: Lease;
  readonly bytes: number;
  message: StoredMessage | undefined;
}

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
  /** Waiting for their PUBACK, oldest first. */
  readonly #sent = new Set<Taken>();
  /** Begins at 1 and grows with each PUBACK, so that a message on which the other broker hangs up is soon sent alone. */
  #window = 1;
  /** Shows whether the other broker takes any message. It is not finished, and goes again in its turn. */
  #probe: Taken | "wanted" | null;
  #cancelWatch: Cancel | null = null;
  #isReading = false;
  #isSending = false;
  #isStopped = false;

  constructor(parts: OutboundParts) {
    this.#parts = parts;
    this.#probe = parts.suspect === null ? null : "wanted";
  }

  /** The job that waits for its PUBACK, if it is the only one. */
  get alone(): Lease | undefined {
    return this.#sent.size === 1 && this.#probe === null ? this.#oldest()?.lease : undefined;
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelWatch?.();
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
    for (const job of probe === undefined ? idle : [probe]) {
      if (this.#bytes >= limits.bridgeBytesMax) break;
      this.#taken.add(job.number);
      this.#bytes += job.bytes;
      batch.push({ lease: leaseOf(job), bytes: job.bytes, message: undefined });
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

  async #read(batch: readonly Taken[]): Promise<void> {
    this.#isReading = true;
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
    this.#queue = this.#queue.slice(this.#next).concat(batch);
    this.#next = 0;
    this.#sendQueued();
    this.look();
  }

  #sendQueued(): void {
    const consumer = this.#parts.consumer();
    // A link may refuse a message at once, and the next one would then be sent from deeper and deeper calls.
    if (this.#isSending || consumer === undefined) return;
    this.#isSending = true;
    while (!this.#isStopped && this.#sent.size < this.#window) {
      const taken = this.#queue[this.#next];
      if (taken === undefined) break;
      this.#next += 1;
      this.#send(consumer, taken);
    }
    this.#isSending = false;
    if (this.#cancelWatch === null) this.#watch(consumer.settings.ackWaitMs);
  }

  #send(consumer: Consumer, taken: Taken): void {
    const { parts, link, sendMax } = this.#parts;
    const verdict = judge(parts, consumer, taken.lease, taken.message);
    taken.message = undefined;
    if (verdict === null || typeof verdict === "string") {
      if (taken === this.#probe) this.#endProbe(taken);
      else this.#finish(taken, verdict);
      return;
    }
    this.#sent.add(taken);
    link.send(this.#crossing(verdict.message), (refusal) => {
      this.#sent.delete(taken);
      if (refusal === "") this.delivered += 1;
      if (taken === this.#probe) {
        this.#endProbe(taken);
        return;
      }
      this.#finish(taken, refusal === "" ? "done" : "dead", refusal);
      if (this.#window < sendMax) this.#window += 1;
      this.#sendQueued();
    });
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

  #oldest(): Taken | undefined {
    return this.#sent.values().next().value;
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
