/** Defines the commands for presence: retained messages that last as long as a connection. */

/**
 * Marks a client connection as online in a presence topic. Such a topic has a retained "online" message for
 * as long as any of its connections is open. The first connection causes that message to be published.
 */
export interface HoldPresenceCommand {
  readonly kind: "hold-presence";
  /**
   * The id under which the client's connection is registered as online, and with which it is unregistered
   * later. It is unique within the broker process that submits the command.
   */
  readonly hold: number;
  readonly topic: string;
  readonly graceMs: number;
  /** The MQTT client id, for grants that contain `%c`, or "" for an SSE stream. */
  readonly clientId: string;
  readonly autoCreate: boolean;
  readonly info: string | null;
}

export interface ReleasePresenceCommand {
  readonly kind: "release-presence";
  readonly hold: number;
}

/**
 * Like `release-presence`, but without a grace period, for a revoked token. A connection that began before cluster
 * version 11 needs it, because the state machine does not know its token.
 */
export interface EndPresenceCommand {
  readonly kind: "end-presence";
  readonly hold: number;
}

/** Turns the publishing of client connect and disconnect events under `$clients/` on or off. */
export interface AnnounceClientsCommand {
  readonly kind: "announce-clients";
  readonly isOn: boolean;
}

export type PresenceCommand =
  HoldPresenceCommand | ReleasePresenceCommand | EndPresenceCommand | AnnounceClientsCommand;
