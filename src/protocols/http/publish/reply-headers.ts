/** The headers of the answer that carries a reply, whose bytes and type a device has chosen. */
import type { OutgoingHttpHeaders } from "node:http";
import type { Reply } from "../../../state-machine/effects.js";
import { REPLY_PREFIX } from "../../../topic-names/topic-name.js";
import { PropertyHeader, propertyHeaders } from "../message/properties.js";

/** MQTT takes any text as a content type, and HTTP only this (RFC 9110, 8.3.1). */
const MEDIA_TYPE = /^[\w!#$%&'*+.^`|~-]+\/[\w!#$%&'*+.^`|~-]+(?: *;[ -~]*)?$/;

/** `answeredOn` is the topic of a reply that was found by `?reply=`. */
export function replyHeaders(reply: Reply, answeredOn: string | undefined): OutgoingHttpHeaders {
  const contentType = reply.contentType.trim();
  const { [PropertyHeader.ResponseTopic]: topic, ...properties } = propertyHeaders(reply);
  // Many responders send the request's properties back as they came.
  const isOwnTopic = typeof topic === "string" && !decodeURIComponent(topic).startsWith(REPLY_PREFIX);
  return {
    ...properties,
    ...(isOwnTopic && { [PropertyHeader.ResponseTopic]: topic }),
    ...(answeredOn !== undefined && {
      "Jangada-Topic": encodeURIComponent(answeredOn).replaceAll("%2F", "/"),
    }),
    "Content-Type": MEDIA_TYPE.test(contentType) ? contentType : "application/octet-stream",
    "Content-Length": reply.payload.length,
    // A form can make a browser show the answer. A device's HTML or SVG must not run with the node's origin.
    "Content-Security-Policy": "sandbox; default-src 'none'",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
  };
}
