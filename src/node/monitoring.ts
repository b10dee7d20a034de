/**
 * Sets up a node's monitoring, including its metrics and `GET /overview`. It supplies them with data from the
 * replicated state, the MQTT and HTTP servers, and the other nodes.
 */

import { join } from "node:path";
import { clientBytesOf, limits, spareHeapBytesOf, WAITING_REQUEST_BYTES } from "../base/limits/limits.ts";
import { type Cancel, systemClock as clock } from "../base/runtime/clock.ts";
import { givenMemory } from "../base/runtime/given-memory.ts";
import type { BufferBudget } from "../protocols/buffer-budget.ts";
import type { MemberFacts, Monitoring, NodeServices } from "../protocols/http/context.ts";
import type { TlsService } from "../protocols/listen/tls-service.ts";
import type { ConnectedClient, ProtocolServer } from "../protocols/protocol-server.ts";
import type { SocketBudget } from "../protocols/socket-budget.ts";
import { NAMES } from "../replica/directory/data-directory.ts";
import { MY_MEMBER, type NodeLinks, NodeQuery, roleOf } from "../replica/peers/node-query.ts";
import type { LastBackup } from "../services/backup/last-backup.ts";
import { type OverviewProblem, overviewQuestions } from "../services/overview/base/report.ts";
import { ClientFinder } from "../services/overview/clients/finder.ts";
import { StoredHistory } from "../services/overview/clients/history.ts";
import { clientMessages } from "../services/overview/clients/messages.ts";
import { NodeClients } from "../services/overview/clients/node-clients.ts";
import { SharedIds } from "../services/overview/clients/shared-ids.ts";
import { versionLimitProblems } from "../services/overview/health/cluster-version.ts";
import { directoryProblems, watchDirectory } from "../services/overview/health/data-directory.ts";
import { cannotCommitProblem, cutOffProblem } from "../services/overview/health/diagnosis.ts";
import { duplicateProblems } from "../services/overview/health/duplicate-members.ts";
import { nodeLimitUsage, stateLimitUsage } from "../services/overview/health/limit-usage.ts";
import { linkProber } from "../services/overview/health/link-probes.ts";
import {
  certificateProblem,
  diskProblems,
  diskQuotaProblem,
  limitProblems,
  loginServiceProblems,
  MINUTE_MS,
  memoryProblems,
  proxyProblem,
  secretRotationProblem,
  userProblems,
} from "../services/overview/health/problems.ts";
import {
  busyProblems,
  clockProblems,
  descriptorProblems,
  logProblems,
  watchDescriptors,
} from "../services/overview/health/process.ts";
import { fallingBehindProblems, leaderChangeProblems } from "../services/overview/health/replication.ts";
import { backlogProblems } from "../services/overview/health/storage.ts";
import { droppedProblems, overloadProblems } from "../services/overview/health/traffic.ts";
import { registerConsumerMetrics } from "../services/overview/metrics/consumer-metrics.ts";
import { registerGroupMetrics } from "../services/overview/metrics/group-metrics.ts";
import { NodeMetrics } from "../services/overview/metrics/node-metrics.ts";
import { registerProblemMetrics } from "../services/overview/metrics/problem-metrics.ts";
import { Overview, type OverviewSources } from "../services/overview/overview.ts";
import type { History } from "../services/overview/statistics/history.ts";
import { forScrapes, registerLagGauge } from "../services/overview/statistics/lags.ts";
import { Meters, STEP_MS } from "../services/overview/statistics/meters.ts";
import { expiresSoon } from "../services/security/served-certificate.ts";
import type { LoginService } from "../services/security/service/login-service.ts";
import type { UsageTracker } from "../services/security/usage.ts";
import type { MemberService } from "../services/service.ts";
import { isEdge, nodeOfProcess } from "../state-machine/effects.ts";
import type { Core } from "./core.ts";
import type { EdgeCore } from "./edge-core.ts";
import { edgeLinks, memberLinks } from "./links.ts";
import type { FrontParts } from "./ports.ts";
import type { Serving } from "./serving.ts";

interface Front {
  /**
   * The node's MQTT server and HTTP server, in that order. The array is still empty when monitoring starts,
   * because the servers are created later.
   */
  readonly servers: readonly (ProtocolServer & {
    readonly connectionsOpen?: number;
    readonly signOfProxy?: string | undefined;
  })[];
  readonly sockets: SocketBudget;
  readonly buffers: BufferBudget;
  readonly usage: UsageTracker;
  readonly tls: TlsService | null;
  readonly authenticationService: Pick<LoginService, "trouble"> | null;
  readonly facts: Monitoring["facts"];
  readonly url: NonNullable<OverviewSources["url"]>;
}

/**
 * The sources of monitoring data that differ between a Raft member and an edge node. An edge node only copies
 * a member's state, so it reports on that copy, and lists no disks or background tasks.
 */
export interface MonitoredSources
  extends Pick<OverviewSources, "store" | "machine" | "disks" | "confirmBackup" | "memberViews"> {
  readonly links: NodeLinks;
  /**
   * The node's background tasks, such as retention, which report their status and problems to monitoring. The
   * list is empty on a node that is not a Raft member.
   */
  readonly services: readonly MemberService[];
  /**
   * Returns this node's `--durability` setting and disk health. It is not set on an edge node, which has no
   * disk and asks the Raft member that it is connected to.
   */
  readonly memberFacts?: () => MemberFacts;
  /** Returns the bytes that a member keeps only for the backlogs of sessions and consumers. */
  readonly backlogBytes?: () => number;
  /** Returns a problem for each second process that has recently connected with a member's identity. */
  readonly peerProblems?: () => Iterable<OverviewProblem>;
}

export function startMonitoring(
  parts: FrontParts,
  serving: Serving,
  sources: MonitoredSources,
  front: Front,
): Pick<NodeServices, "monitoring" | "meters" | "spareHeapBytes"> & { readonly stop: Cancel } {
  const { metrics } = parts;
  const { links, machine } = sources;
  serving.memory.clientBytesOf = (user) => clientBytesOfUser(front, user);
  serving.memory.clientBytes = () =>
    clientBytes(front) +
    serving.brokers.filterBytes +
    serving.brokers.notedBytes +
    front.usage.passBytes +
    serving.requests.size * WAITING_REQUEST_BYTES;
  const meters = new Meters(clock);
  const sharedIds = new SharedIds(links, parts.clientEvents.takeovers);
  const overview = createOverview(parts, serving, sources, front, { meters, sharedIds });
  const shared = { links, meters, lags: overview.lags, clients: () => clientsOf(front) };
  const clientFinder = new ClientFinder({
    ...shared,
    clock,
    events: parts.clientEvents,
    history: new StoredHistory(serving.broker),
    sharedIds,
    messagesOf: (question) => clientMessages(serving.broker, question),
    sessions: () => serving.broker.state.sessions,
    connectedSessions: () => serving.broker.state.connectedSessions(),
    sessionOf: (clientId) => serving.broker.state.sessions.byClientId(clientId),
    dateOf: (timeMs) => serving.broker.state.calendar.dateOf(timeMs),
  });
  const nodeClients = new NodeClients({
    ...shared,
    kick: ({ id, edge }) => front.servers[edge === "mqtt" ? 0 : 1]?.kick(id) ?? false,
  });
  const nodeMetrics = new NodeMetrics(metrics, links, clock);
  for (const service of sources.services) service.metrics?.(metrics);
  serving.brokers.onPublish = (messages) => meters.applied(messages);
  metrics.gauges(
    "client_slowed_ratio",
    "Fraction of the time for which a client's writes wait for their turns, for the ten that wait most",
    "client",
    () => meters.slowed(10).map((client) => [client.id, meters.slowedRatio(client)]),
  );
  registerLagGauge(metrics, overview.lags, clock, roleOf(links) === "member");
  registerConsumerMetrics(metrics, () => machine().consumers.all(), overview, clock);
  registerGroupMetrics(
    metrics,
    () => machine().shares.byNumber.values(),
    () => machine().calendar.logTimeOf(clock.nowMs()),
  );
  registerProblemMetrics(metrics, overview, links, clock);
  metrics.total(
    "dropped_log_lines",
    "Log lines dropped because the log was not read in time",
    () => parts.logger.condition?.().droppedLines ?? 0,
  );
  const probeLinks = roleOf(links) === "member" ? linkProber(links) : undefined;
  return {
    meters,
    monitoring: {
      overview,
      clientFinder,
      nodeClients,
      clients: shared.clients,
      kick: (id) => front.servers.some((server) => server.kick(id)),
      expose: () => nodeMetrics.expose(),
      facts: front.facts,
      memberFacts: memberFactsOf(sources),
    },
    spareHeapBytes: () => spareHeapBytesOf(givenMemory(), serving.memory.uses()[0].usedBytes),
    stop: clock.every(STEP_MS, () => void Promise.all([overview.step(), nodeMetrics.step(), probeLinks?.()])),
  };
}

function clientsOf({ servers }: Front): readonly ConnectedClient[] {
  return servers.flatMap((server) => server.clients());
}

function createOverview(
  parts: FrontParts,
  serving: Serving,
  sources: MonitoredSources,
  front: Front,
  { meters, sharedIds }: { readonly meters: Meters; readonly sharedIds: SharedIds },
): Overview {
  const { links } = sources;
  const lags = new NodeQuery(links, overviewQuestions.lags, async () => [
    ...(await overview.lags.ofConnections()),
  ]);
  const reports = new NodeQuery(links, overviewQuestions.report, () => overview.nodeReport());
  const scrapes = new NodeQuery(links, overviewQuestions.scrape, () => overview.nodeReport("scrape"));
  const descriptors = watchDescriptors(clock);
  const node = nodeOfProcess(parts.config.nodeId);
  const identityFile = join(parts.config.dataDir, NAMES.identity);
  const directory = roleOf(links) === "member" ? watchDirectory(clock, identityFile) : null;
  const overview: Overview = new Overview({
    ...sources,
    clock,
    meters,
    metrics: parts.metrics,
    selection: (filters) => serving.brokers.selection(filters),
    status: () => serving.broker.status(),
    url: front.url,
    memories: () => serving.memory.advisedUses(),
    clients: () => clientsOf(front),
    clientCount: () => front.servers.reduce((sum, server) => sum + server.clientCount, 0),
    sections: (mayRead) => sources.services.flatMap((service) => service.overview?.(mayRead) ?? []),
    ownProblems: async (history) => [
      ...descriptorProblems(node, await descriptors()),
      ...(directory === null ? [] : directoryProblems(node, await directory())),
      ...ownProblems(parts, serving, sources, front, history),
      ...(sources.peerProblems?.() ?? []),
      ...measuredProblems(parts, serving, sources, history),
    ],
    sharedIdProblems: () => sharedIds.problems(),
    connectionsAt: (node) => lags.at(node, undefined).then((table) => table && new Map(table)),
    reportAt: (node, purpose) => (purpose === "scrape" ? scrapes : reports).at(node, undefined),
  });
  return overview;
}

/**
 * Returns a function that gives health checks the `--durability` setting and the state of the disk. An edge
 * node has no disk, so it fetches these from the Raft member whose state it copies. If that member is slow,
 * the last fetched values are returned, so that the health check is not delayed.
 */
function memberFactsOf({ links, memberFacts }: MonitoredSources): Monitoring["memberFacts"] {
  const own = async (): Promise<MemberFacts | null> => memberFacts?.() ?? null;
  const kind = {
    name: "member-facts",
    question: { parse: () => undefined },
    answer: { parse: (it: unknown) => it as MemberFacts | null },
  };
  const inquiry = new NodeQuery(links, kind, own);
  if (roleOf(links) === "member") return own;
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

/**
 * Estimates the memory that one user's connections use. Sockets are not counted per user, so the user is
 * assumed to have the same proportion of TLS connections as the whole node.
 */
function clientBytesOfUser({ sockets, usage, tls }: Front, user: string): number {
  const { connections: clients = 0, subscriptions: filters = 0 } = usage.find(user) ?? {};
  const tlsSockets = (clients * (tls?.open ?? 0)) / Math.max(1, sockets.open, usage.connections);
  return clientBytesOf({ sockets: clients, tlsSockets, clients, filters });
}

export function memberSources(core: Core, lastBackup: LastBackup): MonitoredSources {
  const { member, ports } = core;
  const links = memberLinks(core);
  return {
    store: ports.storage.store,
    machine: () => member.replica.machine,
    disks: () => member.raft.diskPressure.disks(),
    memberViews: () => member.maintenance.memberViews.gather(),
    links,
    services: [...member.maintenance.services, lastBackup],
    backlogBytes: () => ports.storage.store.held.sessions,
    peerProblems: () => duplicateProblems(member.peers.transport.duplicates?.() ?? []),
    confirmBackup: () => lastBackup.confirm(),
  };
}

export function edgeSources(core: EdgeCore): MonitoredSources {
  const { store, mirror } = core;
  return {
    store,
    machine: () => mirror.machine,
    disks: () => new Map(),
    links: edgeLinks(core),
    services: [],
  };
}

function* ownProblems(
  { config, lifecycle }: FrontParts,
  serving: Serving,
  { machine, services, disks }: MonitoredSources,
  front: Front,
  history: History,
): Iterable<OverviewProblem> {
  const { connectionsMax } = config;
  const nodeId = nodeOfProcess(config.nodeId);
  const [mqtt, http] = front.servers;
  // The diagnosis reports this for members. Without a leader, `no_leader` says the same.
  if (isEdge(nodeId) && lifecycle.isCutOff && lifecycle.knowsLeader) yield cutOffProblem(nodeId);
  if (isEdge(config.nodeId) && lifecycle.cannotCommit && lifecycle.knowsLeader)
    yield cannotCommitProblem(nodeId);
  for (const service of services) yield* service.problems?.(history) ?? [];
  if (serving.fullSignal.usersAtQuota > 0) yield diskQuotaProblem(nodeId);
  if (config.additionalClusterSecretFile !== null) yield secretRotationProblem(nodeId);
  // Members also send each other their disk and memory usage, but that does not cross a broken link.
  yield* diskProblems(new Map([...disks()].filter(([member]) => member === nodeId)));
  yield* memoryProblems(serving.memory.advisedUses().slice(0, 1));
  yield* limitProblems(config.nodeId, [
    ...stateLimitUsage(machine(), config.topicsMax, serving.evictor),
    nodeLimitUsage("MQTT clients", mqtt?.clientCount ?? 0, connectionsMax),
    nodeLimitUsage("HTTP connections", http?.connectionsOpen ?? 0, connectionsMax),
    nodeLimitUsage("sockets", front.sockets.open, front.sockets.socketsMax),
    nodeLimitUsage("bytes of connection buffers", front.buffers.bytes, front.buffers.bytesMax),
    nodeLimitUsage(
      "commands waiting for commit",
      serving.submitter.pendingCommands,
      limits.submitCommandsMax,
    ),
  ]);
  yield* userProblems(nodeId, front.usage.limited());
  if (http?.signOfProxy !== undefined) yield proxyProblem(nodeId, http.signOfProxy);
  yield* loginServiceProblems(
    config.nodeId,
    front.authenticationService?.trouble ?? null,
    history.events(MINUTE_MS),
  );
  const pair = front.tls?.certificate.pair();
  if (pair && expiresSoon(pair, clock.nowMs()))
    yield certificateProblem(nodeId, pair.expiresAtMs - clock.nowMs());
}

/** Yields the problems that follow from this process's measurements of its load, its clock and its log. */
function* measuredProblems(
  { config, lifecycle, stalls, logger }: FrontParts,
  serving: Serving,
  { links, machine, disks, backlogBytes }: MonitoredSources,
  history: History,
): Iterable<OverviewProblem> {
  const node = nodeOfProcess(config.nodeId);
  yield* busyProblems(node, stalls.recentStalls());
  // A worker shares its node's clock, and the node's history includes the worker's counters.
  if (roleOf(links) === "worker") return;
  // The cluster's time is known only through a leader.
  if (lifecycle.knowsLeader && serving.clock.isSet) yield* clockProblems(node, serving.clock.wallOffsetMs);
  yield* logProblems(node, {
    unreadMs: logger.condition?.().unreadMs ?? 0,
    droppedLines: history.events(MINUTE_MS)["logDropped"] ?? 0,
  });
  yield* overloadProblems(node, history);
  yield* droppedProblems(node, history);
  if (roleOf(links) === "edge") return;
  const status = serving.broker.status();
  yield* fallingBehindProblems(status);
  yield* leaderChangeProblems(status, history);
  yield* backlogProblems(node, backlogBytes?.() ?? 0, disks().get(node));
  yield* versionLimitProblems(node, machine().clusterVersion, config.clusterVersionMax);
}
