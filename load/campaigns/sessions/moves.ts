/**
 * Scenarios in which clients with persistent sessions are connected to a member, an edge or a worker process. If that
 * process ends, the clients resume their sessions elsewhere. If only the member that feeds their edge fails, they stay
 * connected. No message may be lost, duplicated or reordered.
 */

import { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import type { Testbed } from "../../lib/testbed.ts";
import { Campaign, pick, type Report, type Violation } from "../harness/campaign.ts";
import { Crew } from "../harness/crew.ts";
import {
  FORGIVEN_MS,
  GIVEN_UP_MS,
  killWorkers,
  memberAs,
  roleIn,
  WORKER_FLAGS,
  waitForOtherMember,
  waitUntilReady,
  workersOf,
} from "../harness/edges.ts";
import { stopCleanly } from "../harness/node-ends.ts";

/** The scenarios for a cluster without edges or workers. */
export const MOVES = ["kill-subscriber-node", "kill-leader", "both-move", "graceful"] as const;
export type Move = keyof typeof FAULTS;

export interface Conditions {
  readonly testbed: Testbed;
  readonly rounds: number;
  /** Chooses when a fault happens, and which node it hits. */
  readonly random: () => number;
  readonly log: (line: string) => void;
  /** The longest pause between two publishes of one publisher. */
  readonly pauseMs: number;
  /** The number of messages that each subscriber must get before its node fails, and again after it has moved. */
  readonly messages: number;
}

export interface MovesReport {
  readonly rounds: number;
  readonly acknowledged: number;
  readonly refused: number;
  readonly delivered: number;
  /** The number of duplicate deliveries, which QoS 1 allows. */
  readonly again: number;
  /** For each subscriber, the time from the death of its node until another node accepted it. */
  readonly resumesMs: readonly number[];
  readonly violations: readonly Violation[];
}

/** The context of one round. The subscribers are connected to `home`, and the load is running. */
interface Round {
  readonly number: number;
  readonly cluster: Cluster;
  readonly crew: Crew;
  readonly report: Report;
  readonly home: ClusterNode;
  readonly refuge: ClusterNode;
  /** The node that the publishers are connected to. */
  readonly source: ClusterNode;
  /** Resolves when every subscriber has got more messages. */
  readonly flows: () => Promise<void>;
}

interface Outcome {
  readonly told: string;
  /** The time from the fault to each subscriber's new connection. The list is empty if the subscribers stayed connected. */
  readonly awayMs: readonly number[];
}

const JITTER_MS = 300;
const RESUME_TIMEOUT_MS = 30_000;
const TIMEOUT_MS = 60_000;

/** Waits until all clients of `home` have a connection to `node` that is newer than `sinceMs`. */
async function reconnected(round: Round, node: ClusterNode, sinceMs: number): Promise<number[]> {
  const { crew, report } = round;
  const away = (): string[] =>
    (round.source === round.home ? crew.sessions : crew.subscribers)
      .filter(({ home, connectedAtMs }) => home !== node || connectedAtMs < sinceMs)
      .map(({ name }) => name);
  if (!(await waitUntil(() => away().length === 0, RESUME_TIMEOUT_MS, 5)))
    report("late", `${away().join(", ")}: not let in at ${node.id}`);
  return crew.subscribers.map(({ connectedAtMs }) => connectedAtMs - sinceMs);
}

async function leave(round: Round, end: () => Promise<void>): Promise<Outcome> {
  const { crew, home, refuge, source } = round;
  await crew.move(refuge, source === home ? refuge : source, false);
  const goneAtMs = performance.now();
  await end();
  const awayMs = await reconnected(round, refuge, goneAtMs);
  await round.flows();
  await home.start();
  return { told: `from ${home.id} to ${refuge.id}`, awayMs };
}

/**
 * Pauses an edge while its clients reconnect elsewhere. When it resumes, it must ignore the packets that they left
 * behind. In odd rounds, the cluster has dropped the edge by then.
 */
async function leavePausedEdge(round: Round): Promise<Outcome> {
  const { crew, home, refuge, number } = round;
  const pausedMs = number % 2 === 1 ? GIVEN_UP_MS : FORGIVEN_MS;
  await crew.move(refuge, refuge, false);
  const goneAtMs = performance.now();
  home.pause();
  const isOver = delay(pausedMs);
  await delay(JITTER_MS);
  for (const session of crew.sessions) session.hop(false);
  const awayMs = await reconnected(round, refuge, goneAtMs);
  await isOver;
  const checkStayed = watchConnections(round);
  home.resume();
  await waitUntilReady([home]);
  await round.flows();
  checkStayed(`edge ${home.id} woke up`);
  return { told: `from edge ${home.id}, paused for ${pausedMs} ms, to ${refuge.id}`, awayMs };
}

/** Returns a function that reports the clients that have lost their connection since this call. */
function watchConnections({ crew, report }: Round): (when: string) => void {
  const before = new Map(crew.sessions.map((session) => [session, session.client]));
  return (when) => {
    const names = crew.sessions
      .filter((session) => session.client !== before.get(session))
      .map(({ name }) => name);
    if (names.length > 0) report("disconnected", `${names.join(", ")} lost the connection when ${when}`);
  };
}

/** Kills or pauses the member that feeds the edge. That member is the leader in odd rounds. */
async function loseMember(round: Round, how: "killed" | "paused"): Promise<Outcome> {
  const { cluster, home, number } = round;
  const role = roleIn(number);
  const member = await memberAs(role, cluster, home);
  await round.flows();
  const checkStayed = watchConnections(round);
  const goneAtMs = performance.now();
  if (how === "killed") await member.kill();
  else member.pause();
  await waitForOtherMember(home, member);
  const changeMs = performance.now() - goneAtMs;
  await round.flows();
  if (how === "killed") await member.start();
  else member.resume();
  await round.flows();
  checkStayed(`the ${role} ${member.id} was ${how}`);
  const told = `edge ${home.id} went from the ${role} ${member.id} to node ${home.memberId} in ${changeMs.toFixed(0)} ms`;
  return { told, awayMs: [] };
}

/** Kills each worker in turn, because a client cannot tell which worker has its connection. */
async function killEachWorker(round: Round): Promise<Outcome> {
  const { crew, home } = round;
  const pids = await workersOf(home);
  const firstAtMs = performance.now();
  const awayMs: number[] = [];
  for (const pid of pids) {
    const goneAtMs = performance.now();
    const replaced = killWorkers(home, [pid]);
    await replaced();
    await round.flows();
    awayMs.push(
      ...crew.subscribers.map(({ connectedAtMs }) => connectedAtMs - goneAtMs).filter((ms) => ms > 0),
    );
  }
  await reconnected(round, home, firstAtMs);
  return { told: `${pids.length} workers of node ${home.id} were killed and replaced`, awayMs };
}

const kill = (round: Round): Promise<Outcome> => leave(round, () => round.home.kill());
const stop = (round: Round): Promise<Outcome> => leave(round, () => stopCleanly(round.home, round.report));

export const FAULTS = {
  "kill-subscriber-node": kill,
  "kill-leader": kill,
  "both-move": kill,
  graceful: stop,
  "kill-edge": kill,
  "stop-edge": stop,
  "pause-edge": leavePausedEdge,
  "kill-member": (round: Round) => loseMember(round, "killed"),
  "pause-member": (round: Round) => loseMember(round, "paused"),
  "kill-worker": killEachWorker,
};

async function placesOf(
  move: Move,
  cluster: Cluster,
  random: () => number,
): Promise<Pick<Round, "home" | "refuge" | "source">> {
  const leader = await cluster.leader();
  const homes = cluster.servers.filter((node) => move !== "kill-subscriber-node" || node !== leader);
  const home = move === "kill-leader" ? leader : pick(homes, random);
  const others = cluster.servers.filter((node) => node !== home);
  const [refuge = home, third = home] = random() < 0.5 ? others : others.toReversed();
  return { home, refuge, source: move === "both-move" ? home : third };
}

/** Runs the scenarios in turn, one in each round. The first scenario decides whether the cluster has edges, workers or only members. */
export async function runMoves(
  moves: readonly [Move, ...Move[]],
  conditions: Conditions,
): Promise<MovesReport> {
  const { testbed, random, log, pauseMs, messages } = conditions;
  const edges = MOVES.some((move) => move === moves[0]) ? 0 : 2;
  const cluster = await Cluster.start(
    moves[0] === "kill-worker" ? { size: 1, testbed, flags: WORKER_FLAGS } : { size: 3, testbed, edges },
  );
  const campaign = new Campaign(log);
  const { report } = campaign;
  const crew = new Crew({ cluster, random, report, pauseMs, window: 20 });
  const flows = (): Promise<void> => crew.waitForDelivered(messages);
  const resumesMs: number[] = [];
  await campaign.step(() => crew.begin());
  await campaign.run(conditions.rounds, async (number) => {
    const move = moves[(number - 1) % moves.length] ?? moves[0];
    const places = await placesOf(move, cluster, random);
    await crew.move(places.home, places.source, true);
    crew.startLoad();
    await flows();
    await delay(random() * JITTER_MS);
    const { told, awayMs } = await FAULTS[move]({ number, cluster, crew, report, flows, ...places });
    resumesMs.push(...awayMs);
    await crew.stopLoad();
    const behind = await cluster.waitUntilEqual(TIMEOUT_MS);
    if (behind !== null) report("stuck", behind);
    await crew.check();
    return `${told}; ${crew.history.acknowledgedCount} acknowledged`;
  });
  await crew.close();
  await cluster.close();
  const { rounds, violations } = campaign;
  return {
    rounds,
    delivered: crew.figures.sessionDeliveries,
    again: crew.figures.sessionRepeatsAtQos1,
    acknowledged: crew.history.acknowledgedCount,
    refused: crew.history.refusedCount,
    resumesMs,
    violations,
  };
}
