/** The configuration of `jangada serve` as a value: made once from flags, variables, file and defaults, then frozen. */
import type { LogLevel } from "../base/runtime/logger.js";

/** A founding voter and where its peers dial it (`host:port`). */
export interface Founder {
  readonly id: string;
  readonly peer: string;
}

/** The settings that a joining member takes from its cluster, unless it was given its own. */
export const RETENTION_KEYS = ["retentionAgeMs", "retentionBytes", "sessionBacklogBytes"] as const;
export type RetentionKey = (typeof RETENTION_KEYS)[number];
export type RetentionSettings = Readonly<Record<RetentionKey, number>>;

/** Each required field is one row of settings.ts. */
export interface ServeConfig {
  /** A positive whole number in decimal digits. */
  readonly nodeId: string;
  /** This node is the only voter. True unless `initialCluster` or `joinUrl` is given. */
  readonly singleNode: boolean;
  /** The founding voters by number; empty when this node founds alone or joins. Frozen. */
  readonly initialCluster: readonly Founder[];
  /** A member's HTTP address: this node asks there to be let in. */
  readonly joinUrl: string | null;
  /** The HTTP addresses of the members, of which one feeds this edge; empty for a member. Frozen. */
  readonly edgeOf: readonly string[];
  /** The child processes that serve this node's clients; `workerCount` gives the number for `auto`. */
  readonly workers: number | "auto";
  /** With `joinUrl`: never votes. */
  readonly isLearner: boolean;
  /** The inputs of `peerSettings` (peer-address.ts). */
  readonly peerHost: string | null;
  readonly peerPort: number | null;
  readonly peerAdvertise: string | null;
  readonly electionTimeoutMs: number;
  /** The highest cluster version that this member lets the cluster adopt; `null` for no limit. */
  readonly clusterVersionMax: number | null;
  /** Read by secret-file.ts. */
  readonly clusterSecretFile: string | null;
  readonly dataDir: string;
  readonly host: string;
  readonly mqttPort: number;
  readonly httpPort: number;
  /** Paths, read by security/certificate-files.ts. Without `tlsCert` the TLS ports stay closed. */
  readonly tlsCert: string | null;
  readonly tlsKey: string | null;
  readonly tlsClientCa: string | null;
  readonly allowPlainMqtt: boolean;
  readonly mqttsPort: number | "off";
  readonly httpsPort: number;
  /** Addresses and networks whose connections may begin with a PROXY header. */
  readonly proxyProtocolFrom: readonly string[];
  readonly allowAnonymous: boolean;
  /** The login service, and two paths that security/service/login-url.ts reads. */
  readonly loginUrl: string | null;
  readonly loginSecretFile: string | null;
  readonly loginCa: string | null;
  /** These three also hold for `authenticate`. */
  readonly loginTimeoutMs: number;
  readonly loginCacheMs: number;
  readonly loginConcurrency: number;
  readonly autoCreate: boolean;
  /** "fsync": a commit is on disk before it is acknowledged; "os": it is in the page cache (lost on power failure). */
  readonly durability: "fsync" | "os";
  readonly logLevel: LogLevel;
  readonly payloadBytesMax: number;
  readonly connectionsMax: number;
  /** Topic filters of one MQTT client. */
  readonly subscriptionsMax: number;
  /** `null` for no limit. */
  readonly admissionsPerSecond: number | null;
  /** `host:port` that MQTT clients elsewhere are told of (Server Reference, MQTT 5.0, 4.13.1); `null`: where the node listens. */
  readonly mqttAdvertise: string | null;
  /** The longest that a session outlives its connection; 0xFFFFFFFF for ever. */
  readonly sessionExpirySecondsMax: number;
  /** The longest keep-alive that a client may have; 5.0 clients are told (Server Keep Alive, 3.2.2.3.14). */
  readonly keepAliveSecondsMax: number;
  /** Bytes that lagging sessions may keep from retention, beyond `retentionBytes`. */
  readonly sessionBacklogBytes: number;
  /** MQTT subscriptions to exactly these filters are refused. */
  readonly denySubscribe: readonly string[];
  /** The networks, and classes of them, that consumers may push to. */
  readonly pushNetworks: readonly string[];
  /** How often `$SYS` topics are published; 0 for never. */
  readonly sysIntervalMs: number;
  readonly topicsMax: number;
  readonly retentionAgeMs: number;
  readonly retentionBytes: number;
  /** The retention settings that a flag, a variable or the file has set; missing if there are none. */
  readonly explicitRetention?: readonly RetentionKey[];
  readonly logSegmentBytes: number;
  readonly messageSegmentBytes: number;
  readonly snapshotLogBytes: number;
  /** Origins that browsers may call from (CORS); "*" for any. Empty: none. */
  readonly corsOrigins: readonly string[];
  /**
   * Names that HTTP answers to besides addresses, `localhost` and the hosts of `corsOrigins`. "*" allows any, and is the default unless `host`
   * is loopback.
   */
  readonly httpHosts: readonly string[];
}

/** The field of a setting. */
export type SettingKey = Exclude<keyof ServeConfig, "explicitRetention">;
