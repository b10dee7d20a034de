/** Runs the product's MQTT server for a simulated process. It opens no port; simulated clients connect through in-memory streams. */

import assert from "node:assert";
import type { Identity } from "../../../src/base/access/model.ts";
import type { Clock } from "../../../src/base/runtime/clock.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import type { ProtocolMetrics } from "../../../src/base/runtime/metrics.ts";
import type { Random } from "../../../src/base/runtime/random.ts";
import { createMqttServer, type MqttServer } from "../../../src/protocols/mqtt/server.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";
import type { NodeBroker } from "../../../src/replica/broker.ts";
import type { PresenceService } from "../../../src/services/presences.ts";
import type { Authenticator } from "../../../src/services/security/credentials.ts";
import { Gate } from "../../../src/services/security/gate.ts";
import { SESSION_NEVER_EXPIRES } from "../../../src/state-machine/command.ts";
import { buffersOf } from "../../support/buffers.ts";
import { simLogin } from "../access/sim-logins.ts";
import type { Host } from "./setting.ts";

const UNCOUNTED = { inc: () => undefined, total: 0 };
const SILENT_EDGE: ProtocolMetrics = {
  messagesIn: UNCOUNTED,
  bytesIn: UNCOUNTED,
  messagesOut: UNCOUNTED,
  bytesOut: UNCOUNTED,
  connections: UNCOUNTED,
  refused: () => undefined,
  dropped: () => undefined,
  droppedTotal: () => 0,
};

export interface SimEdgeOptions {
  readonly broker: NodeBroker;
  /** Checks the clients' passwords. It is needed only if the cluster has users. */
  readonly authenticator?: Authenticator;
  /** Keeps presence topics online. It is needed only if a client announces its presence. */
  readonly presences?: Pick<PresenceService, "hold">;
  readonly clock: Clock;
  readonly random: Random;
  readonly packetIds?: number;
  /** Called when the server logs an error. Nothing that a client does should cause that. */
  readonly onError: (text: string, error: unknown) => void;
}

export function createSimEdge({
  broker,
  presences = { hold: () => assert.fail("this edge was given no presences") },
  authenticator = NO_LOGINS,
  clock,
  random,
  packetIds = 65_535,
  onError,
}: SimEdgeOptions): MqttServer {
  const error = (facts: object, text: string): void =>
    "err" in facts
      ? onError(`${text}: ${String(facts.err)}`, facts.err)
      : onError(`${text}: ${JSON.stringify(facts)}`, null);
  return createMqttServer({
    gate: new Gate({ broker, authenticator, clock, startsOpen: true }),
    broker,
    presences,
    metrics: SILENT_EDGE,
    logger: { ...silentLogger, error },
    clock,
    random,
    packetIds,
    host: "",
    port: null,
    payloadBytesMax: 1 << 20,
    connectionsMax: 1_000,
    autoCreate: true,
    ...buffersOf(clock),
    sockets: new SocketBudget(1_000),
    sessionExpirySecondsMax: SESSION_NEVER_EXPIRES,
    keepAliveSecondsMax: 65_535,
    denySubscribe: [],
    sys: { intervalMs: 0, version: "0.0.0" },
  });
}

function unused(): never {
  throw new Error("the simulator has no such login");
}

const NO_LOGINS: Authenticator = { verify: unused, hash: unused, cookieOf: unused };

/** Creates an authenticator that accepts any password. It is sometimes slow, to test that a user who is blocked during login is refused. */
export function createSimAuthenticator(
  { id, incarnation, clock, setting }: Pick<Host, "id" | "incarnation" | "clock" | "setting">,
  broker: NodeBroker,
): Authenticator {
  const chance = setting.world.chance.stream(`logins ${id} ${incarnation}`);
  return {
    ...NO_LOGINS,
    verify(credentials): Identity | Promise<Identity> {
      const { user, password } = credentials.kind === "password" ? credentials : unused();
      const identity = simLogin(user, Buffer.from(password).toString(), broker.state.access.revision);
      return chance.of(0.7)
        ? identity
        : clock.sleep(chance.around(setting.profile.whimMs)).then(() => identity);
    },
  };
}
