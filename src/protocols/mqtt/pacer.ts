/**
 * Throttles one connection's publishes to its user's rate limits, by queueing them. The socket is still read,
 * so pings, acknowledgements and the end of the connection are noticed.
 *
 * When the connection ends, the queue is submitted at once, as an overdraft on the user's rate. The messages
 * thus precede the will message and the client's next connection, without delaying either. So that
 * reconnecting does not evade the limit, `Handshake` holds back a user whose overdraft is too large.
 */
import { limits } from "../../base/limits/limits.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import { Pause } from "./connection.js";
import { LEVEL_5 } from "./packets/protocol.js";
import type { DeferredPublish, MqttPublisher, PublishingClient } from "./publisher.js";
import { reportDiscarded } from "./refusal-notices.js";

interface Queued {
  readonly publish: DeferredPublish;
  readonly arrivedMs: number;
  isCharged: boolean;
  /** Whether a PUBREL for this packet's identifier must be handled after it. */
  isReleased: boolean;
}

/** The memory overhead of a queued packet, in addition to its body. */
const OVERHEAD_BYTES = 128;

/** The part of `Client` that the publish rate limiter, `Pacer`, uses. */
export interface PacedClient extends PublishingClient {
  readonly publisher: MqttPublisher;
}

export class Pacer {
  /** Whether the queue has ever been full, so that more publishes may be waiting unread in the socket. */
  hasOverflowed = false;
  readonly #client: PacedClient;
  readonly #clock: Clock;
  /** The longest wait in a full queue for which the socket is paused. */
  readonly #pauseMsMax: number;
  readonly #queue: Queued[] = [];
  /** The queued publishes that can get a negative acknowledgement: those of MQTT 5 at QoS 1 and 2. */
  readonly #rejectable: Queued[] = [];
  /** The newest queued QoS 2 publish with each packet identifier. */
  #qos2: Map<number, Queued> | null = null;
  #bytes = 0;
  /** When a publish at QoS 1 or 2 was last accepted, or the node's backpressure last ended. */
  #progressMs = 0;
  /** Whether the last `drain` left the queue waiting for the cluster. */
  #wasBlocked = false;
  /** Cancels the delay of the first queued publish. It is `null` if that publish is not being delayed. */
  #cancelDelay: Cancel | null = null;
  #cancelDeadline: Cancel | null = null;
  /** Whether the queue is being submitted without delays. */
  #isOverdrawing = false;
  /** Closes the connection. It is set once only the queue keeps the connection open. */
  #close: (() => void) | null = null;

  constructor(client: PacedClient, keepAliveSeconds: number) {
    this.#pauseMsMax =
      keepAliveSeconds === 0
        ? Number.POSITIVE_INFINITY
        : Math.max(limits.pacedPauseMs, 1_000 * keepAliveSeconds);
    this.#client = client;
    this.#clock = client.context.gate.usage.clock;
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
    const { connection, publisher, level } = this.#client;
    const publish = publisher.defer(first, Buffer.from(body), skipped);
    if (publish.qos === 0 && this.#isTooLong) {
      this.#client.access.account.refuse();
      publisher.publishDeferred(publish, true);
      return;
    }
    const queued = { publish, arrivedMs: this.#clock.monotonicMs(), isCharged: false, isReleased: false };
    this.#queue.push(queued);
    if (publish.qos > 0 && level === LEVEL_5) this.#rejectable.push(queued);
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
      if (this.#wasBlocked) this.#progressMs = this.#clock.monotonicMs();
      for (let next = this.#queue[0]; next !== undefined; next = this.#queue[0]) {
        if (this.#isBlocked || this.#cancelDelay !== null) break;
        this.#advance(next);
      }
      this.#wasBlocked = this.#isBlocked;
      if (!this.#wasBlocked) this.#rejectOverdue();
      if (this.isEmpty) this.#close?.();
    });
    if (this.#bytes <= limits.pacedBytesMax && connection.isPausedBy(Pause.Rate))
      this.#client.unpause(Pause.Rate);
  }

  /** Ends the current delay, and continues to submit the queue. */
  resume(): void {
    this.#cancelDelay?.();
    this.#cancelDelay = null;
    this.drain();
  }

  /** Submits the queued publishes without waiting for the rate limit, because the connection is ending. */
  overdraw(): void {
    this.#isOverdrawing = true;
    this.resume();
  }

  /** Calls `close` once the queue has been submitted. Only the first call has an effect. */
  closeAfterQueue(close: () => void): void {
    if (this.isClosing) return;
    this.#close = close;
    this.overdraw();
  }

  /** Submits the whole queue synchronously, despite any backpressure. */
  flush(): void {
    this.#client.connection.attempt(() => {
      for (let next = this.#queue[0]; next !== undefined; next = this.#queue[0]) this.#submitEarly(next);
    });
  }

  /**
   * Submits the queue ahead of a CONNECT with the same client id. A connection that was waiting to close does
   * so now, because the takeover would publish its will message even after a DISCONNECT.
   */
  beforeTakeover(): void {
    this.flush();
    this.#close?.();
  }

  /** Cancels the timers, and reports the publishes that are still queued as lost. */
  stop(): void {
    this.#cancelDelay?.();
    this.#cancelDeadline?.();
    const discarded = this.#queue.splice(0);
    this.#rejectable.length = 0;
    this.#qos2 = null;
    for (const { publish } of discarded) this.#client.connection.release(publish.body);
    if (discarded.length > 0) reportDiscarded(this.#client, discarded.length);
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

  /** Whether the queue has to wait for the cluster, whatever the rate limit allows. */
  get #isBlocked(): boolean {
    const { connection, publisher } = this.#client;
    return publisher.hasFailed || connection.isPausedBy(Pause.Publishes | Pause.Saturated);
  }

  /** Submits or rejects the first queued publish, or charges it and starts its delay. */
  #advance(next: Queued): void {
    const { account } = this.#client.access;
    if (this.#isOverdrawing) this.#submitEarly(next);
    else if (next.isCharged) this.#handle(next, false);
    else if (next === this.#rejectable[0] && !account.mayPublish()) this.#handle(next, true);
    else {
      // Only the first publish is charged, so that a user's connections take turns.
      next.isCharged = true;
      const waitMs = account.publish(1, next.publish.body.length);
      if (waitMs > 0) this.#cancelDelay = this.#clock.after(waitMs, () => this.resume());
    }
  }

  #submitEarly(next: Queued): void {
    const { account } = this.#client.access;
    // Nobody waits for this charge any more. Left in place, such charges would add up without backpressure.
    if (next.isCharged) account.refund(1, next.publish.body.length);
    account.overdraw(1, next.publish.body.length);
    this.#handle(next, false);
  }

  /**
   * Rejects publishes whose client has waited too long for its next acknowledgement. Each accepted publish
   * restarts the wait, so an upload at QoS 1 that is making progress loses nothing.
   */
  #rejectOverdue(): void {
    if (this.#cancelDeadline !== null || this.isClosing) return;
    for (let next = this.#rejectable[0]; next !== undefined; next = this.#rejectable[0]) {
      // `#advance` decides about the first publish in the queue.
      if (next === this.#queue[0]) return;
      const waitedMs = this.#clock.monotonicMs() - Math.max(next.arrivedMs, this.#progressMs);
      if (waitedMs < limits.userWaitMsMax) {
        this.#cancelDeadline = this.#clock.after(limits.userWaitMsMax - waitedMs, () => {
          this.#cancelDeadline = null;
          this.drain();
        });
        return;
      }
      this.#client.access.account.refuse();
      this.#handle(next, true);
    }
  }

  #handle(queued: Queued, isOverRate: boolean): void {
    const { connection, publisher } = this.#client;
    const { publish } = queued;
    if (queued === this.#queue[0]) this.#queue.shift();
    else this.#queue.splice(this.#queue.indexOf(queued), 1);
    if (queued === this.#rejectable[0]) this.#rejectable.shift();
    if (queued === this.#qos2?.get(publish.packetId)) this.#qos2.delete(publish.packetId);
    if (publish.qos > 0 && !isOverRate) this.#progressMs = this.#clock.monotonicMs();
    this.#bytes -= publish.body.length + OVERHEAD_BYTES;
    connection.release(publish.body);
    publisher.publishDeferred(publish, isOverRate);
    if (queued.isReleased) publisher.release(publish.packetId);
  }
}
