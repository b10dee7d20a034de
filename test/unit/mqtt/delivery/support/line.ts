/** The way to one client, at so many bytes a second by the clock in hand, with all the room of a router in between; and a client that acknowledges. */
import type { Peer } from "./peer.js";

const STEP_MS = 10;
/** What a PUBLISH at QoS 1 has beside payload and the name of a topic of one letter, in 3.1.1 and with a length of two bytes. */
const OVERHEAD_BYTES = 8;

export interface LineOptions {
  readonly bytesPerSecond: number;
  /** There and back. */
  readonly roundTripMs?: number;
  /** How long the client works at a message, at all that it has at the same time. */
  readonly workMs?: (payload: string) => number;
  /** It acknowledges when it has so many. */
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

  /** What an answer would wait behind now. */
  get waitingBytes(): number {
    return this.#peer.wire.packets.reduce((sum, packet) => sum + bytesOf(packet), 0);
  }

  /** Messages that the client has and works at. */
  get working(): number {
    return this.#working.length;
  }

  turnInto(bytesPerSecond: number): void {
    this.#bytesPerSecond = bytesPerSecond;
  }

  /** Lets time pass; gives the most that waited at any moment. */
  run(ms: number): number {
    let most = 0;
    for (const endMs = this.#nowMs + ms; this.#nowMs < endMs; ) {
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
    // An idle line saves nothing up.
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
