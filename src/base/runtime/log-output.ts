/**
 * Writes log lines without ever waiting for their reader. A line is written at once if the reader has space, so that
 * it survives a crash. Otherwise it waits in a bounded buffer, from which the oldest lines are dropped and counted.
 */
import { constants, fstatSync, openSync, writeSync } from "node:fs";
import { type Clock, systemClock } from "./clock.ts";

export const BUFFER_BYTES_MAX = 1024 * 1024;
const RETRY_MS = 20;
/** How long an exit waits for a reader that takes nothing. After the same time, a slow one gets only the last lines. */
const EXIT_WAIT_MS = 1_000;
const LAST_BYTES = 16 * 1024;

export interface LogOutputOptions {
  /** Writes some of the bytes without blocking, and returns how many. It throws like `writeSync`. */
  readonly write: (bytes: Uint8Array) => number;
  readonly clock: Pick<Clock, "monotonicMs">;
  /** Calls `task` after a delay, without keeping the process alive. */
  readonly later: (delayMs: number, task: () => void) => void;
  /** Blocks the thread. It is used only when the process exits. */
  readonly sleep: (delayMs: number) => void;
}

export interface LogCondition {
  /** For how long lines have been waiting without the reader taking any. */
  readonly unreadMs: number;
  readonly droppedLines: number;
}

export class LogOutput {
  /** Returns the line that tells a reader about a gap. */
  noticeOf: (droppedLines: number) => string = (count) => `${count} lines were dropped\n`;
  readonly #options: LogOutputOptions;
  /** The rest of the line that is being written. It is never dropped, so that no line is cut. */
  #current: Buffer | null = null;
  /** The waiting lines, oldest first. */
  readonly #lines: Buffer[] = [];
  #bytes = 0;
  #droppedLines = 0;
  #reportedLines = 0;
  #progressMs = 0;
  #isRetryDue = false;

  constructor(options: LogOutputOptions) {
    this.#options = options;
  }

  get condition(): LogCondition {
    const unreadMs = this.#current === null ? 0 : this.#options.clock.monotonicMs() - this.#progressMs;
    return { unreadMs, droppedLines: this.#droppedLines };
  }

  write(text: string | Uint8Array): void {
    const line = Buffer.from(text);
    if (this.#current === null) this.#progressMs = this.#options.clock.monotonicMs();
    this.#dropOldest(BUFFER_BYTES_MAX - line.length);
    this.#lines.push(line);
    this.#bytes += line.length;
    this.#drain();
  }

  /** Blocks until the waiting lines are written, or until it is clear that nobody reads them. */
  flushBeforeExit(): void {
    const { clock, sleep } = this.#options;
    const begunMs = clock.monotonicMs();
    for (this.#drain(); this.#current !== null; this.#drain()) {
      const nowMs = clock.monotonicMs();
      if (nowMs + RETRY_MS > Math.max(begunMs, this.#progressMs) + EXIT_WAIT_MS) break;
      if (nowMs - begunMs >= EXIT_WAIT_MS) this.#dropOldest(LAST_BYTES);
      sleep(RETRY_MS);
    }
    // A forced exit calls this twice, and must not wait again.
    this.#dropOldest(0);
    this.#current = null;
    this.#reportedLines = this.#droppedLines;
  }

  #dropOldest(keptBytesMax: number): void {
    while (this.#bytes > keptBytesMax && this.#takeOldest() !== null) this.#droppedLines += 1;
  }

  #takeOldest(): Buffer | null {
    const line = this.#lines.shift() ?? null;
    this.#bytes -= line?.length ?? 0;
    return line;
  }

  #drain(): void {
    for (this.#current ??= this.#next(); this.#current !== null; this.#current ??= this.#next()) {
      const written = this.#tryWrite(this.#current);
      if (written === 0) {
        this.#retryLater();
        return;
      }
      this.#progressMs = this.#options.clock.monotonicMs();
      this.#current = written < this.#current.length ? this.#current.subarray(written) : null;
    }
  }

  #next(): Buffer | null {
    const gap = this.#droppedLines - this.#reportedLines;
    this.#reportedLines = this.#droppedLines;
    if (gap > 0) return Buffer.from(this.noticeOf(gap));
    return this.#takeOldest();
  }

  /** Returns the number of bytes that are done with. A full pipe and a full disk may recover, but a closed reader not. */
  #tryWrite(bytes: Buffer): number {
    try {
      return this.#options.write(bytes);
    } catch (error) {
      const { code = "" } = error as NodeJS.ErrnoException;
      return ["EAGAIN", "EINTR", "EBUSY", "ENOSPC", "EDQUOT"].includes(code) ? 0 : bytes.length;
    }
  }

  #retryLater(): void {
    if (this.#isRetryDue) return;
    this.#isRetryDue = true;
    this.#options.later(RETRY_MS, () => {
      this.#isRetryDue = false;
      this.#drain();
    });
  }
}

const outputs = new Map<1 | 2, LogOutput>();

/** Returns the process's only `LogOutput` for standard output (1) or standard error (2). */
export function logOutputOf(stream: 1 | 2): LogOutput {
  const known = outputs.get(stream);
  if (known !== undefined) return known;
  const descriptor = nonBlocking(stream);
  const output = new LogOutput({
    write: (bytes) => writeSync(descriptor, bytes),
    clock: systemClock,
    later: (delayMs, task) => void setTimeout(task, delayMs).unref(),
    sleep: (delayMs) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, delayMs),
  });
  if (outputs.size === 0) process.on("exit", flushLogs);
  outputs.set(stream, output);
  return output;
}

export function flushLogs(): void {
  for (const output of outputs.values()) output.flushBeforeExit();
}

/**
 * Returns a descriptor for a standard stream on which a write does not wait for a reader. A pipe or terminal is opened
 * anew, because the processes that share the inherited descriptor may make it blocking at any time.
 */
function nonBlocking(stream: 1 | 2): number {
  try {
    const stats = fstatSync(stream);
    if (stats.isFIFO() || stats.isCharacterDevice())
      return openSync(
        `/proc/self/fd/${stream}`,
        constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY,
      );
  } catch {
    // The system has no /proc, or the pipe belongs to another user.
  }
  // Node makes a socket or a pipe non-blocking when it creates the stream object.
  return (stream === 1 ? process.stdout : process.stderr).fd;
}
