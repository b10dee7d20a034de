/** Implements the option with which a reader asks who published each message. */
import type { PublisherOptions } from "../messages/message.ts";

/** Returns the query parameter for the option. It is omitted unless it is set. */
export function publisherQuery({ publisher }: PublisherOptions): { readonly publisher?: true } {
  // Options may be given as text, as they come from environment variables.
  return publisher && String(publisher) !== "false" ? { publisher: true } : {};
}
