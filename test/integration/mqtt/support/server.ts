/** Starts the MQTT server on a free port, with a fake broker that the test controls. */

import { systemClock } from "../../../../src/base/runtime/clock.ts";
import { silentLogger } from "../../../../src/base/runtime/logger.ts";
import type { ProtocolMetrics, Total } from "../../../../src/base/runtime/metrics.ts";
import {
  createMqttServer,
  type MqttServer,
  type MqttServerOptions,
} from "../../../../src/protocols/mqtt/server.ts";
import { SocketBudget } from "../../../../src/protocols/socket-budget.ts";
import { PresenceService } from "../../../../src/services/presences.ts";
import { SESSION_NEVER_EXPIRES } from "../../../../src/state-machine/command.ts";
import { buffersOf } from "../../../support/buffers.ts";
import { FakeBroker } from "../../../support/fake-broker.ts";
import { plainGate } from "../../../support/gate.ts";
import { seededRandom } from "../../../support/seeded-random.ts";

/** Protocol metrics that a test can read by name. */
export class CountingMetrics implements ProtocolMetrics {
  readonly counts = new Map<string, number>();
  readonly messagesIn = this.#count("messagesIn");
  readonly bytesIn = this.#count("bytesIn");
  readonly messagesOut = this.#count("messagesOut");
  readonly bytesOut = this.#count("bytesOut");
  readonly connections = this.#count("connections");

  refused(code: string): void {
    this.#add(`refused ${code}`, 1);
  }

  dropped(reason: string, messages: number): void {
    this.#add(`dropped ${reason}`, messages);
  }

  droppedTotal(): number {
    return [...this.counts].reduce(
      (sum, [name, count]) => sum + (name.startsWith("dropped ") ? count : 0),
      0,
    );
  }

  of(name: string): number {
    return this.counts.get(name) ?? 0;
  }

  #count(name: string): Total {
    const read = (): number => this.of(name);
    return {
      inc: (by = 1) => this.#add(name, by),
      get total() {
        return read();
      },
    };
  }

  #add(name: string, by: number): void {
    this.counts.set(name, this.of(name) + by);
  }
}

export interface TestServer {
  readonly port: number;
  readonly broker: FakeBroker;
  readonly metrics: CountingMetrics;
  readonly mqttServer: MqttServer;
  close(): Promise<void>;
}

export async function startMqtt(
  overrides: Partial<MqttServerOptions> & { readonly broker?: FakeBroker } = {},
): Promise<TestServer> {
  const { broker = new FakeBroker() } = overrides;
  const metrics = new CountingMetrics();
  const mqttServer = createMqttServer({
    gate: plainGate(broker, overrides.clock ?? systemClock),
    presences: new PresenceService({ broker, autoCreate: true, clock: systemClock, logger: silentLogger }),
    metrics,
    logger: silentLogger,
    clock: systemClock,
    random: seededRandom(1),
    host: "127.0.0.1",
    port: 0,
    payloadBytesMax: 1024 * 1024,
    connectionsMax: 1_000,
    autoCreate: true,
    ...buffersOf(systemClock),
    sockets: new SocketBudget(Number.POSITIVE_INFINITY),
    sessionExpirySecondsMax: SESSION_NEVER_EXPIRES,
    keepAliveSecondsMax: 65_535,
    denySubscribe: [],
    sys: { intervalMs: 0, version: "0.0.0" },
    ...overrides,
    broker,
  });
  const address = await mqttServer.start();
  const port = Number(address.slice(address.lastIndexOf(":") + 1));
  return { port, broker, metrics, mqttServer, close: () => mqttServer.stop() };
}

/** Counts the dead letters of refused publishes. */
export function countLetters({ broker }: TestServer): number {
  return broker.store.messages.filter(({ topic }) => topic.name === "$dead/$schema").length;
}
