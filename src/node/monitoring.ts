/** Wires the overview to the core, the edges and the peers. Nothing is decided here. */

import type { Edge } from "../edges/edge.js";
import type { TlsService } from "../edges/listen/tls-service.js";
import type { SocketBudget } from "../edges/socket-budget.js";
import { clientBytesOf, limits } from "../limits/limits.js";
import { nodeCeiling, stateCeilings } from "../overview/ceilings.js";
import { ClientFinder } from "../overview/clients/finder.js";
import { registerConsumerMetrics } from "../overview/consumer-metrics.js";
import { Inquiry, type NodeLinks } from "../overview/inquiry.js";
import { registerLagGauge } from "../overview/lags.js";
import { Meters, STEP_MS } from "../overview/meters.js";
import { Overview } from "../overview/overview.js";
import { ceilingProblems, certificateProblem, removalProblems, userProblems } from "../overview/problems.js";
import { overviewQuestions, type Problem } from "../overview/report.js";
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
): {
  readonly meters: Meters;
  readonly overview: Overview;
  readonly clientFinder: ClientFinder;
  readonly stop: Cancel;
} {
  const { metrics } = parts;
  const { member, serving } = core;
  serving.memory.clientBytes = () => clientBytes(front);
  const meters = new Meters(clock);
  const links = memberLinks(core);
  const lags = new Inquiry(links, overviewQuestions.lags, async () => [
    ...(await overview.lags.ofConnections()),
  ]);
  const reports = new Inquiry(links, overviewQuestions.report, () => overview.nodeReport());
  const clients = () => front.edges.flatMap((edge) => edge.clients());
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
    clients,
    clientCount: () => front.edges.reduce((sum, edge) => sum + edge.clientCount, 0),
    ownProblems: ({ lost }) => ownProblems(parts, core, front, lost),
    connectionsAt: (node) => lags.at(node, undefined).then((table) => table && new Map(table)),
    reportAt: (node) => reports.at(node, undefined),
  });
  const clientFinder = new ClientFinder({
    clock,
    links,
    meters,
    clients,
    events: parts.clientEvents,
    lags: overview.lags,
    sessions: () => serving.broker.sessions(0, Number.POSITIVE_INFINITY),
    sessionOf: (clientId) => serving.broker.sessionOf(clientId),
  });
  serving.brokers.onPublish = (messages) => meters.applied(messages);
  registerLagGauge(metrics, overview.lags, clock);
  registerConsumerMetrics(metrics, () => member.replica.machine.consumers.all(), overview.lags, clock);
  return { meters, overview, clientFinder, stop: clock.every(STEP_MS, () => void overview.step()) };
}

function clientBytes({ sockets, usage, tls }: Front): number {
  return clientBytesOf({
    sockets: sockets.open,
    tlsSockets: tls?.open ?? 0,
    clients: usage.connections,
    filters: usage.subscriptions,
  });
}

/** Questions travel as calls between the members. */
function memberLinks({ member: { raft }, serving: { broker } }: Core): NodeLinks {
  return {
    self: () => broker.status().nodeId,
    nodes: () => {
      // A node that joins is not yet among the members that it knows.
      const { nodeId, members } = broker.status();
      return [...new Set([nodeId, ...members.map(({ id }) => id)])];
    },
    serve: (name, answer) =>
      raft.calls.handle(name, async (_from, { question }) => ({
        bytes: Buffer.from(JSON.stringify(await answer(question))),
      })),
    ask: async (node, name, question) => {
      if (!broker.status().members.some(({ id, alive }) => id === node && alive))
        throw new Error(`node ${node} is down`);
      const options = { timeoutMs: PEER_PATIENCE_MS, isBulk: true };
      const { bytes } = await raft.calls.call(node, name, { question }, options);
      return JSON.parse(new TextDecoder().decode(bytes));
    },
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
