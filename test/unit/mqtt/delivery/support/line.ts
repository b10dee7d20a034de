/** A simulated network link with limited bandwidth and unlimited buffering, and a client that acknowledges messages. */
import type { Peer } from "./peer.ts";

const STEP_MS = 10;
/** The non-payload bytes of an MQTT 3.1.1 PUBLISH at QoS 1, with a one-letter topic and a two-byte Remaining Length. */
const OVERHEAD_BYTES = 8;

export interface LineOptions {
  readonly bytesPerSecond: number;
  /** The round-trip time. */
  readonly roundTripMs?: number;
  /** How long the client takes to process a message. It processes all its messages concurrently. */
  readonly workMs?: (payload: string) => number;
  /** The client acknowledges only when this many messages are done. */
  readonly atOnce?: number;
}

export class Line {
  readonly #peer: Peer;
  readonly #options: Required<LineOptions>;
  #bytesPerSecond: number;
  #nowMs = 0;
  #credit = 0;
  #working: { readonly id: number; readonly doneMs: number }[] = [];
  /** Messages that the client has acknowledged. */
  done = 0;

  constructor(peer: Peer, options: LineOptions) {
    this.#peer = peer;
    this.#options = { roundTripMs: 50, workMs: () => 0, atOnce: 1, ...options };
    this.#bytesPerSecond = options.bytesPerSecond;
  }

  /** The bytes queued on the link, behind which a response would wait. */
  get waitingBytes(): number {
    return this.#peer.wire.packets.reduce((sum, packet) => sum + bytesOf(packet), 0);
  }

  /** The number of messages that the client is processing. */
  get working(): number {
    return this.#working.length;
  }

  turnInto(bytesPerSecond: number): void {
    this.#bytesPerSecond = bytesPerSecond;
  }

  /** Advances the time, and returns the peak number of queued bytes. */
  run(ms: number): number {
    let most = 0;
    for (const endMs = this.#nowMs + ms; this.#nowMs < endMs;) {
      this.#nowMs += STEP_MS;
      this.#peer.node.replicated.clock.advance(STEP_MS);
      most = Math.max(most, this.waitingBytes);
      this.#carry();
      this.#acknowledge();
    }
    return most;
  }

  #carry(): void {
    const { packets } = this.#peer.wire;
    this.#credit += (this.#bytesPerSecond * STEP_MS) / 1_000;
    for (let [next] = packets; next !== undefined && bytesOf(next) <= this.#credit; [next] = packets) {
      packets.shift();
      if (next.cmd !== "publish") continue;
      this.#credit -= bytesOf(next);
      const workMs = this.#options.workMs(next.payload.toString());
      const doneMs = this.#nowMs + this.#options.roundTripMs + workMs;
      this.#working.push({ id: next.messageId ?? 0, doneMs });
    }
    // An idle link does not accumulate bandwidth.
    if (packets.length === 0) this.#credit = 0;
  }

  #acknowledge(): void {
    const ready = this.#working.filter(({ doneMs }) => doneMs <= this.#nowMs);
    if (ready.length < this.#options.atOnce) return;
    this.#working = this.#working.filter(({ doneMs }) => doneMs > this.#nowMs);
    this.done += ready.length;
    this.#peer.puback(...ready.map(({ id }) => id));
  }
}

function bytesOf(packet: Peer["wire"]["packets"][number]): number {
  return packet.cmd === "publish" ? OVERHEAD_BYTES + packet.payload.length : 0;
}
