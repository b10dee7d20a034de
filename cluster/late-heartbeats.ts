/**
 * Repeats the leader's last heartbeat on a follower, while the next one is late and entries keep arriving. A backlog
 * that fills a slow link can delay a heartbeat by more than an election timeout, and a single append takes longer
 * still. The follower would then respond to nothing, and a leader that needs it for its majority would step down.
 */
import { MSG_HEARTBEAT, type NodeId, type PeerMessage } from "./base/types.ts";

/** A heartbeat is late after this many ticks. A leader skips fewer (heartbeats.ts). */
const LATE_TICKS = 5;
/** The repeats end after this many election timeouts, because entries can still arrive from a leader that is gone. */
const TIMEOUTS_MAX = 3;
/** More bytes than the pings and empty appends of one tick. */
const RECEIVING_BYTES = 1024;

export class LateHeartbeats {
  readonly #ticksMax: number;
  readonly #receivedBytes: (from: NodeId) => number;
  #last: PeerMessage | null = null;
  #ticks = 0;
  #bytes = 0;

  /** `receivedBytes` returns how many bytes of appends have arrived from a peer, including incomplete ones. */
  constructor(electionTicks: number, receivedBytes: (from: NodeId) => number) {
    this.#ticksMax = TIMEOUTS_MAX * electionTicks;
    this.#receivedBytes = receivedBytes;
  }

  received(message: PeerMessage): void {
    if (message.kind !== MSG_HEARTBEAT) return;
    this.#last = message;
    this.#ticks = 0;
  }

  /** Counts a tick, and returns the heartbeat to process again, if any. It confirms no read and commits nothing. */
  tick(): PeerMessage | null {
    this.#ticks += 1;
    if (this.#last === null || this.#ticks > this.#ticksMax) return null;
    const before = this.#bytes;
    this.#bytes = this.#receivedBytes(this.#last.from);
    const isDue = this.#ticks >= LATE_TICKS && this.#bytes - before >= RECEIVING_BYTES;
    return isDue ? { ...this.#last, commit: 0, context: "" } : null;
  }
}
