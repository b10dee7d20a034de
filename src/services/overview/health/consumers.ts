/**
 * Pure functions that report the health of consumers for GET /overview. They derive each consumer's status,
 * table row and warnings from the replicated state.
 */

import { formatCount, formatSpan } from "../../../../common/format.ts";
import { TopN } from "../../../../common/top-n.ts";
import {
  type Consumer,
  deadTopicOf,
  isBridgeDestination,
} from "../../../state-machine/consumers/consumer-view.ts";
import type { CONSUMER_STATES, ConsumerRow, Lag, OverviewProblem } from "../base/report.ts";
import { type LagTable, NO_LAG } from "../statistics/lags.ts";
import { HOUR_MS, problem, SLOW, trendOf } from "./problems.ts";
import { STALLED_MS, type StalledConsumers } from "./stalled-consumers.ts";

/**
 * The maximum number of consumers that the cluster overview names for each kind of warning, since one outage
 * may affect thousands.
 */
const NAMED_MAX = 5;
/**
 * The downtime after which an endpoint's outage is reported as critical, because it is too long for a
 * restart.
 */
const DOWN_CRITICAL_MS = 600_000;

export function stateOf({
  isPaused,
  isUnauthorized,
  downSinceMs,
}: Consumer): (typeof CONSUMER_STATES)[number] {
  if (isPaused) return "paused";
  if (isUnauthorized) return "unauthorized";
  return downSinceMs === 0 ? "active" : "down";
}

/**
 * Returns the `count` consumers that most need attention: inactive consumers first, then those with dead
 * letters. Ties are broken by the highest `figure`, then by age, oldest first.
 */
export function topConsumers(
  consumers: Iterable<Consumer>,
  count: number,
  figure: (consumer: Consumer) => number,
): Consumer[] {
  const trouble = (it: Consumer): number => (stateOf(it) === "active" ? Math.sign(it.counts.dead) : 2);
  const top = new TopN<Consumer>(
    count,
    (one, other) => trouble(other) - trouble(one) || figure(other) - figure(one) || one.number - other.number,
  );
  for (const consumer of consumers) top.offer(consumer);
  return top.sorted();
}

export function consumerRows(consumers: readonly Consumer[], lags: LagTable, count: number): ConsumerRow[] {
  return topConsumers(consumers, count, ({ name }) => lags.get(name)?.lag ?? 0).map((consumer) => ({
    name: consumer.name,
    state: stateOf(consumer),
    ...(lags.get(consumer.name) ?? NO_LAG),
    open: consumer.open.size,
    dead: consumer.counts.dead,
  }));
}

interface Asked {
  readonly nowMs: number;
  /**
   * Whether the viewer is an administrator. Only administrators see the last error, which may quote an
   * address or a message.
   */
  readonly isAdmin: boolean;
  readonly stalled?: Pick<StalledConsumers, "has">;
}

/**
 * Yields the cluster overview's warnings about unhealthy consumers. For each kind of warning, only the
 * consumers with the highest lag are listed.
 */
export function* consumerProblems(
  consumers: readonly Consumer[],
  lags: LagTable,
  asked: Asked,
): Iterable<OverviewProblem> {
  const lagOf = ({ name }: Consumer): Lag => lags.get(name) ?? NO_LAG;
  const byLag = [...consumers].sort((one, other) => lagOf(other).lag - lagOf(one).lag);
  for (const { applies, describe } of RULES) {
    const hit = byLag.filter((consumer) => applies(consumer, lagOf(consumer), asked));
    for (const [at, consumer] of hit.slice(0, NAMED_MAX).entries()) {
      const found = describe(consumer, lagOf(consumer), asked);
      const more = at === NAMED_MAX - 1 ? hit.length - NAMED_MAX : 0;
      const others =
        more > 0 ? ` The same goes for ${formatCount(more, "more consumer")} (\`jangada consumer ls\`).` : "";
      yield { ...found, subject: consumer.name, cause: found.cause + others };
    }
  }
}

function behind(lag: Lag): string {
  return `${lag.lagExact ? "" : "about "}${formatCount(Math.round(lag.lag), "message")} behind${trendOf(lag)}`;
}

/**
 * Returns a sentence quoting the consumer's last error, for administrators only. Backticks are replaced
 * because the text comes from a worker or endpoint, and could otherwise look like a command that Jangada
 * recommends.
 */
function lastErrorOf({ lastError }: Consumer, { nowMs, isAdmin }: Asked): string {
  if (lastError === null || !isAdmin) return "";
  const age = formatSpan(Math.max(1_000, nowMs - lastError.atMs));
  return ` Its last error, ${age} ago: "${lastError.message.replaceAll("`", "'")}".`;
}

interface Rule {
  applies(consumer: Consumer, lag: Lag, asked: Asked): boolean;
  describe(consumer: Consumer, lag: Lag, asked: Asked): OverviewProblem;
}

type Way = "pulled" | "webhook" | "bridge";

function wayOf({ settings: { destination } }: Consumer): Way {
  if (destination === "") return "pulled";
  return isBridgeDestination(destination) ? "bridge" : "webhook";
}

const FOR_SLOWNESS: Readonly<Record<Way, string>> = {
  pulled:
    "Start more workers, or let them pull more messages at a time. Remove a consumer that is not used any more, since it holds its backlog on disk.",
  webhook:
    "Make the endpoint respond faster, or raise the consumer's `maxOpen`. With `order` by topic, each topic has one request at a time.",
  bridge:
    "The network or the other broker cannot keep up with the publish rate. Narrow the bridge's filters, or raise that broker's Receive Maximum (`max_inflight_messages` in mosquitto).",
};

const RULES: readonly Rule[] = [
  {
    applies: ({ isFull }) => isFull,
    describe: ({ name, counts }, lag) =>
      problem("backlog_refusing", true, {
        cause: `The backlog of consumer ${name} is full, so it refuses the publishers that can be told, and keeps the messages of the others only for their retention. It is ${behind(lag)}, and has lost ${formatCount(counts.lost, "job")}.`,
        remedy: `Start its workers, handle its dead letters, or raise \`--session-backlog-bytes\`. If it is not used any more, remove it. To lose its oldest messages instead, run \`jangada consumer set ${name} --when-full drop\`.`,
      }),
  },
  {
    applies: (consumer) => stateOf(consumer) === "down" && wayOf(consumer) === "bridge",
    describe(consumer, lag, asked) {
      const downMs = asked.nowMs - consumer.downSinceMs;
      const state = consumer.link === null ? "has had no link" : "has had every message refused";
      return problem("bridge_down", downMs > DOWN_CRITICAL_MS, {
        cause: `Bridge ${consumer.name} ${state} for ${formatSpan(Math.max(1_000, downMs))}, and is ${behind(lag)}.${lastErrorOf(consumer, asked)}`,
        remedy: `Repair the other broker or the network, or correct the settings (\`jangada consumer set ${consumer.name}\`). The bridge connects by itself, and its messages wait.`,
      });
    },
  },
  {
    applies: (consumer) => stateOf(consumer) === "down" && wayOf(consumer) !== "bridge",
    describe(consumer, lag, asked) {
      const downMs = asked.nowMs - consumer.downSinceMs;
      return problem("endpoint_down", downMs > DOWN_CRITICAL_MS, {
        cause: `The endpoint of consumer ${consumer.name} has been down for ${formatSpan(Math.max(1_000, downMs))}, and is ${behind(lag)}.${lastErrorOf(consumer, asked)}`,
        remedy: `Repair the endpoint, or correct its address (\`jangada consumer show ${consumer.name}\`). Pushes resume automatically, and the outage uses up no delivery attempts.`,
      });
    },
  },
  {
    applies: ({ isPaused }) => isPaused,
    describe(consumer, lag, asked) {
      const resume = `\`jangada consumer resume ${consumer.name}\``;
      return problem("consumer_paused", false, {
        cause: `Consumer ${consumer.name} is paused, and ${behind(lag)}.${lastErrorOf(consumer, asked)}`,
        remedy: {
          pulled: `Run ${resume}, or remove the consumer, since it holds its backlog on disk.`,
          webhook: `A response with status 410 pauses a consumer, and so does a restore or a start on a copied data directory. If this cluster should call the address, run ${resume}; otherwise remove the consumer.`,
          bridge: `A restore pauses a bridge too, as does a start on a copied data directory. If this cluster should connect to the other broker, run ${resume}; otherwise remove the bridge.`,
        }[wayOf(consumer)],
      });
    },
  },
  {
    applies: ({ isUnauthorized }) => isUnauthorized,
    describe({ name, settings }, lag) {
      // A consumer without filters is an inbound-only bridge, which needs only write permission.
      const [does, permission] = settings.filters.length === 0 ? ["writes", "write"] : ["reads", "read"];
      return problem("consumer_unauthorized", false, {
        cause: `Consumer ${name} ${does} as user ${settings.user}, who may ${permission} none of its filters. It is ${behind(lag)}.`,
        remedy: `Let the user ${permission} the filters (\`jangada consumer show ${name}\`, \`jangada grant\`, \`jangada deny ls\`), or give the consumer another user. The backlog waits.`,
      });
    },
  },
  {
    applies: ({ counts }) => counts.dead > 0,
    describe: (consumer, _, asked) =>
      problem("dead_letters", false, {
        topics: [deadTopicOf(consumer.name)],
        cause: `Consumer ${consumer.name} has ${formatCount(consumer.counts.dead, "dead letter")}.${lastErrorOf(consumer, asked)}`,
        remedy: `Read them (\`jangada sub '${deadTopicOf(consumer.name)}' --from earliest\`), remove the cause, and run \`jangada consumer redrive ${consumer.name}\`. Deleting their topic discards them.`,
      }),
  },
  {
    applies: ({ lostAtMs }, _, { nowMs }) => lostAtMs !== 0 && nowMs - lostAtMs < HOUR_MS,
    describe: ({ name }) =>
      problem("consumer_lost", true, {
        cause: `In the last hour consumer ${name} found that retention had removed messages of its backlog.`,
        remedy: "Raise `--session-backlog-bytes`, or add workers so that the backlog stays smaller.",
      }),
  },
  {
    applies: (consumer, _, { stalled }) => stalled?.has(consumer) ?? false,
    describe: (consumer, lag, asked) =>
      problem("consumer_stalled", false, {
        cause: `Consumer ${consumer.name} is ${behind(lag)}, and has finished none for over ${formatSpan(STALLED_MS)}.${lastErrorOf(consumer, asked)}`,
        remedy: `Check that its workers or its endpoint run and acknowledge (\`jangada consumer show ${consumer.name}\`). Remove a consumer that is not used any more.`,
      }),
  },
  {
    // Do not report a shrinking backlog, which needs no action from the operator.
    applies: (consumer, { lag, lagTrend }) =>
      stateOf(consumer) === "active" && lag >= SLOW.messages && (lagTrend ?? 0) >= 0,
    describe: (consumer, lag) =>
      problem("slow_consumer", false, {
        cause: `Consumer ${consumer.name} is ${behind(lag)}.`,
        remedy: FOR_SLOWNESS[wayOf(consumer)],
      }),
  },
];
