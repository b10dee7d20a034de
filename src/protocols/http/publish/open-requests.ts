/**
 * Handles the HTTP side of request-reply: checks permissions, limits the number of waiting requests, and
 * sends each reply as the response.
 */

import { randomUUID } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Identity } from "../../../base/access/model.ts";
import { denialReason } from "../../../base/access/refusal-cause.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { fieldValueAt } from "../../../base/fields/scanner.ts";
import { GROWTH_QUOTA, remainingQuota } from "../../../base/limits/fair-quota.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { Cancel } from "../../../base/runtime/clock.ts";
import { clientTopicOf, isWildcard } from "../../../base/topic-names/topic-name.ts";
import { replyTopicOf } from "../../../services/requests/reply-topic.ts";
import type { Caller, RequestOutcome } from "../../../services/requests/requests.ts";
import type { MatchedField } from "../../../services/requests/topic-reply.ts";
import type { PublishCommand } from "../../../state-machine/command.ts";
import type { OutgoingMessage } from "../../../state-machine/message.ts";
import { buildMessageProperties, readMessageProperties } from "../../../state-machine/message-properties.ts";
import { accessError, assertMet } from "../access/requirement.ts";
import { type HttpContext, refuse } from "../context.ts";
import { problemOf, problemOfError } from "../problem.ts";
import { replyHeaders } from "./reply-headers.ts";
import type { RequestTarget } from "./request-target.ts";

/**
 * The length of the MQTT Correlation Data that the node generates for a request-reply call. Some devices
 * accept no other length. The bytes are printable, because many responders decode them as text for their
 * logs.
 */
const CORRELATION_BYTES = 16;

/**
 * The node limits how many request-reply calls may wait for their replies (`waitingRequestsMax`). A waiting
 * call keeps its URL and headers in memory, so a large one counts as several calls, one for each block of
 * this size. For example, 10 KB of headers count as three.
 */
const HEAD_BYTES_PER_SLOT = 4_096;
const HEADER_OVERHEAD_BYTES = 64;

export interface PendingRequest {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly identity: Identity;
  readonly topic: string;
  readonly target: RequestTarget;
}

/**
 * Returns a hexadecimal string with 122 random bits. Node generates UUIDs in bulk, which makes them far
 * cheaper than `randomBytes`.
 */
const secret = (): string => randomUUID().replaceAll("-", "");

function slotsOf({ url = "", headers }: IncomingMessage): number {
  let bytes = url.length;
  for (const [name, value = ""] of Object.entries(headers))
    bytes += HEADER_OVERHEAD_BYTES + name.length + String(value).length;
  return Math.ceil(bytes / HEAD_BYTES_PER_SLOT);
}

function addressed(message: OutgoingMessage, responseTopic: string): OutgoingMessage {
  const own = readMessageProperties(message.properties);
  if (own.responseTopic !== "")
    throw invalid(
      "the node sets the Response Topic of a request: leave Jangada-Response-Topic out, or name the topic in ?reply=",
    );
  const correlationData = own.correlationData ?? Buffer.from(secret().slice(-CORRELATION_BYTES));
  return { ...message, properties: buildMessageProperties({ ...own, responseTopic, correlationData }) };
}

function matchedField({ match: path }: RequestTarget, body: Uint8Array): MatchedField | null {
  if (path === null) return null;
  const value = fieldValueAt(body, path);
  if (value !== null) return { path, value };
  throw invalid(
    `the body must be JSON with a number or a string of up to ${limits.matchedFieldBytesMax} bytes in the field that ?match= names`,
  );
}

export class OpenRequests {
  readonly #context: HttpContext;
  readonly #slotsByUser = new Map<string, number>();
  /** The calls that wait for a reply, each with the function that stops its wait. */
  readonly #waiting = new Map<PendingRequest, Cancel>();
  #slots = 0;

  constructor(context: HttpContext) {
    this.#context = context;
    context.gate.onChange((isTouched) => {
      for (const [asked, cancel] of this.#waiting) if (isTouched(asked.identity)) this.#review(asked, cancel);
    });
  }

  /**
   * Rejects a request-reply call if the HTTP client lacks permission or quota, or if the MQTT client named in
   * `?client=` is offline. `key` is the request's idempotency key, if any, as returned by
   * `storedIdempotencyKey`.
   *
   * The checks may have to wait. Call this before reading the request body, so that it occupies no memory
   * meanwhile.
   */
  async admit(asked: PendingRequest, key: string | undefined): Promise<void> {
    const { broker, cluster, gate, guard } = this.#context;
    const { request, identity, topic, target } = asked;
    await guard.admit(request, () => this.#assertPermissions(asked));
    await gate.usage.withCapacity(
      identity.user,
      gate.permissionsOf(identity).limits,
      { connections: 1, subscriptions: 0 },
      () => this.#reserveSlots(asked),
    );
    const { client } = target;
    if (client === null || broker.state.sessions.byClientId(client)?.owner) return;
    // The MQTT client named in `?client=` seems to be offline. Catch up with the leader before rejecting the
    // request, because that client may have just connected to another node.
    await cluster.readBarrier();
    // Accept a retry of an already published request, recognized by its idempotency key, even if the target
    // device is offline. The device may be offline because of that request, for example if it was told to
    // restart.
    if (
      broker.state.sessions.byClientId(client)?.owner ||
      (key !== undefined && broker.state.knowsKey(topic, key))
    )
      return;
    throw new JangadaError("client_not_connected");
  }

  /**
   * Publishes the request message. The HTTP response is sent later, when the reply arrives or the request
   * fails. Throws if the request cannot be sent.
   */
  send(asked: PendingRequest, command: PublishCommand, body: Uint8Array): void {
    const { requests, isStopping } = this.#context;
    const { response, target } = asked;
    if (isStopping()) throw new JangadaError("shutting_down");
    if (response.destroyed) return;
    const { reply } = target;
    // A Response Topic must have no wildcard (MQTT-3.3.2-14).
    const responseTopic =
      reply === null || isWildcard(reply) ? replyTopicOf(secret(), command.idempotency !== null) : reply;
    const messages = command.messages.map((message) => addressed(message, responseTopic));
    const caller = this.#callerOf(asked, matchedField(target, body), body.length);
    const cancel = requests.send({ ...command, messages }, caller);
    this.#waiting.set(asked, cancel);
    response.once("close", () => {
      this.#waiting.delete(asked);
      cancel();
    });
  }

  /** Ends a waiting call if its client may no longer get the reply. */
  #review(asked: PendingRequest, cancel: Cancel): void {
    if (asked.response.headersSent) return;
    try {
      this.#assertPermissions(asked);
    } catch (error) {
      cancel();
      refuse(this.#context, asked.response, problemOfError(error));
    }
  }

  #callerOf(asked: PendingRequest, field: MatchedField | null, payloadBytes: number): Caller {
    const { metrics } = this.#context;
    const { identity, response, target } = asked;
    return {
      identity,
      field,
      filter: target.reply ?? undefined,
      timeoutMs: target.timeoutMs,
      published({ replayed }) {
        if (!replayed) {
          metrics.messagesIn.inc(1);
          metrics.bytesIn.inc(payloadBytes);
        } else if (!response.headersSent) response.setHeader("Idempotent-Replayed", "true");
      },
      done: (outcome) => this.#respond(asked, outcome),
    };
  }

  #assertPermissions({ identity, topic, target: { reply, client } }: PendingRequest): void {
    const { gate } = this.#context;
    assertMet(gate, identity, "write", topic);
    if (reply !== null) assertMet(gate, identity, "read", reply);
    if (client === null) return;
    const permissions = gate.permissionsOf(identity);
    const presence = clientTopicOf(client);
    if (permissions.mayRead(presence) || permissions.mayRead("$SYS/#")) return;
    const remedy = `leave ?client= out, or ask for permission to read ${JSON.stringify(presence)}`;
    throw accessError(
      identity,
      "ask whether that client is connected",
      denialReason(permissions, "read", presence) ?? remedy,
    );
  }

  /**
   * Counts the request against the user's connection quota and the node's limit of waiting requests until its
   * response closes. Throws if a limit is reached or memory is full.
   */
  #reserveSlots({ identity, request, response }: PendingRequest): void {
    const { broker, gate, waitingRequestsMax: max } = this.#context;
    const { user } = identity;
    // Reserve no quota if the client has already disconnected. Quota is released on the response's `close`
    // event, which will not fire again, so it would leak.
    if (response.destroyed) return;
    const account = gate.usage.of(user, gate.permissionsOf(identity).limits);
    if (!account.hasCapacity("connections", 1))
      throw new JangadaError(
        "quota_exceeded",
        `the user's limit of connections on this node is ${account.limits.connections}, and a request that waits counts as one: send fewer at a time, or have the limit raised`,
      );
    const slots = slotsOf(request);
    const use = { max, used: this.#slots, held: this.#slotsByUser.get(user) ?? 0 };
    if (use.used + slots > max || (!gate.isOpen && remainingQuota(use, GROWTH_QUOTA) < slots))
      throw new JangadaError(
        "overloaded",
        "too many requests wait for their replies at this node: try again later, or shorten their ?timeout=",
      );
    const lack = broker.memory.lackFor(user);
    if (lack !== null) throw new JangadaError("memory_full", lack);
    const count = (sign: 1 | -1): void => {
      account.connections += sign;
      this.#slots += sign * slots;
      const held = (this.#slotsByUser.get(user) ?? 0) + sign * slots;
      if (held === 0) this.#slotsByUser.delete(user);
      else this.#slotsByUser.set(user, held);
    };
    count(1);
    response.once("close", () => count(-1));
  }

  /**
   * Sends the HTTP response of a request-reply call: the reply, or an error. It must not throw, because it is
   * called in the middle of applying a Raft log entry.
   */
  #respond(asked: PendingRequest, outcome: RequestOutcome): void {
    const context = this.#context;
    const { request, response } = asked;
    if (context.isStopping()) response.shouldKeepAlive = false;
    if (outcome.kind === "failed") {
      refuse(context, response, problemOf(outcome.code, outcome.detail));
      return;
    }
    try {
      const { reply, topic } = outcome;
      // Check the permissions again, because they may have been revoked during the wait.
      this.#assertPermissions(asked);
      this.#countResponse(response, reply.payload.length);
      response.writeHead(200, { ...replyHeaders(reply, topic), ...context.cors.headersOf(request) });
      // Copy the payload. A view would keep the whole log entry in memory until the client has read the
      // response.
      response.end(Buffer.from(reply.payload));
      context.metrics.messagesOut.inc(1);
      context.metrics.bytesOut.inc(reply.payload.length);
    } catch (error) {
      if (!(error instanceof JangadaError)) context.logger.error({ err: error }, "a request failed");
      refuse(context, response, problemOfError(error));
    }
  }

  /**
   * Counts the reply of a request-reply call against the memory limit for unread HTTP responses. If it does
   * not fit, throws `outcome_unknown`. The usual `overloaded` would wrongly tell the client that its request
   * message was never published.
   */
  #countResponse(response: ServerResponse, bytes: number): void {
    try {
      this.#context.responseBudget.count(response, bytes);
    } catch {
      throw new JangadaError(
        "outcome_unknown",
        "the reply came, but too many large responses of this node have not been read yet; ask again with the same Idempotency-Key",
      );
    }
  }
}
