/**
 * Assembles the parts of a node that clients connect to: the listening sockets, TLS, authentication, and the
 * MQTT and HTTP servers. Every process that serves clients uses them, whether or not it runs Raft.
 */

import { onMemoryCheck } from "../../common/memory-check.ts";
import { assertInvariant, PAUSED } from "../base/errors.ts";
import { BufferPool, poolBytesOf } from "../base/limits/buffer-pool.ts";
import { limits, waitingRequestsWithin } from "../base/limits/limits.ts";
import { type Clock, keepAlive, systemClock } from "../base/runtime/clock.ts";
import { givenMemory, processBytes, shareMemory } from "../base/runtime/given-memory.ts";
import type { Logger } from "../base/runtime/logger.ts";
import { collectWhenIdle, guardMemory } from "../base/runtime/memory-guard.ts";
import { createMetrics, type ProtocolMetrics } from "../base/runtime/metrics.ts";
import { openFilesMax, socketsWithin } from "../base/runtime/open-files.ts";
import { version } from "../base/runtime/package.ts";
import { systemRandom } from "../base/runtime/random.ts";
import { StallSensor } from "../base/runtime/stall-sensor.ts";
import { systemThreadMeter } from "../base/runtime/thread-times.ts";
import type { ServeConfig } from "../config/config.ts";
import { isLoopback, startsOpen } from "../config/hosts.ts";
import { peerSettings } from "../config/peer-address.ts";
import { type ClusterSecret, loadClusterSecret } from "../config/secret-file.ts";
import { checkDestination, systemAddresses } from "../protocols/dial/addresses.ts";
import type { NodeFacts, NodeServices } from "../protocols/http/context.ts";
import { HttpListener } from "../protocols/http/server/listener.ts";
import { createHttpServer, type HttpServer } from "../protocols/http/server/server.ts";
import type { PortSharing } from "../protocols/listen/sharing.ts";
import { TlsService } from "../protocols/listen/tls-service.ts";
import { createMqttServer, type MqttServer } from "../protocols/mqtt/server.ts";
import type { ConnectedClient, ProtocolServer } from "../protocols/protocol-server.ts";
import { SocketBudget } from "../protocols/socket-budget.ts";
import type { NodeBroker } from "../replica/broker.ts";
import { ClientEvents, eventBytesWithin } from "../services/overview/clients/events.ts";
import { createAuthenticator, type OwnAuthenticator } from "../services/security/authenticator.ts";
import type { Authenticator } from "../services/security/credentials.ts";
import { Gate } from "../services/security/gate.ts";
import type { Authenticate } from "../services/security/login-question.ts";
import { loadCertificate, type ServedCertificate } from "../services/security/served-certificate.ts";
import type { LoginService, Verdicts } from "../services/security/service/login-service.ts";
import {
  configuredLoginService,
  type ServiceSource,
  serviceOf,
} from "../services/security/service/open-service.ts";
import { ServiceAuthenticator } from "../services/security/service/service-authenticator.ts";
import { registerUsage } from "../services/security/usage.ts";
import { clientBuffers } from "./client-buffers.ts";
import { Lifecycle } from "./lifecycle.ts";
import { type MonitoredSources, startMonitoring } from "./monitoring.ts";
import type { FrontParts } from "./ports.ts";
import type { Serving } from "./serving.ts";
import { ownMemory, payloadLimit, workerCount } from "./workers/sizing.ts";

const OPEN_TO_ALL =
  "no login is required: every client that reaches this address may publish, subscribe and delete topics";
const NO_USER_YET =
  "clients must log in, and there is no user yet: run `jangada user add admin` on this machine (in a container with `docker exec`; " +
  "with the node's --data-dir, if it has one), or start with --allow-anonymous to let every client in";
const NO_SECRET =
  "clients must log in, but any program on this machine can pose as a member: restart all members with the same --cluster-secret-file";

export interface RunningNode {
  readonly nodeId: string;
  /** The `host:port` of the MQTT listener. */
  readonly mqtt: string;
  readonly http: string;
  /**
   * The addresses of the TLS listeners and the names in the certificate, or `null` if TLS is not configured.
   */
  readonly tls: {
    readonly mqtts: string | null;
    readonly https: string;
    readonly names: readonly string[];
  } | null;
  /** The address at which the node listens for its Raft peers, or `null` if it has no peer port. */
  readonly peer: string | null;
  /** A secret that authenticates an administrator at this node. It is valid until the node stops. */
  readonly localSecret: string;
  /** Returns the node's role in the cluster, according to its local view. */
  role(): "leader" | "voter" | "learner" | "edge";
  /** Resolves when the node must stop: its disk failed, or an invariant was violated. */
  readonly failed: Promise<Error>;
  /** Stops accepting connections, completes pending commands, and closes the connections and stores. */
  stop(): Promise<void>;
}

export interface NodeStartOptions {
  readonly logger: Logger;
  /** Resolves when shutdown is requested. This aborts a startup that is still in progress. */
  readonly stopAsked?: Promise<unknown>;
  /**
   * Called as soon as the TLS files have been read, which may be long before the node is ready. The argument
   * is `null` if TLS is not configured.
   */
  readonly onCertificate?: (certificate: ServedCertificate | null) => void;
  /**
   * A TLS certificate to use instead of reading the certificate files. A node's main process passes its
   * certificate and cluster secret to its worker processes. All processes thus use the same ones, even if the
   * files have changed since the main process read them.
   */
  readonly certificate?: ServedCertificate;
  readonly clusterSecret?: ClusterSecret | null;
  readonly sharing?: PortSharing | undefined;
  /**
   * A callback that authenticates clients, as an alternative to `--login-url`. Setting both is a
   * `ConfigError`. The node validates each result, and handles timeouts and caching.
   */
  readonly authenticate?: Authenticate | undefined;
  /**
   * Whether this worker process forwards clients' credentials to its node's main process, which checks them
   * with an external authentication service.
   */
  readonly asksNode?: boolean;
}

/**
 * The node's internal services on which its MQTT and HTTP servers depend, such as the broker, cluster
 * management and monitoring data.
 */
export interface Backing extends Pick<NodeServices, "cluster" | "ofMember" | "member" | "edgeGate"> {
  readonly serving: Serving;
  readonly sources: MonitoredSources;
  /**
   * A replacement for the built-in password check. A node's worker processes set it to forward each check to
   * the node's main process.
   */
  readonly passwords?: OwnAuthenticator["passwords"];
  readonly verdicts?: Verdicts;
}

interface Wired {
  readonly mqtt: MqttServer;
  readonly http: HttpServer;
  readonly gate: Gate;
  readonly passwords: OwnAuthenticator["passwords"];
}

/**
 * The client-facing side of a node: its MQTT and HTTP servers. It is started in three steps:
 * 1. `listener.open` opens the HTTP port, so that health checks get a response while Raft and storage start.
 * 2. `wire` creates the servers.
 * 3. `start` makes them accept clients.
 */
export class Front {
  readonly parts: FrontParts;
  readonly listener: HttpListener;
  readonly tls: TlsService | null;
  /** The MQTT server and the HTTP server, in that order. Empty until `wire` is called. */
  readonly servers: ProtocolServer[] = [];
  /** The `host:port` of each non-TLS listener, or "" until `start` is called. */
  readonly addresses = { mqtt: "", http: "" };
  /**
   * Calls the external service that checks clients' credentials. It is `null` until `wire()` has run, and if
   * no such service is configured. It is also `null` in a worker process, because only the node's main
   * process calls the service.
   */
  authenticationService: LoginService | null = null;
  readonly #authenticationSource: ServiceSource | null;
  #serviceAuthentication: ServiceAuthenticator | undefined;
  readonly #localSecret: string;
  readonly #clusterSecret: ClusterSecret | null;
  readonly #sharing: PortSharing | undefined;
  readonly #httpMetrics: ProtocolMetrics;
  readonly #closers: (() => void)[] = [];
  #wired: Wired | null = null;

  constructor(
    config: ServeConfig,
    { logger, stopAsked, sharing, authenticate, clusterSecret = loadClusterSecret(config) }: NodeStartOptions,
    tls: TlsService | null,
    localSecret: string,
  ) {
    this.#authenticationSource = configuredLoginService(config, authenticate);
    const lifecycle = new Lifecycle(systemClock, config.electionTimeoutMs);
    void stopAsked?.then(() => lifecycle.stopAsked());
    const metrics = createMetrics();
    tls?.register(metrics);
    const sockets = socketBudget(config, logger);
    const clientEvents = new ClientEvents(systemClock, eventBytesWithin(givenMemory().heapBytes));
    const stalls = new StallSensor(systemClock, { meter: systemThreadMeter, logger, metrics });
    shareMemory(workerCount(config) + 1);
    const guard = guardMemory(systemClock, processBytes());
    onMemoryCheck(guard.check);
    const pool = new BufferPool(poolBytesOf(ownMemory(config).totalBytes, payloadLimit(config)), {
      totalBytes: processBytes(),
      freeBytes: guard.check,
    });
    this.parts = {
      config,
      logger,
      metrics,
      lifecycle,
      sockets,
      pool,
      clientEvents,
      stalls,
    };
    this.onClose(guard.stop);
    this.onClose(collectWhenIdle(systemClock));
    this.tls = tls;
    this.#localSecret = localSecret;
    this.#sharing = sharing;
    this.#clusterSecret = clusterSecret;
    this.#httpMetrics = metrics.protocol("http");
    this.listener = new HttpListener({
      ...config,
      port: config.httpPort,
      tls: tls && { service: tls, port: config.httpsPort },
      clock: systemClock,
      logger,
      sockets,
      metrics: this.#httpMetrics,
      clientEvents,
      sharing,
      waiting: () => lifecycle.waiting(),
    });
  }

  readonly clients = (): readonly ConnectedClient[] => this.servers.flatMap((server) => server.clients());

  get clientCount(): number {
    return this.servers.reduce((sum, server) => sum + server.clientCount, 0);
  }

  get wired(): Wired {
    assertInvariant(this.#wired !== null, "the front is wired");
    return this.#wired;
  }

  /**
   * Creates the node's MQTT and HTTP servers on top of the services in `backing`. Call this after `startCore`
   * has resolved.
   */
  wire(backing: Backing): Wired {
    const { parts, tls, servers } = this;
    const { config, metrics } = parts;
    const { passwords, ...shared } = this.#sharedOptions(backing);
    const mqtt = createMqttServer({
      ...shared,
      port: config.mqttPort,
      tls: tls && { service: tls, port: config.mqttsPort, allowsPlain: config.allowPlainMqtt },
      sharing: this.#sharing,
      metrics: metrics.protocol("mqtt"),
      random: systemRandom,
      sys: { intervalMs: config.sysIntervalMs, version: version(), links: backing.sources.links },
    });
    const http = createHttpServer(
      {
        ...shared,
        port: config.httpPort,
        tls: tls && { service: tls, port: config.httpsPort },
        metrics: this.#httpMetrics,
        serveMqtt: (stream, address, channel) => mqtt.attach(stream, address, channel),
      },
      this.listener,
    );
    servers.push(mqtt, http);
    const { requests } = backing.serving;
    metrics.gauge(
      "requests_waiting",
      "HTTP request-reply calls that are waiting for a reply",
      () => requests.size,
    );
    parts.lifecycle.onPause = () => {
      disconnectClients(mqtt, http);
      requests.abandon(PAUSED);
    };
    parts.lifecycle.onCutOff = (reason) => {
      mqtt.sendAway(reason);
      http.sendAway(reason);
      requests.abandon(reason);
    };
    this.#wired = { mqtt, http, gate: shared.gate, passwords };
    return this.#wired;
  }

  /**
   * Starts the MQTT and HTTP servers. `beforeReady` runs once all listening addresses are known, and before
   * /readyz reports success.
   */
  async start(beforeReady?: () => Promise<void>): Promise<Omit<RunningNode, "peer" | "role" | "stop">> {
    const { mqtt, http } = this.wired;
    const { config, lifecycle } = this.parts;
    const announced = this.#serviceAuthentication?.announce();
    if (lifecycle.knowsLeader) await keptAlive(Promise.resolve(announced));
    this.addresses.mqtt = await mqtt.start();
    this.addresses.http = await this.listener.open();
    await beforeReady?.();
    await http.start();
    return {
      nodeId: config.nodeId,
      ...this.addresses,
      tls: this.#secure(),
      localSecret: this.#localSecret,
      failed: lifecycle.failed,
    };
  }

  /**
   * Logs warnings about the authentication setup, for example that other machines can connect without
   * credentials. `isClosed` is true if the cluster requires authentication. `hasService` is true if an
   * external service checks clients' credentials.
   */
  warnAboutAuthentication(
    { isClosed }: { readonly isClosed: boolean },
    hasService = this.#authenticationSource !== null,
  ): void {
    const { config, logger } = this.parts;
    const { host } = config;
    for (const warning of this.#authenticationSource?.warnings ?? []) logger.warn({}, warning);
    if (!isLoopback(host) && !isClosed && !hasService)
      logger.warn({ host }, startsOpen(config) ? OPEN_TO_ALL : NO_USER_YET);
    if ((isClosed || hasService) && config.clusterSecretFile === null && peerSettings(config) !== null)
      logger.warn({}, NO_SECRET);
  }

  onClose(close: () => void): void {
    this.#closers.push(close);
  }

  /** Runs the `onClose` callbacks and closes the TLS service. Call this after the servers have stopped. */
  close(): void {
    for (const close of this.#closers.splice(0)) close();
    this.tls?.close();
  }

  /**
   * Closes the HTTP port and releases other resources after a failed startup. The port is opened before the
   * HTTP server is created, so there may be no server yet to close it.
   */
  abandon(): void {
    this.listener.abandon();
    this.close();
  }

  /**
   * Creates the authenticator that checks clients' credentials with an external service, or returns
   * `undefined` if none is configured. Only a node's main process calls that service directly. A worker
   * process passes `verdicts`, an object that forwards each check to the main process.
   */
  #openAuthentication(
    broker: NodeBroker,
    clock: Clock,
    verdicts: Verdicts | undefined,
  ): ServiceAuthenticator | undefined {
    const { config, logger, metrics } = this.parts;
    const source = this.#authenticationSource;
    this.authenticationService = source && serviceOf(source, config, { clock, logger });
    this.authenticationService?.register(metrics);
    const asked = this.authenticationService ?? verdicts;
    this.#serviceAuthentication = asked && new ServiceAuthenticator(asked, broker, clock, logger);
    for (const part of [this.#serviceAuthentication, this.authenticationService, source])
      this.onClose(() => part?.close());
    return this.#serviceAuthentication;
  }

  #sharedOptions({ serving, sources, verdicts, ...services }: Backing) {
    const { parts, tls, servers } = this;
    const { config, logger, metrics, sockets, clientEvents } = parts;
    const { broker } = serving;
    // Check the expiry of tokens, cookies and signed URLs against the time that the cluster has agreed on.
    // With their local clocks, nodes could disagree on what has expired.
    const calendar = { ...systemClock, nowMs: () => serving.clock.calendarMs() };
    const authenticator = createAuthenticator({
      rules: () => broker.state.access,
      clock: calendar,
      logger,
      metrics,
      localSecret: this.#localSecret,
      passwords: services.passwords,
      service: this.#openAuthentication(broker, calendar, verdicts),
    });
    const gate = createGate(parts, broker, authenticator, calendar);
    this.warnAboutAuthentication(broker.state.access, gate.hasLoginService);
    const { buffers, transfers } = clientBuffers(parts);
    const { stop, ...monitoring } = startMonitoring(parts, serving, sources, {
      servers,
      sockets,
      buffers,
      tls,
      usage: gate.usage,
      authenticationService: this.authenticationService,
      facts: () => this.#facts(serving.fullSignal.isFull),
      url: () => this.#url(),
    });
    this.#closers.push(stop, () => authenticator.close());
    return {
      ...config,
      ...services,
      ...monitoring,
      broker,
      consumers: serving.consumers.pulls,
      requestHolders: serving.consumers.pulls,
      presences: serving.presences,
      requests: serving.requests,
      payloadBytesMax: payloadLimit(config),
      waitingRequestsMax: Math.min(limits.waitingRequestsMax, waitingRequestsWithin(givenMemory())),
      checkDestination: (url: string, field: string) =>
        checkDestination(url, systemAddresses(config.pushNetworks), field),
      gate,
      passwords: authenticator.passwords,
      logger,
      clock: systemClock,
      clientEvents,
      sockets,
      buffers,
      transfers,
      clusterSecret: this.#clusterSecret,
    };
  }

  #secure(): RunningNode["tls"] {
    return tlsFacts(this.tls, this.wired.mqtt.secureAddress, this.listener.secureAddress);
  }

  /** Prefers HTTPS, because a node with a certificate accepts plain HTTP only from its own machine by default. */
  #url(): string | undefined {
    if (this.addresses.http === "") return undefined;
    const tls = this.#secure();
    return tls ? `https://${tls.https}` : `http://${this.addresses.http}`;
  }

  #facts(diskFull: boolean): NodeFacts {
    const { nodeId, mqttAdvertise, durability, sysIntervalMs } = this.parts.config;
    const portOf = (address: string): number => Number(address.split(":").at(-1));
    const tls = this.#secure();
    return {
      nodeId,
      version: version(),
      mqttPort: portOf(this.addresses.mqtt),
      ...(tls?.mqtts && { mqttsPort: portOf(tls.mqtts) }),
      ...(tls && { httpsPort: portOf(tls.https) }),
      mqttAdvertise,
      durability,
      sysIntervalMs,
      diskFull,
    };
  }
}

export async function openTls(
  config: ServeConfig,
  { logger, onCertificate, certificate }: NodeStartOptions,
): Promise<TlsService | null> {
  const options =
    config.tlsCert === null ? null : { ...config, tlsCert: config.tlsCert, clock: systemClock, logger };
  const tls = options && new TlsService(certificate ?? (await loadCertificate(options)), options);
  onCertificate?.(tls?.certificate ?? null);
  return tls;
}

/**
 * Disconnects all clients when this node stops replicating because its disk is full. The node then receives
 * no new messages, so a subscriber that stayed connected would wait without knowing that anything is wrong.
 */
function disconnectClients(mqtt: MqttServer, http: HttpServer): void {
  mqtt.sendAway(PAUSED);
  http.endPulls();
  for (const { id } of http.clients()) http.kick(id);
}

function createGate(
  { config, metrics }: FrontParts,
  broker: NodeBroker,
  authenticator: Authenticator,
  clock: Clock,
): Gate {
  const gate = new Gate({
    broker,
    clock,
    authenticator,
    startsOpen: startsOpen(config),
    serviceAllowsDelayed: config.loginAllowDelayed,
  });
  registerUsage(metrics, gate.usage);
  return gate;
}

function tlsFacts(tls: TlsService | null, mqtts: string | null, https: string | null): RunningNode["tls"] {
  return tls && https ? { mqtts, https, names: tls.certificate.pair().names } : null;
}

/**
 * Creates the limit on the number of open sockets, based on the process's open file limit. Logs a message if
 * that allows fewer connections than `--max-connections`. The message is a warning only if the operator has
 * changed that setting.
 */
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

/**
 * Keeps the process alive until `work` settles. Startup or shutdown may be waiting only for `Clock` timers,
 * which do not keep the event loop running, so the process would otherwise exit silently.
 */
export function keptAlive<Result>(work: Promise<Result>): Promise<Result> {
  return work.finally(keepAlive());
}

export function once<Result>(task: () => Promise<Result>): () => Promise<Result> {
  let running: Promise<Result> | null = null;
  return () => {
    running ??= task();
    return running;
  };
}
