/** Implements `watch`: reads rounds as fast as they come, and yields the newest map whenever the loop asks for one. */
import { Condition } from "../base/condition.ts";
import { hasCode, isRefusal, type JangadaError } from "../base/errors.ts";
import { type MessageRecord, type PublisherOptions, TopicMessage } from "../messages/message.ts";
import {
  type AnySchema,
  checkSchema,
  consoleReporter,
  type InvalidOptions,
  outputOf,
  valueIn,
  type WithTopics,
} from "../messages/schema.ts";
import { type PresenceOptions, presenceFields, type StreamOptions } from "../streams/stream-options.ts";
import {
  type StreamClient,
  type Subscribed,
  streamTarget,
  type TargetOptions,
} from "../subscribing/stream-target.ts";
import type { LoopOptions } from "../subscribing/subscription.ts";
import { RetainedCopy } from "./retained-copy.ts";
import { type Feed, runFeed } from "./watch-feed.ts";
import { type Entry, WatchedValues } from "./watched-values.ts";

export interface WatchOptions
  extends LoopOptions,
    PresenceOptions,
    PublisherOptions,
    Pick<TargetOptions, "token" | "isShared">,
    Pick<StreamOptions, "waitForAccess"> {
  /** The shortest time between two updates from the node, such as `"1s"`. By default, each is sent at once. */
  readonly latest?: string | undefined;
}

export interface WatchClient extends StreamClient, WithTopics {
  readonly onRestart?: Feed["onRestart"];
}

/** Converts a retained message to its value. It throws `invalid_payload` for one that is left out. */
export type Convert<Value> = (record: MessageRecord) => Value | Promise<Value>;

/** Yields the retained JSON values or texts, or the outputs of `options.schema` or of the declared schemas. */
export async function* watchValues(
  client: WatchClient,
  subscribed: Subscribed,
  options: WatchOptions & AnySchema & InvalidOptions,
): AsyncGenerator<WatchedValues, void, void> {
  const { signal } = options;
  checkSchema(options.schema);
  yield* watchMaps(client, subscribed, options, (record) => {
    const text = record.payload ?? new TopicMessage(record).text();
    const schema = options.schema ?? client.topics?.match(record.topic)?.schema;
    if (schema === undefined) return valueIn(text);
    return outputOf(schema, text, `the message ${record.id} of ${record.topic}`, signal);
  });
}

export async function* watchMaps<Value>(
  client: WatchClient,
  subscribed: Subscribed,
  options: WatchOptions & InvalidOptions & { readonly presenceUser?: true },
  convert: Convert<Value>,
): AsyncGenerator<WatchedValues<Value>, void, void> {
  const { latest, publisher, presenceUser, waitForAccess, onInvalid = consoleReporter() } = options;
  const changed = new Condition();
  const over = new AbortController();
  const end = (): void => over.abort();
  /** The changes that the loop has not taken yet. It is `undefined` if no round has arrived since it last did. */
  let pending: Map<string, MessageRecord | undefined> | undefined;
  const copy = new RetainedCopy((changes) => {
    pending ??= new Map();
    for (const [topic, record] of changes) pending.set(topic, record);
    changed.notify();
  });
  const feed: Feed = {
    copy,
    more: { ...presenceFields(options), latest, publisher, presenceUser, waitForAccess, watch: true },
    target: () => streamTarget(client, subscribed, options),
    onRestart: client.onRestart ?? (() => () => undefined),
    onState: (state) => options.onConnection?.(state),
  };
  if (options.signal?.aborted) return;
  options.signal?.addEventListener("abort", end);
  const running = runFeed(feed, over.signal);
  running.then(end, end);
  let values: WatchedValues<Value> | undefined;
  try {
    while (!over.signal.aborted) {
      const changes = pending;
      pending = undefined;
      if (changes === undefined) await changed.wait(over.signal);
      else {
        const isFirst = values === undefined;
        values = WatchedValues.after(values, await entriesOf(changes, convert, onInvalid));
        if (isFirst || values.changed.length > 0) yield values;
      }
    }
    await running;
  } catch (failure) {
    if (options.signal?.aborted) return;
    // A reader that may no longer see the values must not keep showing them.
    if (isRefusal(failure) && values?.size)
      yield WatchedValues.after(values, new Map(Array.from(values.keys(), (topic) => [topic, undefined])));
    throw failure;
  } finally {
    options.signal?.removeEventListener("abort", end);
    end();
  }
}

async function entriesOf<Value>(
  changes: ReadonlyMap<string, MessageRecord | undefined>,
  convert: Convert<Value>,
  onInvalid: Required<InvalidOptions>["onInvalid"],
): Promise<ReadonlyMap<string, Entry<Value> | undefined>> {
  const entries = new Map<string, Entry<Value> | undefined>();
  for (const [topic, record] of changes) {
    entries.set(topic, undefined);
    if (record === undefined) continue;
    const message = (): TopicMessage => new TopicMessage(record, true);
    try {
      const value = convert(record);
      entries.set(topic, { value: value instanceof Promise ? await value : value, message });
    } catch (failure) {
      if (!hasCode(failure, "invalid_payload")) throw failure;
      onInvalid(failure as JangadaError, message());
    }
  }
  return entries;
}
