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
