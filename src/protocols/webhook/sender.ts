/**
 * Sends messages to webhook endpoints, with one HTTP request per delivery attempt. Each attempt ends within
 * its timeout, however the endpoint behaves.
 */
import type { ClientRequest, IncomingMessage } from "node:http";
import { type Cancel, TIMER_MS_MAX } from "../../base/runtime/clock.ts";
import type { Push, PushOutcome, PushSender } from "../../services/consumers/sender.ts";
import { ConnectionAttempt, type ConnectParts } from "../dial/connect.ts";
import { ConnectionPool } from "../dial/pool.ts";
import { readDestination } from "./destination.ts";
import { outcomeOfError, outcomeOfResponse } from "./outcome.ts";
import { type MessageForms, requestOf, type WebhookRequest } from "./request.ts";

export interface SenderParts extends ConnectParts {
  readonly forms: MessageForms;
}

/**
 * The longest wait for a connection to a webhook endpoint. The wait is also capped at half of the request's
 * total timeout. Otherwise, slow connecting could use up nearly all the time, and the failure would be
 * reported as a slow response.
 */
const CONNECT_MS_MAX = 10_000;
/**
 * The maximum size of a response body that is drained so that the connection can be reused. A larger or
 * slower body is cut off, and the status code still decides the outcome.
 */
const BODY_BYTES_MAX = 64 * 1024;
const BODY_MS_MAX = 500;
/** How much of an error response's body is searched for the cause and for a retry delay. */
const ERROR_BYTES_MAX = 2 * 1024;
const HEADER_BYTES_MAX = 64 * 1024;
/** The maximum number of informational (1xx) responses accepted before the final response. */
const INTERIM_MAX = 100;

export function createWebhookSender(parts: SenderParts): PushSender {
  const pool = new ConnectionPool();
  return {
    send(push, done) {
      try {
        const request = requestOf(push, parts.forms, push.sentAtMs ?? parts.clock.nowMs());
        const call = new Call(parts, pool, request, push, done);
        return () => call.cancel();
      } catch (error) {
        // Report only the error's name, because its message might quote the destination's secrets.
        const reason = `this node cannot make a request of the message (${(error as Error).name})`;
        return parts.clock.soon(() => done({ kind: "down", reason }));
      }
    },
    rateOf: (destination) => readDestination(destination).maxRate ?? 0,
    presetOf: (destination) => readDestination(destination).preset,
    close: () => pool.destroy(),
  };
}

/** One webhook delivery attempt, from sending the request to reporting its outcome. */
class Call {
  readonly #parts: SenderParts;
  readonly #pool: ConnectionPool;
  readonly #url: URL;
  readonly #preset: WebhookRequest["preset"];
  readonly #secrets: WebhookRequest["secrets"];
  readonly #done: (outcome: PushOutcome) => void;
  readonly #connecting: ConnectionAttempt;
  readonly #timers: Cancel[] = [];
  #request: ClientRequest | undefined;
  /** The response, or `null` until its headers arrive. */
  #response: IncomingMessage | null = null;
  /** The start of an error response's body, as far as it has arrived. */
  readonly #errorBody: Buffer[] = [];
  #isOver = false;

  constructor(
    parts: SenderParts,
    pool: ConnectionPool,
    { url, headers, body, preset, secrets }: WebhookRequest,
    push: Pick<Push, "timeoutMs" | "isTest" | "onConnected">,
    done: (outcome: PushOutcome) => void,
  ) {
    const timeoutMs = Math.min(push.timeoutMs, TIMER_MS_MAX);
    this.#parts = parts;
    this.#pool = pool;
    this.#url = url;
    this.#preset = preset;
    this.#secrets = secrets;
    this.#done = done;
    this.#connecting = new ConnectionAttempt(url, parts, Math.min(CONNECT_MS_MAX, timeoutMs / 2));
    const response = pool.roundTrip(url, this.#connecting, {
      method: "POST",
      headers,
      maxHeaderSize: HEADER_BYTES_MAX,
      send: (asked) => this.#watch(asked.end(body).on("socket", () => push.onConnected?.())),
      retriesStale: ({ code }) => {
        if (this.#isOver || code?.startsWith("HPE_")) return false;
        // A reused keep-alive connection has failed, so the other idle connections to this endpoint may be
        // dead too. Close them, so that the retry uses a new connection instead of failing on each in turn.
        pool.closeIdle(url);
        return true;
      },
    });
    response.catch((error) => this.#cutOff(outcomeOfError(error, url)));
    this.#timers.push(parts.clock.after(timeoutMs, () => this.#timedOut(timeoutMs, push.isTest)));
  }

  cancel(): void {
    if (this.#isOver) return;
    this.#stop();
    this.#connecting.cancel();
    this.#request?.destroy();
  }

  #stop(): void {
    this.#isOver = true;
    for (const cancel of this.#timers) cancel();
  }

  /**
   * Closes the connection and ends the delivery with `outcome`, unless a response has already determined the
   * outcome.
   */
  #cutOff(outcome: PushOutcome): void {
    if (this.#isOver) return;
    this.cancel();
    this.#done(this.#response === null ? outcome : this.#outcomeOf(this.#response));
  }

  #watch(asked: ClientRequest): void {
    let interim = 0;
    this.#request = asked
      .on("response", (response) => this.#read(asked, response))
      .on("upgrade", (response, socket) => {
        socket.destroy();
        this.#cutOff(this.#outcomeOf(response));
      })
      .on("information", () => {
        interim += 1;
        if (interim > INTERIM_MAX)
          this.#cutOff({ kind: "failed", reason: "the endpoint sent too many responses of status 1xx" });
      });
  }

  #timedOut(timeoutMs: number, isTest = false): void {
    const url = this.#url;
    const within = `within ${timeoutMs / 1_000} s`;
    // Close the idle connections too. If the endpoint's host is gone, each would waste another delivery
    // attempt.
    this.#pool.closeIdle(url);
    this.#cutOff(
      this.#request?.socket === null
        ? outcomeOfError(new Error(`there was no connection ${within}`), url)
        : {
            kind: "failed",
            reason: `the endpoint gave no response ${within}${isTest ? "" : ", the consumer's ackWaitSeconds"}`,
          },
    );
  }

  #outcomeOf({ statusCode = 0, headers }: IncomingMessage): PushOutcome {
    return outcomeOfResponse(statusCode, headers, this.#url, this.#parts.clock.nowMs(), {
      body: Buffer.concat(this.#errorBody).toString(),
      preset: this.#preset,
      secrets: this.#secrets,
    });
  }

  /**
   * Reads and discards a webhook's response body, and only then reports the result. Reporting lets the next
   * request start, so doing it earlier would let open connections pile up.
   */
  #read(asked: ClientRequest, response: IncomingMessage): void {
    if (this.#isOver) return;
    const outcome = this.#outcomeOf(response);
    const cutOff = (): void => this.#cutOff(outcome);
    this.#response = response;
    const wait = (): void => {
      if (!this.#isOver) this.#timers.push(this.#parts.clock.after(BODY_MS_MAX, cutOff));
    };
    // Start the timeout for reading the response body. After a success status, first wait until the request
    // is fully sent, because an endpoint may respond before it has read the message.
    if (outcome.kind === "done" && !asked.writableFinished) asked.once("finish", wait);
    else wait();
    let bytes = 0;
    response.on("error", cutOff).on("data", (chunk: Buffer) => {
      if (outcome.kind !== "done" && bytes < ERROR_BYTES_MAX)
        this.#errorBody.push(chunk.subarray(0, ERROR_BYTES_MAX - bytes));
      bytes += chunk.length;
      if (bytes > BODY_BYTES_MAX) cutOff();
    });
    // Report the result on the request's `close` event. By then the request is fully sent and the response
    // fully read, so the connection is no longer busy.
    asked.on("error", cutOff).once("close", () => {
      if (this.#isOver) return;
      this.#stop();
      this.#done(outcome.kind === "done" ? outcome : this.#outcomeOf(response));
    });
  }
}
