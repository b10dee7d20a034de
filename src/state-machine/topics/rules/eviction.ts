/**
 * Decides which topics are protected from eviction, and applies `evict-topics`. The process that runs short of
 * topics or memory chooses among the unprotected ones (replica/eviction/).
 */

import { isImportedTopic } from "../../../base/topic-names/imported-topic.ts";
import { DEAD_PREFIX, filterMatches, isWildcard } from "../../../base/topic-names/topic-name.ts";
import { TopicTrie } from "../../../base/topic-names/topic-trie.ts";
import { type CommandResult, DONE, type EffectList } from "../../effects.ts";
import { eachFilter } from "../../sessions/session-backlog.ts";
import type { State } from "../../state.ts";
import type { EmptyTopic, EvictTopicsCommand } from "../commands.ts";
import { TopicTree } from "../topic-tree.ts";
import type { MutableTopic, Topic } from "../topics.ts";
import { endTopic, mayEnd } from "./topic-commands.ts";

/** The number of subscribers that are examined between two pauses. */
const SUBSCRIBERS_PER_STEP = 256;

/** A subscriber has yet to receive the messages that match `filter` after the position `above`. */
interface Backlog {
  readonly filter: string;
  above: number;
  /** The filters of the topics that deny rules keep from the subscriber. */
  readonly except: readonly string[] | undefined;
  /** Whether QoS 0 messages are included. Sessions and shared subscriptions do not wait for those. */
  readonly hasQos0: boolean;
}

/** The backlogs of all subscribers, indexed by topic. */
class Backlogs {
  readonly #state: State;
  readonly #isRelevant: (filter: string) => boolean;
  /** The topics that a subscriber without wildcards needs. */
  readonly #needed = new Set<Topic>();
  /** The longest backlog for each combination of wildcard filter and options. */
  readonly #byKey = new Map<string, Backlog>();
  readonly #wildcards = new TopicTrie<Backlog>();

  /** Wildcard filters for which `isRelevant` returns false are left out, which saves building a large index. */
  constructor(state: State, isRelevant: (filter: string) => boolean = () => true) {
    this.#state = state;
    this.#isRelevant = isRelevant;
  }

  *gather(): Generator<void> {
    const state = this.#state;
    for (let page = state.sessions.page(0, SUBSCRIBERS_PER_STEP); page.length > 0;) {
      for (const session of page)
        eachFilter(session, (filter, above, except) => this.#add({ filter, above, except, hasQos0: false }));
      yield;
      page = state.sessions.page(page.at(-1)?.number ?? 0, SUBSCRIBERS_PER_STEP);
    }
    for (const { filter, position } of state.shares.cursors())
      this.#add({ filter, above: position - 1, except: undefined, hasQos0: false });
    for (const backlogsOf of state.hooks.backlogs)
      for (const { filter, position, except, isWithheld } of backlogsOf(state))
        if (!isWithheld) this.#add({ filter, above: position - 1, except, hasQos0: true });
  }

  has(topic: Topic): boolean {
    if (this.#needed.has(topic)) return true;
    if (this.#byKey.size === 0) return false;
    for (const backlog of this.#wildcards.match(topic.name)) if (includes(backlog, topic)) return true;
    return false;
  }

  #add(backlog: Backlog): void {
    const { filter, above, except = [], hasQos0 } = backlog;
    if (above >= this.#state.head) return;
    if (!isWildcard(filter)) {
      const topic = this.#state.topics.byName(filter);
      if (topic !== undefined && includes(backlog, topic)) this.#needed.add(topic);
      return;
    }
    const key = [hasQos0, filter, ...except].join("\0");
    const known = this.#byKey.get(key);
    if (known !== undefined) known.above = Math.min(known.above, above);
    else if (this.#isRelevant(filter)) {
      this.#byKey.set(key, backlog);
      this.#wildcards.add(filter, backlog);
    }
  }
}

/** Returns whether a backlog has a message of a topic that matches its filter. */
function includes({ above, except, hasQos0 }: Backlog, topic: Topic): boolean {
  const newest = hasQos0 ? topic.newestPosition : (topic.reliablePosition ?? topic.newestPosition);
  return newest > above && !except?.some((filter) => filterMatches(filter, topic.name));
}

/**
 * Returns whether nothing protects a topic. Whatever keeps an empty topic does, and so do a retention rule, a
 * backlog and a pending delayed message. Dead letters and imported readings are never evicted.
 */
function mayEvict(state: State, topic: Topic, backlogs: Backlogs): boolean {
  const { name } = topic;
  if (!mayEnd(state, topic) || name.startsWith(DEAD_PREFIX) || isImportedTopic(name)) return false;
  return (
    state.retention.current.of(topic) === undefined && !state.delays.hasTopic(name) && !backlogs.has(topic)
  );
}

/** Builds a function that tells whether a topic may be evicted, for a search among all topics. */
export function* evictionTest(state: State): Generator<void, (topic: Topic) => boolean> {
  const backlogs = new Backlogs(state);
  yield* backlogs.gather();
  return (topic) => mayEvict(state, topic, backlogs);
}

/** Returns the listed topics that still exist, have had no further message, and are not protected. */
export function evictableAmong(state: State, listed: readonly EmptyTopic[]): readonly MutableTopic[] {
  const topics = new Set<MutableTopic>();
  for (const { id, newestPosition } of listed) {
    const topic = state.topics.byId(id);
    if (topic?.newestPosition === newestPosition) topics.add(topic);
  }
  let names: TopicTree | undefined;
  const backlogs = new Backlogs(state, (filter) => {
    if (names === undefined) {
      names = new TopicTree();
      for (const { ref } of topics) names.add(ref);
    }
    const found = new Set<number>();
    names.find(filter, found);
    return found.size > 0;
  });
  Array.from(backlogs.gather());
  return [...topics].filter((topic) => mayEvict(state, topic, backlogs));
}

export function applyEvictTopics(
  state: State,
  command: EvictTopicsCommand,
  effects: EffectList,
): CommandResult {
  for (const topic of evictableAmong(state, command.topics)) endTopic(state, topic, effects);
  return DONE;
}
