/**
 * Assembles and starts a node: locks the data directory, opens the stores, connects to peers and listens for
 * clients. Shutdown runs in reverse order. This file contains only wiring.
 */

import { extname } from "node:path";
import { nodeDisk } from "../../common/node-disk.ts";
import { systemClock } from "../base/runtime/clock.ts";
import { everyStep } from "../base/runtime/every-step.ts";
import type { ServeConfig } from "../config/config.ts";
import { loadClusterSecret } from "../config/secret-file.ts";
import type { MemberFacts, MemberServices } from "../protocols/http/context.ts";
import type { TlsService } from "../protocols/listen/tls-service.ts";
import { TLS_MARK } from "../protocols/mqtt/refusal-notices.ts";
import { type DataDirectory, GROUP, openDataDirectory } from "../replica/directory/data-directory.ts";
import { MemberEdgeGate } from "../replica/feed/net/edge-gate.ts";
import { feedSocketOf } from "../replica/feed/net/feed-socket.ts";
import { registerGauges } from "../replica/gauges.ts";
import { createStorage, diskNotice, type FileStorage } from "../replica/storage.ts";
import { LastBackup } from "../services/backup/last-backup.ts";
import { MemberBackups } from "../services/backup/member-backups.ts";
import { isCertified } from "../services/security/certificate-files.ts";
import { LocalSecretFile } from "../services/security/local-secret.ts";
import { isEdge, nodeOfWorker } from "../state-machine/effects.ts";
import { awaitIdentity, replacingIfOutdated, withNodeId } from "./auto-replace.ts";
import { type Core, createCore, startCore, stopCore } from "./core.ts";
import { startEdge } from "./edge-node.ts";
import { Front, keptAlive, type NodeStartOptions, once, openTls, type RunningNode } from "./front.ts";
import { type StartupObserver, StoppedEarly } from "./lifecycle.ts";
import { memberSources } from "./monitoring.ts";
import { trackingRejection } from "./peer-rejection.ts";
import { systemPorts } from "./ports.ts";
import { serveSharedLimits } from "./shared-limits.ts";
import { WipedFounderGuard } from "./wiped-founder.ts";
import { ownBounds, workerCount } from "./workers/sizing.ts";
import { Workers, type WorkersNode } from "./workers/workers.ts";

export type { RunningNode } from "./front.ts";
export type StartOptions = NodeStartOptions & StartupObserver;

/**
 * The entry script of a node's worker processes. worker.js is next to this module even after bundling,
 * because build/bundle.ts puts both in the same folder.
 */
const WORKER = new URL(`./worker${extname(import.meta.filename)}`, import.meta.url);

/**
 * Creates and starts a node. Rejects with:
 *
 * - `FatalError` or `ClusterError` if a port is in use, the data directory is locked, the log is corrupt or
 *   the disk is full.
 * - `StoppedEarly` if shutdown is requested before the node serves clients.
 * - `ConfigError` if the TLS files cannot be used.
 */
export async function startNode(given: ServeConfig, options: StartOptions): Promise<RunningNode> {
  if (given.edgeOf.length > 0) return startEdge(given, options);
  return await replacingIfOutdated(given, options.logger, () => startMember(given, options));
}

async function startMember(given: ServeConfig, options: StartOptions): Promise<RunningNode> {
  const config = { ...given, workers: workerCount(given) };
  let workers: Workers | null = null;
  const tls = await openTls(config, options);
  let unlock = async (): Promise<void> => tls?.close();
  try {
    const directory = await openDataDirectory(
      config.dataDir,
      config.nodeId,
      GROUP,
      systemClock.nowMs(),
      config.autoReplace,
    );
    const local = new LocalSecretFile(directory.root, options.logger);
    unlock = once(() => {
      tls?.close();
      // Delete the administrator secret file before unlocking the data directory. In the opposite order,
      // another node could start there in between, and this node would delete that node's secret.
      return local.remove().then(directory.unlock);
    });
    if (config.workers > 0)
      workers = new Workers({
        config,
        logger: options.logger,
        tls,
        localSecret: local.secret,
        clusterSecret: loadClusterSecret(config),
        hasLoginService: config.loginUrl !== null || options.authenticate !== undefined,
        script: WORKER,
      });
    const sharing = workers === null ? undefined : { handingOut: workers.dispatcher };
    const front = new Front(config, { ...options, sharing }, tls, local.secret);
    void options.stopAsked?.then(() => workers?.abortStart(new StoppedEarly()));
    options.onStarting?.(front.parts.lifecycle);
    return await startInDirectory(front, { ...directory, unlock }, local, workers);
  } catch (error) {
    await workers?.stop();
    await unlock();
    throw error;
  }
}

async function startInDirectory(
  front: Front,
  directory: DataDirectory,
  local: LocalSecretFile,
  workers: Workers | null,
): Promise<RunningNode> {
  const { config, lifecycle } = front.parts;
  const { core, storage, guard } = await listenThenStartCore(front, directory, local, workers);
  const { member, serving } = core;
  const lastBackup = createLastBackup(core, directory);
  const stop = once(() => stopNode(core, front, directory, workers, lastBackup));
  try {
    await keptAlive(guard.waitForFormerPeers());
    await lastBackup.start();
    wireMember(front, core, storage, workers, lastBackup);
    const started = await front.start(async () => {
      await local.write(front.addresses.http, front.addresses.mqtt);
      lifecycle.awaited = () => "its workers";
      await workers?.start(workersNode(core, front));
    });
    workers?.dispatcher.start();
    member.edges.isStarting = false;
    const mqtt = front.wired.mqtt.secureAddress ?? started.mqtt;
    void member.maintenance.liveness.announce(redirectAddress(config, mqtt, front.tls));
    const role: RunningNode["role"] = () =>
      serving.broker.status().members.find(({ id }) => id === config.nodeId)?.role ?? "learner";
    return { ...started, peer: member.peers.address(), role, stop };
  } catch (error) {
    // Ignore errors from stopping, so that the caller sees the error that made startup fail.
    await stop().catch(() => undefined);
    front.abandon();
    throw error;
  }
}

function createLastBackup({ member, serving, ports }: Core, { storeDir }: DataDirectory): LastBackup {
  return new LastBackup({
    nodeId: ports.config.nodeId,
    raft: member.raft,
    disk: nodeDisk,
    directory: storeDir,
    clock: systemClock,
    calendarMs: () => serving.clock.calendarMs(),
    logger: ports.logger,
  });
}

function createBackups({ member, ports }: Core, storage: FileStorage, lastBackup: LastBackup): MemberBackups {
  return new MemberBackups({
    nodeId: ports.config.nodeId,
    directoryTag: ports.directory.tag,
    replica: member.replica,
    stateView: () => storage.state.view(),
    messageBytes: () => storage.store.bytes(),
    assertIntactMessages: () => member.maintenance.repair.assertIntactMessages(),
    measureDisk: () => storage.disk.look().then(() => storage.disk.space),
    memberDisks: () => member.raft.diskPressure.disks().values(),
    lastBackup,
    clock: systemClock,
  });
}

function wireMember(
  front: Front,
  core: Core,
  storage: FileStorage,
  workers: Workers | null,
  lastBackup: LastBackup,
): void {
  const { config, metrics } = front.parts;
  const { member, serving } = core;
  const edgeGate = createEdgeGate(front, core);
  // Mark as down any worker processes that the replicated state still lists from this node's previous run.
  // They exited together with their parent process.
  for (const { node } of member.replica.machine.nodes.up())
    if (nodeOfWorker(node) === config.nodeId) member.feeds.end(node);
  const { retention, repair, eraser } = member.maintenance;
  const sources = memberSources(core, lastBackup);
  const ofMember: MemberServices = {
    retention: retention.rules,
    damage: repair,
    eraser,
    allEdges: async () => (sources.links.nodes().some(isEdge) ? member.edges.all() : []),
    backups: createBackups(core, storage, lastBackup),
  };
  const memberFacts = (): MemberFacts => ({
    durability: config.durability,
    disk: diskNotice(storage, member.raft.diskPressure, retention.maintenance.report()),
    damagedFiles: repair.damagedFiles,
    isDiskHung: member.raft.diskHealth.condition().hungMs !== null,
    cannotCommit: core.ports.lifecycle.cannotCommit,
  });
  const { gate, passwords } = front.wire({
    serving,
    cluster: member.cluster,
    sources: { ...sources, memberFacts },
    edgeGate,
    ofMember: () => ofMember,
  });
  gate.onChange(() => edgeGate.recheckAccess());
  if (workers !== null) {
    const own = { nodeId: config.nodeId, feeds: member.feeds, usage: gate.usage, passwords };
    front.onClose(
      serveSharedLimits({ ...own, verdicts: front.authenticationService, workers: workers.names }),
    );
  }
  registerGauges(metrics, { ...storage, ...member, ...serving, clients: front.clients });
  metrics.gauge("edges", "Edges and workers connected to this member", () => member.feeds.list().length);
}

function createEdgeGate(front: Front, core: Core): MemberEdgeGate {
  return new MemberEdgeGate({
    secret: loadClusterSecret(front.parts.config),
    isOpen: () => front.wired.gate.isOpen,
    hasKey: () => core.serving.broker.state.access.key !== "",
    onProved: (purpose, socket, hasSecret) => {
      if (purpose === "feed") core.member.feeds.attach(feedSocketOf(socket, !hasSecret));
      else front.wired.http.serveForwarded(socket, hasSecret);
    },
    clock: systemClock,
    logger: front.parts.logger,
  });
}

function workersNode(core: Core, front: Front): WorkersNode {
  const { ports } = core;
  const { feeds } = core.member;
  return {
    accept: (purpose, socket) => {
      if (purpose === "feed") feeds.attach(feedSocketOf(socket), true);
      else if (purpose === "request") front.wired.http.serveForwarded(socket, true);
      else front.listener.server.emit("connection", socket.resume());
    },
    isFed: (name) => feeds.has(name),
    end: (name) => feeds.end(name),
    obstacle: () => {
      if (ports.storage.space.refuses({ kind: "tick" })) return "the disk is full";
      const readiness = ports.lifecycle.readiness();
      return readiness.ready ? null : readiness.reason;
    },
    stopTimeoutMs: ports.limits.stopDeadlineMs,
  };
}

/**
 * Opens the HTTP port, and then starts storage and Raft. Starting Raft may have to wait for other nodes, and
 * health checks must get a response meanwhile.
 */
async function listenThenStartCore(
  front: Front,
  directory: DataDirectory,
  local: LocalSecretFile,
  workers: Workers | null,
): Promise<{ readonly core: Core; readonly storage: FileStorage; readonly guard: WipedFounderGuard }> {
  const parts = { ...front.parts, directory };
  const { joinUrl, mqttPort } = parts.config;
  if (joinUrl !== null && directory.ticket === null) {
    parts.lifecycle.awaited = () => `the member at ${new URL(joinUrl).origin} to let this node join`;
  }
  const http = await front.listener.open();
  // Write the node's addresses and administrator secret to the data directory before Raft starts. A CLI
  // command that is waiting for the node to become ready reads them from there.
  await local.write(http, http.replace(/\d+$/, String(mqttPort)));
  try {
    parts.directory = await keptAlive(awaitIdentity(parts));
    // The node's parts share this object, and none of them has read the id yet.
    Object.assign(parts.config, withNodeId(parts.config, parts.directory.nodeId));
    workers?.fork();
    const storage = await createStorage(parts, GROUP, ownBounds(parts.config));
    const ports = systemPorts(parts, storage);
    const guard = new WipedFounderGuard(parts, () => core.member.raft);
    const { onOtherDirectoryExpected } = guard;
    const core: Core = createCore({
      ...ports,
      network: (gate) =>
        ports.network({ ...trackingRejection(gate, parts.lifecycle), onOtherDirectoryExpected }),
    });
    core.member.edges.isStarting = true;
    await keptAlive(startCore(core));
    return { core, storage, guard };
  } catch (error) {
    front.abandon();
    throw error;
  }
}

/**
 * Returns the address that other nodes give to MQTT clients to redirect them to this node. That is
 * `--mqtt-advertise` if set, and otherwise the `listening` address. With TLS, it starts with `mqtts://`.
 * Returns "" if there is no usable address, as when the node listens on 0.0.0.0 or on a host that its
 * certificate does not name.
 */
function redirectAddress(config: ServeConfig, listening: string, tls: TlsService | null): string {
  const { mqttAdvertise, host, mqttsPort } = config;
  if (tls !== null && mqttsPort === "off") return "";
  const mark = tls === null ? "" : TLS_MARK;
  if (mqttAdvertise !== null) return mark + mqttAdvertise;
  if (tls !== null && !isCertified(tls.certificate.pair(), host)) return "";
  return host === "0.0.0.0" || host === "::" ? "" : mark + listening;
}

/** Stops the node's parts in reverse order of startup. Rejects with the first error. */
async function stopNode(
  core: Core,
  front: Front,
  directory: DataDirectory,
  workers: Workers | null,
  lastBackup: LastBackup,
): Promise<void> {
  // Stop the node's worker processes before this process's own servers. The workers forward requests to those
  // servers, and need them until the end.
  const servers = workers === null ? front.servers : [workers, ...front.servers];
  const errors = [
    ...(await keptAlive(stopCore(core, servers))),
    ...(await everyStep([() => lastBackup.stop(), () => directory.unlock(), () => front.close()])),
  ];
  if (errors.length > 0) throw errors[0];
}
