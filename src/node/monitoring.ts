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
import { Overview, type OverviewSources } from "../overview/overview.js";
import { ceilingProblems, certificateProblem, removalProblems, userProblems } from "../overview/problems.js";
import { overviewQuestions, type Problem } from "../overview/report.js";
import type { RetentionReport } from "../replica/housekeeping.js";
import { type Cancel, systemClock as clock } from "../runtime/clock.js";
import { expiresSoon } from "../security/served-certificate.js";
import type { Usage } from "../security/usage.js";
import type { Core } from "./core.js";
import type { EdgeCore } from "./edge-core.js";
import type { FrontParts } from "./ports.js";
import type { Serving } from "./serving.js";

interface Front {
  /** The MQTT edge, then the HTTP edge; filled after the start. */
  readonly edges: readonly (Edge & { readonly connectionsOpen?: number })[];
  readonly sockets: SocketBudget;
  readonly usage: Usage;
  readonly tls: TlsService | null;
}

/** What monitoring reads differently at a member and at an edge. */
export interface MonitoredSources extends Pick<OverviewSources, "store" | "machine" | "disks"> {
  readonly links: NodeLinks;
  /** `null` at an edge, which has no retention of its own. */
  readonly retention: (() => RetentionReport) | null;
}

const PEER_PATIENCE_MS = 2_000;

export function startMonitoring(
  parts: FrontParts,
  serving: Serving,
  sources: MonitoredSources,
  front: Front,
): {
  readonly meters: Meters;
  readonly overview: Overview;
  readonly clientFinder: ClientFinder;
  readonly stop: Cancel;
} {
  const { metrics } = parts;
  const { links, store, machine, disks } = sources;
  serving.memory.clientBytes = () => clientBytes(front);
  const meters = new Meters(clock);
  const lags = new Inquiry(links, overviewQuestions.lags, async () => [
    ...(await overview.lags.ofConnections()),
  ]);
  const reports = new Inquiry(links, overviewQuestions.report, () => overview.nodeReport());
  const clients = () => front.edges.flatMap((edge) => edge.clients());
  const overview: Overview = new Overview({
    clock,
    meters,
    metrics,
    store,
    machine,
    selection: (filters) => serving.brokers.selection(filters),
    status: () => serving.broker.status(),
    disks,
    memories: () => serving.memory.uses(),
    clients,
    clientCount: () => front.edges.reduce((sum, edge) => sum + edge.clientCount, 0),
    ownProblems: ({ lost }) => ownProblems(parts, serving, sources, front, lost),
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
  registerConsumerMetrics(metrics, () => machine().consumers.all(), overview.lags, clock);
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

export function memberSources(core: Core): MonitoredSources {
  const { member, ports } = core;
  return {
    store: ports.storage.store,
    machine: () => member.replica.machine,
    disks: () => member.raft.diskPressure.disks(),
    links: memberLinks(core),
    retention: () => member.upkeep.housekeeping.report(),
  };
}

/** An edge answers its member's questions, and asks none: it passes on the routes that would. */
export function edgeSources({ store, mirror, uplink, ports }: EdgeCore): MonitoredSources {
  const { nodeId } = ports.config;
  return {
    store,
    machine: () => mirror.machine,
    disks: () => new Map(),
    links: {
      self: () => nodeId,
      nodes: () => [nodeId],
      serve: (name, answer) =>
        uplink.handle(name, async ({ question }) => ({
          bytes: Buffer.from(JSON.stringify(await answer(question))),
        })),
      ask: (node) => Promise.reject(new Error(`an edge does not ask node ${node}`)),
    },
    retention: null,
  };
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
  { config }: FrontParts,
  serving: Serving,
  { machine, retention }: MonitoredSources,
  front: Front,
  lost: number,
): Iterable<Problem> {
  const { nodeId, connectionsMax } = config;
  const [mqtt, http] = front.edges;
  if (retention !== null) {
    const { latest, held } = retention();
    yield* removalProblems(nodeId, { latest, lost, nowMs: serving.clock.nowMs() });
    yield* ceilingProblems(nodeId, [
      nodeCeiling("bytes held for sessions", held.sessions, config.sessionBacklogBytes),
    ]);
  }
  yield* ceilingProblems(nodeId, [
    ...stateCeilings(machine(), config.topicsMax),
    nodeCeiling("MQTT clients", mqtt?.clientCount ?? 0, connectionsMax),
    nodeCeiling("HTTP connections", http?.connectionsOpen ?? 0, connectionsMax),
    nodeCeiling("sockets", front.sockets.open, front.sockets.socketsMax),
    nodeCeiling("commands waiting for commit", serving.submitter.pendingCommands, limits.submitCommandsMax),
  ]);
  yield* userProblems(nodeId, front.usage.all());
  const pair = front.tls?.certificate.pair();
  if (pair && expiresSoon(pair, clock.nowMs()))
    yield certificateProblem(nodeId, pair.expiresAtMs - clock.nowMs());
}
