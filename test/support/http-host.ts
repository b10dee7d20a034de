/**
 * The real HTTP server on a free port of 127.0.0.1, backed by a `FakeBroker`. Use it for conditions that are hard to cause in a
 * whole node: rejected commands, delayed commits, trimmed topics, or a node that is not ready.
 */

import { BufferPool } from "../../src/base/limits/buffer-pool.ts";
import { systemClock } from "../../src/base/runtime/clock.ts";
import { type Logger, silentLogger } from "../../src/base/runtime/logger.ts";
import { createMetrics } from "../../src/base/runtime/metrics.ts";
import type { MemberServices, Monitoring } from "../../src/protocols/http/context.ts";
import {
  createHttpServer,
  type HttpServer,
  type HttpServerOptions,
} from "../../src/protocols/http/server/server.ts";
import { SocketBudget } from "../../src/protocols/socket-budget.ts";
import { ClientEvents } from "../../src/services/overview/clients/events.ts";
import { ClientFinder } from "../../src/services/overview/clients/finder.ts";
import { StoredHistory } from "../../src/services/overview/clients/history.ts";
import { clientMessages } from "../../src/services/overview/clients/messages.ts";
import { NodeClients } from "../../src/services/overview/clients/node-clients.ts";
import { SharedIds } from "../../src/services/overview/clients/shared-ids.ts";
import { Overview } from "../../src/services/overview/overview.ts";
import { Meters } from "../../src/services/overview/statistics/meters.ts";
import { PresenceService } from "../../src/services/presences.ts";
import { Requests } from "../../src/services/requests/requests.ts";
import { buffersOf } from "./buffers.ts";
import { FakeBroker } from "./fake-broker.ts";
import { FakeCluster } from "./fake-cluster.ts";
import { plainGate } from "./gate.ts";

/** The memory for request bodies and responses. */
export const HTTP_BUDGET_BYTES = 64 * 2 ** 20;

/** An empty consumer service. It needs no other methods, because the routes first look up a consumer. */
const NO_CONSUMERS = { byName: () => undefined, all: () => [] } as unknown as HttpServerOptions["consumers"];

/** A `FakeBroker` whose clock starts at the current date, because HTTP responses include dates. */
export class HttpTestBroker extends FakeBroker {
  override timeMs = Date.now();
}

export interface HttpHost {
  readonly url: string;
  readonly port: number;
  readonly broker: HttpTestBroker;
  readonly cluster: FakeCluster;
  readonly httpServer: HttpServer;
  readonly transfers: HttpServerOptions["transfers"];
  /** The errors that the server logged. */
  readonly errors: readonly object[];
  metrics(): Promise<string>;
  close(): Promise<void>;
}

type HostOptions = Partial<HttpServerOptions & Monitoring & Pick<MemberServices, "damage">>;

/** Starts a server; `overrides` change its options. */
export async function startHttpHost(
  overrides: HostOptions = {},
  broker = new HttpTestBroker(),
  metrics = createMetrics(),
): Promise<HttpHost> {
  const cluster = new FakeCluster(broker);
  const errors: object[] = [];
  const logger: Logger = { ...silentLogger, error: (facts) => void errors.push(facts) };
  const clock = overrides.clock ?? systemClock;
  const meters = new Meters(clock);
  const gate = overrides.gate ?? plainGate(broker, clock);
  const overview = new Overview({
    clock,
    meters,
    metrics,
    store: broker.store,
    machine: () => broker.machine,
    selection: (filters) => broker.brokers.selection(filters),
    status: () => broker.status(),
    clients: () => httpServer.clients(),
    clientCount: () => httpServer.clientCount,
    memories: () => [],
    disks: () => new Map(),
    ownProblems: () => [],
    connectionsAt: async () => null,
    reportAt: async () => null,
  });
  const clientEvents = new ClientEvents(clock, 1024 * 1024);
  const links = { self: () => "1", nodes: () => ["1"], serve: () => undefined, ask: async () => null };
  const clients = overrides.clients ?? (() => httpServer.clients());
  const nodeClients = new NodeClients({ links, meters, lags: overview.lags, clients, kick: () => false });
  const clientFinder = new ClientFinder({
    clock,
    meters,
    links,
    clients: () => httpServer.clients(),
    events: clientEvents,
    history: new StoredHistory(broker),
    messagesOf: (question) => clientMessages(broker, question),
    sharedIds: new SharedIds(links, clientEvents.takeovers),
    lags: overview.lags,
    sessions: () => broker.state.sessions,
    connectedSessions: () => broker.state.connectedSessions(),
    sessionOf: (clientId) => broker.state.sessions.byClientId(clientId),
    dateOf: (timeMs) => broker.state.calendar.dateOf(timeMs),
  });
  const shared = buffersOf(systemClock, new BufferPool(HTTP_BUDGET_BYTES));
  const httpServer: HttpServer = createHttpServer({
    clientEvents,
    meters,
    consumers: NO_CONSUMERS,
    presences: new PresenceService({ broker, autoCreate: true, clock, logger }),
    requests: new Requests(broker, clock),
    waitingRequestsMax: 100,
    checkDestination: async () => undefined,
    gate,
    ofMember: () => ({
      retention: broker.retention,
      allEdges: async () => [],
      backups: {
        estimate: async () => ({ bytes: 0, streamTag: "0", directoryTag: "0", disks: [] }),
        send: async () => undefined,
        recordFailure: async () => undefined,
      },
      eraser: { askAll: async () => ({ through: 1, done: true, members: [], unanswered: [] }) },
      damage: overrides.damage ?? {
        damagedFiles: 0,
        report: () => ({ nodeId: "1", files: [], checking: false, checkedAt: null, repairedAt: null }),
        check: () => undefined,
        giveUp: async () => ({ messages: 0, holes: [] }),
      },
    }),
    monitoring: {
      overview,
      clientFinder,
      nodeClients,
      clients,
      kick: (id) => httpServer.kick(id),
      expose: metrics.expose,
      memberFacts: async () => null,
      facts: () => ({
        nodeId: "1",
        version: "0.0.0",
        mqttPort: 1883,
        mqttAdvertise: null,
        durability: "fsync",
        sysIntervalMs: 0,
        diskFull: false,
      }),
      ...overrides,
    },
    broker,
    cluster,
    metrics: metrics.protocol("http"),
    logger,
    clock: systemClock,
    host: "127.0.0.1",
    port: 0,
    payloadBytesMax: 1024 * 1024,
    connectionsMax: 20_000,
    autoCreate: true,
    ...shared,
    sockets: new SocketBudget(Number.POSITIVE_INFINITY),
    corsOrigins: [],
    // Tests may send any Host header, and those of a proxy.
    httpHosts: ["*"],
    allowAnonymous: true,
    serveMqtt: (stream) => stream.destroy(),
    ...overrides,
  });
  const address = await httpServer.start();
  return {
    url: `http://${address}`,
    port: Number(address.slice(address.lastIndexOf(":") + 1)),
    broker,
    cluster,
    httpServer,
    transfers: overrides.transfers ?? shared.transfers,
    errors,
    metrics: async () => (await metrics.expose()).text,
    close: () => httpServer.stop(),
  };
}
