/** Wires the overview to the core, the edges and the peers. Nothing is decided here. */

import type { Edge } from "../edges/edge.js";
import type { TlsService } from "../edges/listen/tls-service.js";
import type { SocketBudget } from "../edges/socket-budget.js";
import { clientBytesOf, limits } from "../limits/limits.js";
import { nodeCeiling, stateCeilings } from "../overview/ceilings.js";
import { registerConsumerMetrics } from "../overview/consumer-metrics.js";
import { registerLagGauge } from "../overview/lags.js";
import { Meters, STEP_MS } from "../overview/meters.js";
import { Overview } from "../overview/overview.js";
import { ceilingProblems, certificateProblem, removalProblems, userProblems } from "../overview/problems.js";
import { type Problem, shapes } from "../overview/report.js";
import { type Cancel, systemClock as clock } from "../runtime/clock.js";
import { expiresSoon } from "../security/served-certificate.js";
import type { Usage } from "../security/usage.js";
import type { Core } from "./core.js";
import type { NodeParts } from "./ports.js";

interface Front {
  /** The MQTT edge, then the HTTP edge; filled after the start. */
  readonly edges: readonly (Edge & { readonly connectionsOpen?: number })[];
  readonly sockets: SocketBudget;
  readonly usage: Usage;
  readonly tls: TlsService | null;
}

const PEER_PATIENCE_MS = 2_000;

export function startMonitoring(
  parts: NodeParts,
  core: Core,
  front: Front,
): { readonly meters: Meters; readonly overview: Overview; readonly stop: Cancel } {
  const { metrics } = parts;
  const { member, serving } = core;
  serving.memory.clientBytes = () => clientBytes(front);
  const meters = new Meters(clock);
  const lagsAt = question(core, "lags", shapes.lags, async () => [...(await overview.lags.ofConnections())]);
  const overview: Overview = new Overview({
    clock,
    meters,
    metrics,
    store: core.ports.storage.store,
    machine: () => member.replica.machine,
    selection: (filters) => serving.brokers.selection(filters),
    status: () => serving.broker.status(),
    disks: () => member.raft.diskPressure.disks(),
    memories: () => serving.memory.uses(),
    clients: () => front.edges.flatMap((edge) => edge.clients()),
    clientCount: () => front.edges.reduce((sum, edge) => sum + edge.clientCount, 0),
    ownProblems: ({ lost }) => ownProblems(parts, core, front, lost),
    connectionsAt: (node) => lagsAt(node).then((lags) => lags && new Map(lags)),
    reportAt: question(core, "overview", shapes.nodeReport, () => overview.nodeReport()),
  });
  serving.brokers.onPublish = (messages) => meters.applied(messages);
  registerLagGauge(metrics, overview.lags, clock);
  registerConsumerMetrics(metrics, () => member.replica.machine.consumers.all(), overview.lags, clock);
  return { meters, overview, stop: clock.every(STEP_MS, () => void overview.step()) };
}

function clientBytes({ sockets, usage, tls }: Front): number {
  return clientBytesOf({
    sockets: sockets.open,
    tlsSockets: tls?.open ?? 0,
    clients: usage.connections,
    filters: usage.subscriptions,
  });
}

/**
 * Answers a question of the peers, and returns the function that puts it to any member. That gives `null` for a member
 * that is dead, late, still starting, or of a release without the call.
 */
function question<Answer>(
  { member: { raft }, serving: { broker } }: Core,
  method: string,
  shape: { parse(value: unknown): Answer },
  answer: () => Promise<Answer>,
): (node: string) => Promise<Answer | null> {
  raft.calls.handle(method, async () => ({ bytes: Buffer.from(JSON.stringify(await answer())) }));
  return async (node) => {
    const { nodeId, members } = broker.status();
    if (node === nodeId) return answer();
    if (!members.some(({ id, alive }) => id === node && alive)) return null;
    return raft.calls
      .call(node, method, {}, { timeoutMs: PEER_PATIENCE_MS, isBulk: true })
      .then(({ bytes }) => shape.parse(JSON.parse(new TextDecoder().decode(bytes))))
      .catch(() => null);
  };
}

function* ownProblems(
  { config }: NodeParts,
  { member, serving }: Core,
  front: Front,
  lost: number,
): Iterable<Problem> {
  const { nodeId, connectionsMax } = config;
  const [mqtt, http] = front.edges;
  const { latest, held } = member.upkeep.housekeeping.report();
  yield* removalProblems(nodeId, { latest, lost, nowMs: serving.clock.nowMs() });
  yield* ceilingProblems(nodeId, [
    ...stateCeilings(member.replica.machine, config.topicsMax),
    nodeCeiling("MQTT clients", mqtt?.clientCount ?? 0, connectionsMax),
    nodeCeiling("HTTP connections", http?.connectionsOpen ?? 0, connectionsMax),
    nodeCeiling("sockets", front.sockets.open, front.sockets.socketsMax),
    nodeCeiling("commands waiting for commit", serving.submitter.pendingCommands, limits.submitCommandsMax),
    nodeCeiling("bytes held for sessions", held.sessions, config.sessionBacklogBytes),
  ]);
  yield* userProblems(nodeId, front.usage.all());
  const pair = front.tls?.certificate.pair();
  if (pair && expiresSoon(pair, clock.nowMs()))
    yield certificateProblem(nodeId, pair.expiresAtMs - clock.nowMs());
}
