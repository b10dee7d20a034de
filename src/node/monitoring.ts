/** Wires the overview to the core, the edges and the peers. Nothing is decided here. */

import { clientBytesOf, limits, spareHeapBytesOf, WAITING_REQUEST_BYTES } from "../base/limits/limits.js";
import { type Cancel, systemClock as clock } from "../base/runtime/clock.js";
import { givenMemory } from "../base/runtime/given-memory.js";
import type { MemberFacts, NodeServices } from "../protocols/http/context.js";
import type { TlsService } from "../protocols/listen/tls-service.js";
import type { ConnectedClient, ProtocolServer } from "../protocols/protocol-server.js";
import type { SocketBudget } from "../protocols/socket-budget.js";
import { nodeCeiling, stateCeilings } from "../services/overview/ceilings.js";
import { ClientFinder } from "../services/overview/clients/finder.js";
import { NodeClients } from "../services/overview/clients/node-clients.js";
import { registerConsumerMetrics } from "../services/overview/consumer-metrics.js";
import { cutOffProblem } from "../services/overview/cut-off.js";
import { type DamageReport, damageProblems } from "../services/overview/damage.js";
import { Inquiry, MY_MEMBER, type NodeLinks, roleOf } from "../services/overview/inquiry.js";
import { forScrapes, registerLagGauge } from "../services/overview/lags.js";
import { Meters, STEP_MS } from "../services/overview/meters.js";
import { NodeMetrics } from "../services/overview/node-metrics.js";
import { Overview, type OverviewSources } from "../services/overview/overview.js";
import {
  ceilingProblems,
  certificateProblem,
  loginServiceProblems,
  memoryProblems,
  proxyProblem,
  removalProblems,
  userProblems,
} from "../services/overview/problems.js";
import { overviewQuestions, type Problem } from "../services/overview/report.js";
import type { RetentionReport } from "../services/retention/housekeeping.js";
import { postponedProblem } from "../services/retention/problems.js";
import { expiresSoon } from "../services/security/served-certificate.js";
import type { LoginService } from "../services/security/service/login-service.js";
import type { Usage } from "../services/security/usage.js";
import { isEdge, nodeOf } from "../state-machine/effects.js";
import type { Core } from "./core.js";
import type { EdgeCore } from "./edge-core.js";
import { edgeLinks, memberLinks } from "./links.js";
import type { FrontParts } from "./ports.js";
import type { Serving } from "./serving.js";

interface Front {
  /** The MQTT edge, then the HTTP edge; filled after the start. */
  readonly edges: readonly (ProtocolServer & {
    readonly connectionsOpen?: number;
    readonly signOfProxy?: string | undefined;
  })[];
  readonly sockets: SocketBudget;
  readonly usage: Usage;
  readonly tls: TlsService | null;
  readonly loginService: Pick<LoginService, "trouble"> | null;
  readonly diskNotice?: NodeServices["diskNotice"];
  readonly damagedFiles?: NodeServices["damagedFiles"];
}

/** What monitoring reads differently at a member and at an edge. */
export interface MonitoredSources
  extends Pick<OverviewSources, "store" | "machine" | "disks" | "rules">,
    Pick<NodeServices, "allEdges"> {
  readonly links: NodeLinks;
  /** `null` at an edge, which has no retention of its own. */
  readonly retention: (() => RetentionReport) | null;
  readonly damage?: () => DamageReport;
}

type Monitoring = Pick<
  NodeServices,
  | "meters"
  | "overview"
  | "clientFinder"
  | "nodeClients"
  | "expose"
  | "memberFacts"
  | "allEdges"
  | "spareHeapBytes"
>;

export function startMonitoring(
  parts: FrontParts,
  serving: Serving,
  sources: MonitoredSources,
  front: Front,
): Monitoring & { readonly stop: Cancel } {
  const { metrics } = parts;
  const { links, machine, allEdges } = sources;
  serving.memory.clientBytesOf = (user) => clientBytesOfUser(front, user);
  serving.memory.clientBytes = () =>
    clientBytes(front) +
    serving.brokers.filterBytes +
    front.usage.passBytes +
    serving.requests.size * WAITING_REQUEST_BYTES;
  const meters = new Meters(clock);
  const overview = createOverview(parts, serving, sources, front, meters);
  const shared = { links, meters, lags: overview.lags, clients: () => clientsOf(front) };
  const clientFinder = new ClientFinder({
    ...shared,
    clock,
    events: parts.clientEvents,
    sessions: () => serving.broker.state.sessions.page(0, Number.POSITIVE_INFINITY),
    sessionOf: (clientId) => serving.broker.state.sessions.byClientId(clientId),
    dateOf: (timeMs) => serving.broker.state.calendar.dateOf(timeMs),
  });
  const nodeClients = new NodeClients({
    ...shared,
    kick: ({ id, edge }) => front.edges[edge === "mqtt" ? 0 : 1]?.kick(id) ?? false,
  });
  const nodeMetrics = new NodeMetrics(metrics, links, clock);
  if (sources.retention !== null) registerPostponedGauges(metrics, sources.retention);
  serving.brokers.onPublish = (messages) => meters.applied(messages);
  registerLagGauge(metrics, overview.lags, clock, roleOf(links) === "member");
  registerConsumerMetrics(metrics, () => machine().consumers.all(), overview.lags, clock);
  return {
    meters,
    overview,
    clientFinder,
    nodeClients,
    allEdges,
    spareHeapBytes: () => spareHeapBytesOf(givenMemory(), serving.memory.uses()[0].usedBytes),
    expose: () => nodeMetrics.expose(),
    memberFacts: memberFactsOf(parts, links, front),
    stop: clock.every(STEP_MS, () => void Promise.all([overview.step(), nodeMetrics.step()])),
  };
}

function registerPostponedGauges(metrics: FrontParts["metrics"], retention: () => RetentionReport): void {
  metrics.gauge(
    "retention_postponed_messages",
    "Messages whose removal is postponed, because the settings or the clock have changed",
    () => retention().postponed?.messages ?? 0,
  );
  metrics.gauge(
    "retention_postponed_seconds",
    "The running time after which they are removed",
    () => (retention().postponed?.leftMs ?? 0) / 1000,
  );
}

function clientsOf({ edges }: Front): readonly ConnectedClient[] {
  return edges.flatMap((edge) => edge.clients());
}

function createOverview(
  parts: FrontParts,
  serving: Serving,
  sources: MonitoredSources,
  front: Front,
  meters: Meters,
): Overview {
  const { links } = sources;
  const lags = new Inquiry(links, overviewQuestions.lags, async () => [
    ...(await overview.lags.ofConnections()),
  ]);
  const reports = new Inquiry(links, overviewQuestions.report, () => overview.nodeReport());
  const overview: Overview = new Overview({
    ...sources,
    clock,
    meters,
    metrics: parts.metrics,
    selection: (filters) => serving.brokers.selection(filters),
    status: () => serving.broker.status(),
    memories: () => serving.memory.advisedUses(),
    clients: () => clientsOf(front),
    clientCount: () => front.edges.reduce((sum, edge) => sum + edge.clientCount, 0),
    ownProblems: ({ lost }) => ownProblems(parts, serving, sources, front, lost),
    connectionsAt: (node) => lags.at(node, undefined).then((table) => table && new Map(table)),
    reportAt: (node) => reports.at(node, undefined),
  });
  return overview;
}

/** A probe must not wait for a busy member, so it gets the previous answer then. */
function memberFactsOf({ config }: FrontParts, links: NodeLinks, front: Front): Monitoring["memberFacts"] {
  const own = async (): Promise<MemberFacts> => ({
    durability: config.durability,
    disk: front.diskNotice?.() ?? null,
    damagedFiles: front.damagedFiles?.() ?? 0,
  });
  const kind = {
    name: "member-facts",
    question: { parse: () => undefined },
    answer: { parse: (it: unknown) => it as MemberFacts },
  };
  const inquiry = new Inquiry(links, kind, own);
  if (roleOf(links) === "member") return undefined;
  let latest: MemberFacts | null = null;
  const ask = forScrapes(clock, null, async () => {
    latest = (await inquiry.at(MY_MEMBER, undefined)) ?? latest;
    return latest;
  });
  void ask();
  return ask;
}

function clientBytes({ sockets, usage, tls }: Front): number {
  return clientBytesOf({
    sockets: sockets.open,
    tlsSockets: tls?.open ?? 0,
    clients: usage.connections,
    filters: usage.subscriptions,
  });
}

/** Sockets are not counted by user, so a user is taken to have TLS as often as the others. */
function clientBytesOfUser({ sockets, usage, tls }: Front, user: string): number {
  const { connections: clients = 0, subscriptions: filters = 0 } = usage.find(user) ?? {};
  const tlsSockets = (clients * (tls?.open ?? 0)) / Math.max(1, sockets.open, usage.connections);
  return clientBytesOf({ sockets: clients, tlsSockets, clients, filters });
}

export function memberSources(core: Core): MonitoredSources {
  const { member, ports } = core;
  const links = memberLinks(core);
  return {
    store: ports.storage.store,
    machine: () => member.replica.machine,
    disks: () => member.raft.diskPressure.disks(),
    links,
    allEdges: async () => (links.nodes().some(isEdge) ? member.edges.all() : []),
    retention: () => member.upkeep.housekeeping.report(),
    rules: member.upkeep.rules,
    damage: () => member.upkeep.repair.report(),
  };
}

export function edgeSources(core: EdgeCore): MonitoredSources {
  const { store, mirror } = core;
  return {
    store,
    machine: () => mirror.machine,
    disks: () => new Map(),
    links: edgeLinks(core),
    retention: null,
  };
}

function* ownProblems(
  { config, lifecycle }: FrontParts,
  serving: Serving,
  { machine, retention, damage }: MonitoredSources,
  front: Front,
  lost: number,
): Iterable<Problem> {
  const { connectionsMax } = config;
  const nodeId = nodeOf(config.nodeId);
  const [mqtt, http] = front.edges;
  if (damage !== undefined) yield* damageProblems(damage(), clock.nowMs());
  // Without a leader, the overview has that problem already.
  if (lifecycle.isCutOff && lifecycle.knowsLeader) yield cutOffProblem(nodeId);
  if (retention !== null) {
    const { latest, held, postponed } = retention();
    if (postponed !== null) yield postponedProblem(nodeId, postponed);
    yield* removalProblems(nodeId, { latest, lost, nowMs: serving.clock.nowMs() });
    yield* ceilingProblems(nodeId, [
      nodeCeiling("bytes held for sessions", held.sessions, config.sessionBacklogBytes),
    ]);
  } else {
    // The members tell each other of their own memory.
    yield* memoryProblems(serving.memory.advisedUses().slice(0, 1));
  }
  yield* ceilingProblems(config.nodeId, [
    ...stateCeilings(machine(), config.topicsMax),
    nodeCeiling("MQTT clients", mqtt?.clientCount ?? 0, connectionsMax),
    nodeCeiling("HTTP connections", http?.connectionsOpen ?? 0, connectionsMax),
    nodeCeiling("sockets", front.sockets.open, front.sockets.socketsMax),
    nodeCeiling("commands waiting for commit", serving.submitter.pendingCommands, limits.submitCommandsMax),
  ]);
  yield* userProblems(nodeId, front.usage.limited());
  if (http?.signOfProxy !== undefined) yield proxyProblem(nodeId, http.signOfProxy);
  yield* loginServiceProblems(config.nodeId, front.loginService?.trouble ?? null);
  const pair = front.tls?.certificate.pair();
  if (pair && expiresSoon(pair, clock.nowMs()))
    yield certificateProblem(nodeId, pair.expiresAtMs - clock.nowMs());
}
