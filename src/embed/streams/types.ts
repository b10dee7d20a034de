/** What an app may choose for a stream, in every framework. */
import type { Schema, SubscribeOptions, TopicMessage } from "jangada";

export interface StreamEvent {
  /** Text and bytes are sent as they are, and any other value as JSON. */
  readonly data: unknown;
  /** The event's type. Without one, or with one that is not allowed, it is `message`. */
  readonly event?: string | undefined;
}

type Passed = Pick<SubscribeOptions, "last" | "since" | "until" | "presence" | "info" | "grace">;

export interface StreamOptions extends Passed {
  /** A topic, a filter, or a list of them. */
  readonly topics: string | readonly string[];
  /** `earliest`, or the id of a message after which to begin. No reader resumes before it. */
  readonly from?: string | undefined;
  /** Matching retained messages come first. */
  readonly retained?: boolean | undefined;
  /** Events that come before all messages, unless the reader resumes. */
  readonly first?: readonly StreamEvent[] | undefined;
  /** A message whose payload does not fit is left out, and logged. `toEvent` gets the schema's output as `value`. */
  readonly schema?: Schema | undefined;
  /** Makes the event for a message. `undefined` leaves the message out, and so does an exception, which is logged. */
  readonly toEvent?:
    | ((message: TopicMessage & { readonly value?: unknown }) => Awaitable<StreamEvent | undefined>)
    | undefined;
  /** Ends the stream. A browser then asks again, and so passes the app's login again. */
  readonly signal?: AbortSignal | undefined;
}

export type Awaitable<Value> = Value | PromiseLike<Value>;

/** What a route streams. */
export type StreamChoice = StreamOptions["topics"] | StreamOptions;

export interface SigningOptions {
  /** Signs the event ids that browsers get: 32 characters or more, the same in every instance of the app. By default the broker keeps one. */
  readonly secret?: string | undefined;
}
