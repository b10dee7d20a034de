/**
 * Batches the requests of `jangada pub --records`. Each request has a power-of-two number of records and the
 * idempotency key of its first line.
 *
 * A rejected request is retried at half the size. This isolates an invalid record. It also finds the size
 * that an earlier run sent with the same key, regardless of how that run's input was chunked. A single record
 * is sent as an ordinary publish, which older nodes also accept.
 */
import { shaped } from "../../../clients/js/src/shape.js";
import type * as Wire from "../../../clients/js/src/wire.js";
import { limits } from "../../base/limits/limits.js";
import { ClientFailure } from "../base/failure.js";
import type { LineBatch } from "../base/input.js";
import type { PublishStep, TopicPublisher } from "./publisher.js";
import { type Post, postOf, type Unpublishable, withOwnTime } from "./records.js";

export const RECORDS_MAX = 2_048;
/** The batch sizes to try: the powers of two from `RECORDS_MAX` down to 1. */
const SIZES = Array.from({ length: Math.log2(RECORDS_MAX) + 1 }, (_, halvings) => RECORDS_MAX >> halvings);

const CONFLICT = "idempotency_conflict";
/** Error codes for which a smaller batch may succeed. */
const CONTENT_ERRORS = [CONFLICT, "invalid_request", "payload_too_large", "retained_full", "http_413"];
/**
 * Error codes that mean the batch route is unavailable, because the node is too old or a proxy blocks unknown
 * paths.
 */
const ROUTE_ERRORS = ["not_found", "http_403", "http_404", "http_405"];
const LINE_FEED = 0x0a;

interface Line {
  readonly bytes: Uint8Array;
  /**
   * The request for this line, or the reason why there is none. A `ClientFailure` is thrown only after the
   * preceding lines are published.
   */
  readonly post: Post | Unpublishable | ClientFailure;
}

export class RecordRequests {
  readonly #publisher: TopicPublisher;
  readonly #nextKey: () => string;
  readonly #waiting: Line[] = [];
  /** The number of upcoming requests that try a single record first, instead of the largest batch. */
  #singles = 0;

  constructor(publisher: TopicPublisher, nextKey: () => string) {
    this.#publisher = publisher;
    this.#nextKey = nextKey;
  }

  /**
   * Publishes the records in order, and yields a step for each request or skipped line. Throws
   * `ClientFailure` on an error.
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
        // Read more input before reporting the idempotency conflict: the earlier run's request may have
        // included lines that have not arrived yet.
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
    const responses = await this.#postMost(post);
    const sent = this.#waiting.splice(0, responses.length);
    const wasRetained = sent.some((line) => "body" in line.post && line.post.wasRetained);
    return { lines: responses.length, responses, wasRetained };
  }

  /**
   * Publishes the next waiting records in one request, trying batch sizes until one is accepted. Returns one
   * result per published record.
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
        // Larger batches conflicted, so an earlier run sent this record alone. It probably sent the next
        // records singly too.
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
  for (let start = 0; start < body.length; ) {
    const bytes = body.subarray(start, body.indexOf(LINE_FEED, start) + 1);
    start += bytes.length;
    try {
      const timed = withOwnTime(bytes);
      const post = postOf(timed);
      // If the record cannot be published, try without the added timestamp property, which may have made the
      // properties too large.
      yield "unfit" in post ? { bytes, post: postOf(bytes) } : { bytes: timed, post };
    } catch (failure) {
      if (!(failure instanceof ClientFailure)) throw failure;
      yield { bytes, post: failure };
    }
  }
}
