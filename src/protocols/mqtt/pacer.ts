/**
 * Throttles one connection's publishes to its user's rate limits, by queueing them. The rules are:
 *
 * 1. Publishes are delayed in order. The socket is still read, so pings, acknowledgements and the end of the
 *    connection are noticed.
 * 2. A publish is rejected only at the head of the queue, and only if other connections make it wait too long.
 * 3. When the connection ends, the queue is submitted without delays, as an overdraft on the user's rate. The
 *    messages thus precede the will message and the client's next connection. If that connection is to another
 *    process, its publishes wait for them (handover.ts).
 * 4. What does not fit into the overdraft is dropped and reported, so that reconnecting does not evade the limit.
 */
import { limits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import { Pause } from "./connection.ts";
import { Handover } from "./handover.ts";
import { Overflow } from "./overflow.ts";
import { LEVEL_5, qosBits } from "./packets/protocol.ts";
import type { DeferredPublish, Handling, MqttPublisher, PublishingClient } from "./publisher.ts";
import { reportDiscarded } from "./refusal-notices.ts";

interface Queued {
  readonly publish: DeferredPublish;
  /** Whether a PUBREL for this packet's identifier must be handled after it. */
  isReleased: boolean;
}

/** The memory overhead of a queued packet, in addition to its body. */
const OVERHEAD_BYTES = 128;

/** The part of `Client` that the publish rate limiter, `Pacer`, uses. */
export interface PacedClient extends PublishingClient {
  readonly publisher: MqttPublisher;
  mayWrite(bytes: number): boolean;
}

export class Pacer {
  /** Whether the queue has ever been full, so that more publishes may be waiting unread in the socket. */
  hasOverflowed = false;
  readonly overflow: Overflow;
  readonly #client: PacedClient;
  readonly #clock: Clock;
  readonly #handover: Handover;
  /** The longest wait in a full queue for which the socket is paused. */
  readonly #pauseMsMax: number;
  readonly #queue: Queued[] = [];
  /** The newest queued QoS 2 publish with each packet identifier. */
  #qos2: Map<number, Queued> | null = null;
  #bytes = 0;
  /** Cancels the delay of the first queued publish, which has been charged. It is `null` if there is no delay. */
  #cancelDelay: Cancel | null = null;
  /** The monotonic time until which this connection's last publish delays its next one. */
  #ownDelayEndsMs = 0;
  /** Whether the queue is submitted without delays, because the connection or the node is ending. */
  #isUnthrottled = false;
  /** Closes the connection. It is set once only the queue keeps the connection open. */
  #close: (() => void) | null = null;

  constructor(client: PacedClient, keepAliveSeconds: number) {
    this.#pauseMsMax =
      keepAliveSeconds === 0
        ? Number.POSITIVE_INFINITY
        : Math.max(limits.pacedPauseMs, 1_000 * keepAliveSeconds);
    this.#client = client;
    this.overflow = new Overflow(client);
    this.#clock = client.context.gate.usage.clock;
    this.#handover = new Handover(client, this.#clock, () => this.drain());
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  get isClosing(): boolean {
    return this.#close !== null;
  }

  /**
   * Handles a PUBLISH now if the rate limit allows, and otherwise queues a copy. `first` is the packet's
   * first byte, and `skipped` counts the bytes discarded from an oversized packet. Throws `PacketRefused`.
   */
  take(first: number, body: Buffer, skipped: number): void {
    const { connection, publisher } = this.#client;
    if (qosBits(first) === 0 && this.#isTooLong) {
      // The packet is still validated, and may define a topic alias.
      publisher.defer(first, body, skipped);
      this.overflow.drop();
      return;
    }
    const publish = publisher.defer(first, Buffer.from(body), skipped);
    if (!this.isEmpty && this.#client.access.account.isOverdraftUsedUp) this.overflow.noteFlood();
    const queued = { publish, isReleased: false };
    this.#queue.push(queued);
    if (publish.qos === 2) this.#qos2 = (this.#qos2 ?? new Map()).set(publish.packetId, queued);
    this.#bytes += body.length + OVERHEAD_BYTES;
    connection.retain(publish.body);
    this.drain();
    if (this.#bytes <= limits.pacedBytesMax) return;
    // Publishes at QoS 1 and 2 cannot be dropped, so they get some more space before reading stops.
    if (this.#isTooLong && (publish.qos === 0 || this.#bytes <= 2 * limits.pacedBytesMax)) return;
    this.hasOverflowed = true;
    connection.pause(Pause.Rate);
  }

  /**
   * Postpones a PUBREL if a retransmission of its PUBLISH is still queued, and returns whether it did. After
   * the PUBREL, the retransmission would be stored as a new message.
   */
  postponeRelease(packetId: number): boolean {
    const queued = this.#qos2?.get(packetId);
    if (queued !== undefined) queued.isReleased = true;
    return queued !== undefined;
  }

  /** Submits as many publishes as the rate limit and the node's backpressure allow. */
  drain(): void {
    const { connection } = this.#client;
    connection.attempt(() => {
      while (!this.isEmpty && this.#cancelDelay === null && !this.#isBlocked())
        if (this.#isUnthrottled) this.#submitFirst(this.isClosing ? "submit_last" : "submit");
        else this.#chargeFirst();
      if (this.isEmpty) this.#close?.();
    });
    if (this.#bytes <= limits.pacedBytesMax && connection.isPausedBy(Pause.Rate))
      this.#client.unpause(Pause.Rate);
  }

  /** Ends the current delay, and continues to submit the queue. */
  resume(): void {
    if (this.#stopDelay()) this.#client.connection.attempt(() => this.#submitFirst("submit"));
    this.drain();
  }

  /** Submits the queue without delays, and then calls `close`. Only the first call has an effect. */
  closeAfterQueue(close: () => void): void {
    if (this.isClosing) return;
    this.#overdraw();
    this.#isUnthrottled = true;
    this.#close = close;
    this.drain();
  }

  /** Submits the whole queue without delays, because the node is stopping. The client has not evaded anything. */
  beforeStop(): void {
    this.#stopDelay();
    this.#isUnthrottled = true;
    this.drain();
  }

  /** Submits the queue synchronously, despite any backpressure, because the connection is being closed. */
  flush(): void {
    this.#handover.cancel();
    this.#overdraw();
    this.#client.connection.attempt(() => {
      while (!this.isEmpty) this.#submitFirst("submit_last");
    });
    this.#discardFrom(0);
  }

  /**
   * Submits the queue ahead of a CONNECT with the same client id. A connection that was waiting to close does
   * so now, because the takeover would publish its will message even after a DISCONNECT.
   */
  beforeTakeover(): void {
    this.flush();
    this.#close?.();
  }

  /**
   * Whether the queue is full, and takes too long for backpressure. The client's pings and DISCONNECT would go
   * unread, so it would reconnect, lose the unread publishes, and have its will message published.
   */
  get #isTooLong(): boolean {
    if (this.#bytes <= limits.pacedBytesMax) return false;
    const { length } = this.#queue;
    return (
      this.#client.access.account.costMs(length, this.#bytes - length * OVERHEAD_BYTES) > this.#pauseMsMax
    );
  }

  /** Whether the queue has to wait for the cluster, whatever the rate limit allows. If not, it takes a turn. */
  #isBlocked(): boolean {
    const { connection, publisher } = this.#client;
    return (
      publisher.hasFailed ||
      this.#handover.isWaiting ||
      connection.isPausedBy(Pause.Publishes) ||
      !this.#client.mayWrite((this.#queue[0] as Queued).publish.body.length)
    );
  }

  /** Submits, delays or rejects the first publish. Only that one is charged, so that a user's connections take turns. */
  #chargeFirst(): void {
    const { access, level } = this.#client;
    const { account } = access;
    const { qos, body } = (this.#queue[0] as Queued).publish;
    const nowMs = this.#clock.monotonicMs();
    // Only MQTT 5 has negative acknowledgements, so other publishes wait however long it takes.
    if (level === LEVEL_5 && qos > 0 && !account.mayPublish(Math.max(0, this.#ownDelayEndsMs - nowMs))) {
      this.#submitFirst("reject");
      return;
    }
    const waitMs = account.publish(1, body.length);
    this.#ownDelayEndsMs = nowMs + account.waitMs;
    if (waitMs > 0) this.#cancelDelay = this.#clock.after(waitMs, () => this.resume());
    else this.#submitFirst("submit");
  }

  /** Cancels the delay of the first publish, and returns whether there was one. */
  #stopDelay(): boolean {
    const cancel = this.#cancelDelay;
    this.#cancelDelay = null;
    cancel?.();
    return cancel !== null;
  }

  /** Charges the queue to the user's overdraft, and drops the publishes at its end that do not fit. */
  #overdraw(): void {
    if (this.isEmpty || this.#isUnthrottled) return;
    const { account } = this.#client.access;
    const sizes = this.#queue.map(({ publish }) => publish.body.length);
    // Nobody waits for this charge any more. Left in place, such charges would add up without backpressure.
    if (this.#stopDelay()) account.refund(1, sizes[0] ?? 0);
    this.#discardFrom(account.overdraw(this.#client.id, sizes));
  }

  #submitFirst(handling: Handling): void {
    const { publisher } = this.#client;
    const queued = this.#queue.shift() as Queued;
    this.#release(queued);
    publisher.publishDeferred(queued.publish, handling);
    if (queued.isReleased) publisher.release(queued.publish.packetId);
  }

  #discardFrom(start: number): void {
    const discarded = this.#queue.splice(start);
    for (const queued of discarded) this.#release(queued);
    if (discarded.length > 0) reportDiscarded(this.#client, discarded.length);
  }

  #release(queued: Queued): void {
    const { packetId, body } = queued.publish;
    if (queued === this.#qos2?.get(packetId)) this.#qos2.delete(packetId);
    this.#bytes -= body.length + OVERHEAD_BYTES;
    this.#client.connection.release(body);
  }
}
