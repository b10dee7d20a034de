/**
 * Implements `jangada pub --ndjson` and `--records`, which publish each input line in order, one request at a
 * time. After an interruption, the command reports how many lines are done and how to resume.
 */

import { constants } from "node:os";
import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import { shaped } from "../../../clients/js/src/base/shape.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { limits } from "../../base/limits/limits.ts";
import { ClientFailure } from "../base/failure.ts";
import { type Input, type LineBatch, lineBatches, openInput } from "../base/input.ts";
import { note } from "../base/output.ts";
import { ProgressLine } from "../base/progress.ts";
import { isWorthRetrying } from "../remote/http-failure.ts";
import { isUtf8Text, normalizeLines } from "./normalize-lines.ts";
import { RECORDS_MAX, RecordRequests } from "./pub-records.ts";
import { eventIdIn, type PublishStep, type TopicPublisher } from "./publisher.ts";

/** A line-based input format of `jangada pub`, and how its lines are published. */
export interface LineKind {
  readonly flag: string;
  /** The maximum number of lines per request. */
  readonly linesMax: number;
  /**
   * Publishes batches of input lines, and yields a result for each HTTP request sent or line skipped.
   * `nextKey` returns the Idempotency-Key for the next request, such as `abc-101` if it starts at line 101.
   */
  readonly publish: (
    publisher: TopicPublisher,
    batches: AsyncIterable<LineBatch>,
    nextKey: () => string,
  ) => AsyncIterable<PublishStep>;
  /** Formats the node's response to a publish as the line that `jangada pub` prints. */
  readonly output: (response: object) => string;
}

/**
 * The maximum number of input lines that `jangada pub --ndjson` sends in one request. It is well below what a
 * node accepts, to keep memory use and responses small.
 */
const BATCH_LINES_MAX = limits.batchMessagesMax / 4;
const BATCH_BYTES_MAX = limits.batchBytesMax / 8;
/** How long a pipe may be idle before the lines read so far are published. */
const BATCH_IDLE_MS = 20;

/** By shell convention, a process killed by a signal has this exit code plus the signal number. */
const SIGNALLED = 128;
/**
 * The signals that interrupt `jangada pub` while it publishes lines. It then prints how to resume from the
 * current line, and exits. A repeated signal kills the process immediately.
 */
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

const NOT_RETAINED =
  'records were published without their retain flag: for the retained message, publish the last one with "retain":true again with --retain';

/** The input format of `--ndjson`, in which each line is the payload of one message. */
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
      yield { lines, responses: [await publisher.post({ body, headers }, nextKey())] };
    }
  },
  output(response) {
    const batch = shaped<Wire.PublishedBatch>(response, {
      count: "number",
      firstId: "string",
      lastId: "string",
    });
    return `${batch.count} ${batch.firstId} ${batch.lastId}`;
  },
};

/** The input format of `--records`, in which each line is a JSON record from `jangada topics export`. */
export const RECORDS: LineKind = {
  flag: "records",
  linesMax: RECORDS_MAX,
  publish: (publisher, batches, nextKey) => new RecordRequests(publisher, nextKey).publish(batches),
  output: eventIdIn,
};

export interface LinesRequest {
  /** The file to read the lines from. The default is standard input. */
  readonly file?: string;
  /** The number of non-blank lines to skip because an earlier run has published them. */
  readonly skip?: number;
  /**
   * The prefix of the Idempotency-Key of each publish request. For example, with the prefix `abc`, the
   * request that starts at input line 101 has the key `abc-101`.
   */
  readonly key: string;
  /**
   * Whether the user chose the idempotency key instead of letting `jangada pub` generate one. If so, this may
   * be a rerun of a command that has already published some of the lines.
   */
  readonly isAgain: boolean;
  /** Whether to print each complete response as JSON. */
  readonly json?: boolean;
  readonly retain?: boolean;
}

/**
 * Publishes each line of a file or standard input as a message, several per HTTP request. Throws
 * `ClientFailure` on an error, or at the end if any lines had to be skipped.
 *
 * A partial batch is sent when the input pauses, except with `--ndjson` and a user-chosen idempotency key
 * (`isAgain`). There, batches must not depend on timing, because the node recognizes a rerun only if its
 * requests are identical.
 */
export async function publishLines(
  publisher: TopicPublisher,
  kind: LineKind,
  { file, skip: askedSkip, key, isAgain, json = false, retain = false }: LinesRequest,
): Promise<void> {
  const skip = askedSkip ?? 0;
  const input = openInput(file);
  const plain = normalizeLines(input);
  const batches = lineBatches(plain.bytes, {
    linesMax: kind.linesMax,
    bytesMax: BATCH_BYTES_MAX,
    // A record holds its payload as JSON, in which a control character takes six bytes.
    lineBytesMax: kind === RECORDS ? 7 * limits.payloadBytesMax : limits.batchBytesMax,
    idleMs: (!isAgain || kind === RECORDS) && input.length === null ? BATCH_IDLE_MS : null,
    linesSkipped: skip,
  });
  const done: Done = { lines: skip, published: 0, inputBytes: 0 };
  const progress = progressOf(done, plain);
  const stop = (signal: NodeJS.Signals): void => {
    progress.end();
    note(`stopped: ${resumeAdvice(done.lines, key)}`);
    process.kill(process.pid, signal);
    // Exit in case re-sending the signal did not kill this process. That happens as PID 1 in a container,
    // which ignores signals that it has no handler for.
    process.exit(SIGNALLED + constants.signals[signal]);
  };
  for (const signal of SIGNALS) process.once(signal, stop);
  let underWay = 0;
  let wasRetained = false;
  async function* counted(): AsyncGenerator<LineBatch> {
    for await (const batch of askedSkip === undefined ? unlessIndentedJson(batches, kind) : batches) {
      // Note how many input lines could be at fault if this batch is rejected. If it is only one, the error
      // message can name the line to skip. With `--records` it is always one, because a rejected batch is
      // split until the bad line is found.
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
      const output = step.responses.map((response) =>
        json ? JSON.stringify(response) : kind.output(response),
      );
      if (output.length > 0) await progress.printAbove(`${output.join("\n")}\n`);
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

/**
 * Matches the first line of multi-line JSON: only opening brackets, or an array or object that the line
 * leaves open.
 */
const OPEN_JSON = /^[[{][\s[{]*$|^\[\s*["{[].*[,[{]$|^\{\s*".*([[{]|[^}\s]\s*,)$/s;

/**
 * Passes `batches` through, but throws if the input looks like pretty-printed JSON. Each of its lines would
 * become a separate message, and a publish cannot be undone.
 */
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
  /** The number of input lines handled so far, including skipped lines. */
  lines: number;
  published: number;
  inputBytes: number;
}

function progressOf(done: Readonly<Done>, input: Input): ProgressLine {
  return new ProgressLine(() => ({
    published: done.published,
    fraction: input.length ? Math.min(done.inputBytes / input.length, 1) : null,
  }));
}

/**
 * Returns instructions for resuming an interrupted publish. Simply repeating the command could publish lines
 * twice.
 */
export function resumeAdvice(lines: number, key: string): string {
  return lines === 0
    ? `the same command with --key ${key} publishes nothing twice`
    : `${lines} lines are done; the same command with --skip ${lines} --key ${key} publishes nothing twice`;
}
