/** The timings and limits of the TCP transport. */
import type { Lane } from "./transport.ts";

export interface TransportTimings {
  /** The interval at which connection timeouts are checked. */
  readonly tickMs: number;
  /** The interval between pings on a connection. By default, it is a fifth of `silenceMs`. */
  readonly pingMs: number;
  /**
   * The time without incoming data after which a connection to a peer is closed and redialed. When a network
   * partition heals, redialing is faster than waiting many seconds for TCP to retransmit. The value must
   * cover the longest event loop stall of a busy peer, or healthy connections would be closed.
   */
  readonly silenceMs: number;
  /**
   * The time without incoming data after which this node closes a connection that a peer dialed. It is longer
   * than the dialing side's timeout (`silenceMs`), so that the side that has to reconnect notices the failure
   * first.
   */
  readonly acceptedSilenceMs: number;
  /** The timeout for establishing a TCP connection. */
  readonly connectMs: number;
  /** The time within which a new connection must complete the handshake. */
  readonly handshakeMs: number;
  /**
   * The initial interval between connection attempts. It doubles up to `backoffMaxMs`, and random jitter
   * shortens it by up to half.
   */
  readonly backoffMinMs: number;
  readonly backoffMaxMs: number;
  /**
   * The minimum delay before redialing a peer that rejected this node. It exceeds the initial backoff,
   * because a quick retry would rarely succeed.
   */
  readonly refusedMinMs: number;
  readonly refusedMaxMs: number;
}

export const DEFAULT_TIMINGS: TransportTimings = Object.freeze({
  tickMs: 100,
  pingMs: 200,
  silenceMs: 1_000,
  acceptedSilenceMs: 3_000,
  connectMs: 500,
  handshakeMs: 5_000,
  backoffMinMs: 20,
  backoffMaxMs: 500,
  refusedMinMs: 500,
  refusedMaxMs: 2_000,
});

/**
 * Returns the timeouts for peer connections, which grow in proportion to the Raft election timeout once that
 * exceeds one second.
 *
 * A member may stall for up to the election timeout without counting as down. With shorter connection
 * timeouts, its peers would disconnect it during such a stall, and its clients' sessions would be dropped.
 */
export function timingsFor(electionTimeoutMs: number): Partial<TransportTimings> {
  const { silenceMs, acceptedSilenceMs, connectMs } = DEFAULT_TIMINGS;
  const factor = Math.max(1, electionTimeoutMs / silenceMs);
  return {
    silenceMs: factor * silenceMs,
    acceptedSilenceMs: factor * acceptedSilenceMs,
    connectMs: factor * connectMs,
  };
}

/**
 * The size limit of the send queue for each lane (traffic class).
 *
 * - control: thousands of heartbeats; queuing more would be useless.
 * - entries: several appends of the maximum size, plus forwarded proposals.
 * - bulk: a few snapshot chunks, which the receiver requests individually.
 */
export const LANE_BYTES_MAX: Readonly<Record<Lane, number>> = Object.freeze({
  control: 4 * 1024 * 1024,
  entries: 64 * 1024 * 1024,
  bulk: 32 * 1024 * 1024,
});

/**
 * The maximum number of unauthenticated connections. When it is exceeded, the oldest is closed, so that idle
 * sockets cannot lock out a peer.
 */
export const HANDSHAKES_MAX = 64;
