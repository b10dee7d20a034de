/** Builds the HTTP request for a webhook delivery, signed according to Standard Webhooks 1.0.0. */
import { createHash, createHmac } from "node:crypto";
import { PRESETS, type Preset } from "../../base/texts/notification-presets.ts";
import type { Push } from "../../services/consumers/sender.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { PUBLISHER_HEADER, publisherJson } from "../publisher-json.ts";
import { isTraceName, traceHeaders } from "../trace.ts";
import { readDestination, SECRET_PREFIX, secretsOf, type WebhookDestination } from "./destination.ts";

type Headers = Readonly<Record<string, string | string[]>>;

/** The HTTP server's message serializers, which webhooks reuse so that receivers get the same formats. */
export interface MessageForms {
  readonly envelopeJson: (
    message: StoredMessage,
    id: string,
    dates: Push["dates"],
    withPublisher: boolean,
  ) => string;
  readonly propertyHeaders: (message: StoredMessage) => Headers;
}

export interface WebhookRequest {
  readonly url: URL;
  readonly headers: Headers;
  readonly body: Uint8Array;
  readonly preset: Preset | undefined;
  /** Returns the texts to mask if an error response echoes them. */
  readonly secrets: () => readonly string[];
}

/** Matches the content types that can be sent in an HTTP header. MQTT allows any text as a content type. */
const MEDIA_TYPE = /^[\w!#$%&'*+.^`|~-]+\/[\x20-\x7e]+$/;

const encoded = (text: string): string => encodeURIComponent(text.toWellFormed()).replaceAll("%2F", "/");

/**
 * Returns the `webhook-id` header, by which receivers discard duplicates. It is the same for every retry of a
 * message.
 *
 * It includes the webhook's name, `consumer`. Otherwise, a service that gets one message through two webhooks
 * would discard the second delivery. The name is hashed to keep out dots, which the header must not contain.
 */
function webhookId({ id, consumer }: Push): string {
  return `msg_${id}_${createHash("sha256").update(consumer).digest("hex").slice(0, 12)}`;
}

function signatures(
  { secret, previous }: WebhookDestination,
  head: string,
  body: Uint8Array,
  isPast: (timeMs: number) => boolean,
): string {
  const secrets = previous !== undefined && !isPast(previous.untilMs) ? [secret, previous.secret] : [secret];
  return secrets
    .map((it) => Buffer.from(it.slice(SECRET_PREFIX.length), "base64"))
    .map((key) => `v1,${createHmac("sha256", key).update(head).update(body).digest("base64")}`)
    .join(" ");
}

/**
 * Returns the Basic `Authorization` header for the URL's credentials, if any. They are percent-decoded by
 * hand, because `decodeURIComponent` throws for a password with a bare `%`.
 */
function basicAuthHeader({ username, password }: URL): Readonly<Record<string, string>> {
  if (username === "" && password === "") return {};
  const bytes = `${username}:${password}`.replace(/%([\da-f]{2})/gi, (_, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );
  return { Authorization: `Basic ${Buffer.from(bytes, "latin1").toString("base64")}` };
}

/** Returns the headers that carry a message's metadata when the webhook body is the raw payload. */
function payloadHeaders({ message, id, dates }: Push, forms: MessageForms, withPublisher: boolean): Headers {
  return {
    "Content-Type": MEDIA_TYPE.test(message.contentType) ? message.contentType : "application/octet-stream",
    "Jangada-Id": id,
    "Jangada-Topic": encoded(message.topic.name),
    "Jangada-Offset": String(message.offset),
    "Jangada-Timestamp": String(dates.dateOf(message.timestampMs)),
    ...(message.retain && { "Jangada-Retain": "true" }),
    ...(withPublisher && { [PUBLISHER_HEADER]: publisherJson(message.publisher) }),
    ...forms.propertyHeaders(message),
  };
}

/** Returns a request's body, and the headers that describe it. */
function contentOf(
  push: Push,
  { body, preset, chat, publisher }: WebhookDestination,
  forms: MessageForms,
): Pick<WebhookRequest, "headers" | "body"> {
  const typed = (type: string, text: string) => ({
    headers: { "Content-Type": type },
    body: Buffer.from(text),
  });
  if (preset !== undefined && push.text !== undefined) {
    const json = PRESETS[preset].json?.(push.text, chat);
    return json
      ? typed("application/json", JSON.stringify(json))
      : typed("text/plain; charset=utf-8", push.text);
  }
  const withPublisher = publisher === true;
  if (body === "payload")
    return { headers: payloadHeaders(push, forms, withPublisher), body: push.message.payload };
  return typed("application/json", forms.envelopeJson(push.message, push.id, push.dates, withPublisher));
}

/**
 * Builds and signs a webhook request. `nowMs` must be wall-clock time, not the cluster's replicated clock,
 * because the receiver compares the timestamp with its own clock.
 */
export function requestOf(push: Push, forms: MessageForms, nowMs: number): WebhookRequest {
  const destination = readDestination(push.destination);
  const url = new URL(destination.url);
  const { headers: contentHeaders, body } = contentOf(push, destination, forms);
  const id = webhookId(push);
  const timestamp = String(Math.floor(nowMs / 1_000));
  const hasOwnTrace = Object.keys(destination.headers ?? {}).some((name) => isTraceName(name.toLowerCase()));
  const headers = {
    Host: url.host,
    // Some firewalls reject requests without `User-Agent` and `Accept`.
    "User-Agent": "jangada",
    Accept: "*/*",
    ...(!hasOwnTrace && traceHeaders(push.message)),
    ...destination.headers,
    ...basicAuthHeader(url),
    ...contentHeaders,
    "Content-Length": String(body.length),
    "Jangada-Consumer": encoded(push.consumer),
    "Jangada-Attempt": String(push.attempt),
    "webhook-id": id,
    "webhook-timestamp": timestamp,
    "webhook-signature": signatures(
      destination,
      `${id}.${timestamp}.`,
      body,
      (timeMs) => push.dates.dateOf(timeMs) <= nowMs,
    ),
  };
  const secrets = (): string[] => [
    ...secretsOf(destination),
    ...Object.values(basicAuthHeader(url)).map((value) => value.slice("Basic ".length)),
  ];
  return { url, headers, body, preset: destination.preset && PRESETS[destination.preset], secrets };
}
