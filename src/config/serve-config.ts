/**
 * The type of the `jangada serve` configuration. It is built once from flags, environment variables, a file
 * and defaults, and then frozen.
 */
import type { LogLevel } from "../base/runtime/logger.ts";

/** An initial voting member of a new cluster: its node id and its peer address (`host:port`). */
export interface Founder {
  readonly id: string;
  readonly peer: string;
}

/**
 * The settings that limit how many old messages a node keeps. A node that joins a cluster adopts the
 * cluster's value for each one that its operator has not set.
 */
export const RETENTION_KEYS = ["retentionAgeMs", "retentionBytes", "sessionBacklogBytes"] as const;
export type RetentionKey = (typeof RETENTION_KEYS)[number];
export type RetentionSettings = Readonly<Record<RetentionKey, number>>;

/** The validated configuration of a node. Each required field corresponds to one setting in settings.ts. */
export interface ServeConfig {
  /** This node's id: a positive integer in decimal digits. */
  readonly nodeId: string;
  /** The value of `--node-id`, if this member has replaced itself and `nodeId` is its new id. */
  readonly configuredNodeId?: string;
  /** Whether this node is configured to start alone. True unless `initialCluster` or `joinUrl` is given. */
  readonly singleNode: boolean;
  /**
   * The initial voting members of a new cluster, as a frozen array. It is empty if this node starts alone or
   * joins an existing cluster.
   */
  readonly initialCluster: readonly Founder[];
  /** The HTTP URL of an existing member through which this node joins the cluster. */
  readonly joinUrl: string | null;
  /**
   * The HTTP URLs of cluster members, from `--edge-of`, as a frozen array. If there are any, this node runs
   * as an edge: it has no Raft log, and copies the state from one of these members at a time.
   */
  readonly edgeOf: readonly string[];
  /**
   * The number of child processes that serve this node's clients. `workerCount` resolves `auto` to a number.
   */
  readonly workers: number | "auto";
  /** The memory for which the node is sized, or `null` for that of its container or machine. */
  readonly memoryBytes: number | null;
  /** Whether the node joins as a learner, which never votes. Requires `joinUrl`. */
  readonly isLearner: boolean;
  /** Whether a member that starts with an empty data directory rejoins its cluster under a new id. */
  readonly autoReplace: boolean;
  /**
   * The address on which the node listens for its Raft peers. This field and the next two are `null` unless
   * the operator has set them. `peerSettings` (peer-address.ts) fills in the defaults.
   */
  readonly peerHost: string | null;
  readonly peerPort: number | null;
  readonly peerAdvertise: string | null;
  readonly electionTimeoutMs: number;
  /**
   * The highest cluster version that this member lets the cluster upgrade to, or `null` for no limit.
   * Operators set it so that they can still roll back to an older release.
   */
  readonly clusterVersionMax: number | null;
  /**
   * The path of the file that contains the shared secret with which the cluster's nodes authenticate each
   * other.
   */
  readonly clusterSecretFile: string | null;
  /** The path of a file with a second secret, which this node accepts from others but does not use itself. */
  readonly additionalClusterSecretFile: string | null;
  readonly dataDir: string;
  readonly host: string;
  /** The address on which a container's ports are published, or `null` if clients connect to `host`. */
  readonly publishedHost: string | null;
  /** Set for an embedded broker that only its app uses. Even on loopback, other programs must authenticate. */
  readonly isPrivate?: true;
  readonly mqttPort: number;
  readonly httpPort: number;
  /**
   * The paths of the TLS files, which security/certificate-files.ts reads. Without `tlsCert`, the TLS ports
   * stay closed.
   */
  readonly tlsCert: string | null;
  readonly tlsKey: string | null;
  readonly tlsClientCa: string | null;
  readonly allowPlainMqtt: boolean;
  readonly mqttsPort: number | "off";
  readonly httpsPort: number;
  /** Addresses and networks whose connections may begin with a PROXY header. */
  readonly proxyProtocolFrom: readonly string[];
  readonly allowAnonymous: boolean;
  readonly ignoreUnknownUsers: boolean;
  /**
   * The URL of an external HTTP service that authenticates clients. The next two fields name the files needed
   * to call it: a secret shared with the service, and the CA certificate that verifies the service.
   */
  readonly loginUrl: string | null;
  readonly loginSecretFile: string | null;
  readonly loginCa: string | null;
  /**
   * How long the node waits for an external authentication check to accept or reject a client. That check is
   * either the HTTP service at `loginUrl`, or the `authenticate` callback of an application that embeds the
   * broker.
   */
  readonly loginTimeoutMs: number;
  readonly loginCacheMs: number;
  readonly loginConcurrency: number;
  readonly loginAllowDelayed: boolean;
  readonly autoCreate: boolean;
  /** Whether the log entries that this node appends as the leader store each message's publisher. */
  readonly recordPublishers: boolean;
  /**
   * "fsync": a commit is on disk before it is acknowledged; "os": it is in the page cache (lost on power
   * failure).
   */
  readonly durability: "fsync" | "acked" | "os";
  readonly logLevel: LogLevel;
  /** The maximum size of a payload, or `null` for one that suits the memory. `payloadLimit` resolves it. */
  readonly payloadBytesMax: number | null;
  readonly connectionsMax: number;
  /** The maximum number of topic filters that one MQTT client may subscribe to. */
  readonly subscriptionsMax: number;
  /** The maximum number of new connections per second on each MQTT port, or `null` for no limit. */
  readonly admissionsPerSecond: number | null;
  /**
   * The `host:port` to which other nodes redirect MQTT clients (Server Reference, MQTT 5.0, 4.13.1), or
   * `null` to use the listen address.
   */
  readonly mqttAdvertise: string | null;
  /**
   * The maximum time for which an MQTT session is kept after its client disconnects. 0xFFFFFFFF means
   * forever.
   */
  readonly sessionExpirySecondsMax: number;
  /**
   * The maximum keep-alive interval of an MQTT client. MQTT 5.0 clients receive it as Server Keep Alive
   * (3.2.2.3.14).
   */
  readonly keepAliveSecondsMax: number;
  /**
   * How many bytes of old messages a node may keep beyond its normal size limit (`retentionBytes`), because
   * persistent MQTT sessions have not received them yet.
   */
  readonly sessionBacklogBytes: number;
  /** MQTT subscriptions to exactly these filters are refused. */
  readonly denySubscribe: readonly string[];
  /**
   * The IP networks to which webhooks and MQTT bridges may connect. An entry can also be a keyword for a
   * class of addresses, such as `private`.
   */
  readonly pushNetworks: readonly string[];
  /** How often `$SYS` topics are published; 0 for never. */
  readonly sysIntervalMs: number;
  readonly topicsMax: number;
  /** The age limit of topics without a rule. It may be `FOREVER`. */
  readonly retentionAgeMs: number;
  /** The size limit of the history. It may be `AUTOMATIC`, and so may `sessionBacklogBytes`. */
  readonly retentionBytes: number;
  /**
   * The names of the retention settings that the operator has set explicitly, if any. A node that joins a
   * cluster keeps these, and adopts the cluster's values for the others.
   */
  readonly explicitRetention?: readonly RetentionKey[];
  readonly logSegmentBytes: number;
  readonly messageSegmentBytes: number;
  readonly snapshotLogBytes: number;
  /** Origins that browsers may call from (CORS); "*" for any. Empty: none. */
  readonly corsOrigins: readonly string[];
  /**
   * The names accepted in the HTTP `Host` header, in addition to IP addresses, private names, this machine's
   * name, and the names in the TLS certificate and `corsOrigins`. "*" accepts any name.
   */
  readonly httpHosts: readonly string[];
}

/** The name of a `ServeConfig` field that users can set. */
export type SettingKey = Exclude<keyof ServeConfig, "explicitRetention" | "configuredNodeId" | "isPrivate">;
