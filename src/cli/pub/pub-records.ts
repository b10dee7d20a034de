/**
 * Groups the input lines of `jangada pub --records` into HTTP requests. The number of lines in a request is a
 * power of two. A rejected request is retried with half as many lines, which eventually isolates an invalid
 * line. A single line is sent as an ordinary publish.
 *
 * Halving also prevents duplicates when the user reruns the command with the same idempotency key. Suppose
 * that the first run sent lines 1-4 with the key `abc-1`, and the rerun sends lines 1-8 with that key. The
 * node rejects this, because the body differs. The rerun then sends lines 1-4, which the node recognizes as
 * already published.
 */
import type { ImportedReading } from "../../../clients/js/src/administration/imports.ts";
import { shaped } from "../../../clients/js/src/base/shape.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { limits } from "../../base/limits/limits.ts";
import { ClientFailure } from "../base/failure.ts";
import type { LineBatch } from "../base/input.ts";
import { note } from "../base/output.ts";
import type { PublishStep, TopicPublisher } from "./publisher.ts";
import { RecordWarnings } from "./record-warnings.ts";
import {
  type OtherLine,
  otherLineIn,
  type Post,
  postOf,
  timestampIn,
  type Unpublishable,
  withOwnTime,
} from "./records.ts";

export const RECORDS_MAX = 2_048;
/** The batch sizes to try: the powers of two from `RECORDS_MAX` down to 1. */
const SIZES = Array.from({ length: Math.log2(RECORDS_MAX) + 1 }, (_, halvings) => RECORDS_MAX >> halvings);

const CONFLICT = "idempotency_conflict";
/**
 * The error codes after which a rejected batch of messages is retried at a smaller size, because its size or
 * one of its messages may be the cause.
 */
const CONTENT_ERRORS = [CONFLICT, "invalid_request", "payload_too_large", "retained_full", "http_413"];
/**
 * The error codes that mean that the HTTP endpoint for publishing many messages at once is unavailable,
 * because a proxy blocks unknown paths.
 */
const ROUTE_ERRORS = ["http_403", "http_404", "http_405"];
const LINE_FEED = 0x0a;
const LETTERS_SKIPPED =
  "the export's dead letters are copies of messages, and are not published; jq -c '.deadLetter // empty' turns them into records";

interface Line {
  readonly bytes: Uint8Array;
  /**
   * The HTTP request that publishes this input line, or the reason why there is none. An `Unpublishable` line
   * is skipped. A `ClientFailure` means that the line is invalid, and is thrown once the preceding lines have
   * been published.
   */
  readonly post: Post | OtherLine | Unpublishable | ClientFailure;
}

export class RecordRequests {
  readonly #publisher: TopicPublisher;
  readonly #nextKey: () => string;
  readonly #waiting: Line[] = [];
  readonly #warnings = new RecordWarnings();
  /**
   * How many of the next messages to try sending one per request, instead of in batches. It is `Infinity` if
   * a proxy blocks batches.
   *
   * It is also used when the user reruns a `jangada pub` that sent them one per request. The node recognizes
   * a repeated request only if it is identical.
   */
  #singles = 0;
  #hasSkippedLetters = false;

  constructor(publisher: TopicPublisher, nextKey: () => string) {
    this.#publisher = publisher;
    this.#nextKey = nextKey;
  }

  /**
   * Publishes the input lines of `jangada pub --records` in order. Yields a result for each request sent and
   * for each line skipped. Throws `ClientFailure` on an error.
   */
  async *publish(batches: AsyncIterable<LineBatch>): AsyncGenerator<PublishStep> {
    let conflict: ClientFailure | undefined;
    for await (const { body } of batches) {
      this.#waiting.push(...linesOf(body));
      conflict = undefined;
      try {
        while (this.#waiting[0] !== undefined) yield await this.#step(this.#waiting[0]);
      } catch (failure) {
        if (!(failure instanceof ClientFailure && failure.code === CONFLICT) || this.#isFull()) throw failure;
        // The user is rerunning `jangada pub`, and the node recognizes a repeated request only if it is
        // identical. The first run may have sent 8 lines in this request, where this run has read only 4 so
        // far. So read more input and try again before reporting the conflict.
        conflict = failure;
      }
    }
    if (conflict !== undefined) throw conflict;
  }

  #isFull(): boolean {
    const bytes = this.#waiting.reduce((sum, line) => sum + line.bytes.length, 0);
    return this.#waiting.length >= RECORDS_MAX || bytes >= limits.batchBytesMax;
  }

  async #step({ post }: Line): Promise<PublishStep> {
    if (post instanceof ClientFailure) throw post;
    if ("unfit" in post) {
      this.#waiting.shift();
      return post;
    }
    if ("reading" in post) return this.#importReadings();
    if ("isDeadLetter" in post) {
      if (!this.#hasSkippedLetters) note(LETTERS_SKIPPED);
      this.#hasSkippedLetters = true;
      this.#waiting.shift();
      return { lines: 1, responses: [] };
    }
    const responses = await this.#postMost(post);
    const sent = this.#waiting.splice(0, responses.length);
    for (const { bytes } of sent) this.#warnings.check(timestampIn(bytes));
    const wasRetained = sent.some((line) => "body" in line.post && line.post.wasRetained);
    return { lines: responses.length, responses, wasRetained };
  }

  /** Imports the readings with which the unsent lines begin. That is safe to repeat, so it needs no key. */
  async #importReadings(): Promise<PublishStep> {
    const readings: ImportedReading[] = [];
    for (const { post } of this.#waiting) {
      if (!("reading" in post)) break;
      readings.push(post.reading);
    }
    await this.#publisher.import(readings);
    this.#waiting.splice(0, readings.length);
    return { lines: readings.length, responses: [] };
  }

  /**
   * Publishes the next unsent input lines in one HTTP request, trying different numbers of lines until the
   * node accepts the request. `first` is the prepared request for sending only the first line. Returns one
   * result per published line.
   */
  async #postMost(first: Post): Promise<readonly object[]> {
    const unfit = this.#waiting.findIndex(({ post }) => !("body" in post));
    const sizes = SIZES.filter((size) => size <= (unfit === -1 ? this.#waiting.length : unfit));
    if (this.#singles > 0) sizes.reverse();
    this.#singles -= 1;
    let refusal: ClientFailure | undefined;
    for (const size of sizes) {
      try {
        if (size > 1) return await this.#postMany(size);
        const response = await this.#publisher.post(first, this.#nextKey());
        // The node rejected a batch because its idempotency key was already used, but accepted the first
        // message alone under that key. So this is a rerun of a `jangada pub` that sent one message per
        // request. Try the remaining messages that way too.
        if (refusal?.code === CONFLICT) this.#singles = this.#waiting.length;
        return [response];
      } catch (failure) {
        if (!(failure instanceof ClientFailure)) throw failure;
        if (size > 1 && ROUTE_ERRORS.includes(failure.code)) {
          this.#singles = Number.POSITIVE_INFINITY;
          return [await this.#publisher.post(first, this.#nextKey())];
        }
        if (size > 1 ? !CONTENT_ERRORS.includes(failure.code) : failure.code !== CONFLICT) throw failure;
        refusal = failure;
      }
    }
    throw refusal;
  }

  async #postMany(size: number): Promise<readonly object[]> {
    const body = Buffer.concat(this.#waiting.slice(0, size).map(({ bytes }) => bytes));
    const headers = { "content-type": "application/x-ndjson" };
    const response = await this.#publisher.post({ body, headers }, this.#nextKey(), "/records");
    const { topic, ids, firstOffset, timestamp } = shaped<Wire.PublishedRecords>(response, { ids: "array" });
    if (ids.length !== size) throw new ClientFailure("bad_answer", `the response does not have ${size} ids`);
    return ids.map((id, nth) => ({ topic, id, offset: firstOffset + nth, timestamp }));
  }
}

/** Splits `body` into lines and parses each as a record. Every line must end with a line feed. */
function* linesOf(body: Uint8Array): Generator<Line> {
  for (let start = 0; start < body.length;) {
    const bytes = body.subarray(start, body.indexOf(LINE_FEED, start) + 1);
    start += bytes.length;
    try {
      const other = otherLineIn(bytes);
      if (other !== null) {
        yield { bytes, post: other };
        continue;
      }
      const timed = withOwnTime(bytes);
      const post = postOf(timed);
      // If the message cannot be sent over HTTP with its original timestamp attached, try it without. The
      // timestamp is sent as a user property in the HTTP headers, and may have pushed them over the size
      // limit.
      yield "unfit" in post ? { bytes, post: postOf(bytes) } : { bytes: timed, post };
    } catch (failure) {
      if (!(failure instanceof ClientFailure)) throw failure;
      yield { bytes, post: failure };
    }
  }
}
