/**
 * Routes committed messages to this node's subscribers. Subscribers with the same topic filters share one
 * `TopicBroker`, and each message goes to every `TopicBroker` whose filters match.
 *
 * From there, topic-broker.ts queues and batches the message, and live-subscription.ts hands it to the
 * protocol server and advances the subscriber's cursor. Subscribers that want only the latest values are
 * served by latest-groups.ts instead. Nothing in this folder is durable.
 */
import { limits, memoryBounds } from "../base/limits/limits.ts";
import type { Clock } from "../base/runtime/clock.ts";
import type { DurationHistogram } from "../base/runtime/metrics.ts";
import { isWildcard } from "../base/topic-names/topic-name.ts";
import { TopicTrie } from "../base/topic-names/topic-trie.ts";
import type { Effect } from "../state-machine/effects.ts";
import type { StoredMessage, TopicRef } from "../state-machine/message.ts";
import type { PageStore, TopicSelection } from "../store/message-store.ts";
import { type CatchUpOptions, SubscriberCatchUp } from "./catch-up.ts";
import { REFERENCE_BYTES } from "./fanout-memory.ts";
import { partsOf } from "./filter.ts";
import { type FilterSet, LARGE_SET_MIN } from "./filter-set.ts";
import { IdleBrokers } from "./idle-brokers.ts";
import { LatestGroups } from "./latest-groups.ts";
import { LatestSubscription } from "./latest-subscription.ts";
import { type Fanout, LiveSubscription } from "./live-subscription.ts";
import { Slices } from "./slices.ts";
import type { SubscribeRequest, Subscription } from "./subscriber.ts";
import { FEW_READERS, Flusher, type FlusherOptions, TopicBroker } from "./topic-broker.ts";
import { PresentTopics, selectTopics, type TopicDirectory, testedTopics } from "./topic-selection.ts";

/**
 * The limits on delivering messages to subscribers, such as the batching delay and the page size for those
 * that lag behind. limits.ts describes each of them.
 */
export type FanoutLimits = FlusherOptions["limits"] & CatchUpOptions["limits"];

export interface TopicBrokersOptions {
  /** The message store. A message must be appended to it before it is passed to `publish`. */
  readonly store: PageStore;
  readonly topics: TopicDirectory;
  readonly clock: Clock;
  /** Position of the newest message in the store. */
  readonly head: () => number;
  readonly metrics: { readonly deliverySeconds: DurationHistogram };
  /** Called when a subscription failed and was closed, or when an invariant of fan-out was violated. */
  readonly onError: (error: unknown) => void;
  /**
   * The limits on delivering messages to subscribers, such as the batching delay and the batch size. Defaults
   * to the node's limits.
   */
  readonly limits?: FanoutLimits;
}

/** Counts of topic brokers, subscriptions and queued messages, for metrics. */
export interface TopicBrokersStats {
  readonly brokers: number;
  readonly subscriptions: number;
  readonly behind: number;
  readonly queuedMessages: number;
  /** The bytes of the payloads and properties of all queued messages. */
  readonly queuedBytes: number;
}

const NONE: readonly TopicBroker[] = [];

/**
 * The maximum number of topics for which the matching subscriber queues are cached. At this size the whole
 * cache is cleared. That is cheap, because each entry is recomputed with one search of the trie of topic
 * filters.
 */
const CACHED_TOPICS_MAX = 65_536;

export class TopicBrokers {
  /** An optional callback that receives every published message, even if it has no subscriber. */
  onPublish: ((messages: readonly StoredMessage[]) => void) | null = null;
  readonly #topics: PresentTopics;
  readonly #flusher: Flusher;
  readonly #catchUp: SubscriberCatchUp;
  readonly #fanout: Fanout;
  readonly #latest: LatestGroups;
  readonly #byKey = new Map<string, TopicBroker>();
  readonly #idle: IdleBrokers;
  /** The filters of the brokers in `#byKey` and `#idle`. */
  readonly #trie = new TopicTrie<TopicBroker>();
  /**
   * Maps a topic name to the subscriber queues whose filters match it. This cache saves searching the trie of
   * topic filters on every publish.
   */
  readonly #byTopic = new Map<string, readonly TopicBroker[]>();
  /** The size of the lists that were added to `#byTopic` since it was last emptied. */
  #byTopicBytes = 0;
  /** The newest list in `#byTopic`. Topics that match the same wildcard filters share it. */
  #lastMatched = NONE;

  constructor(options: TopicBrokersOptions) {
    const common = {
      ...options,
      limits: options.limits ?? {
        ...limits,
        recentBatchBytesMax: memoryBounds(Number.POSITIVE_INFINITY).recentBatchBytes,
        fanoutBytesMax: memoryBounds(Number.POSITIVE_INFINITY).fanoutBytes,
      },
    };
    const slices = new Slices();
    this.#topics = new PresentTopics(options.topics);
    this.#flusher = new Flusher({
      ...common,
      onSkipped: (position) => this.#skipTo(position),
      onTurnEnded: () => slices.clear(),
    });
    this.#catchUp = new SubscriberCatchUp({ ...common, topics: this.#topics }, this.#flusher);
    this.#idle = new IdleBrokers(this.#flusher.shares.idleBytes, (broker) => this.#unroute(broker));
    this.#fanout = {
      flusher: this.#flusher,
      catchUp: this.#catchUp,
      slices,
      filterBytes: 0,
      brokerFor: (filters) => this.#byKey.get(filters.key) ?? this.#add(filters),
      refilter: (broker, filters) => this.#refilter(broker, filters),
      emptied: (broker) => this.#remove(broker),
      onError: options.onError,
    };
    this.#latest = new LatestGroups(this.#fanout);
  }

  /**
   * The memory that subscriptions use beyond their fixed estimate, in bytes: long or complex filters, and the
   * position lists of latest-value delivery.
   */
  get filterBytes(): number {
    return this.#fanout.filterBytes + this.#latest.lists.bytes;
  }

  /** The memory that latest-value subscriptions use to note changed topics. */
  get notedBytes(): number {
    return this.#latest.notedBytes;
  }

  /** The memory that latest-value subscriptions use for their noted topics and their position lists. */
  get latestBytes(): number {
    return this.#latest.notedBytes + this.#latest.lists.bytes;
  }

  /**
   * Handles an effect of the state machine. Only appended messages and created or removed topics matter here;
   * other effects are ignored.
   */
  happened(effect: Effect): void {
    if (effect.kind === "append") this.publish(effect.messages);
    else if (effect.kind === "topic-created") this.topicCreated(effect.topic);
    else if (effect.kind === "topic-deleted") this.topicDeleted(effect.topic);
    else if (effect.kind === "topic-ended") this.topicEnded(effect.topic);
  }

  /**
   * Queues newly stored messages for their subscribers. Messages must be passed in position order.
   *
   * Delivery happens later, so this normally runs no subscriber callback. The exception is a jump in
   * positions, which means that a snapshot supplied the messages in between. Unless `restored` has already
   * done so, subscribers are then told at once to read those from the store.
   */
  publish(messages: readonly StoredMessage[]): void {
    const first = messages[0];
    const last = messages[messages.length - 1];
    if (first === undefined || last === undefined) return;
    this.onPublish?.(messages);
    if (!this.#flusher.advance(first.position, last.position)) return;
    this.#latest.publish(messages);
    if (this.#byKey.size === 0) return;
    this.#flusher.timer.published();
    this.#catchUp.timer.published();
    const nowMs = this.#flusher.options.clock.monotonicMs();
    let topicId = -1;
    let brokers = NONE;
    let isForMany = false;
    for (const message of messages) {
      if (message.topic.id !== topicId) {
        topicId = message.topic.id;
        brokers = this.#matching(message.topic.name);
        isForMany = hasManyReaders(brokers);
      }
      for (const broker of brokers) broker.enqueue(message, isForMany, nowMs);
    }
  }

  topicCreated(topic: TopicRef): void {
    this.#topics.created(topic);
  }

  /**
   * Handles a topic's deletion. Subscribers of exactly this topic get its queued messages, and are then
   * closed. Other live subscribers get those messages at the next flush, and later subscribers get none.
   */
  topicDeleted(topic: TopicRef): void {
    this.#topics.deleted(topic);
    this.#noteRemoval();
    this.#latest.topicDeleted(topic.name);
    const about = this.#matching(topic.name).filter((broker) => broker.filters.exactTopic !== null);
    this.#byTopic.delete(topic.name);
    if (about.length === 0) return;
    this.#flusher.now(() => {
      for (const broker of about) broker.topicDeleted(topic);
    });
  }

  /**
   * Handles the automatic removal of an empty topic. Its subscriptions stay open, because the topic may be
   * created again.
   */
  topicEnded(topic: TopicRef): void {
    this.#topics.deleted(topic);
    this.#noteRemoval();
    this.#byTopic.delete(topic.name);
  }

  /**
   * Updates the subscriptions after a snapshot was installed: every subscriber catches up from its cursor.
   * `before` has the topics from before the snapshot. A subscription to a single topic is closed if that
   * topic existed then and is now gone.
   */
  restored(before: Pick<TopicDirectory, "byName">): void {
    this.#forgetTopics();
    this.#flusher.now(() => {
      for (const broker of [...this.#byKey.values()]) {
        const topic = this.#goneTopic(broker.filters, before);
        if (topic !== undefined) broker.topicDeleted(topic);
      }
      for (const { filters } of [...this.#latest.all()]) {
        const topic = this.#goneTopic(filters, before);
        if (topic !== undefined) this.#latest.topicDeleted(topic.name);
      }
    });
  }

  /**
   * Drops all messages that are cached for delivery to subscribers. Call it when the stored messages have
   * changed, so that no subscriber gets an outdated copy.
   */
  dropCached(): void {
    for (const broker of this.#byKey.values()) broker.cache.clear();
    for (const member of this.#latest.members()) member.dropCached();
  }

  /**
   * Yields the topic name of each subscription that is for one single topic, without wildcards. Such a
   * subscription is closed when its topic is deleted, so these topics must be checked when a snapshot
   * replaces the state.
   */
  *exactTopics(): Iterable<string> {
    for (const { filters } of [...this.#byKey.values(), ...this.#latest.all()])
      if (filters.exactTopic !== null) yield filters.exactTopic;
  }

  /** Starts a subscription. No call to its sink comes before this returns. */
  subscribe(request: SubscribeRequest): Subscription {
    const head = this.#flusher.presentHead();
    const { filters, sink, after, changes = [], latestMs } = request;
    if (latestMs !== undefined)
      return new LatestSubscription(this.#latest, sink, { after: after ?? head, filters, changes }, latestMs);
    return new LiveSubscription(this.#fanout, sink, filters, after ?? head, changes);
  }

  /** Returns the topics that the filters currently match, for a store query. */
  selection(filters: FilterSet): TopicSelection {
    const topics = this.#topics;
    return selectTopics(filters, topics) ?? testedTopics(filters, topics.directory);
  }

  /** Like `selection`, but caches that of a large set. It may lack a topic until `topicCreated` is called for it. */
  cachedSelection(filters: FilterSet): TopicSelection {
    const cached = filters.size >= LARGE_SET_MIN ? this.#catchUp.selections.select(filters) : null;
    return cached ?? this.selection(filters);
  }

  /**
   * Delivers all queued messages now, without the usual batching delay. Lagging subscribers also get their
   * next batches. If a delivery is already in progress, this only schedules another one.
   */
  flushNow(): void {
    if (this.#flusher.isActive) this.#flusher.timer.request();
    else {
      this.#flusher.now(() => {
        this.#flusher.flushAll();
        this.#catchUp.turn();
      });
    }
  }

  stats(): TopicBrokersStats {
    const stats = {
      brokers: this.#byKey.size,
      subscriptions: 0,
      behind: 0,
      queuedMessages: 0,
      queuedBytes: 0,
    };
    for (const broker of this.#byKey.values()) {
      stats.subscriptions += broker.members.size;
      stats.behind += broker.members.size - broker.live.size;
      stats.queuedMessages += broker.queuedMessages;
      stats.queuedBytes += broker.queuedBytes;
    }
    for (const { behind } of this.#latest.members()) {
      stats.subscriptions += 1;
      if (behind) stats.behind += 1;
    }
    return stats;
  }

  /** Ends every subscription without calling its sink. */
  stop(): void {
    this.#flusher.stop();
    this.#catchUp.timer.stop();
    this.#latest.lists.stopTimer();
    for (const member of this.#latest.members()) member.close();
    for (const broker of [...this.#byKey.values()]) {
      for (const subscription of [...broker.members]) subscription.close();
    }
  }

  /** Records that topics may have been removed, whose messages are at most at `position` or already stored. */
  #noteRemoval(position = 0): void {
    this.#catchUp.endedAtMost = Math.max(this.#catchUp.endedAtMost, this.#flusher.options.head(), position);
  }

  #forgetTopics(position = 0): void {
    this.#topics.replaced();
    this.#noteRemoval(position);
    this.#clearMatches();
  }

  /** Returns the single topic of a filter set, if it existed before a snapshot and is now gone. */
  #goneTopic({ exactTopic }: FilterSet, before: Pick<TopicDirectory, "byName">): TopicRef | undefined {
    const topic = exactTopic === null ? undefined : before.byName(exactTopic);
    return topic !== undefined && this.#topics.directory.byId(topic.id) === undefined ? topic : undefined;
  }

  #skipTo(position: number): void {
    this.#forgetTopics(position);
    for (const group of this.#latest.all()) group.skip(position);
    if (this.#byKey.size === 0) return;
    this.#flusher.now(() => {
      for (const broker of this.#byKey.values()) broker.skip(position);
    });
  }

  #matching(name: string): readonly TopicBroker[] {
    const cached = this.#byTopic.get(name);
    if (cached !== undefined) return cached;
    if (this.#byTopic.size === CACHED_TOPICS_MAX || this.#byTopicBytes > this.#flusher.shares.cacheBytes)
      this.#clearMatches();
    const matched = this.#trie.match(name);
    for (const broker of matched)
      if (broker.members.size === 0 || broker.filters.excludes(name)) matched.delete(broker);
    if (matched.size !== this.#lastMatched.length || !this.#lastMatched.every((it) => matched.has(it))) {
      this.#lastMatched = matched.size === 0 ? NONE : [...matched];
      this.#byTopicBytes += matched.size * REFERENCE_BYTES;
    }
    this.#byTopic.set(name, this.#lastMatched);
    return this.#lastMatched;
  }

  #clearMatches(): void {
    this.#byTopic.clear();
    this.#byTopicBytes = 0;
    this.#lastMatched = NONE;
  }

  #add(filters: FilterSet): TopicBroker {
    const idle = this.#idle.take(filters);
    const broker = idle ?? new TopicBroker(filters, this.#flusher);
    this.#byKey.set(filters.key, broker);
    if (idle !== undefined) {
      this.#clearMatches();
      return idle;
    }
    for (const { filter } of filters.filters) {
      this.#trie.add(filter, broker);
      this.#uncache(filter);
    }
    return broker;
  }

  #refilter(broker: TopicBroker, filters: FilterSet): boolean {
    const before = broker.filters;
    const isFree = broker.members.size === 1 && !broker.isFlushing && !this.#byKey.has(filters.key);
    const edits = isFree ? filters.editsSince(before) : null;
    if (edits === null) return false;
    this.#byKey.delete(before.key);
    this.#byKey.set(filters.key, broker);
    for (const { filter, goneParts } of edits) {
      for (const part of goneParts) {
        this.#trie.remove(part, broker);
        this.#uncache(part);
      }
      for (const part of filter === undefined ? [] : partsOf(filter)) {
        this.#trie.add(part, broker);
        this.#uncache(part);
      }
    }
    if (filters.except !== before.except) this.#clearMatches();
    broker.restart(filters);
    return true;
  }

  #remove(broker: TopicBroker): void {
    this.#byKey.delete(broker.filters.key);
    broker.close();
    if (this.#idle.offer(broker) || this.#byKey.size === 0) this.#clearMatches();
  }

  #unroute(broker: TopicBroker): void {
    for (const { filter } of broker.filters.filters) {
      this.#trie.remove(filter, broker);
      this.#uncache(filter);
    }
  }

  #uncache(filter: string): void {
    if (isWildcard(filter)) this.#clearMatches();
    else this.#byTopic.delete(filter);
  }
}

function hasManyReaders(brokers: readonly TopicBroker[]): boolean {
  let readers = 0;
  for (const { members } of brokers) {
    readers += members.size;
    if (readers > FEW_READERS) return true;
  }
  return false;
}
