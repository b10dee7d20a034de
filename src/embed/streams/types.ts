/** The framework-independent types with which an app configures an event stream. */
import type { Checked, OutputOf, Schema, SubscribeOptions, TopicMessage } from "jangada";

export interface StreamEvent {
  /**
   * The event's data. Strings and UTF-8 bytes are sent as text. Other bytes are sent as base64, in an event
   * of type `binary`. Any other value is sent as JSON.
   */
  readonly data: unknown;
  /** The SSE event type. If it is missing, reserved or invalid, the type is `message`. */
  readonly event?: string | undefined;
}

type Passed = Pick<SubscribeOptions, "last" | "since" | "until" | "latest" | "presence" | "info" | "grace">;

/** A topic or filter with its own start. */
export interface StreamTopic {
  readonly topic: string;
  /**
   * Where this filter starts when it is new to the client. With a date, such as when the user joined a room,
   * the client also cannot resume from an earlier point. A duration such as `"10m"` only sets the start.
   */
  readonly since?: SubscribeOptions["since"];
}

/** The message that `toEvent` receives. If the stream has a schema, `value` is that schema's output. */
type EventMessage<Of> = [Of] extends [Schema]
  ? Checked<TopicMessage, OutputOf<Of>>
  : TopicMessage & { readonly value?: unknown };

export interface StreamOptions<Of extends Schema | undefined = Schema | undefined> extends Passed {
  /** The topics to stream: a topic name, a topic filter, or a list of up to 1,000 of them. */
  readonly topics: string | readonly (string | StreamTopic)[];
  /**
   * The id of the logged-in user. With it, the stream resumes after the user's topics have changed, and its
   * event ids are valid only for that user. Without it, any change of topics causes a `gap` event. A topic
   * that a user can leave and rejoin needs the date of the latest join as its `since`.
   */
  readonly user?: string | number | undefined;
  /**
   * Where the stream starts: `earliest`, or the id of the message after which to begin. Clients cannot resume
   * from an earlier point.
   */
  readonly from?: string | undefined;
  /**
   * Whether to send the retained values and their changes, with the events `reset`, `removed` and `ready`, instead of
   * published messages. It can be combined with `latest`, `schema`, `publisher` and `presence`.
   */
  readonly watch?: boolean | undefined;
  /** With `watch`, a condition that values must meet, such as `"assignee = ana"`, or several. */
  readonly where?: string | readonly string[] | undefined;
  /** Whether to send the matching retained messages first. */
  readonly retained?: boolean | undefined;
  /**
   * Whether each message has its `publisher`, which the app's client needs the permission to see. Browsers
   * then get it too, unless `toEvent` chooses what to send.
   */
  readonly publisher?: boolean | undefined;
  /** Events to send before any message. A client that resumes gets them only if its topics have changed. */
  readonly first?: readonly StreamEvent[] | undefined;
  /**
   * A schema that validates each payload. Invalid messages are skipped and logged. `toEvent` receives the
   * schema's output as `value`.
   */
  readonly schema?: Of | undefined;
  /**
   * Converts a message to the event to send. The message is skipped if this returns `undefined` or throws; an
   * exception is also logged.
   */
  readonly toEvent?: ((message: EventMessage<Of>) => Awaitable<StreamEvent | undefined>) | undefined;
  /**
   * Whether to send only the app's data, for clients that treat every event as data. Each event then has a
   * message's payload, or the result of `toEvent`. There are no `position`, `gap`, `deleted` or `end` events.
   */
  readonly dataOnly?: boolean | undefined;
  /**
   * Aborting this signal ends the SSE response. The browser then reconnects automatically, so the app can use
   * it to check the user's credentials again, or to change the topics.
   */
  readonly signal?: AbortSignal | undefined;
}

export type Awaitable<Value> = Value | PromiseLike<Value>;

/** What a route streams: either just the topics, or an object with the topics and further options. */
export type StreamChoice<Of extends Schema | undefined = Schema | undefined> =
  StreamOptions["topics"] | StreamOptions<Of>;

export interface SigningOptions {
  /**
   * The secret that signs the event ids sent to browsers. It must have at least 32 characters, and be the
   * same in every instance of the app. By default, a secret is generated and stored in the broker.
   */
  readonly secret?: string | undefined;
}
