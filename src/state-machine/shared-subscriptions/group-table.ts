/** Finds shared subscriptions by number, by name, and by the topics that they match. */
import { limits } from "../../base/limits/limits.ts";
import { isFinalDeadTopic } from "../../base/topic-names/topic-name.ts";
import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import type { TopicRef } from "../message.ts";
import { NOTHING_DROPPED } from "./drop-counts.ts";
import type { SharedGroup } from "./shared-group.ts";

const NO_GROUPS: readonly SharedGroup[] = Object.freeze([]);

export class GroupTable {
  /** All groups in order of their numbers, including those that have ended and are remembered. */
  readonly byNumber = new Map<number, SharedGroup>();
  readonly #byKey = new Map<string, SharedGroup>();
  /** The groups that collect messages, indexed by topic filter. */
  readonly #byFilter = new TopicTrie<SharedGroup>();
  /** Caches the groups that match each topic id. It is cleared whenever `#byFilter` changes. */
  readonly #byTopic = new Map<number, readonly SharedGroup[]>();
  /** The groups that have ended and have no members. They remain only for their counts and dead letters. */
  readonly #remembered = new Set<SharedGroup>();

  /** The number of groups, without those that are only remembered. */
  get activeCount(): number {
    return this.byNumber.size - this.#remembered.size;
  }

  find(share: string, filter: string): SharedGroup | undefined {
    return this.#byKey.get(keyOf(share, filter));
  }

  /** Groups must be added in order of their numbers. */
  add(group: SharedGroup): void {
    this.byNumber.set(group.number, group);
    this.#byKey.set(keyOf(group.share, group.filter), group);
  }

  delete(group: SharedGroup): void {
    this.byNumber.delete(group.number);
    this.#byKey.delete(keyOf(group.share, group.filter));
    this.#remembered.delete(group);
    group.outcomes.setLetters(null);
  }

  /** Deletes a group that has ended and has no members, unless it has anything to show. Call it after any change. */
  tidy(group: SharedGroup): void {
    const { ended, outcomes } = group;
    if (group.isCollecting || group.members.size > 0) this.#remembered.delete(group);
    else if (ended === null || (outcomes.dropped === NOTHING_DROPPED && outcomes.dead === null))
      this.delete(group);
    else if (this.byNumber.has(group.number)) this.#remembered.add(group);
  }

  /** Deletes and returns the groups that ended longest ago, if too many are remembered. Dead letters keep a group. */
  forgetOldest(): readonly SharedGroup[] {
    if (this.#remembered.size <= limits.endedSharesMax) return NO_GROUPS;
    const oldest = [...this.#remembered]
      .filter(({ outcomes }) => outcomes.dead === null)
      .sort((a, b) => (a.ended?.atMs ?? 0) - (b.ended?.atMs ?? 0) || a.number - b.number)
      .slice(0, -limits.endedSharesMax);
    for (const group of oldest) this.delete(group);
    return oldest;
  }

  /** Starts (`listens` is true) or stops routing newly published messages to a group. */
  listen(group: SharedGroup, listens: boolean): void {
    if (listens) this.#byFilter.add(group.filter, group);
    else this.#byFilter.remove(group.filter, group);
    this.#byTopic.clear();
  }

  /** Returns the groups that collect the messages of a topic, which need not exist. */
  matchingName(name: string): readonly SharedGroup[] {
    const found = this.#byFilter.match(name);
    return found.size === 0 || isFinalDeadTopic(name)
      ? NO_GROUPS
      : [...found].sort((a, b) => a.number - b.number);
  }

  /** Like `matchingName`, but cached. */
  matching({ id, name }: TopicRef): readonly SharedGroup[] {
    let groups = this.#byTopic.get(id);
    if (groups === undefined) {
      groups = this.matchingName(name);
      this.#byTopic.set(id, groups);
    }
    return groups;
  }

  forgetTopic(topicId: number): void {
    this.#byTopic.delete(topicId);
  }
}

/** The key is unambiguous, because a share name cannot contain a slash (MQTT-4.8.2-1). */
function keyOf(share: string, filter: string): string {
  return `${share}/${filter}`;
}
