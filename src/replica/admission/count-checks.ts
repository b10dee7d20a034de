/**
 * Admission checks for limits on the number of topics, sessions and similar items, and for each user's quota
 * of them.
 */
import type { ErrorCode } from "../../base/errors.ts";
import { GROWTH_QUOTA, remainingQuota, WORK_QUOTA } from "../../base/limits/limits.ts";
import { type TopicPool, topicPoolOf } from "../../base/topic-names/topic-pool.ts";
import type { Failed } from "../../state-machine/effects.ts";
import type { Demand, ResourcePool } from "../../state-machine/needs.ts";
import type { Candidate, Resources } from "./check.ts";
import type { Ledger } from "./ledger.ts";

const CLEAR = "delete some by retaining an empty payload";
const CANCEL = "wait until some are due, or cancel some with `jangada delayed clear`";
const END = "remove some sessions with `jangada sessions rm`";

const REFUSALS: Readonly<Record<ResourcePool, readonly [code: ErrorCode, subject: string, remedy: string]>> =
  {
    topics: ["too_many_topics", "topics", "delete topics or raise --max-topics"],
    systemTopics: [
      "too_many_topics",
      "topics under $clients/ and $pins/",
      "delete some or raise --max-topics",
    ],
    retained: ["retained_full", "retained messages", CLEAR],
    retainedBytes: ["retained_full", "bytes of retained messages", CLEAR],
    delayed: ["delayed_full", "delayed messages", CANCEL],
    delayedBytes: ["delayed_full", "bytes of delayed messages", CANCEL],
    sessions: ["too_many_sessions", "sessions", END],
    subscriptions: ["too_many_subscriptions", "subscriptions", END],
    willBytes: ["too_many_sessions", "bytes of will messages", END],
  };

/**
 * Rejects a command that would create more topics than `--max-topics` allows. This is checked before the Raft
 * log, not in the state machine. Otherwise, replaying the log after the limit was lowered would reject
 * commands that had already succeeded. The topics of this process's commands in flight count as existing,
 * and those that it is evicting as gone.
 */
export function checkTopicLimit(candidate: Candidate, resources: Resources): Failed | null {
  const { needs, reservation } = candidate;
  const { machine, ledger, topicsMax } = resources;
  const { topics, delays } = machine();
  const creating = needs.writes.filter((it) => it.autoCreate && topics.byName(it.topic) === undefined);
  if (creating.length + needs.demands.length === 0) return null;
  const names = new Set(creating.map(({ topic }) => topic));
  // A CONNECT creates its client's status topic, and reserves that of its will, without a write.
  for (const { topic } of needs.demands) if (topic !== undefined) names.add(topic);
  reservation.newTopics = [...names].filter((name) => !delays.hasTopic(name));
  if (topics.size + topics.expectedCount + ledger.pendingTopics.size + names.size <= topicsMax) return null;
  const countIn = (pool: TopicPool): number => {
    const pending = ledger.pendingTopics.in(pool, machine());
    const added = [...names].filter((name) => topicPoolOf(name) === pool && !pending.has(name));
    return topics.countIn(pool) - ledger.evicting.all[pool] + pending.size + added.length;
  };
  const counts = { topics: countIn("topics"), systemTopics: countIn("systemTopics") };
  // Count the topics that pending delayed messages will create. A delayed message cannot be rejected once it
  // is due, so the topic limit has to be checked when the message is scheduled.
  const awaited = Math.min(delays.topics, topics.expectedCount);
  for (const { topic, delay } of creating) {
    const pool = topicPoolOf(topic);
    if (pool === null || (delay !== undefined && delays.hasTopic(topic))) continue;
    const excess = counts[pool] + (delay === undefined ? 0 : awaited) - topicsMax;
    if (excess <= 0) continue;
    candidate.shortage = { of: pool, amount: excess };
    return { kind: "failed", code: "too_many_topics" };
  }
  return null;
}

/**
 * Rejects a command whose writes conflict with each other, or that writes to topics that have reached the
 * byte limit of their retention rule. The state machine would reject it too, but checking first keeps a flood
 * of failing commands out of the Raft log.
 */
export function checkStateLimits({ needs }: Candidate, { machine }: Resources): Failed | null {
  return machine().predictFailure(needs);
}

/** Rejects a command that would exceed its user's quota of a limited resource, such as topics or sessions. */
export function checkCountQuotas(candidate: Candidate, resources: Resources): Failed | null {
  const { needs, reservation } = candidate;
  const { user } = reservation;
  if (user === null || needs.demands.length === 0) return null;
  const { machine, ledger, topicsMax } = resources;
  const holding = machine().holdings.of(user);
  const demands = newDemands(needs.demands, ledger);
  // Add up what the command needs of each limited resource, such as topics. One transaction may need the same
  // resource many times.
  const sums: Partial<Record<ResourcePool, number>> = {};
  for (const demand of demands) {
    const { pool, more, isWork } = demand;
    let { used, max } = demand;
    let held = holding[pool];
    const isOfTopics = pool === "topics" || pool === "systemTopics";
    if (isOfTopics) {
      used -= ledger.evicting.all[pool];
      held -= ledger.evicting.of(user)[pool];
      max = Math.min(max, topicsMax);
      // Count the topics that other users' commands in flight will create.
      used += Math.max(0, ledger.pendingTopics.in(pool, machine()).size - ledger.demandOf(user, pool));
    }
    const sum = (sums[pool] ?? ledger.demandOf(user, pool)) + more;
    sums[pool] = sum;
    const excess = sum - remainingQuota({ max, used, held }, isWork ? WORK_QUOTA : GROWTH_QUOTA);
    if (excess <= 0) continue;
    if (isOfTopics) candidate.shortage = { of: pool, amount: excess, quotaOf: user };
    const [code, subject, remedy] = REFUSALS[pool];
    const detail = `this user has reached its quota of the ${max} ${subject}, and the rest is for other users; ${remedy}`;
    return { kind: "failed", code, detail };
  }
  reservation.demands = demands;
  return null;
}

/**
 * Filters the resources that a command needs, `demands`, down to those that use up more quota, such as a new
 * topic or session. Each new topic counts only once. It is left out if another uncommitted command, as
 * recorded in `ledger`, already creates it.
 */
function newDemands(demands: readonly Demand[], ledger: Ledger): readonly Demand[] {
  const adding = demands.filter(
    ({ more, topic }) => more > 0 && (topic === undefined || !ledger.pendingTopics.has(topic)),
  );
  return [...new Map(adding.map((demand) => [demand.topic ?? demand, demand])).values()];
}
