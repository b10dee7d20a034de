/** Implements `watch`: reads rounds as fast as they come, and yields the newest map whenever the loop asks for one. */
import { Condition } from "../base/condition.ts";
import { isRefusal } from "../base/errors.ts";
import type { Lifetime } from "../base/lifetime.ts";
import { RequestLocal } from "../base/request-local.ts";
import { pause } from "../base/retry.ts";
import { TopicMessage } from "../messages/message.ts";
import { type Encoded, valuesIn } from "../messages/payload-value.ts";
import {
  type AnySchema,
  checkSchema,
  consoleReporter,
  type InvalidOptions,
  validated,
} from "../messages/schema.ts";
import type { Subscribed } from "../subscribing/stream-target.ts";
import {
  type LoopControl,
  type LoopOptions,
  type PendingSubscription,
  type Subscription,
  subscription,
} from "../subscribing/subscription.ts";
import { feedOptionsOf, type WatchClient, type WatchOptions } from "./feed-options.ts";
import { Feeds } from "./feeds.ts";
import { Reaching, type ReachOptions } from "./reaching.ts";
import { type Convert, WatchMaps } from "./watch-maps.ts";
import type { WatchedValues } from "./watched-values.ts";

export type { WatchClient, WatchOptions };

export interface Reaches<Values> {
  /**
   * Waits until the watch includes the write with this event id, also if that has changed nothing in it, and resolves
   * with the map. `null`, which is the `version` of a cleared value, waits for all acknowledged writes. Throws
   * `no_answer` after the timeout, and `no_longer_kept` if a restore has lost the write.
   */
  reached(id: string | null, options?: ReachOptions): Promise<Values>;
}

/** An open watch. Iterate over it with `for await`. */
export interface Watch<Values> extends Subscription<Values>, Reaches<Values> {}

/** A watch that connects when it is first awaited or iterated, or asked whether it has `reached` a write. */
export interface PendingWatch<Values> extends PendingSubscription<Values, Reaches<Values>>, Reaches<Values> {}

type AnyWatch = WatchOptions & InvalidOptions & { readonly presenceUser?: true };

const feedsOf = new WeakMap<WatchClient, RequestLocal<Feeds>>();

/** Watches the retained JSON values or texts, or the outputs of `options.schema` or of the declared schemas. */
export function watchValues(
  client: WatchClient,
  subscribed: Subscribed,
  options: WatchOptions & AnySchema & InvalidOptions,
  lifetime: Lifetime,
): PendingWatch<WatchedValues> {
  let signal: AbortSignal | undefined;
  const loop = new WatchLoop(client, subscribed, options, (record) => {
    const { id, topic, payload: text, contentType } = record;
    const payload: Encoded =
      text === undefined ? new TopicMessage(record) : { text: () => text, contentType };
    const schema = options.schema ?? client.topics?.match(topic)?.schema;
    if (schema === undefined) return valuesIn(payload)[0];
    return validated(schema, payload, `the message ${id} of ${topic}`, signal).then(({ output }) => output);
  });
  async function* maps(
    own: LoopOptions & { signal: AbortSignal },
  ): AsyncGenerator<WatchedValues, void, void> {
    signal = own.signal;
    checkSchema(options.schema);
    yield* loop.maps(own);
  }
  return subscription(maps, options, lifetime, (control) => ({
    reached: (id: string | null, reach: ReachOptions = {}) => loop.reached(id, reach, control),
  }));
}

export class WatchLoop<Value> {
  readonly #client: WatchClient;
  readonly #subscribed: Subscribed;
  readonly #options: AnyWatch;
  readonly #maps: WatchMaps<Value>;
  readonly #reaching = new Reaching();

  constructor(client: WatchClient, subscribed: Subscribed, options: AnyWatch, convert: Convert<Value>) {
    this.#client = client;
    this.#subscribed = subscribed;
    this.#options = options;
    this.#maps = new WatchMaps(convert, options.onInvalid ?? consoleReporter());
  }

  async *maps({
    signal,
    onConnection,
  }: LoopOptions & { readonly signal: AbortSignal }): AsyncGenerator<WatchedValues<Value>, void, void> {
    if (signal.aborted) return;
    const [maps, reaching] = [this.#maps, this.#reaching];
    reaching.isRunning = true;
    const options = feedOptionsOf(this.#client, this.#subscribed, this.#options, signal);
    const feed = options instanceof Promise ? await options : options;
    if (signal.aborted) return reaching.onEnd();
    const changed = new Condition();
    let end: { readonly failure: unknown } | undefined;
    const feeds = feedsOf.get(this.#client) ?? new RequestLocal(() => new Feeds());
    feedsOf.set(this.#client, feeds);
    const { questions, leave } = feeds.current.join(
      {
        onChanges(changes, round) {
          maps.add(changes);
          reaching.onRound(round);
          changed.notify();
        },
        onState(state) {
          if (state.state === "lost") reaching.onLost();
          onConnection?.(state);
        },
        onFailure(failure) {
          end = { failure };
          reaching.onEnd(failure);
          changed.notify();
        },
      },
      feed,
    );
    const close = (): void => {
      leave();
      reaching.onEnd();
    };
    reaching.questions = questions;
    signal.addEventListener("abort", close);
    try {
      while (!signal.aborted) {
        if (end !== undefined) throw end.failure;
        const values = maps.hasNews ? await maps.take() : void (await changed.wait(signal));
        if (values !== undefined) yield values;
      }
    } catch (failure) {
      if (signal.aborted) return;
      // A reader that may no longer see the values must not keep showing them.
      const last = isRefusal(failure) ? maps.emptied() : undefined;
      if (last !== undefined) yield last;
      throw failure;
    } finally {
      signal.removeEventListener("abort", close);
      close();
    }
  }

  async reached(
    id: string | null,
    options: ReachOptions,
    control: LoopControl,
  ): Promise<WatchedValues<Value>> {
    control.start();
    await this.#reaching.wait(id, options);
    await this.#maps.newest();
    // A loop that is waiting gets the map before this call returns.
    await pause(0, undefined);
    if (control.dropAhead()) this.#maps.takeBack();
    return (await this.#maps.newest()) as WatchedValues<Value>;
  }
}
