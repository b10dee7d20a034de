/**
 * `jangada pub` with a message or record on each line, published in order, one request at a time. After an
 * interruption the user is told how many lines are done and how to resume.
 */

import { constants } from "node:os";
import { JangadaError } from "../../../clients/js/src/errors.js";
import { shaped } from "../../../clients/js/src/shape.js";
import type * as Wire from "../../../clients/js/src/wire.js";
import { limits } from "../../base/limits/limits.js";
import { ClientFailure } from "../base/failure.js";
import { type Input, inputOf, type LineBatch, lineBatches } from "../base/input.js";
import { note } from "../base/output.js";
import { ProgressLine } from "../base/progress.js";
import { isWorthRetrying } from "../remote/http-failure.js";
import { RECORDS_MAX, RecordRequests } from "./pub-records.js";
import { eventIdIn, type Publisher, type Step } from "./publisher.js";
import { isUtf8Text, plainLines } from "./saved-lines.js";

/** How the input's lines are interpreted. */
export interface LineKind {
  readonly flag: string;
  /** Lines per request. */
  readonly linesMax: number;
  /** `nextKey` gives the key of the first line that no step has covered. */
  readonly publish: (
    publisher: Publisher,
    batches: AsyncIterable<LineBatch>,
    nextKey: () => string,
  ) => AsyncIterable<Step>;
  /** The output for one answer. */
  readonly output: (answer: object) => string;
}

/** A fraction of a node's limits, so that memory and answers stay small. */
const BATCH_LINES_MAX = limits.batchMessagesMax / 4;
const BATCH_BYTES_MAX = limits.batchBytesMax / 8;
/** A pipe that pauses gets its lines published after so long. */
const BATCH_IDLE_MS = 20;

/** Exit codes of shells begin here for processes that a signal has ended. */
const SIGNALLED = 128;
/** A second signal ends the process at once. */
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

const NOT_RETAINED =
  'records were published without their retain flag: for the retained message, publish the last one with "retain":true again with --retain';

/** Every line is a payload. */
export const PAYLOADS: LineKind = {
  flag: "ndjson",
  linesMax: BATCH_LINES_MAX,
  async *publish(publisher, batches, nextKey) {
    const headers = { "content-type": "application/x-ndjson" };
    let isText = true;
    for await (const { body, lines } of batches) {
      if (isText && !isUtf8Text(body)) {
        isText = false;
        note("the input is not UTF-8 text and is published byte for byte; if it is text, save it as UTF-8");
      }
      yield { lines, answers: [await publisher.post({ body, headers }, nextKey())] };
    }
  },
  output(answer) {
    const batch = shaped<Wire.PublishedBatch>(answer, {
      count: "number",
      firstId: "string",
      lastId: "string",
    });
    return `${batch.count} ${batch.firstId} ${batch.lastId}`;
  },
};

/** Every line is a record from `jangada topics export`. */
export const RECORDS: LineKind = {
  flag: "records",
  linesMax: RECORDS_MAX,
  publish: (publisher, batches, nextKey) => new RecordRequests(publisher, nextKey).publish(batches),
  output: eventIdIn,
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
  readonly retain?: boolean;
}

/**
 * Publishes all lines. Files, and pipes with a key of the user's, are cut by count and bytes alone, so that the same input under the same key
 * makes the same requests; records need no such rule (pub-records.ts).
 * Throws `ClientFailure`, at the end too when records were left out.
 */
export async function publishLines(
  publisher: Publisher,
  kind: LineKind,
  { file, skip: askedSkip, key, isAgain, json = false, retain = false }: LinesRequest,
): Promise<void> {
  const skip = askedSkip ?? 0;
  const input = inputOf(file);
  const plain = plainLines(input);
  const batches = lineBatches(plain.bytes, {
    linesMax: kind.linesMax,
    bytesMax: BATCH_BYTES_MAX,
    lineBytesMax: limits.batchBytesMax,
    idleMs: (!isAgain || kind === RECORDS) && input.length === null ? BATCH_IDLE_MS : null,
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
  let wasRetained = false;
  async function* counted(): AsyncGenerator<LineBatch> {
    for await (const batch of askedSkip === undefined ? unlessIndentedJson(batches, kind) : batches) {
      // A refusal of records is narrowed down to one.
      underWay = kind === RECORDS ? 1 : batch.lines;
      yield batch;
      underWay = 0;
      done.inputBytes += batch.inputBytes;
    }
  }
  try {
    for await (const step of kind.publish(publisher, counted(), () => `${key}-${done.lines + 1}`)) {
      if ("unfit" in step) {
        done.lines += 1;
        note(`line ${done.lines} is left out, HTTP cannot publish it: ${step.unfit}`);
        continue;
      }
      wasRetained ||= step.wasRetained === true;
      done.published += step.lines;
      const output = step.answers.map((answer) => (json ? JSON.stringify(answer) : kind.output(answer)));
      await progress.printAbove(`${output.join("\n")}\n`);
      done.lines += step.lines;
    }
  } catch (failure) {
    if (!(failure instanceof JangadaError) || (done.lines === skip && !failure.mayBeDone)) throw failure;
    const isRefused = underWay === 1 && !failure.mayBeDone && !isWorthRetrying(failure, false);
    const refused = isRefused
      ? `; line ${done.lines + 1} was refused, and --skip ${done.lines + 1} leaves it out`
      : "";
    throw new ClientFailure(failure.code, `${failure.message}; ${resumeAdvice(done.lines, key)}${refused}`);
  } finally {
    progress.end();
    for (const signal of SIGNALS) process.off(signal, stop);
  }
  if (wasRetained && !retain) note(NOT_RETAINED);
  const leftOut = done.lines - skip - done.published;
  if (leftOut > 0) throw new ClientFailure("input_failed", `${leftOut} of the lines could not be published`);
}

/** Brackets alone, or the start of a list or an object that the line leaves open. */
const OPEN_JSON = /^[[{][\s[{]*$|^\[\s*["{[].*[,[{]$|^\{\s*".*([[{]|[^}\s]\s*,)$/s;

/** The lines of one JSON value would each become a message, and a publish cannot be taken back. */
async function* unlessIndentedJson(
  batches: AsyncIterable<LineBatch>,
  kind: LineKind,
): AsyncGenerator<LineBatch> {
  let isFirst = true;
  for await (const batch of batches) {
    const line = isFirst
      ? Buffer.from(batch.body.subarray(0, batch.body.indexOf(0x0a)))
          .toString()
          .trim()
      : "";
    isFirst = false;
    if (OPEN_JSON.test(line)) {
      const filter = line.startsWith("[") ? "'.[]'" : ".";
      const asItIs =
        kind === PAYLOADS
          ? ". Without --ndjson the input is one message; with --skip 0 each line is one all the same"
          : "";
      throw new ClientFailure(
        "input_failed",
        `the input is JSON spread over several lines, but --${kind.flag} needs one message a line, so nothing was published. Pipe it through jq -c ${filter} first${asItIs}`,
      );
    }
    yield batch;
  }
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
