/**
 * `jangada pub` with a message or record on each line, published in order, one request at a time. After an
 * interruption the user is told how many lines are done and how to resume.
 */
import { constants } from "node:os";
import { limits } from "../limits.js";
import { ClientFailure } from "./base/failure.js";
import { type Input, inputOf, lineBatches } from "./base/input.js";
import { note } from "./base/output.js";
import { ProgressLine } from "./progress.js";
import { field, type Publisher } from "./publisher.js";
import { type Post, postOf, type Unpublishable } from "./records.js";
import type { Fields } from "./remote/http.js";
import { isUtf8Text, plainLines } from "./saved-lines.js";

/** How the input's lines are interpreted. */
export interface LineKind {
  readonly flag: string;
  /** Lines per request. */
  readonly linesMax: number;
  readonly postOf: (lines: Uint8Array) => Post | Unpublishable;
  /** The output for one answer. */
  readonly output: (answer: Fields) => string;
}

/** A quarter of a node's limit, so that memory and answers stay small. */
const BATCH_LINES_MAX = limits.batchMessagesMax / 4;
const BATCH_BYTES_MAX = limits.payloadBytesMax;
/** A pipe that pauses gets its lines published after so long. */
const BATCH_IDLE_MS = 20;

/** Exit codes of shells begin here for processes that a signal has ended. */
const SIGNALLED = 128;
/** A second signal ends the process at once. */
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** Every line is a payload. */
export const PAYLOADS: LineKind = {
  flag: "ndjson",
  linesMax: BATCH_LINES_MAX,
  postOf: (body) => ({ body, headers: { "content-type": "application/x-ndjson" } }),
  output: (answer) => `${field(answer, "count")} ${field(answer, "firstId")} ${field(answer, "lastId")}`,
};

/** Every line is a record from `jangada topics export`. */
export const RECORDS: LineKind = {
  flag: "records",
  linesMax: 1,
  postOf,
  output: (answer) => field(answer, "id"),
};

export interface LinesRequest {
  /** The lines are in this file, else on standard input. */
  readonly file?: string;
  /** So many lines at the beginning are done already. Blank ones do not count. */
  readonly skip?: number;
  /** A request's Idempotency-Key is this key plus the number of its first line. */
  readonly key: string;
  /** The user gave the key, so an earlier run may have used it. */
  readonly isAgain: boolean;
  /** Whole answers are printed. */
  readonly json?: boolean;
}

/**
 * Publishes all lines. Files, and pipes with a key of the user's, are cut by count and bytes alone, so that the same input under the same key
 * makes the same requests. Throws `ClientFailure`, at the end too when records were left out.
 */
export async function publishLines(
  publisher: Publisher,
  kind: LineKind,
  { file, skip = 0, key, isAgain, json = false }: LinesRequest,
): Promise<void> {
  const input = inputOf(file);
  const plain = plainLines(input);
  const batches = lineBatches(plain.bytes, {
    linesMax: kind.linesMax,
    bytesMax: BATCH_BYTES_MAX,
    lineBytesMax: limits.batchBytesMax,
    idleMs: !isAgain && input.length === null ? BATCH_IDLE_MS : null,
    linesSkipped: skip,
  });
  const done: Done = { lines: skip, published: 0, inputBytes: 0 };
  const progress = progressOf(done, plain);
  const stop = (signal: NodeJS.Signals): void => {
    progress.end();
    note(`stopped: ${resumeAdvice(done.lines, key)}`);
    process.kill(process.pid, signal);
    // The first process of a container is not ended by a signal that it does not handle.
    process.exit(SIGNALLED + constants.signals[signal]);
  };
  for (const signal of SIGNALS) process.once(signal, stop);
  let underWay = 0;
  let isText = true;
  try {
    for await (const { body, lines, inputBytes } of batches) {
      underWay = lines;
      const post = kind.postOf(body);
      if (isText && !isUtf8Text(body)) {
        isText = false;
        note("the input is not UTF-8 text and is published byte for byte; if it is text, save it as UTF-8");
      }
      if ("unfit" in post) {
        note(`line ${done.lines + 1} is left out, HTTP cannot publish it: ${post.unfit}`);
      } else {
        const answer = await publisher.post(post, `${key}-${done.lines + 1}`);
        done.published += lines;
        await progress.printAbove(`${json ? JSON.stringify(answer) : kind.output(answer)}\n`);
      }
      underWay = 0;
      done.lines += lines;
      done.inputBytes += inputBytes;
    }
  } catch (failure) {
    if (!(failure instanceof ClientFailure) || (done.lines === skip && !failure.mayBeDone)) throw failure;
    const isRefused = underWay === 1 && !failure.mayBeDone && !failure.retryable;
    const refused = isRefused
      ? `; line ${done.lines + 1} is what was refused, --skip ${done.lines + 1} leaves it out`
      : "";
    throw new ClientFailure(failure.code, `${failure.message}; ${resumeAdvice(done.lines, key)}${refused}`);
  } finally {
    progress.end();
    for (const signal of SIGNALS) process.off(signal, stop);
  }
  const leftOut = done.lines - skip - done.published;
  if (leftOut > 0) throw new ClientFailure("input_failed", `${leftOut} of the lines could not be published`);
}

interface Done {
  /** Input lines, including skipped ones. */
  lines: number;
  published: number;
  inputBytes: number;
}

function progressOf(done: Readonly<Done>, input: Input): ProgressLine {
  return new ProgressLine(() => ({
    published: done.published,
    share: input.length ? Math.min(done.inputBytes / input.length, 1) : null,
  }));
}

/** Tells the user how to resume: repeating the whole command could publish lines twice. */
export function resumeAdvice(lines: number, key: string): string {
  return lines === 0
    ? `the same command with --key ${key} publishes nothing twice`
    : `${lines} lines are done; the same command with --skip ${lines} --key ${key} publishes nothing twice`;
}
