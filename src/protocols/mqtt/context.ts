/** The options and the state that all connections of one MQTT server share. */

import type { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { ProtocolMetrics } from "../../base/runtime/metrics.ts";
import type { Random } from "../../base/runtime/random.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { NodeLinks } from "../../replica/peers/node-query.ts";
import type { Meters } from "../../services/overview/statistics/meters.ts";
import type { PresenceService } from "../../services/presences.ts";
import type { ReplyParts } from "../../services/requests/replies.ts";
import type { Gate } from "../../services/security/gate.ts";
import type { BufferBudget } from "../buffer-budget.ts";
import type { ConnectionLog } from "../connection-log.ts";
import type { TransportOptions } from "../listen/ports.ts";
import type { SocketBudget } from "../socket-budget.ts";
import type { TransferQueue } from "../transfer-queue.ts";
import type { ConnectionContext } from "./connection.ts";
import type { DelayKeyGenerator } from "./delayed-topic.ts";
import type { DeliveryContext } from "./delivery/context.ts";
import type { HistorySearches } from "./history-searches.ts";
import type { KeepAliveTimer } from "./keep-alive.ts";
import type { TopicCache } from "./packets/topic-cache.ts";
import type { PendingFilters } from "./pending-filters.ts";
import type { RefusedConnects } from "./refusal-notices.ts";
import type { SessionCloser, TimedOutOpens } from "./session-closer.ts";
import type { SysBoard } from "./sys/sys-board.ts";

export interface MqttServerOptions extends TransportOptions, Pick<ReplyParts, "cluster" | "requestHolders"> {
  readonly broker: NodeBroker;
  readonly presences: Pick<PresenceService, "hold">;
  readonly gate: Gate;
  readonly metrics: ProtocolMetrics;
  readonly meters?: Meters;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly random: Random;
  readonly host: string;
  /** Whether the node serves a proxy's clients while it has no users. */
  readonly allowAnonymous?: boolean;
  /**
   * The port to listen on, or 0 for any free port. If `null`, the server does not listen and serves only
   * attached streams.
   */
  readonly port: number | null;
  readonly payloadBytesMax: number;
  /** The maximum number of connected clients. Some additional sockets may be waiting for their CONNECT. */
  readonly connectionsMax: number;
  /** Whether publishing to a missing topic creates it. */
  readonly autoCreate: boolean;
  /** Whether a client is anonymous if no user with a password has the name that it sends. */
  readonly ignoreUnknownUsers?: boolean;
  /** The limit on open sockets, which all protocol servers share. */
  readonly sockets: SocketBudget;
  /** The limit on buffered bytes, which all protocol servers share. */
  readonly buffers: BufferBudget;
  readonly transfers: TransferQueue;
  /** The maximum time for which a session is stored after its connection closes. */
  readonly sessionExpirySecondsMax: number;
  /** The maximum keep-alive interval. 65,535 means no limit, and also lets clients disable the keep-alive. */
  readonly keepAliveSecondsMax: number;
  /** The maximum number of topic filters per client. Defaults to `limits.subscriptionsMax`. */
  readonly subscriptionsMax?: number;
  /**
   * The maximum rate of new connections, applied separately to the plain and TLS ports. There is no limit if
   * it is `null` or omitted.
   */
  readonly admissionsPerSecond?: number | null;
  /** The number of packet identifiers available for outgoing messages. Defaults to all 65,535. */
  readonly packetIds?: number;
  /** The topic filters to which clients may not subscribe. They are compared as exact strings. */
  readonly denySubscribe: readonly string[];
  /**
   * The options of the `$SYS` topics: the update interval (0 disables them), the version to report, and the
   * links to the node's other processes.
   */
  readonly sys: { readonly intervalMs: number; readonly version: string; readonly links?: NodeLinks };
}

export interface ServerContext extends MqttServerOptions, Omit<ConnectionContext, "metrics"> {
  readonly topics: TopicCache;
  readonly keepAliveTimer: KeepAliveTimer;
  readonly delayKeys: DelayKeyGenerator;
  readonly pendingFilters: PendingFilters;
  readonly searches: HistorySearches;
  readonly delivery: DeliveryContext;
  readonly closer: SessionCloser;
  readonly timedOutOpens: TimedOutOpens;
  /**
   * The rate-limited log of rejected requests. All connections share it, so that a reconnecting client does
   * not cause a new line each time.
   */
  readonly refusalLog: RateLimitedLog;
  readonly refusedConnects: RefusedConnects;
  readonly connectionLog: ConnectionLog;
  readonly sysBoard: SysBoard;
}
