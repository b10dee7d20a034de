/** Builds the messages and the command of an HTTP publish. */

import type { Identity } from "../../../base/access/model.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { PublishCommand, VersionCondition } from "../../../state-machine/command.ts";
import type { MessageContent, OutgoingMessage } from "../../../state-machine/message.ts";
import { createMessage } from "../../../state-machine/message.ts";
import { withTrace } from "../../trace.ts";
import type { HttpContext } from "../context.ts";
import { type Marks, marksOf, withMarks } from "../message/marks.ts";
import { isUtf16, splitLines } from "../message/ndjson.ts";
import { digestOf, storedIdempotencyKey } from "../request/idempotency-key.ts";
import type { RequestHead } from "../request/request-head.ts";
import type { PublishTarget } from "./publish-target.ts";
import type { RequestTarget } from "./request-target.ts";

/** The validated URL and headers of a publish. */
export interface Head {
  readonly target: PublishTarget;
  readonly contentType: string;
  readonly key: string | undefined;
  /** The message's encoded MQTT 5 properties, as in `OutgoingMessage`. */
  readonly properties: Uint8Array;
  readonly conditions: readonly VersionCondition[];
  readonly isBatch: boolean;
  /** Whether each line of the batch is a publish of its own. */
  readonly isSeparate: boolean;
  /** The request-reply options, or `null` for an ordinary publish. */
  readonly requested: RequestTarget | null;
}

/**
 * Returns the publish options to hash into the idempotency digest, which detects the reuse of a key for a
 * different request.
 */
function optionsOf({ target, contentType, properties, conditions, requested }: Head): unknown[] {
  const { name, retain, expiresSeconds, qos } = target;
  const parts: unknown[] = [name, contentType, retain, expiresSeconds, qos];
  // Older releases did not hash the following options, so add them only when they are set. A publish that is
  // retried after an upgrade then has the same hash as before, and is recognized as a duplicate.
  if (properties.length > 0) parts.push(Buffer.from(properties).toString("base64"));
  if (target.delay !== null) parts.push(target.delay);
  if (target.marks !== null) parts.push(target.marks);
  if (conditions.length > 0) parts.push(conditions);
  // Leave a request-reply call's timeout out of the idempotency digest, so that a retry with a shorter
  // timeout still counts as the same request.
  if (requested !== null) parts.push([requested.reply, requested.match]);
  return parts;
}

/**
 * Adds a publish request's `?event=` and `?end=true` options to the properties of its messages. `event`
 * becomes the SSE event name of each message that has none. `end` flags the last message as the final one of
 * its stream.
 */
function marked(messages: readonly OutgoingMessage[], { event, end }: Marks): OutgoingMessage[] {
  // Maps a message's encoded MQTT properties to a copy that also has the SSE event name. The messages of a
  // batch often share one properties buffer, and can then share the copy too.
  const named = new Map<Uint8Array, Uint8Array>();
  return messages.map((message, nth) => {
    const own = message.properties;
    let properties = named.get(own) ?? withMarks(own, { event: marksOf(own).event ?? event, end: false });
    named.set(own, properties);
    if (end && nth === messages.length - 1) properties = withMarks(properties, { event: null, end });
    return { ...message, properties };
  });
}

export function sizeLimitText(isBatch: boolean, bytesMax: number): string {
  return isBatch
    ? `a batch is at most ${bytesMax} bytes; send several`
    : `a payload is at most ${bytesMax} bytes (--max-payload-bytes)`;
}

/** Splits the body of a batch. Throws `invalid_request` or `batch_too_large`. */
export function linesOf(body: Buffer): readonly Buffer[] {
  if (isUtf16(body)) throw invalid("the lines are UTF-16, as some programs save text: send UTF-8");
  const lines = splitLines(body, limits.batchMessagesMax);
  if (lines === null) throw new JangadaError("batch_too_large");
  if (lines.length === 0) throw invalid("the batch holds no line");
  return lines;
}

export function messageOf(
  { broker }: HttpContext,
  { target }: Head,
  { payload, contentType, properties }: MessageContent,
): OutgoingMessage {
  const { qos, retain, expiresSeconds } = target;
  const expiresAtMs = expiresSeconds === 0 ? 0 : broker.nowMs() + expiresSeconds * 1_000;
  return createMessage({ payload, contentType, qos, retain, expiresAtMs, properties });
}

export function publishCommandOf(
  { autoCreate }: HttpContext,
  { request, head }: { readonly request: RequestHead; readonly head: Head },
  identity: Identity,
  messages: readonly OutgoingMessage[],
  body: Uint8Array,
): PublishCommand {
  const { target, key } = head;
  return {
    kind: "publish",
    topic: target.name,
    messages: withTrace(request, target.marks === null ? messages : marked(messages, target.marks)),
    autoCreate,
    idempotency:
      key === undefined
        ? null
        : { key: storedIdempotencyKey(identity, key), digest: digestOf(optionsOf(head), body) },
    sessionNumber: 0,
    receipt: null,
  };
}
