/** Wires one node together: lock, open, connect, listen; closes in reverse order. Nothing is decided here. */
import { takeBackup } from "../backup/take-backup.js";
import type { Broker } from "../broker.js";
import type { ServeConfig } from "../config/config.js";
import { isLoopback } from "../config/hosts.js";
import { readClusterSecret } from "../config/secret-file.js";
import type { ConnectedClient, Edge } from "../edges/edge.js";
import type { NodeFacts } from "../edges/http/context.js";
import { HttpListener } from "../edges/http/server/listener.js";
import { createHttpEdge, type HttpEdge } from "../edges/http/server/server.js";
import { TlsService } from "../edges/listen/tls-service.js";
import { TLS_MARK } from "../edges/mqtt/refusal-notices.js";
import { createMqttEdge, type MqttEdge } from "../edges/mqtt/server.js";
import { SocketBudget } from "../edges/socket-budget.js";
import { checkDestination, systemAddresses } from "../edges/webhook/addresses.js";
import { PAUSED } from "../errors.js";
import { limits } from "../limits/limits.js";
import { ClientEvents, eventBytesWithin } from "../overview/clients/events.js";
import { type DataDirectory, GROUP, openDataDirectory } from "../replica/data-directory.js";
import { registerGauges } from "../replica/gauges.js";
import { createStorage, diskNotice, type FileStorage } from "../replica/storage.js";
import { keepAlive, systemClock } from "../runtime/clock.js";
import { everyStep } from "../runtime/every-step.js";
import { givenMemory } from "../runtime/given-memory.js";
import type { Logger } from "../runtime/logger.js";
import { createMetrics, type EdgeMetrics } from "../runtime/metrics.js";
import { openFilesMax, socketsWithin } from "../runtime/open-files.js";
import { version } from "../runtime/package.js";
import { systemRandom } from "../runtime/random.js";
import { createAuthenticator } from "../security/authenticator.js";
import { isCertified } from "../security/certificate-files.js";
import type { Authenticator } from "../security/credentials.js";
import { Gate } from "../security/gate.js";
import { LocalSecretFile } from "../security/local-secret.js";
import { loadCertificate, type ServedCertificate } from "../security/served-certificate.js";
import { registerUsage } from "../security/usage.js";
import { FIRST_BEHAVIOUR } from "../state-machine/behaviour.js";
import { type Core, createCore, startCore, stopCore } from "./core.js";
import { Lifecycle, sleep } from "./lifecycle.js";
import { startMonitoring } from "./monitoring.js";
import { type NodeParts, systemPorts } from "./ports.js";

const FIRST_BEHAVIOUR_MS = 500;
const FIRST_BEHAVIOUR_POLL_MS = 2;
const OPEN_TO_ALL =
  "no login is required: every client that reaches this address may publish, subscribe and delete topics";
const NO_USER_YET =
  "clients must log in, and there is no user yet: run `jangada user add NAME` on this machine (in a container with `docker exec`; " +
  "with the node's --data-dir, if it has one), or start with --allow-anonymous to let every client in";

export interface RunningNode {
  readonly nodeId: string;
  /** `host:port` */
  readonly mqtt: string;
  readonly http: string;
  /** `null` without a certificate. */
  readonly tls: { readonly mqtts: string; readonly https: string; readonly names: readonly string[] } | null;
  /** Where it listens for its peers; `null` when it does not. */
  readonly peer: string | null;
  /** Resolves when the node must stop: its disk failed, or an invariant was violated. */
  readonly failed: Promise<Error>;
  /** Stops accepting, answers pending commands, closes connections and stores. */
  stop(): Promise<void>;
}

export interface StartOptions {
  readonly logger: Logger;
  /** Resolves when the node is told to stop while it may still be starting. */
  readonly stopAsked?: Promise<unknown>;
  /** Called once the TLS files are read, which may be long before the node is ready; with `null` if it has none. */
  readonly onCertificate?: (certificate: ServedCertificate | null) => void;
}

/**
 * Builds and starts a node. Rejects with `FatalError` or `ClusterError`: port taken, directory locked, log corrupt, disk full; with
 * `StoppedEarly` when it is told to stop before it serves; with `ConfigError` for TLS files that cannot be used.
 */
export async function startNode(config: ServeConfig, options: StartOptions): Promise<RunningNode> {
  const tls = await openTls(config, options.logger);
  options.onCertificate?.(tls?.certificate ?? null);
  let unlock = async (): Promise<void> => tls?.close();
  try {
    const directory = await openDataDirectory(config.dataDir, config.nodeId, GROUP, systemClock.nowMs());
    const local = new LocalSecretFile(directory.root, options.logger);
    unlock = once(() => {
      tls?.close();
      // Removed under the lock: afterwards the file may be another node's.
      return local.remove().then(directory.unlock);
    });
    return await startInDirectory(config, options, { ...directory, unlock }, local, tls);
  } catch (error) {
    await unlock();
    throw error;
  }
}

async function openTls(config: ServeConfig, logger: Logger): Promise<TlsService | null> {
  if (config.tlsCert === null) return null;
  const options = { ...config, tlsCert: config.tlsCert, clock: systemClock, logger };
  return new TlsService(await loadCertificate(options), options);
}

async function startInDirectory(
  config: ServeConfig,
  { logger, stopAsked }: StartOptions,
  directory: DataDirectory,
  local: LocalSecretFile,
  tls: TlsService | null,
): Promise<RunningNode> {
  const lifecycle = new Lifecycle(systemClock, config.electionTimeoutMs);
  void stopAsked?.then(() => lifecycle.stopAsked());
  const metrics = createMetrics();
  tls?.register(metrics);
  const sockets = socketBudget(config, logger);
  const httpMetrics = metrics.edge("http");
  const clientEvents = new ClientEvents(systemClock, eventBytesWithin(givenMemory().heapBytes));
  const parts = { config, logger, directory, metrics, lifecycle, sockets, clientEvents };
  const listener = createListener(parts, sockets, httpMetrics, tls);
  const logins = createLogins(parts, local, () => core.serving.broker.access);
  const clusterSecret = clusterSecretOf(config);
  const { core, storage } = await listenThenStartCore(listener, parts, local);
  const { member, serving } = core;
  let mqttAddress = "";
  const edges: Edge[] = [];
  const clients = (): readonly ConnectedClient[] => edges.flatMap((edge) => edge.clients());
  const options = edgeOptions(parts, core, storage, logins);
  const front = { edges, sockets, tls, usage: options.gate.usage };
  const { stop: stopMonitoring, ...monitoring } = startMonitoring(parts, core, front);
  const shared = { ...options, ...monitoring, clientEvents, sockets, clusterSecret };
  const mqtt = createMqttEdge({
    ...config,
    ...shared,
    port: config.mqttPort,
    tls: tls && { service: tls, port: config.mqttsPort, allowsPlain: config.allowPlainMqtt },
    metrics: metrics.edge("mqtt"),
    random: systemRandom,
    sys: { intervalMs: config.sysIntervalMs, version: version() },
  });
  const secure = (): RunningNode["tls"] => tlsFacts(tls, mqtt.secureAddress, listener.secureAddress);
  const http = createHttpEdge(
    {
      ...config,
      ...shared,
      port: config.httpPort,
      tls: tls && { service: tls, port: config.httpsPort },
      metrics: httpMetrics,
      expose: metrics.expose,
      node: () => factsOf(config, storage, mqttAddress, secure()),
      clients,
      kick: (id) => edges.some((edge) => edge.kick(id)),
      backup: (eventId, send) => takeBackup(member.replica, { nodeId: config.nodeId, eventId }, send),
      serveMqtt: (stream, address, channel) => mqtt.attach(stream, address, channel),
    },
    listener,
  );
  edges.push(mqtt, http);
  lifecycle.onPause = () => sendAway(mqtt, http);
  registerGauges(metrics, { ...storage, ...member, ...member.upkeep, ...serving, clients });
  const release = () => everyStep([stopMonitoring, () => logins.close()]);
  const stop = once(() => stopNode(core, edges, directory).finally(release));
  try {
    mqttAddress = await mqtt.start();
    await local.write(await listener.open(), mqttAddress);
    const httpAddress = await http.start();
    void member.upkeep.liveness.announce(reachable(config, mqtt.secureAddress ?? mqttAddress, tls));
    const addresses = { mqtt: mqttAddress, http: httpAddress, tls: secure(), peer: member.peers.address() };
    return { nodeId: config.nodeId, ...addresses, failed: lifecycle.failed, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

function createLogins(
  { logger, metrics }: NodeParts,
  local: LocalSecretFile,
  rules: () => Broker["access"],
): ReturnType<typeof createAuthenticator> {
  return createAuthenticator({ rules, clock: systemClock, logger, metrics, localSecret: local.secret });
}

function clusterSecretOf({ clusterSecretFile }: ServeConfig): Uint8Array | null {
  return clusterSecretFile === null ? null : readClusterSecret(clusterSecretFile).bytes;
}

/** A paused member gets no messages, and its subscribers would not notice. */
function sendAway(mqtt: MqttEdge, http: HttpEdge): void {
  mqtt.sendAway(PAUSED);
  http.endPulls();
  for (const { id } of http.clients()) http.kick(id);
}

/** The options that both edges take. */
function edgeOptions(
  parts: NodeParts,
  { member, serving }: Core,
  storage: FileStorage,
  authenticator: Authenticator,
) {
  const { host, payloadBytesMax, connectionsMax, autoCreate } = parts.config;
  return {
    broker: serving.broker,
    consumers: serving.consumers.pulls,
    presences: serving.presences,
    checkDestination: (url: string, field: string) =>
      checkDestination(url, systemAddresses(parts.config.pushNetworks), field),
    gate: createGate(parts, serving.broker, authenticator),
    cluster: member.cluster,
    diskNotice: () => diskNotice(storage, member.raft.diskPressure, member.upkeep.housekeeping.report()),
    logger: parts.logger,
    clock: systemClock,
    host,
    payloadBytesMax,
    connectionsMax,
    autoCreate,
  };
}

function createGate(
  { config, logger, metrics }: NodeParts,
  broker: Broker,
  authenticator: Authenticator,
): Gate {
  const { host, allowAnonymous } = config;
  const gate = new Gate({
    broker,
    clock: systemClock,
    authenticator,
    startsOpen: allowAnonymous || isLoopback(host),
  });
  registerUsage(metrics, gate.usage);
  if (!isLoopback(host) && !broker.access.isClosed)
    logger.warn({ host }, gate.isOpen ? OPEN_TO_ALL : NO_USER_YET);
  return gate;
}

function createListener(
  { config, logger, lifecycle, clientEvents }: NodeParts,
  sockets: SocketBudget,
  metrics: EdgeMetrics,
  tls: TlsService | null,
): HttpListener {
  const waiting = (): string => lifecycle.waiting();
  return new HttpListener({
    ...config,
    port: config.httpPort,
    tls: tls && { service: tls, port: config.httpsPort },
    clock: systemClock,
    logger,
    sockets,
    metrics,
    clientEvents,
    waiting,
  });
}

function tlsFacts(tls: TlsService | null, mqtts: string | null, https: string | null): RunningNode["tls"] {
  return tls && mqtts && https ? { mqtts, https, names: tls.certificate.pair().names } : null;
}

function factsOf(
  config: ServeConfig,
  { disk }: FileStorage,
  mqttAddress: string,
  tls: RunningNode["tls"],
): NodeFacts {
  const { nodeId, mqttAdvertise, durability, sysIntervalMs } = config;
  const portOf = (address: string): number => Number(address.split(":").at(-1));
  return {
    nodeId,
    version: version(),
    mqttPort: portOf(mqttAddress),
    ...(tls && { mqttsPort: portOf(tls.mqtts), httpsPort: portOf(tls.https) }),
    mqttAdvertise,
    durability,
    sysIntervalMs,
    diskFull: disk.full,
  };
}

/** Opens the HTTP port before the core, which may wait for other nodes, so that health checks are answered meanwhile. */
async function listenThenStartCore(
  listener: HttpListener,
  parts: NodeParts,
  local: LocalSecretFile,
): Promise<{ readonly core: Core; readonly storage: FileStorage }> {
  const { joinUrl, mqttPort } = parts.config;
  if (joinUrl !== null && parts.directory.ticket === null) {
    parts.lifecycle.awaited = () => `the member at ${new URL(joinUrl).origin} to let this node join`;
  }
  const http = await listener.open();
  // Already now, because a command may be waiting for the node to become ready.
  await local.write(http, http.replace(/\d+$/, String(mqttPort)));
  try {
    const storage = await createStorage(parts, GROUP);
    const core = createCore(systemPorts(parts, storage));
    await keptAlive(startCore(core).then(() => firstBehaviour(core)));
    return { core, storage };
  } catch (error) {
    listener.abandon();
    throw error;
  }
}

/**
 * A new cluster begins with the first release's behaviour, and its leader adopts the newest a moment later. A script that has
 * waited for /readyz would otherwise be told `upgrade_pending`.
 */
async function firstBehaviour({ serving: { broker } }: Core): Promise<void> {
  const deadlineMs = systemClock.monotonicMs() + FIRST_BEHAVIOUR_MS;
  while (broker.behaviour === FIRST_BEHAVIOUR && broker.head === 0 && systemClock.monotonicMs() < deadlineMs)
    await sleep(systemClock, FIRST_BEHAVIOUR_POLL_MS);
}

/** Where clients elsewhere may be sent; "" without --mqtt-advertise if the node listens everywhere, or its certificate lacks the address. */
function reachable({ mqttAdvertise, host }: ServeConfig, listening: string, tls: TlsService | null): string {
  const mark = tls === null ? "" : TLS_MARK;
  if (mqttAdvertise !== null) return mark + mqttAdvertise;
  if (tls !== null && !isCertified(tls.certificate.pair(), host)) return "";
  return host === "0.0.0.0" || host === "::" ? "" : mark + listening;
}

/** Logs when the system allows fewer sockets than configured; as a warning only if the operator set the number. */
function socketBudget(config: ServeConfig, logger: Logger): SocketBudget {
  const filesMax = openFilesMax();
  const socketsMax = socketsWithin(filesMax, config);
  if (socketsMax < config.connectionsMax) {
    const isDefault = config.connectionsMax === limits.connectionsMax;
    logger[isDefault ? "info" : "warn"](
      { filesMax, socketsMax },
      "the limit of open files (ulimit -n) allows fewer connections than --max-connections; raise it if you expect that many clients",
    );
  }
  return new SocketBudget(socketsMax);
}

/** Closes in reverse order of starting. Rejects with the first error. */
async function stopNode(core: Core, edges: readonly Edge[], directory: DataDirectory): Promise<void> {
  const errors = [
    ...(await keptAlive(stopCore(core, edges))),
    ...(await everyStep([() => directory.unlock()])),
  ];
  if (errors.length > 0) throw errors[0];
}

/** A start or a stop may wait only for timers of `Clock`, and the process would then exit silently. */
export function keptAlive<Result>(work: Promise<Result>): Promise<Result> {
  return work.finally(keepAlive());
}

function once<Result>(task: () => Promise<Result>): () => Promise<Result> {
  let running: Promise<Result> | null = null;
  return () => {
    running ??= task();
    return running;
  };
}
