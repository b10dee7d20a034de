/** Runs the production MQTT server on one of the cluster's brokers, and reports to an `Observer`. */

import type { Clock } from "../../src/base/runtime/clock.ts";
import { silentLogger } from "../../src/base/runtime/logger.ts";
import { createMqttServer, type MqttServer } from "../../src/protocols/mqtt/server.ts";
import { SocketBudget } from "../../src/protocols/socket-budget.ts";
import { PresenceService } from "../../src/services/presences.ts";
import { SESSION_NEVER_EXPIRES } from "../../src/state-machine/command.ts";
import { createMessage } from "../../src/state-machine/message.ts";
import { buffersOf } from "../support/buffers.ts";
import { plainGate } from "../support/gate.ts";
import { seededRandom } from "../support/seeded-random.ts";
import type { ModelBroker } from "./cluster.ts";
import type { ConnectionRecord } from "./history.ts";
import type { Observer } from "./observer.ts";

export class ModelNode {
  readonly server: MqttServer;
  readonly #broker: ModelBroker;

  constructor(broker: ModelBroker, clock: Clock, observer: Observer) {
    this.#broker = broker;
    this.server = createMqttServer({
      broker,
      gate: plainGate(broker, clock),
      presences: new PresenceService({ broker, autoCreate: true, clock, logger: silentLogger }),
      metrics: observer.metrics,
      logger: observer.logger,
      clientEvents: observer.clientEvents,
      clock,
      random: seededRandom(1),
      host: "",
      port: null,
      payloadBytesMax: 1024 * 1024,
      connectionsMax: 10_000,
      autoCreate: true,
      ...buffersOf(clock),
      sockets: new SocketBudget(Number.POSITIVE_INFINITY),
      sessionExpirySecondsMax: SESSION_NEVER_EXPIRES,
      keepAliveSecondsMax: 65_535,
      denySubscribe: [],
      sys: { intervalMs: 0, version: "0.0.0" },
    });
    broker.observe = (command, done) => observer.submitted(this.server, command, done);
  }

  /** Disconnects a client as an operator would. Returns false if the connection is not established. */
  kick({ opened, closed, clientId }: ConnectionRecord): boolean {
    return opened !== undefined && closed === undefined && this.server.kick(clientId);
  }

  /** Publishes a message at QoS 2, as a back end would. */
  sendCommand(topic: string): void {
    const messages = [createMessage({ payload: Buffer.from("command"), qos: 2 })];
    this.#broker.submit(
      {
        kind: "publish",
        topic,
        messages,
        autoCreate: true,
        idempotency: null,
        sessionNumber: 0,
        receipt: null,
      },
      () => undefined,
    );
  }
}
