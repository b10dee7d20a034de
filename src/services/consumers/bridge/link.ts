/**
 * The interface to one MQTT connection to a remote broker. The bridge decides what to send and when to
 * reconnect.
 */
import type { OutgoingMessage } from "../../../state-machine/message.ts";
import type { BridgeSettings } from "./bridge-settings.ts";

/** A message sent or received on a bridge connection. `topic` is its topic at the remote broker. */
export interface LinkMessage extends Omit<OutgoingMessage, "expiresAtMs"> {
  readonly topic: string;
  /** The message's remaining lifetime in seconds, or 0 if it never expires. */
  readonly expirySeconds: number;
  /**
   * Whether the message arrived before the first SUBACK on this connection. If so, the remote broker had
   * queued it while the bridge was offline. It is not one of the retained messages that a broker sends in
   * response to a SUBSCRIBE.
   */
  readonly wasQueued?: boolean;
}

/** An incoming message that this cluster cannot store because of its size or its properties. */
export interface UnfitMessage extends LinkMessage {
  readonly problem: string;
}

export type Acknowledge = () => void;

export interface LinkTerms {
  readonly protocol: "5.0" | "3.1.1";
  /** The maximum number of sent messages that may be awaiting a PUBACK. */
  readonly sendMax: number;
  /** Whether the remote broker announced Maximum QoS 0, so that it acknowledges no message. */
  readonly isQos0?: boolean;
  /**
   * How the remote broker resends its retained messages when the bridge subscribes:
   *
   * - "none": it does not resend them.
   * - "flagged": only the resent copies have the retain flag.
   * - "first": the copies arrive before other messages.
   * - "mixed": the copies are interleaved with the messages queued in the session.
   */
  readonly replay: "none" | "flagged" | "first" | "mixed";
  /** Whether the remote broker had no session for the bridge, although a persistent session was requested. */
  readonly isSessionNew?: boolean;
}

/**
 * Describes why a bridge connection closed. `reason` is shown to operators and stored in dead letters, so it
 * must not contain secrets.
 */
export interface LinkEnd {
  readonly reason: string;
  /**
   * Whether the bridge's connection may have ended because the remote broker objected to a message. That is
   * possible if the broker disconnected, stopped responding or reported an exceeded quota.
   */
  readonly mayBeRefusal: boolean;
  /** Whether the remote broker seems to be rate limiting messages. */
  readonly wasTooFast?: boolean;
}

/**
 * Receives the events of a bridge connection. No method is called before `Dialer.open` has returned, or after
 * `ended` or `BridgeLink.close`.
 */
export interface LinkListener {
  /** Called when the connection is established. Messages may arrive from now on. */
  connected(terms: LinkTerms): void;
  /**
   * Called when subscribing has finished and messages may be sent. `problem` describes any rejected
   * subscriptions, or is "".
   */
  subscribed(problem: string): void;
  /**
   * Called for each incoming message. Messages must be acknowledged in the order received. `message` is
   * `null` for an echo of the bridge's own publish, which only needs to be acknowledged.
   */
  received(message: LinkMessage | UnfitMessage | null, acknowledge: Acknowledge): void;
  ended(end: LinkEnd): void;
}

export interface BridgeLink {
  /**
   * Publishes a message to the remote broker. `done` receives "" on success, or the reason for a rejection.
   * `isCertain` means that the message itself is at fault, for example because it is too large, so a retry
   * cannot help. `done` is not called after the connection has closed.
   */
  send(message: LinkMessage, done: (refusal: string, isCertain?: boolean) => void): void;
  /** Sends a ping, and calls back once the remote broker has read everything sent before it. */
  ping?(onResponse: () => void): void;
  /** Stops reading from the connection until `resume` is called. */
  pause(): void;
  resume(): void;
  /** Closes the connection. If `endsSession` is true, the remote broker is asked to stop queuing messages. */
  close(endsSession: boolean): void;
}

export interface Dialer {
  /**
   * Connects a bridge to the remote broker at `url`. Never throws.
   *
   * The remote broker may echo the bridge's own messages back, even after a reconnect. To recognize them, the
   * dialer remembers sent messages per `settings` object. So pass the same object each time, unless the
   * settings have changed.
   */
  open(settings: BridgeSettings, url: string, listener: LinkListener): BridgeLink;
}
