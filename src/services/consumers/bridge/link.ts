/** Port: one MQTT connection to another broker. What to send, and when to connect again, is the bridge's concern. */
import type { OutgoingMessage } from "../../../state-machine/command.js";
import type { BridgeSettings } from "./bridge-settings.js";

/** A message as it crosses the link, under its topic at the other broker. */
export interface LinkMessage extends Omit<OutgoingMessage, "expiresAtMs"> {
  readonly topic: string;
  /** What is left of its life; 0 for never. */
  readonly expirySeconds: number;
  /** It came before any SUBACK, so the session had queued it: it is no copy of a retained message. */
  readonly wasQueued?: boolean;
}

/** A message whose properties this cluster cannot hold. */
export interface UnfitMessage {
  readonly topic: string;
  readonly problem: string;
}

export interface LinkTerms {
  readonly protocol: "5.0" | "3.1.1";
  /** How many messages may wait for their PUBACK. */
  readonly sendMax: number;
  /**
   * How the subscription brings the retained messages again. "flagged": only these copies have the retain flag. "first": they
   * come first. "mixed": they come among the messages that the session has queued.
   */
  readonly replay: "none" | "flagged" | "first" | "mixed";
  /** The other broker has no session for the bridge, although it was asked to keep one. */
  readonly isSessionNew?: boolean;
}

/** A reason is shown to operators and stored in dead letters, so it must hold no secret. */
export interface LinkEnd {
  readonly reason: string;
  /** A message that was sent may be the cause: the other broker has hung up, stayed silent, or named a quota. */
  readonly mayBeRefusal: boolean;
  /** The other broker seems to limit the rate of messages. */
  readonly wasTooFast?: boolean;
}

/** Nothing is called before `open` has returned, or after `ended` or `close`. */
export interface LinkListener {
  /** Messages may come from now on. */
  connected(terms: LinkTerms): void;
  /** Messages may be sent from now on. `problem` names subscriptions that were refused, or is "". */
  subscribed(problem: string): void;
  /** `acknowledge` must be called for the messages in their order. `null` stands for an echo, which needs nothing else. */
  received(message: LinkMessage | UnfitMessage | null, acknowledge: () => void): void;
  ended(end: LinkEnd): void;
}

export interface BridgeLink {
  /**
   * `done` gets "" when the other broker has the message, or the reason for a refusal. That is certain if no outage can be its
   * cause. It is not called once the link has ended.
   */
  send(message: LinkMessage, done: (refusal: string, isCertain?: boolean) => void): void;
  /** Calls back when the other broker has read all that was sent so far. */
  ping?(answered: () => void): void;
  /** Stops and resumes the reading. */
  pause(): void;
  resume(): void;
  /** With `endsSession` the other broker is asked to queue nothing more. */
  close(endsSession: boolean): void;
}

export interface Dialer {
  /** Connects to one of the addresses. The same `settings` object must be given for as long as they do not change. Does not throw. */
  open(settings: BridgeSettings, url: string, listener: LinkListener): BridgeLink;
}
