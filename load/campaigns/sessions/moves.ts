/**
 * Rounds in which a node goes away under subscribers, and in some under publishers too; they go on elsewhere, and nothing is lost,
 * doubled or out of order.
 */

import { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { delay, waitUntil } from "../../lib/support.js";
import type { Terrain } from "../../lib/terrain.js";
import { Campaign, pick, type Violation } from "../harness/campaign.js";
import { Crew } from "../harness/crew.js";
import { stopCleanly } from "../harness/node-ends.js";

export const MOVES = ["kill-subscriber-node", "kill-leader", "both-move", "graceful"] as const;
export type Move = (typeof MOVES)[number];

export interface Conditions {
  readonly terrain: Terrain;
  readonly rounds: number;
  /** Decides victims and moments. */
  readonly random: () => number;
  readonly log: (line: string) => void;
  /** Between two publishes of one publisher at most. */
  readonly pauseMs: number;
  /** Messages that each subscriber has to get before the node goes away, and again after it has moved. */
  readonly messages: number;
}

export interface MovesReport {
  readonly rounds: number;
  readonly roundsNotRun: number;
  readonly acknowledged: number;
  readonly refused: number;
  readonly delivered: number;
  /** Deliveries at QoS 1 that came again, and may. */
  readonly again: number;
  /** From the death of a node to the acceptance of each subscriber elsewhere. */
  readonly resumesMs: readonly number[];
  readonly violations: readonly Violation[];
}

interface Places {
  readonly victim: ClusterNode;
  readonly publishers: ClusterNode;
  readonly refuge: ClusterNode;
}

const JITTER_MS = 300;
const EQUAL_TIMEOUT_MS = 60_000;
const RESUME_TIMEOUT_MS = 30_000;

async function placesOf(move: Move, cluster: Cluster, random: () => number): Promise<Places> {
  const leader = await cluster.leader();
  const others = cluster.nodes.filter((node) => node !== leader);
  const victim =
    move === "kill-leader" ? leader : pick(move === "kill-subscriber-node" ? others : cluster.nodes, random);
  const rest = cluster.nodes.filter((node) => node !== victim);
  const refuge = pick(rest, random);
  const publishers = move === "both-move" ? victim : (rest.find((node) => node !== refuge) ?? refuge);
  return { victim, publishers, refuge };
}

/** The moves take turns, one in each round, on one cluster. */
export async function runMoves(
  moves: readonly [Move, ...Move[]],
  conditions: Conditions,
): Promise<MovesReport> {
  const { terrain, random, log, pauseMs, messages } = conditions;
  const cluster = await Cluster.start({ size: 3, terrain });
  const campaign = new Campaign(log);
  const { report } = campaign;
  const crew = new Crew({ cluster, random, report, pauseMs, window: 20 });
  const resumesMs: number[] = [];
  await campaign.step(() => crew.begin());
  await campaign.run(conditions.rounds, async (round) => {
    const move = moves[(round - 1) % moves.length] ?? moves[0];
    const { victim, publishers, refuge } = await placesOf(move, cluster, random);
    await crew.move(victim, publishers, true);
    crew.startLoad();
    await crew.waitForDelivered(messages);
    await delay(random() * JITTER_MS);
    await crew.move(refuge, publishers === victim ? refuge : publishers, false);
    const goneAtMs = performance.now();
    await (move === "graceful" ? stopCleanly(victim, report) : victim.kill());
    await waitUntil(() => crew.subscribers.every(({ home }) => home === refuge), RESUME_TIMEOUT_MS, 5);
    for (const { home, name } of crew.subscribers) {
      if (home !== refuge) report("late", `${name} was not let in at node ${refuge.id}`);
    }
    const awayMs = crew.subscribers.map(({ connectedAtMs }) => connectedAtMs - goneAtMs);
    resumesMs.push(...awayMs);
    await crew.waitForDelivered(messages);
    await crew.stopLoad();
    await victim.start();
    const behind = await cluster.waitUntilEqual(EQUAL_TIMEOUT_MS);
    if (behind !== null) report("stuck", behind);
    await crew.check();
    return `${move}: subscribers from node ${victim.id} to ${refuge.id} in ${Math.max(...awayMs).toFixed(0)} ms; ${crew.history.acknowledgedCount} acknowledged`;
  });
  await crew.close();
  await cluster.close();
  return movesReport(campaign, crew, conditions.rounds, resumesMs);
}

export function movesReport(
  { rounds, violations }: Campaign,
  crew: Crew,
  roundsDue: number,
  resumesMs: readonly number[],
): MovesReport {
  return {
    rounds,
    roundsNotRun: roundsDue - rounds,
    delivered: crew.figures.sessionDeliveries,
    again: crew.figures.sessionRepeatsAtQos1,
    acknowledged: crew.history.acknowledgedCount,
    refused: crew.history.refusedCount,
    resumesMs,
    violations,
  };
}
