/** Encodes a message's publisher as JSON, which is how every protocol shows it to a reader that asks. */
import type { PublisherFields } from "../base/texts/publisher-text.ts";
import type { Publisher } from "../state-machine/publisher.ts";

/** The header that carries the publisher when the body of a response or webhook request is a raw payload. */
export const PUBLISHER_HEADER = "Jangada-Publisher";

/** Returns the JSON value for a publisher. Only a client ever has `user`, so nothing else can pass for one. */
export function publisherFields(publisher: Publisher | null): PublisherFields | null {
  if (publisher === null) return null;
  if (publisher.kind === "broker") return { broker: true };
  if (publisher.kind === "bridge") return { bridge: publisher.name };
  const { user, clientId } = publisher;
  return { ...(user !== "" && { user }), ...(clientId !== "" && { clientId }) };
}

let lastPublisher: Publisher | null = null;
let lastJson = "null";

/**
 * Returns a publisher as JSON text. All characters outside printable ASCII are escaped, so the text is also
 * valid in an HTTP header and in an MQTT string. The last result is cached, because consecutive messages
 * often have the same publisher.
 */
export function publisherJson(publisher: Publisher | null): string {
  if (publisher !== lastPublisher) {
    lastJson = JSON.stringify(publisherFields(publisher)).replace(/[^ -~]/g, unicodeEscape);
    lastPublisher = publisher;
  }
  return lastJson;
}

function unicodeEscape(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
