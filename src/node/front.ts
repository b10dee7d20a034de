/** Wires what a member, an edge and a worker have in common: ports, TLS, logins, MQTT and HTTP. Nothing is decided here. */

import { assertInvariant, PAUSED } from "../base/errors.js";
import { connectionBufferBytesMax, limits, waitingRequestsWithin } from "../base/limits/limits.js";
import { type Clock, keepAlive, systemClock } from "../base/runtime/clock.js";
import { containerBytes, givenMemory } from "../base/runtime/given-memory.js";
import type { Logger } from "../base/runtime/logger.js";
import { guardMemory } from "../base/runtime/memory-guard.js";
import { createMetrics, type ProtocolMetrics } from "../base/runtime/metrics.js";
import { openFilesMax, socketsWithin } from "../base/runtime/open-files.js";
import { version } from "../base/runtime/package.js";
import { systemRandom } from "../base/runtime/random.js";
import { StallSensor } from "../base/runtime/stall-sensor.js";
import { systemThreadMeter } from "../base/runtime/thread-times.js";
import type { ServeConfig } from "../config/config.js";
import { isLoopback } from "../config/hosts.js";
import { readClusterSecret } from "../config/secret-file.js";
import { BufferBudget } from "../protocols/buffer-budget.js";
import { checkDestination, systemAddresses } from "../protocols/dial/addresses.js";
import type { NodeFacts, NodeServices } from "../protocols/http/context.js";
import { HttpListener } from "../protocols/http/server/listener.js";
import { createHttpServer, type HttpServer } from "../protocols/http/server/server.js";
import type { Sharing } from "../protocols/listen/sharing.js";
import { TlsService } from "../protocols/listen/tls-service.js";
import { createMqttServer, type MqttServer } from "../protocols/mqtt/server.js";
import type { ConnectedClient, ProtocolServer } from "../protocols/protocol-server.js";
import { SocketBudget } from "../protocols/socket-budget.js";
import type { Broker } from "../replica/broker.js";
import { ClientEvents, eventBytesWithin } from "../services/overview/clients/events.js";
import { createAuthenticator, type OwnAuthenticator } from "../services/security/authenticator.js";
import type { Authenticator } from "../services/security/credentials.js";
import { Gate } from "../services/security/gate.js";
import type { Authenticate } from "../services/security/login-question.js";
import { loadCertificate, type ServedCertificate } from "../services/security/served-certificate.js";
import type { LoginService, Verdicts } from "../services/security/service/login-service.js";
import { type ServiceSource, serviceOf, sourceOfLogins } from "../services/security/service/open-service.js";
import { ServiceLogins } from "../services/security/service/service-logins.js";
import { registerUsage } from "../services/security/usage.js";
import { Lifecycle } from "./lifecycle.js";
import { type MonitoredSources, startMonitoring } from "./monitoring.js";
import type { FrontParts } from "./ports.js";
import type { Serving } from "./serving.js";
import { ownBounds, ownMemory } from "./workers/sizing.js";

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
  readonly tls: {
    readonly mqtts: string | null;
    readonly https: string;
    readonly names: readonly string[];
  } | null;
  /** Where it listens for its peers; `null` when it does not. */
  readonly peer: string | null;
  /** Logs an administrator in at this node, until it stops. */
  readonly localSecret: string;
  /** As this node knows it. */
  role(): "leader" | "voter" | "learner" | "edge";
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
  /** A worker gets these two from its node, because the files may have changed since the node read them. */
  readonly certificate?: ServedCertificate;
  readonly clusterSecret?: Uint8Array | null;
  readonly sharing?: Sharing | undefined;
  /** Is asked instead of `--login-url`; giving both is a `ConfigError`. The node checks each answer, and has the time-out and the cache. */
  readonly authenticate?: Authenticate | undefined;
  /** A worker's node has a login service. */
  readonly asksNode?: boolean;
}

/** What stands behind the protocols: a member's core, or an edge's. */
export interface Backing extends Pick<NodeServices, "cluster" | "ofMember" | "member" | "edgeGate"> {
  readonly serving: Serving;
  readonly sources: MonitoredSources;
  /** A worker has its node check them. */
  readonly passwords?: OwnAuthenticator["passwords"];
  readonly verdicts?: Verdicts;
}

interface Wired {
  readonly mqtt: MqttServer;
  readonly http: HttpServer;
  readonly gate: Gate;
  readonly passwords: OwnAuthenticator["passwords"];
}

/** Used in three steps: `listener.open` answers health checks while the core starts, then come `wire` and `start`. */
export class Front {
  readonly parts: FrontParts;
  readonly listener: HttpListener;
  readonly tls: TlsService | null;
  /** MQTT, then HTTP; empty before `wire`. */
  readonly servers: ProtocolServer[] = [];
  /** `host:port` of the plain ports; "" before `start`. */
  readonly addresses = { mqtt: "", http: "" };
  /** `null` before `wire`, and in a worker. */
  loginService: LoginService | null = null;
  readonly #loginSource: ServiceSource | null;
  #serviceLogins: ServiceLogins | undefined;
  readonly #localSecret: string;
  readonly #clusterSecret: Uint8Array | null;
  readonly #sharing: Sharing | undefined;
  readonly #httpMetrics: ProtocolMetrics;
  readonly #closers: (() => void)[] = [];
  #wired: Wired | null = null;

  constructor(
    config: ServeConfig,
    { logger, stopAsked, sharing, authenticate, clusterSecret = clusterSecretOf(config) }: StartOptions,
    tls: TlsService | null,
    localSecret: string,
  ) {
    this.#loginSource = sourceOfLogins(config, authenticate);
    const lifecycle = new Lifecycle(systemClock, config.electionTimeoutMs);
    void stopAsked?.then(() => lifecycle.stopAsked());
    const metrics = createMetrics();
    tls?.register(metrics);
    const sockets = socketBudget(config, logger);
    const clientEvents = new ClientEvents(systemClock, eventBytesWithin(givenMemory().heapBytes));
    const stalls = new StallSensor(systemClock, { meter: systemThreadMeter, logger, metrics });
    this.parts = { config, logger, metrics, lifecycle, sockets, clientEvents, stalls };
    this.onClose(guardMemory(systemClock, containerBytes()));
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

  /** Makes both protocols, once the core has started. */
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
    metrics.gauge("requests_waiting", "HTTP requests that wait for a reply", () => requests.size);
    parts.lifecycle.onPause = () => {
      sendAway(mqtt, http);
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

  /** `beforeReady` runs when all addresses are known, and before /readyz succeeds. */
  async start(beforeReady?: () => Promise<void>): Promise<Omit<RunningNode, "peer" | "role" | "stop">> {
    const { mqtt, http } = this.wired;
    const { config, lifecycle } = this.parts;
    const announced = this.#serviceLogins?.announce();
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

  /** A worker has no source of its own, and asks its node's service. */
  warnOfLogins({ isClosed }: { readonly isClosed: boolean }, hasService = this.#loginSource !== null): void {
    const { config, logger } = this.parts;
    const { host, allowAnonymous } = config;
    for (const warning of this.#loginSource?.warnings ?? []) logger.warn({}, warning);
    if (!isLoopback(host) && !isClosed && !hasService)
      logger.warn({ host }, allowAnonymous ? OPEN_TO_ALL : NO_USER_YET);
  }

  onClose(close: () => void): void {
    this.#closers.push(close);
  }

  /** After the servers have stopped. */
  close(): void {
    for (const close of this.#closers.splice(0)) close();
    this.tls?.close();
  }

  /** After a start that failed. Without an HTTP server nothing else closes the port. */
  abandon(): void {
    this.listener.abandon();
    this.close();
  }

  /** `verdicts` is a worker's way to the service of its node. */
  #openLogins(broker: Broker, clock: Clock, verdicts: Verdicts | undefined): ServiceLogins | undefined {
    const { config, logger, metrics } = this.parts;
    const source = this.#loginSource;
    this.loginService = source && serviceOf(source, config, { clock, logger });
    this.loginService?.register(metrics);
    const asked = this.loginService ?? verdicts;
    this.#serviceLogins = asked && new ServiceLogins(asked, broker, clock, logger);
    for (const part of [this.#serviceLogins, this.loginService, source]) this.onClose(() => part?.close());
    return this.#serviceLogins;
  }

  #sharedOptions({ serving, sources, verdicts, ...services }: Backing) {
    const { parts, tls, servers } = this;
    const { config, logger, metrics, sockets, clientEvents } = parts;
    const { broker } = serving;
    // All nodes must agree on whether a ticket, a cookie or a token has expired.
    const calendar = { ...systemClock, nowMs: () => serving.clock.calendarMs() };
    const logins = createAuthenticator({
      rules: () => broker.state.access,
      clock: calendar,
      logger,
      metrics,
      localSecret: this.#localSecret,
      passwords: services.passwords,
      service: this.#openLogins(broker, calendar, verdicts),
    });
    const gate = createGate(parts, broker, logins, calendar);
    this.warnOfLogins(broker.state.access, gate.hasLoginService);
    const buffers = bufferBudget(parts);
    const { stop, ...monitoring } = startMonitoring(parts, serving, sources, {
      servers,
      sockets,
      buffers,
      tls,
      usage: gate.usage,
      loginService: this.loginService,
      facts: () => this.#facts(serving.fullSignal.isFull),
    });
    this.#closers.push(stop, () => logins.close());
    return {
      ...config,
      ...services,
      ...monitoring,
      broker,
      consumers: serving.consumers.pulls,
      presences: serving.presences,
      requests: serving.requests,
      waitingRequestsMax: Math.min(limits.waitingRequestsMax, waitingRequestsWithin(givenMemory())),
      checkDestination: (url: string, field: string) =>
        checkDestination(url, systemAddresses(config.pushNetworks), field),
      gate,
      passwords: logins.passwords,
      logger,
      clock: systemClock,
      clientEvents,
      sockets,
      buffers,
      clusterSecret: this.#clusterSecret,
    };
  }

  #secure(): RunningNode["tls"] {
    return tlsFacts(this.tls, this.wired.mqtt.secureAddress, this.listener.secureAddress);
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
  { logger, onCertificate, certificate }: StartOptions,
): Promise<TlsService | null> {
  const options =
    config.tlsCert === null ? null : { ...config, tlsCert: config.tlsCert, clock: systemClock, logger };
  const tls = options && new TlsService(certificate ?? (await loadCertificate(options)), options);
  onCertificate?.(tls?.certificate ?? null);
  return tls;
}

export function clusterSecretOf({ clusterSecretFile }: ServeConfig): Uint8Array | null {
  return clusterSecretFile === null ? null : readClusterSecret(clusterSecretFile).bytes;
}

/** A paused member gets no messages, and its subscribers would not notice. */
function sendAway(mqtt: MqttServer, http: HttpServer): void {
  mqtt.sendAway(PAUSED);
  http.endPulls();
  for (const { id } of http.clients()) http.kick(id);
}

function createGate(
  { config, metrics }: FrontParts,
  broker: Broker,
  authenticator: Authenticator,
  clock: Clock,
): Gate {
  const { host, allowAnonymous } = config;
  const gate = new Gate({
    broker,
    clock,
    authenticator,
    startsOpen: allowAnonymous || isLoopback(host),
  });
  registerUsage(metrics, gate.usage);
  return gate;
}

function tlsFacts(tls: TlsService | null, mqtts: string | null, https: string | null): RunningNode["tls"] {
  return tls && https ? { mqtts, https, names: tls.certificate.pair().names } : null;
}

/** Logs when the system allows fewer sockets than configured; as a warning only if the operator set the number. */
function socketBudget(config: ServeConfig, logger: Logger): SocketBudget {
  const filesMax = openFilesMax();
  const socketsMax = socketsWithin(filesMax, {
    ...config,
    messageSegmentBytes: Math.min(config.messageSegmentBytes, ownBounds(config).messageSegmentBytes),
  });
  if (socketsMax < config.connectionsMax) {
    const isDefault = config.connectionsMax === limits.connectionsMax;
    logger[isDefault ? "info" : "warn"](
      { filesMax, socketsMax },
      "the limit of open files (ulimit -n) allows fewer connections than --max-connections; raise it if you expect that many clients",
    );
  }
  return new SocketBudget(socketsMax);
}

function bufferBudget({ config, metrics }: FrontParts): BufferBudget {
  const budget = new BufferBudget(
    systemClock,
    connectionBufferBytesMax(ownMemory(config), config.payloadBytesMax),
  );
  metrics.gauge(
    "buffers_used_bytes",
    "Unsent output and unhandled input of MQTT connections and event streams",
    () => budget.bytes,
  );
  metrics.gauge(
    "buffers_limit_bytes",
    "Size of these buffers at which connections are closed",
    () => budget.bytesMax,
  );
  return budget;
}

/** A start or a stop may wait only for timers of `Clock`, and the process would then exit silently. */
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
