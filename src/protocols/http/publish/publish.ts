/**
 * Serves the three publish routes.
 *
 * - `POST /topics/:topic/messages` is the hot path, called by Node's server or by shortcut.ts. The body
 *   becomes the payload without parsing, schema validation or copying, and the response is a hand-built
 *   string. Fastify is used at most for routing.
 * - `POST /topics/:topic/records` publishes a batch of JSON records (records.ts, separate-records.ts).
 * - `POST /topics/:topic/requests` publishes a request and responds with its reply (open-requests.ts).
 */

import { isUtf8 } from "node:buffer";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Identity } from "../../../base/access/model.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { isPrintable } from "../../../base/topic-names/topic-name.ts";
import { workOf } from "../../../replica/scheduling/work.ts";
import { submitReply } from "../../../services/requests/replies.ts";
import { type Command, type PublishCommand, replyCommand } from "../../../state-machine/command.ts";
import type { CommandResult } from "../../../state-machine/effects.ts";
import type { OutgoingMessage } from "../../../state-machine/message.ts";
import { SMALL_TRANSFER_BYTES } from "../../transfer-queue.ts";
import { type HttpContext, refuse } from "../context.ts";
import { refuseUnread } from "../linger.ts";
import { countLines } from "../message/ndjson.ts";
import { propertiesOf } from "../message/properties.ts";
import { type HttpProblem, problemOf, problemOfError } from "../problem.ts";
import { announcedLength, mayBeOvertaken, sendContinue } from "../request/body.ts";
import { toDelayCommand } from "../request/delay.ts";
import { checkedKey, storedIdempotencyKey } from "../request/idempotency-key.ts";
import type { RequestHead, WholeResponse } from "../request/request-head.ts";
import type { Operation } from "../routes/route.ts";
import { assertNoUndeclaredInput } from "../routes/undeclared-input.ts";
import { conditionalWrite, conditionsOf, errorOf, warnOfLostExpiry } from "./conditions.ts";
import { checkDelayed } from "./delay-checks.ts";
import { lineTypes } from "./line-types.ts";
import { OpenRequests } from "./open-requests.ts";
import { PUBLISH, PUBLISH_RECORDS, REQUEST } from "./operations.ts";
import { type Head, linesOf, messageOf, publishCommandOf, sizeLimitText } from "./publish-command.ts";
import { type IncomingPublish, PublishGuard } from "./publish-guard.ts";
import { responseText } from "./publish-response.ts";
import { type PublishTarget, PublishTargets, publishTargetOf } from "./publish-target.ts";
import { contentOfRecord } from "./records.ts";
import { type RequestTarget, requestTargetOf } from "./request-target.ts";
import { isSeparate, publishSeparately } from "./separate-records.ts";

const NDJSON = /^application\/x-ndjson\s*(?:;|$)/i;
/**
 * The made-up content type that marks a request to `POST /topics/:topic/records` internally. It contains a
 * line feed, so no real `Content-Type` can equal it.
 *
 * Do not change it. It goes into the stored hash by which a retry with the same `Idempotency-Key` is
 * recognized, so retries across an upgrade would no longer match.
 */
const RECORDS_TYPE = "\nrecords";
const RESPONSE_TYPE = "application/json";

/** An HTTP publish request that is being handled, together with its response. */
interface Exchange extends IncomingPublish {
  readonly response: WholeResponse;
  readonly head: Head;
  /**
   * Publishes the request message of a request-reply call, and later sends the reply as the HTTP response. It
   * is absent for an ordinary publish.
   */
  readonly sendRequest?: (command: PublishCommand, body: Buffer) => void;
}

/** A publish whose body has not been read. */
interface UnreadExchange extends Exchange {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
}

function exchangeOf<Request extends RequestHead, Response extends WholeResponse>(
  request: Request,
  response: Response,
  head: Head,
  expectedBytes: number,
): Exchange & { readonly request: Request; readonly response: Response } {
  return { request, response, head, topic: head.target.name, expectedBytes };
}

const BEYOND_ASCII = /[^\0-\x7f]/;

/**
 * Decodes a header value as UTF-8 if it is valid UTF-8. Node decodes headers as Latin-1, but most clients
 * send UTF-8, and other text is rarely valid UTF-8 by chance.
 */
function decodedHeader(value: string): string {
  if (!BEYOND_ASCII.test(value)) return value;
  const bytes = Buffer.from(value, "latin1");
  return isUtf8(bytes) ? bytes.toString() : value;
}

function checkedContentType(header: string): string {
  // Replace tabs with spaces. HTTP treats both as whitespace (RFC 9110, 5.6.3), but in MQTT a tab is a
  // control character.
  const contentType = decodedHeader(header).replaceAll("\t", " ");
  if (Buffer.byteLength(contentType) > limits.contentTypeBytesMax) {
    throw invalid(`Content-Type is longer than ${limits.contentTypeBytesMax} bytes`);
  }
  if (!isPrintable(contentType)) {
    throw invalid("Content-Type has a control character");
  }
  return contentType;
}

function assertConditional({ retain, delay, acknowledged }: PublishTarget): void {
  if (!retain || delay !== null)
    throw invalid(
      "If-Match and If-None-Match need ?retain=true and no delay; POST /transactions makes any other publish conditional",
    );
  if (!acknowledged) throw invalid("?ack=none would hide whether the condition was met: leave it out");
}

function replyOf({ topic, messages: [message, another] }: PublishCommand, isPlain: boolean): Command {
  if (message !== undefined && another === undefined && isPlain) return replyCommand(topic, message);
  throw invalid(
    "a reply is one message, without a delay or a condition; send several lines with a Content-Type other than application/x-ndjson",
  );
}

function commandOf(
  publish: PublishCommand,
  { head, response }: Exchange,
  identity: Identity,
  context: HttpContext,
): Command {
  const { target, conditions } = head;
  const { broker, warnings } = context;
  if (target.isReply) return replyOf(publish, target.delay === null && conditions.length === 0);
  if (conditions.length > 0) {
    const write = conditionalWrite(publish, conditions, target.expiresSeconds);
    warnOfLostExpiry(context, identity, write, warnings.to(response));
    return write;
  }
  if (target.delay === null) return publish;
  const delayed = toDelayCommand(publish, target.expiresSeconds, target.delay, broker.dateMs());
  checkDelayed(context, identity, delayed, warnings.to(response));
  return delayed;
}

export class PublishRoute {
  readonly #context: HttpContext;
  readonly #targets = new PublishTargets();
  readonly #guard: PublishGuard;
  readonly #requests: OpenRequests;
  #lastType = { header: "", checked: "" };

  constructor(context: HttpContext) {
    this.#context = context;
    this.#guard = new PublishGuard(context);
    this.#requests = new OpenRequests(context);
  }

  /**
   * Returns whether the request is a POST to a URL in the cache of parsed publish URLs. Only normalized URLs
   * are cached, so the caller can then skip normalizing it.
   */
  isKnown({ method, url = "" }: RequestHead): boolean {
    return method === "POST" && this.#targets.has(url);
  }

  /**
   * Returns whether the request is a valid `POST /topics/:topic/messages`, which can bypass the router. The
   * URL must already be normalized.
   */
  isPublish({ method, url = "" }: RequestHead): boolean {
    return method === "POST" && this.#targets.isValid(url);
  }

  /** Handles one publish request, including reading its body and responding. Never throws. */
  handle(request: IncomingMessage, response: ServerResponse, operation: Operation = PUBLISH): void {
    try {
      const head = this.#headOf(request, operation);
      const length = announcedLength(request) ?? 0;
      const expectedBytes = head.isBatch || length > this.#context.payloadBytesMax ? 0 : length;
      const exchange = exchangeOf(request, response, head, expectedBytes);
      // Send a pipelined publish through the connection's queue (`#readLater`), to keep publishes in order.
      // If its body is empty, it could otherwise overtake an earlier publish whose body is still being read.
      // A pipelined request is recognizable by its response having no socket yet.
      const mustQueue =
        response.socket === null || head.requested !== null || mayBeOvertaken(request, length);
      const identity = mustQueue ? undefined : this.#guard.admitNow(exchange);
      if (identity === undefined) this.#readLater(exchange);
      else this.#read(exchange, identity);
    } catch (error) {
      refuseUnread(this.#context, request, response, this.#problemOf(error));
    }
  }

  /**
   * Tries to publish immediately, for a request whose whole body has already arrived. Returns false, without
   * publishing or responding, if the URL or headers are invalid, the body is too large, or the request must
   * wait, for example for authentication or a rate limit.
   */
  take(response: WholeResponse, body: Buffer): boolean {
    const request = response.req;
    if (!this.isPublish(request) || body.length > this.#context.payloadBytesMax) return false;
    let head: Head;
    try {
      head = this.#headOf(request, PUBLISH);
    } catch {
      return false;
    }
    const expectedBytes = head.isBatch ? 0 : body.length;
    const exchange = exchangeOf(request, response, head, expectedBytes);
    const identity = this.#guard.admitNow(exchange);
    if (identity !== undefined) this.#publishInTurn(exchange, identity, body);
    return identity !== undefined;
  }

  #readLater(exchange: UnreadExchange): void {
    this.#guard.admitLater(
      exchange,
      async (identity) => {
        const { requested } = exchange.head;
        const admitted =
          requested === null ? exchange : await this.#admitRequest(exchange, identity, requested);
        await new Promise<void>((onDone) => this.#read(admitted, identity, onDone));
      },
      (error) => refuseUnread(this.#context, exchange.request, exchange.response, this.#problemOf(error)),
    );
  }

  async #admitRequest(
    exchange: UnreadExchange,
    identity: Identity,
    target: RequestTarget,
  ): Promise<UnreadExchange> {
    const { request, response, topic, head } = exchange;
    const asked = { request, response, identity, topic, target };
    await this.#requests.admit(asked, head.key && storedIdempotencyKey(identity, head.key));
    return { ...exchange, sendRequest: (command, body) => this.#requests.send(asked, command, body) };
  }

  /**
   * Reads the request body and publishes it. Calls `onDone` once the publish has been submitted or rejected.
   */
  #read(exchange: UnreadExchange, identity: Identity, onDone?: () => void): void {
    const { request, response, head } = exchange;
    const bytesMax = head.isBatch ? limits.batchBytesMax : this.#context.payloadBytesMax;
    this.#context.bodies.read(
      request,
      identity.user,
      bytesMax,
      (body) => {
        if (body.length <= SMALL_TRANSFER_BYTES) {
          this.#publishInTurn(exchange, identity, body);
          onDone?.();
          return;
        }
        // The connection's next body is read only after this one's turn, so that a backlog stays with the client.
        this.#publishInTurn(exchange, identity, body, () => {
          this.#context.bodies.release(request);
          onDone?.();
        });
      },
      (reason) => {
        const isTooLarge = reason instanceof JangadaError && reason.code === "payload_too_large";
        const problem = isTooLarge
          ? problemOf(reason.code, sizeLimitText(head.isBatch, bytesMax))
          : this.#problemOf(reason);
        refuseUnread(this.#context, request, response, problem);
        onDone?.();
      },
    );
    sendContinue(request, response, bytesMax);
  }

  #headOf(request: RequestHead, operation: Operation): Head {
    const { url = "" } = request;
    const hasRecords = operation === PUBLISH_RECORDS;
    const target = operation === PUBLISH ? this.#targets.of(url) : publishTargetOf(url);
    const requested = operation === REQUEST ? requestTargetOf(url, target.name) : null;
    assertNoUndeclaredInput(request, operation);
    const contentType = hasRecords ? RECORDS_TYPE : this.#contentTypeOf(request);
    const key = checkedKey(request);
    const properties = propertiesOf(request);
    const conditions = conditionsOf(request, target.name);
    if (conditions.length > 0) assertConditional(target);
    return {
      target,
      contentType,
      key,
      properties,
      conditions,
      isBatch: hasRecords || (requested === null && contentType !== "" && NDJSON.test(contentType)),
      isSeparate: hasRecords && isSeparate(request),
      requested,
    };
  }

  #contentTypeOf({ headers }: RequestHead): string {
    const header = headers["content-type"] ?? "";
    if (header !== this.#lastType.header) this.#lastType = { header, checked: checkedContentType(header) };
    return this.#lastType.checked;
  }

  /** `release` frees the reservation of a large body. It is called once the publish is submitted or refused. */
  #publishInTurn(exchange: Exchange, identity: Identity, body: Buffer, release?: () => void): void {
    const { writeTurns } = this.#context;
    const { request, response, head } = exchange;
    const work = writeTurns.isBusy ? workOf(body.length, head.isBatch ? countLines(body) : 1) : 0;
    if (work === 0 || writeTurns.take(request, identity.user, work)) {
      this.#publish(exchange, identity, body);
      release?.();
      return;
    }
    // A body that is a part of a chunk is copied, because it would keep the whole chunk in memory.
    const kept = release !== undefined || body.length === body.buffer.byteLength ? body : Buffer.from(body);
    writeTurns.wait(request, identity.user, {
      work,
      bytes: release === undefined ? kept.length : 0,
      submit: () => {
        this.#publish(exchange, identity, kept);
        release?.();
      },
      refuse: (error) => {
        refuse(this.#context, response, problemOfError(error));
        release?.();
      },
    });
  }

  #publish(exchange: Exchange, identity: Identity, body: Buffer): void {
    try {
      const { head, response } = exchange;
      const { target, isBatch, contentType, properties } = head;
      if (head.isSeparate) {
        publishSeparately(this.#context, this.#guard, exchange, identity, body)
          .then((text) => this.#send(exchange, 201, text, false))
          .catch((error: unknown) => refuse(this.#context, response, this.#problemOf(error)));
        return;
      }
      const messages = isBatch
        ? this.#lines(exchange, body)
        : [messageOf(this.#context, head, { payload: body, contentType, properties })];
      // The line ends of a batch do not count as payload.
      const payloadBytes = isBatch
        ? messages.reduce((bytes, { payload }) => bytes + payload.length, 0)
        : body.length;
      this.#guard.confirm(exchange, identity, messages.length, payloadBytes);
      if (target.warnings.length > 0) target.warnings.forEach(this.#context.warnings.to(response));
      const command = publishCommandOf(this.#context, exchange, identity, messages, body);
      // Count this publish in the traffic statistics of its user and IP address. Do not wait for the commit,
      // because the socket may have closed by then, and a closed socket has no address.
      const address = exchange.request.socket.remoteAddress ?? "?";
      this.#context.meters.ofHttpPublisher(identity.user, address).received(messages.length, payloadBytes);
      let isAwaited = target.acknowledged;
      if (exchange.sendRequest !== undefined) exchange.sendRequest(command, body);
      else {
        const write = commandOf(command, exchange, identity, this.#context);
        // A client that asked for no acknowledgement still has to learn that its payload is invalid.
        isAwaited ||= this.#context.broker.schemaFaultOf(write, identity) !== null;
        const done = (result: CommandResult): void =>
          this.#done(exchange, identity, payloadBytes, result, isAwaited);
        if (write.kind === "reply") submitReply(this.#context, write, done, identity);
        else this.#context.broker.submit(write, done, identity, isAwaited ? "refuse" : "refuse-at-once");
      }
      if (isAwaited || response.headersSent) return;
      this.#send(exchange, 202, "", false);
    } catch (error) {
      refuse(this.#context, exchange.response, this.#problemOf(error));
    }
  }

  #lines({ head, request }: Exchange, body: Buffer): OutgoingMessage[] {
    const { payloadBytesMax } = this.#context;
    const lines = linesOf(body);
    const { contentType, properties } = head;
    if (contentType !== RECORDS_TYPE && lines.length * properties.length > limits.batchPropertiesBytesMax)
      throw new JangadaError(
        "batch_too_large",
        `each line is stored with the properties in the headers, and a batch has at most ${limits.batchPropertiesBytesMax} bytes of them; send several`,
      );
    const typeOf = lineTypes(request.url ?? "");
    return lines.map((line, nth) => {
      try {
        const content =
          contentType === RECORDS_TYPE
            ? contentOfRecord(line)
            : { payload: line, contentType: typeOf(nth), properties };
        if (content.payload.length <= payloadBytesMax) return messageOf(this.#context, head, content);
        throw new JangadaError("payload_too_large", sizeLimitText(false, payloadBytesMax));
      } catch (error) {
        throw error instanceof JangadaError && lines.length > 1
          ? new JangadaError(error.code, `line ${nth + 1}: ${error.message}`)
          : error;
      }
    });
  }

  #done(
    exchange: Exchange,
    identity: Identity,
    payloadBytes: number,
    result: CommandResult,
    isAwaited: boolean,
  ): void {
    if (result.kind === "failed") {
      const { code, detail, unmet } = result;
      const { broker } = this.#context;
      const problem = unmet
        ? problemOfError(errorOf(broker, result, exchange.topic))
        : problemOf(code, detail);
      refuse(this.#context, exchange.response, problem);
      return;
    }
    if (result.kind !== "published" && result.kind !== "delayed") return;
    if (!result.replayed) {
      this.#context.metrics.messagesIn.inc(result.count);
      this.#context.metrics.bytesIn.inc(payloadBytes);
    }
    if (!isAwaited) return;
    const { target, isBatch, contentType } = exchange.head;
    const form = contentType === RECORDS_TYPE ? "records" : isBatch ? "lines" : "message";
    const text = responseText(this.#context, identity, target, form, result);
    // Delay the response until the next tick, so that the Raft log starts writing its next entries first. The
    // disk then works while the responses are being sent.
    process.nextTick(() => this.#send(exchange, 201, text, result.replayed));
  }

  #send({ request, response, head }: Exchange, status: number, text: string, replayed: boolean): void {
    if (response.destroyed) return;
    const headers: Record<string, string | number> = {
      "Content-Type": RESPONSE_TYPE,
      "Content-Length":
        head.target.isAscii && head.target.delay === null && !head.isSeparate
          ? text.length
          : Buffer.byteLength(text),
      "X-Content-Type-Options": "nosniff",
    };
    if (replayed) headers["Idempotent-Replayed"] = "true";
    const cors = this.#context.cors.headersFor(request.headers.origin);
    for (const name in cors) headers[name] = cors[name] ?? "";
    if (this.#context.isStopping()) headers["Connection"] = "close";
    response.writeHead(status, headers);
    response.end(text);
  }

  #problemOf(error: unknown): HttpProblem {
    if (!(error instanceof JangadaError)) this.#context.logger.error({ err: error }, "a publish failed");
    return problemOfError(error);
  }
}
