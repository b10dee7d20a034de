/**
 * Finds out whether the bytes written to a connection have reached its peer.
 *
 * Backpressure begins only once the kernel's send buffer is full, and that buffer can hold a minute of data
 * for a slow link. Node can neither shrink it nor set `TCP_NOTSENT_LOWAT`. Latest-value delivery therefore
 * asks a probe before it sends more.
 */
import type { Http2Session } from "node:http2";
import type { Socket } from "node:net";
import { type Ends, readQueuedBytes } from "./tcp-table.ts";

/** This many bytes may be in transit without a check, so that a quiet connection costs nothing. */
const UNCHECKED_BYTES_MAX = 8 * 1024;
const SAMPLE_PAUSE_MS_MIN = 100;
/**
 * The pause between two reads of the TCP table is a multiple of the time that a read takes. It has a maximum,
 * because on a busy node most of that time is spent waiting for the event loop.
 */
const SAMPLE_PAUSE_FACTOR = 20;
const SAMPLE_PAUSE_MS_MAX = 500;
/**
 * A fast link may have this many unchecked bytes, or a multiple of those that last arrived. This bounds the
 * backlog if the link turns out to be slow and the samples are late.
 */
const WINDOW_BYTES_MIN = 64 * 1024;
const WINDOW_FACTOR = 3;
/** The number of consecutive samples without a backlog after which a link no longer counts as slow. */
const RECOVERY_SAMPLES = 3;

/** Watches one connection. It needs no cleanup. */
export interface LinkProbe {
  /** Records that `bytes` were written to the connection. */
  wrote(bytes: number): void;
  /** Returns false while the recorded bytes are known to be delayed. The caller polls it. */
  isDrained(): boolean;
}

export type ProbedSocket = Ends & Pick<Socket, "bytesWritten" | "writableLength" | "destroyed">;

/** Reads the kernel's TCP table for all probes of the process, while any of them has bytes in transit. */
class TcpSampler {
  readonly #probes = new Set<TcpProbe>();
  #isScheduled = false;
  #pauseMs = SAMPLE_PAUSE_MS_MIN;

  watch(probe: TcpProbe): void {
    this.#probes.add(probe);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#probes.size === 0) return;
    this.#isScheduled = true;
    setTimeout(() => void this.#sample(), this.#pauseMs).unref();
  }

  async #sample(): Promise<void> {
    const startMs = performance.now();
    const probes = [...this.#probes];
    const queuedBytesOf = await readQueuedBytes();
    for (const probe of probes) if (probe.sampled(queuedBytesOf)) this.#probes.delete(probe);
    const pauseMs = (performance.now() - startMs) * SAMPLE_PAUSE_FACTOR;
    this.#pauseMs = Math.max(SAMPLE_PAUSE_MS_MIN, Math.min(pauseMs, SAMPLE_PAUSE_MS_MAX));
    this.#isScheduled = false;
    this.#schedule();
  }
}

const SAMPLER = new TcpSampler();

/**
 * Probes a TCP or TLS socket on Linux. On other systems, the socket always counts as drained.
 *
 * A link is assumed to be fast, so that it rarely waits for a sample. It counts as slow once the same bytes
 * are in transit in two samples, and each write must then arrive before the next.
 */
export class TcpProbe implements LinkProbe {
  readonly #socket: ProbedSocket;
  #uncheckedBytes = 0;
  #hasNewBytes = false;
  /**
   * The socket's byte count at the first sample after the last recorded write. Later bytes belong to other
   * traffic on the connection, which may never pause.
   */
  #awaitedBytes = 0;
  #samplesUntilFast = 0;
  #windowBytes = WINDOW_BYTES_MIN;

  constructor(socket: ProbedSocket) {
    this.#socket = socket;
  }

  wrote(bytes: number): void {
    if (process.platform !== "linux") return;
    this.#uncheckedBytes += bytes;
    this.#hasNewBytes = true;
    if (this.#uncheckedBytes > UNCHECKED_BYTES_MAX) SAMPLER.watch(this);
  }

  isDrained(): boolean {
    return this.#uncheckedBytes <= (this.#samplesUntilFast === 0 ? this.#windowBytes : UNCHECKED_BYTES_MAX);
  }

  /** Evaluates a sample of the TCP table. Returns true if no further sample is needed. */
  sampled(queuedBytesOf: (ends: Ends) => number): boolean {
    const socket = this.#socket;
    if (!socket.destroyed) {
      const receivedBytes = socket.bytesWritten - socket.writableLength - queuedBytesOf(socket);
      const isInTransit = (): boolean => this.#awaitedBytes - receivedBytes > UNCHECKED_BYTES_MAX;
      if (isInTransit()) this.#samplesUntilFast = RECOVERY_SAMPLES;
      if (this.#hasNewBytes) this.#awaitedBytes = socket.bytesWritten;
      this.#hasNewBytes = false;
      if (isInTransit()) return false;
    }
    this.#windowBytes = Math.max(WINDOW_BYTES_MIN, WINDOW_FACTOR * this.#uncheckedBytes);
    this.#uncheckedBytes = 0;
    this.#samplesUntilFast = Math.max(0, this.#samplesUntilFast - 1);
    return true;
  }
}

type ProbedSession = Pick<Http2Session, "ping" | "destroyed">;

/** The unacknowledged PING of each connection. Its streams share one, because Node allows only ten. */
const PINGS = new WeakMap<ProbedSession, Promise<void>>();

/** Resolves when the peer has acknowledged a PING that was sent after this call, or the PING has failed. */
async function roundTrip(session: ProbedSession): Promise<void> {
  // A PING overtakes data that Node has not yet passed to the socket, so let the pending writes go first.
  await new Promise((resolve) => setImmediate(resolve));
  await PINGS.get(session);
  if (session.destroyed) return;
  if (!PINGS.has(session)) {
    const acknowledged = new Promise<void>((resolve) => session.ping(() => resolve()));
    PINGS.set(
      session,
      acknowledged.finally(() => PINGS.delete(session)),
    );
  }
  await PINGS.get(session);
}

/** Probes an HTTP/2 connection with PING frames, which works on every system and through TCP proxies. */
export class Http2Probe implements LinkProbe {
  readonly #session: ProbedSession;
  #uncheckedBytes = 0;
  #isWaiting = false;

  constructor(session: ProbedSession) {
    this.#session = session;
  }

  wrote(bytes: number): void {
    this.#uncheckedBytes += bytes;
    if (this.#isWaiting || this.#uncheckedBytes <= UNCHECKED_BYTES_MAX) return;
    this.#uncheckedBytes = 0;
    this.#isWaiting = true;
    const settled = (): void => {
      this.#isWaiting = false;
      this.wrote(0);
    };
    roundTrip(this.#session).then(settled, settled);
  }

  isDrained(): boolean {
    return !this.#isWaiting;
  }
}
