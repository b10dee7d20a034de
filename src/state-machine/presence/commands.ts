/** The commands about presence, since behaviour 6. */

/** A connection of the submitting process begins to hold a presence. The first holder gives the topic its retained message. */
export interface HoldPresenceCommand {
  readonly kind: "hold-presence";
  /** Unique within the process. */
  readonly hold: number;
  readonly topic: string;
  readonly graceMs: number;
  /** For grants with `%c`; "" for a stream. */
  readonly clientId: string;
  readonly autoCreate: boolean;
  readonly info: string | null;
}

export interface ReleasePresenceCommand {
  readonly kind: "release-presence";
  readonly hold: number;
}

/** Turns the messages under `$clients/` on or off. */
export interface AnnounceClientsCommand {
  readonly kind: "announce-clients";
  readonly isOn: boolean;
}

export type PresenceCommand = HoldPresenceCommand | ReleasePresenceCommand | AnnounceClientsCommand;
