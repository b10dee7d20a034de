/** The options and the state that all connections of one MQTT server share. */

import type { RateLimitedLog } from "../../../common/rate-limited-log.js";
import type { Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import type { ProtocolMetrics } from "../../base/runtime/metrics.js";
import type { Random } from "../../base/runtime/random.js";
import type { Broker } from "../../replica/broker.js";
import type { NodeLinks } from "../../services/overview/inquiry.js";
import type { Meters } from "../../services/overview/meters.js";
import type { Presences } from "../../services/presences.js";
import type { Gate } from "../../services/security/gate.js";
import type { BufferBudget } from "../buffer-budget.js";
import type { ConnectionLog } from "../connection-log.js";
import type { TransportOptions } from "../listen/ports.js";
import type { SocketBudget } from "../socket-budget.js";
import type { ConnectionContext } from "./connection.js";
import type { MadeKeys } from "./delayed-topic.js";
import type { DeliveryContext } from "./delivery/context.js";
import type { TopicCache } from "./packets/topic-cache.js";
import type { PendingFilters } from "./pending-filters.js";
import type { RefusedConnects } from "./refusal-notices.js";
import type { Searches } from "./searches.js";
import type { LostOpens, SessionCloser } from "./session-closer.js";
import type { SysBoard } from "./sys/sys-board.js";

export interface MqttServerOptions extends TransportOptions {
  readonly broker: Broker;
  readonly presences: Pick<Presences, "hold">;
  readonly gate: Gate;
  readonly metrics: ProtocolMetrics;
  readonly meters?: Meters;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly random: Random;
  readonly host: string;
  /** 0 picks a free port. With `null` the MQTT server does not listen and serves attached streams only. */
  readonly port: number | null;
  readonly payloadBytesMax: number;
  /** Connected clients; a few more sockets may wait for their CONNECT. */
  readonly connectionsMax: number;
  /** Whether publishing or subscribing to a missing topic makes it. */
  readonly autoCreate: boolean;
  /** Sockets of all protocol servers. */
  readonly sockets: SocketBudget;
  /** Buffers of all protocol servers. */
  readonly buffers: BufferBudget;
  /** The longest that a session outlives its connection. */
  readonly sessionExpirySecondsMax: number;
  /** 65,535 means no limit: a client may then also switch its keep-alive off. */
  readonly keepAliveSecondsMax: number;
  /** Topic filters of one client; `limits.subscriptionsMax` when it is left out. */
  readonly subscriptionsMax?: number;
  /** For each of the two ports; no limit when it is `null` or left out. */
  readonly admissionsPerSecond?: number | null;
  /** Packet identifiers of deliveries; all 65,535 when it is left out. */
  readonly packetIds?: number;
  /** Topic filters that are refused, as they are written. */
  readonly denySubscribe: readonly string[];
  /** The update interval of the `$SYS` topics (0 disables them), the version that they report, and the way to the node's other processes. */
  readonly sys: { readonly intervalMs: number; readonly version: string; readonly links?: NodeLinks };
}

export interface ServerContext extends MqttServerOptions, Omit<ConnectionContext, "metrics"> {
  readonly topics: TopicCache;
  readonly madeKeys: MadeKeys;
  readonly pendingFilters: PendingFilters;
  readonly searches: Searches;
  readonly delivery: DeliveryContext;
  readonly closer: SessionCloser;
  readonly lostOpens: LostOpens;
  /** Shared, so that a client that reconnects does not get a new line each time. */
  readonly refusalLog: RateLimitedLog;
  readonly refusedConnects: RefusedConnects;
  readonly connectionLog: ConnectionLog;
  readonly sysBoard: SysBoard;
}
