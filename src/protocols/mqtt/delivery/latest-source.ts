/**
 * Sends the messages of a client's latest-value subscriptions (`jangada-latest`). They have QoS 0 and end
 * with the connection, so nothing about them is replicated. The filters with the same interval share one
 * cursor, which is independent of the client's other subscriptions.
 */
import { type LinkProbe, TcpProbe } from "../../../base/runtime/link-probe.ts";
import type { SubscriptionOptions } from "../../../state-machine/command.ts";
import { bodyBytes, type StoredMessage } from "../../../state-machine/message.ts";
import { FilterSet } from "../../../topics/filter-set.ts";
import { DeliveryBatch, type SubscriberSink, type Subscription } from "../../../topics/subscriber.ts";
import type { DeliveryOptions } from "./context.ts";
import type { LiveSource } from "./live-source.ts";
import { reportGap } from "./lost.ts";
import type { Sender } from "./sender.ts";
import { filterSequenceOf, type SubscriptionRange } from "./subscription-ranges.ts";

/** A subscription that ends with its connection. */
export interface LocalSubscription extends SubscriptionOptions {
  /** The interval of latest-value delivery. It is absent for an ordinary subscription. */
  readonly latestMs?: number;
}

interface LatestSourceOptions {
  readonly delivery: DeliveryOptions;
  readonly sender: Sender;
  /** Returns whether retained messages are still to be sent. They must precede newer values. */
  readonly awaitsRetained: () => boolean;
}

/** The interval of the last round of filters that have become ordinary subscriptions. */
const LAST_ROUND_MS = 10;

export class LatestSource {
  readonly #options: LatestSourceOptions;
  readonly #byInterval = new Map<number, IntervalSink>();
  #lastRound: LastRoundSink | null = null;

  constructor(options: LatestSourceOptions) {
    this.#options = options;
  }

  matches(topic: string): boolean {
    return [...this.#byInterval.values()].some(({ filters }) => filters.matches(topic));
  }

  /** Returns whether the filter `name` is a latest-value subscription, or has values left from one. */
  has(name: string): boolean {
    return this.#sinks().some(({ filters }) => filters.get(name) !== undefined);
  }

  /**
   * Replaces the latest-value subscriptions with those among `subscriptions`. A filter that the client
   * already had, with any interval or in `live`, continues from its cursor (MQTT-3.8.4-4).
   */
  set(subscriptions: readonly LocalSubscription[], live: LiveSource): void {
    const { head } = this.#options.delivery.context.broker;
    const cursors = new Map<string, number>();
    for (const { filter, since } of live.subscriptionRanges())
      cursors.set(filter, Math.max(since, live.cursor));
    const unsent = this.#sinks().flatMap((sink) => sink.unsentRanges());
    for (const { filter, since } of unsent) cursors.set(filter, since);
    this.#startLastRound(subscriptions, unsent);
    const wanted = new Map<number, SubscriptionRange[]>();
    for (const { latestMs, ...options } of subscriptions) {
      if (latestMs === undefined) continue;
      const ranges = wanted.get(latestMs) ?? [];
      ranges.push({
        ...options,
        since: cursors.get(options.filter) ?? head,
        until: Number.POSITIVE_INFINITY,
      });
      wanted.set(latestMs, ranges);
    }
    for (const [latestMs, sink] of this.#byInterval) {
      if (wanted.has(latestMs)) continue;
      sink.close();
      this.#byInterval.delete(latestMs);
    }
    for (const [latestMs, ranges] of wanted) {
      const sink = this.#byInterval.getOrInsertComputed(
        latestMs,
        () => new IntervalSink(this.#options, latestMs),
      );
      sink.set(ranges);
    }
  }

  pump(): void {
    for (const sink of this.#sinks()) sink.pump();
  }

  close(): void {
    for (const sink of this.#sinks()) sink.close();
  }

  #sinks(): IntervalSink[] {
    return [...this.#byInterval.values(), ...(this.#lastRound === null ? [] : [this.#lastRound])];
  }

  /** Sends the pending values of the filters that have become ordinary subscriptions (MQTT-3.8.4-4). */
  #startLastRound(subscriptions: readonly LocalSubscription[], unsent: readonly SubscriptionRange[]): void {
    const { head } = this.#options.delivery.context.broker;
    const byFilter = new Map(unsent.map((range) => [range.filter, range]));
    const ranges = subscriptions.flatMap(({ latestMs, ...options }): SubscriptionRange[] => {
      const range = byFilter.get(options.filter);
      if (latestMs !== undefined || range === undefined || range.since >= head) return [];
      return [{ ...options, qos: 0, since: range.since, until: Math.min(range.until, head) }];
    });
    this.#lastRound?.close();
    this.#lastRound = ranges.length === 0 ? null : new LastRoundSink(this.#options);
    this.#lastRound?.set(ranges);
  }
}

/** Sends the messages for the filters that have one interval. */
class IntervalSink implements SubscriberSink {
  filters = new FilterSet([]);
  readonly #options: LatestSourceOptions;
  readonly #latestMs: number;
  readonly #probe: LinkProbe | null;
  #ranges: readonly SubscriptionRange[] = [];
  #running: Subscription | null = null;

  constructor(options: LatestSourceOptions, latestMs: number) {
    const { socket } = options.delivery.outlet;
    this.#options = options;
    this.#latestMs = latestMs;
    this.#probe = socket === undefined ? null : new TcpProbe(socket);
  }

  get cursor(): number {
    return this.#running?.cursor ?? 0;
  }

  /** Returns the part of each subscription that lies after the cursor. */
  unsentRanges(): SubscriptionRange[] {
    const { cursor } = this;
    return this.#ranges
      .filter(({ until }) => until > cursor)
      .map((range) => ({ ...range, since: Math.max(range.since, cursor) }));
  }

  set(ranges: readonly SubscriptionRange[]): void {
    const filters = new FilterSet(ranges, this.#options.delivery.session.number);
    if (filters.key === this.filters.key) return;
    this.filters = filters;
    this.#ranges = ranges;
    this.#startAfter(ranges.reduce((oldest, { since }) => Math.min(oldest, since), Number.POSITIVE_INFINITY));
  }

  pump(): void {
    if (this.isWritable()) this.#running?.resume();
  }

  close(): void {
    this.#running?.close();
  }

  deliver(batch: DeliveryBatch): number {
    const { sender } = this.#options;
    const shared = sender.sendBatch(batch, null);
    let through = batch.through;
    let bytes = 0;
    for (const [index, message] of batch.messages.entries()) {
      if (index >= shared && !this.#offer(message, batch.filters)) {
        through = message.position - 1;
        break;
      }
      bytes += message.topic.name.length + bodyBytes(message);
    }
    sender.outbox.flush();
    this.#probe?.wrote(bytes);
    if (through < batch.through) this.pump();
    return through;
  }

  isWritable(): boolean {
    return this.#options.sender.outbox.isWritable && !this.#options.awaitsRetained();
  }

  isDrained(): boolean {
    return this.#probe?.isDrained() ?? true;
  }

  gap(after: number, resumedAt: number): void {
    reportGap(this.#options.delivery, after, resumedAt);
  }

  /** Subscribes again, because an MQTT subscription outlives its topic. */
  topicDeleted(): void {
    const { cursor } = this;
    this.#running = null;
    this.#startAfter(cursor);
  }

  failed(error: unknown): void {
    this.#options.delivery.onFailed(error);
  }

  #startAfter(after: number): void {
    const { context, session } = this.#options.delivery;
    const timeline = filterSequenceOf(() => this.#ranges, after, session.number);
    if (this.#running !== null) this.#running.follow(timeline);
    else this.#running = context.broker.subscribe({ ...timeline, sink: this, latestMs: this.#latestMs });
  }

  #offer(message: StoredMessage, filters: FilterSet): boolean {
    const { position, topic, sessionNumber } = message;
    const match = filters.knownMatchOf(topic.name, sessionNumber);
    if (match === null) return true;
    return this.#options.sender.offer({
      progress: null,
      position,
      message,
      match,
      isRetained: false,
      again: false,
      order: "canonical",
    });
  }
}

/** Sends the values that were pending when their filters became ordinary subscriptions, and then closes. */
class LastRoundSink extends IntervalSink {
  readonly #context: DeliveryOptions["context"];

  constructor(options: LatestSourceOptions) {
    super(options, LAST_ROUND_MS);
    this.#context = options.delivery.context;
  }

  /** Omits superseded values, because the ordinary subscription may have sent the newer ones already. */
  override deliver({ filters, messages, after, through }: DeliveryBatch): number {
    const { topics } = this.#context.broker.state;
    const newest = messages.filter(
      ({ topic, position }) => topics.byId(topic.id)?.newestPosition === position,
    );
    return super.deliver(new DeliveryBatch(filters, newest, after, through));
  }

  moved(): void {
    if (this.unsentRanges().length === 0) this.close();
  }
}
