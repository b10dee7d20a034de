/** Deliberate bugs in retention that remove messages which should have been kept. The simulator must detect each. */
import type { Profile } from "../profile.ts";
import { type Conditions, edit, type Mutant, withRules } from "./mutant.ts";

const EVICTION = "src/store/retention/eviction.ts";
const UNFAIR = /its topic has a size of/;

/** Returns the conditions for runs with a camera that sends large messages, some small publishers, and the production stores. */
function withCamera(more: Partial<Profile>): Conditions {
  return withRules({
    hasRules: false,
    hasUsers: false,
    workers: 0,
    publishers: 1,
    pictureBytes: 4_000,
    ...more,
  });
}

export const FULL_NODE = withCamera({ retentionBytes: 20_000 });
export const FULL_BUDGETS = withCamera({ hasRules: true });
export const OWN_RETENTION = withCamera({ topicRetention: true, publishers: 3 });
export const MIXED_MEMBERS = withCamera({
  files: null,
  topicEmptyMs: 20,
  memberSettings: { 1: { retentionAgeMs: 50 }, 2: { retentionAgeMs: 300, retentionBytes: 5_000 } },
});

export function withBacklog(sessionBacklogBytes: number): Conditions {
  return withCamera({ offlineSessions: 1, retentionBytes: 2_000, sessionBacklogBytes });
}

/** This edit keeps only the last eviction pass, so that the oldest messages are removed first, whatever the size of their topic. */
const OLDEST_FIRST = edit(EVICTION, "[...PASSES]", "PASSES.slice(-1)");

export const LOSSES: readonly Mutant[] = [
  {
    name: "losses: the node's limit evicts the oldest messages of all topics",
    rule: "docs/storage/retention.md: large topics lose first",
    nodes: 1,
    conditions: FULL_NODE,
    edits: OLDEST_FIRST,
    shows: UNFAIR,
  },
  {
    name: "losses: a budget evicts the oldest messages of all topics",
    rule: "docs/storage/retention.md: large topics lose first",
    nodes: 1,
    conditions: FULL_BUDGETS,
    edits: OLDEST_FIRST,
    shows: UNFAIR,
  },
  {
    name: "losses: eviction takes the newest messages of a large topic",
    rule: "docs/storage/retention.md: the newest eighth is never evicted",
    nodes: 1,
    conditions: withCamera({ retentionBytes: 3_000 }),
    edits: edit(EVICTION, " || lastPosition >= step.exemptFrom", ""),
    shows: /it is among the newest/,
  },
  {
    name: "losses: QoS 0 messages count in a persistent session's backlog",
    rule: "docs/storage/retention.md: a backlog holds only what will be delivered",
    nodes: 1,
    conditions: withBacklog(5_000),
    edits: edit("src/store/retention/held-cuts.ts", "ratioOf?.(id) ?? 0", "0"),
    shows: /a session waits for it/,
  },
  {
    name: "losses: the leader ends a topic that is empty in its own store",
    rule: "a topic ends only when no member has messages in it",
    nodes: 3,
    conditions: MIXED_MEMBERS,
    edits: edit(
      "src/replica/maintenance/empty-topic-remover.ts",
      "await this.#options.emptyEverywhere(",
      "(",
    ),
    shows: /ends while node \d+ keeps/,
  },
];
