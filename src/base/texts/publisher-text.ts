/** Describes a message's publisher in words, for the dashboard and the command line. */

/** The `publisher` field of a JSON record. */
export interface PublisherFields {
  readonly user?: string;
  readonly clientId?: string;
  readonly bridge?: string;
  readonly broker?: true;
}

/**
 * Returns a text such as `user ana, client phone-1`. It always begins with the kind of publisher, so that no
 * user can pass for a bridge or the broker by choosing a name.
 */
export function describePublisher(publisher: PublisherFields | null): string {
  if (publisher === null) return "unknown publisher";
  const { user, clientId, bridge, broker } = publisher;
  if (broker) return "the broker";
  if (bridge !== undefined) return `bridge ${quoted(bridge)}`;
  const who = user === undefined ? "anonymous" : `user ${quoted(user)}`;
  return clientId === undefined ? who : `${who}, client ${quoted(clientId)}`;
}

/** Quotes a name unless it is one plain word, and escapes invisible characters, which could reorder the text. */
function quoted(name: string): string {
  if (/^[\w.@/-]+$/.test(name)) return name;
  return JSON.stringify(name).replace(
    /[\p{C}\p{Zl}\p{Zp}]/gu,
    (it) => `\\u{${it.codePointAt(0)?.toString(16)}}`,
  );
}
