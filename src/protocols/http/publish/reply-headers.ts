/**
 * Builds the response headers for request-reply. The reply's payload and content type come from a device, and
 * are untrusted.
 */
import type { OutgoingHttpHeaders } from "node:http";
import { REPLY_PREFIX } from "../../../base/topic-names/topic-name.ts";
import type { Reply } from "../../../state-machine/effects.ts";
import { payloadHeaders } from "../message/bare-payload.ts";
import { PropertyHeader, propertyHeaders } from "../message/properties.ts";

/**
 * Returns the HTTP headers for a reply. `replyTopic` is the topic on which the reply arrived, if the request
 * used `?reply=`.
 */
export function replyHeaders(reply: Reply, replyTopic: string | undefined): OutgoingHttpHeaders {
  const { [PropertyHeader.ResponseTopic]: topic, ...properties } = propertyHeaders(reply);
  // Many responders copy the request's properties into their reply, including the Response Topic that this
  // node generated. That topic is of no use to the HTTP client, so omit it. Pass on only a Response Topic
  // that the responder chose itself.
  const isOwnTopic = typeof topic === "string" && !decodeURIComponent(topic).startsWith(REPLY_PREFIX);
  return {
    ...properties,
    ...(isOwnTopic && { [PropertyHeader.ResponseTopic]: topic }),
    ...(replyTopic !== undefined && {
      "Jangada-Topic": encodeURIComponent(replyTopic).replaceAll("%2F", "/"),
    }),
    ...payloadHeaders(reply.contentType),
    "Content-Length": reply.payload.length,
  };
}
