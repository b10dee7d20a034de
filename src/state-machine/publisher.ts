/**
 * Defines the publisher of a message. The broker takes it from the authenticated connection or request, and
 * never from the message, so no client can set it.
 */

/** An MQTT or HTTP client. */
interface ClientPublisher {
  readonly kind: "client";
  /**
   * The authenticated user's name, or "" for an anonymous client. It is the name that grants refer to, so it
   * does not say how the user authenticated: the same name from a password and from a token is one user. An
   * operator keeps the users of two token issuers apart with `--user-prefix`, which is part of the name.
   */
  readonly user: string;
  /** The MQTT client id, or "" for a publish over HTTP. The client chooses it, so it proves nothing. */
  readonly clientId: string;
}

/** A bridge, for a message that came in from another broker. */
interface BridgePublisher {
  readonly kind: "bridge";
  readonly name: string;
}

/** The broker itself, for example when it reports an alarm or a client's connection. */
interface BrokerPublisher {
  readonly kind: "broker";
}

export type Publisher = ClientPublisher | BridgePublisher | BrokerPublisher;

export const BROKER_PUBLISHER: Publisher = Object.freeze({ kind: "broker" });

export function clientPublisher(user: string, clientId: string): Publisher {
  return { kind: "client", user, clientId };
}

export function bridgePublisher(name: string): Publisher {
  return { kind: "bridge", name };
}

export function isSamePublisher(one: Publisher | null, other: Publisher | null): boolean {
  if (one === other) return true;
  if (one === null || other === null) return false;
  if (one.kind === "client")
    return other.kind === "client" && one.user === other.user && one.clientId === other.clientId;
  return one.kind === "bridge" ? other.kind === "bridge" && one.name === other.name : other.kind === "broker";
}

/** The usual size of an encoded publisher without its names: its kind and three lengths. */
const OVERHEAD_BYTES = 4;

/** Returns about how many bytes a publisher adds to a stored message, for size limits. */
export function publisherBytes(publisher: Publisher | null): number {
  if (publisher === null) return 0;
  if (publisher.kind === "client") return OVERHEAD_BYTES + publisher.user.length + publisher.clientId.length;
  return OVERHEAD_BYTES + (publisher.kind === "bridge" ? publisher.name.length : 0);
}
