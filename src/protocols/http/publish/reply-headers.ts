/** The headers of the answer that carries a reply, whose bytes and type a device has chosen. */
import type { OutgoingHttpHeaders } from "node:http";
import { REPLY_PREFIX } from "../../../base/topic-names/topic-name.js";
import type { Reply } from "../../../state-machine/effects.js";
import { payloadHeaders } from "../message/bare-payload.js";
import { PropertyHeader, propertyHeaders } from "../message/properties.js";

/** `answeredOn` is the topic of a reply that was found by `?reply=`. */
export function replyHeaders(reply: Reply, answeredOn: string | undefined): OutgoingHttpHeaders {
  const { [PropertyHeader.ResponseTopic]: topic, ...properties } = propertyHeaders(reply);
  // Many responders send the request's properties back as they came.
  const isOwnTopic = typeof topic === "string" && !decodeURIComponent(topic).startsWith(REPLY_PREFIX);
  return {
    ...properties,
    ...(isOwnTopic && { [PropertyHeader.ResponseTopic]: topic }),
    ...(answeredOn !== undefined && {
      "Jangada-Topic": encodeURIComponent(answeredOn).replaceAll("%2F", "/"),
    }),
    ...payloadHeaders(reply.contentType),
    "Content-Length": reply.payload.length,
  };
}
