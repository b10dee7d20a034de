/** Deliberate bugs in the eviction of idle topics, each of which the simulator must detect. */
import type { Profile } from "../profile.ts";
import { type Conditions, edit, type Mutant, withRules } from "./mutant.ts";

const ORDER = "src/replica/eviction/eviction-order.ts";
const PROTECTIONS = "src/state-machine/topics/rules/eviction.ts";

/** Returns the conditions for runs in which topics that are used once keep reaching `--max-topics`. */
export function withJobTopics(more: Partial<Profile> = {}): Conditions {
  return withRules({
    hasRules: false,
    hasUsers: false,
    workers: 0,
    publishers: 1,
    files: null,
    topicEmptyMs: 20,
    hostileMs: 4_000,
    hasJobTopics: true,
    ...more,
  });
}

export const IDLE_TOPICS: readonly Mutant[] = [
  {
    name: "idle topics: nothing is evicted",
    rule: "docs/storage/idle-topics.md: history never makes a node refuse a new topic",
    nodes: 1,
    conditions: withJobTopics(),
    edits: edit(ORDER, "!includes(topic)", "true"),
    shows: /refuses a topic, although/,
  },
  {
    name: "idle topics: the newest is evicted first",
    rule: "docs/storage/idle-topics.md: the oldest goes first",
    nodes: 3,
    conditions: withJobTopics(),
    edits: edit(ORDER, "b.silence - a.silence", "a.silence - b.silence"),
    shows: /evicts \S+ before/,
  },
  {
    name: "idle topics: the smallest branch loses first",
    rule: "docs/storage/idle-topics.md: the branch with the most idle topics loses first",
    nodes: 1,
    conditions: withJobTopics(),
    edits: edit(ORDER, "b.crowding - a.crowding", "a.crowding - b.crowding"),
    shows: /evicts \S+ before/,
  },
  {
    name: "idle topics: a topic in use counts as idle",
    rule: "docs/storage/idle-topics.md: a topic that is in use is not idle",
    nodes: 1,
    conditions: withJobTopics({ offlineSessions: 1 }),
    edits: edit(ORDER, "2 * spanMs", "0"),
    shows: /which is in use/,
  },
  {
    name: "idle topics: a backlog does not protect a topic",
    rule: "docs/storage/idle-topics.md: a backlog protects a topic",
    nodes: 1,
    conditions: withJobTopics({ offlineSessions: 2 }),
    edits: edit(PROTECTIONS, "!backlogs.has(topic)", "true"),
    shows: /an offline session needs it/,
  },
  {
    name: "idle topics: a rule does not protect a topic",
    rule: "docs/storage/idle-topics.md: a rule protects a topic",
    nodes: 1,
    conditions: withJobTopics({ hasRules: true }),
    edits: edit(PROTECTIONS, "state.retention.current.of(topic) === undefined", "true"),
    shows: /it has a rule/,
  },
];
