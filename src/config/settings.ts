/**
 * The table of all settings. Flags, environment variables, file keys, validation, defaults, `--help` and
 * docs/reference/configuration.md are all derived from it.
 */

import { DAY_MS } from "../../common/units.ts";
import { AUTOMATIC, FOREVER, limits, MEMORY_BYTES_MIN } from "../base/limits/limits.ts";
import {
  bytes,
  clusterVersionLimit,
  count,
  countOr,
  duration,
  founders,
  hostNames,
  httpUrl,
  httpUrls,
  listenAddress,
  networks,
  networksOrClasses,
  nodeNumber,
  oneOf,
  optional,
  origins,
  orWord,
  path,
  peerAddress,
  type SettingKind,
  seconds,
  TIMER_SETTING_MS_MAX,
  toggle,
  topicFilters,
} from "./kinds.ts";
import { ADDRESS_CLASSES } from "./networks.ts";
import type { ServeConfig, SettingKey } from "./serve-config.ts";

/**
 * The largest Session Expiry Interval, which means that the session never expires (MQTT 5.0, 3.1.2.11.2). The
 * next constant is the largest Keep Alive (3.1.2.10).
 */
const SESSION_NEVER_EXPIRES = 0xffff_ffff;
const KEEP_ALIVE_SECONDS_MAX = 65_535;

/**
 * The definition of one setting. For example, the name `mqtt-port` gives the flag `--mqtt-port`, the
 * environment variable `JANGADA_MQTT_PORT`, and the key `mqtt-port` in a file.
 */
export interface Setting<Value> {
  readonly name: string;
  readonly kind: SettingKind<Value>;
  readonly defaultValue: Value;
  /** The help text: sentences joined by semicolons, starting in lower case and without a final period. */
  readonly help: string;
}

/** The setting definition for every field of the configuration. */
export type Settings = { readonly [Key in SettingKey]: Setting<ServeConfig[Key]> };

/**
 * The smallest configurable size of a segment, one of the files into which the Raft log and the stored
 * messages are split. It leaves room for two of the largest batches of messages, plus a header.
 */
const SEGMENT_BYTES_MIN = 2 * limits.batchBytesMax + 1024 * 1024;
/**
 * The largest configurable size of a segment, one of the files into which the Raft log and the stored
 * messages are split. Old data is deleted a whole file at a time, so larger files would free disk space too
 * rarely.
 */
const SEGMENT_BYTES_MAX = 1024 ** 3;
const SNAPSHOT_LOG_BYTES_MIN = 1024 * 1024;
const RETENTION_AGE_MS_MIN = 1_000;
const CONNECTIONS_MAX = 1_000_000;
const WORKERS_MAX = 64;
const PORT_MAX = 65_535;

/** The settings for the node's id, data directory and client listeners. */
const identity = {
  nodeId: {
    name: "node-id",
    kind: nodeNumber(),
    defaultValue: "1",
    help: "this node's id; each node of a cluster needs a different one",
  },
  singleNode: {
    name: "single-node",
    kind: toggle(),
    defaultValue: true,
    help: "run one node without a cluster; this is turned off when --initial-cluster or --join is given",
  },
  dataDir: {
    name: "data-dir",
    kind: path(),
    defaultValue: "data",
    help: "the directory for all of the node's data; it is created if it is missing, and only one node can use it at a time",
  },
  host: {
    name: "host",
    kind: listenAddress(),
    defaultValue: "127.0.0.1",
    help: "the address on which MQTT and HTTP listen; 0.0.0.0 lets other machines connect; on any address other than loopback, clients must authenticate; 127.0.0.1 and localhost also listen on ::1",
  },
  publishedHost: {
    name: "published-host",
    kind: optional(listenAddress()),
    defaultValue: null,
    help: "in a container, the address of the machine on which its ports are published; it decides in place of --host whether clients must authenticate from the start",
  },
  mqttPort: {
    name: "mqtt-port",
    kind: count(0, PORT_MAX, "PORT"),
    defaultValue: 1883,
    help: "the port for MQTT; 0 picks a free port",
  },
  httpPort: {
    name: "http-port",
    kind: count(0, PORT_MAX, "PORT"),
    defaultValue: 8080,
    help: "the port for HTTP, the dashboard and MQTT over WebSocket; 0 picks a free port",
  },
  allowAnonymous: {
    name: "allow-anonymous",
    kind: toggle(),
    defaultValue: false,
    help: "give unauthenticated clients full access even if --host is not loopback or they come through a proxy, until the first user is added",
  },
  ignoreUnknownUsers: {
    name: "ignore-unknown-users",
    kind: toggle(),
    defaultValue: false,
    help: "treat an MQTT client as anonymous, instead of refusing it, if no user with a password has the name that it sends; tokens and a login service still apply",
  },
  corsOrigins: {
    name: "cors-origins",
    kind: origins(),
    defaultValue: [],
    help: "the origins of web pages and apps that may call this node (CORS), separated by commas; wildcards work as in https://*.example.com and http://localhost:*, and * alone allows every origin, but only to publish and subscribe while the node has no users",
  },
  httpHosts: {
    name: "http-hosts",
    kind: hostNames(),
    defaultValue: [],
    help: "additional host names to accept in the HTTP Host header, separated by commas, or * for any name; IP addresses, names without a dot or under .localhost, .local, .internal, .home.arpa or .svc, this machine's name and the names in --tls-cert and --cors-origins always work; without this setting, a node that requires authentication accepts any name, unless --host is loopback",
  },
} satisfies Partial<Settings>;

/** The settings for client TLS and for load balancers. */
const transport = {
  tlsCert: {
    name: "tls-cert",
    kind: optional(path("FILE")),
    defaultValue: null,
    help: "the file with the server's TLS certificate and its chain; if it is set, the node opens the TLS ports, and the plain ports listen only on loopback; the node reloads the file when it changes",
  },
  tlsKey: {
    name: "tls-key",
    kind: optional(path("FILE")),
    defaultValue: null,
    help: "the file with the TLS certificate's private key; omit it if the --tls-cert file contains the key",
  },
  tlsClientCa: {
    name: "tls-client-ca",
    kind: optional(path("FILE")),
    defaultValue: null,
    help: "enable mutual TLS (mTLS): clients may authenticate with a certificate from one of the CAs in this file; the certificate's CN is the user's name, and each O is a group",
  },
  allowPlainMqtt: {
    name: "allow-plain-mqtt",
    kind: toggle(),
    defaultValue: false,
    help: "with --tls-cert, keep the plain MQTT port open on --host for devices that have no TLS; their passwords travel unencrypted",
  },
  mqttsPort: {
    name: "mqtts-port",
    kind: countOr("off", PORT_MAX, "PORT"),
    defaultValue: 8883,
    help: "the port for MQTT over TLS, which opens with --tls-cert; 0 picks a free port, and off disables the listener",
  },
  httpsPort: {
    name: "https-port",
    kind: count(0, PORT_MAX, "PORT"),
    defaultValue: 8443,
    help: "the port for HTTPS and secure WebSockets, which opens with --tls-cert; 0 picks a free port",
  },
  proxyProtocolFrom: {
    name: "proxy-protocol-from",
    kind: networks(),
    defaultValue: [],
    help: "the addresses or networks of load balancers that may send the client's address in a PROXY protocol header (version 1 or 2), separated by commas",
  },
} satisfies Partial<Settings>;

/** The settings for the login service, an external HTTP service that authenticates clients. */
const loginService = {
  loginUrl: {
    name: "login-url",
    kind: optional(httpUrl()),
    defaultValue: null,
    help: "the URL of an external authentication service (the login service) that checks passwords and tokens unknown to the cluster; like adding the first user, this permanently enables authentication for the cluster",
  },
  loginSecretFile: {
    name: "login-secret-file",
    kind: optional(path("FILE")),
    defaultValue: null,
    help: "the file with a secret that the node sends to --login-url as a bearer token",
  },
  loginCa: {
    name: "login-ca",
    kind: optional(path("FILE")),
    defaultValue: null,
    help: "trust only the CAs in this file for the certificate of --login-url",
  },
  loginTimeoutMs: {
    name: "login-timeout",
    kind: duration(100, 20_000),
    defaultValue: 5_000,
    help: "how long the login service may take to respond; after that the client is told to try again",
  },
  loginCacheMs: {
    name: "login-cache",
    kind: duration(0, DAY_MS),
    defaultValue: 60_000,
    help: "how long the node caches a successful authentication by the login service; after a password is changed there, the old one can still work for this long",
  },
  loginConcurrency: {
    name: "login-concurrency",
    kind: count(1, 1_024),
    defaultValue: 32,
    help: "the maximum number of concurrent requests from this node to the login service; further requests are queued",
  },
  loginAllowDelayed: {
    name: "login-allow-delayed",
    kind: toggle(),
    defaultValue: false,
    help: "let the login service's users create schedules, and delayed messages that are due after their authentication expires",
  },
} satisfies Partial<Settings>;

/** The settings for creating or joining a cluster, and for the peer listener. */
const cluster = {
  initialCluster: {
    name: "initial-cluster",
    kind: founders(),
    defaultValue: [],
    help: "the ids and peer addresses of the nodes that start a new cluster together; give each of them the same list",
  },
  joinUrl: {
    name: "join",
    kind: optional(httpUrl()),
    defaultValue: null,
    help: "join the cluster of the node at this HTTP address; the new node becomes a voter once it has caught up",
  },
  isLearner: {
    name: "learner",
    kind: toggle(),
    defaultValue: false,
    help: "with --join, join as a learner, which serves clients but never votes",
  },
  autoReplace: {
    name: "auto-replace",
    kind: toggle(),
    defaultValue: false,
    help: "if this member has lost its data, rejoin the cluster automatically under a new id",
  },
  edgeOf: {
    name: "edge-of",
    kind: httpUrls(),
    defaultValue: [],
    help: "run as an edge of the members at these HTTP addresses: serve clients, but store nothing and never vote",
  },
  workers: {
    name: "workers",
    kind: countOr("auto", WORKERS_MAX),
    defaultValue: 0,
    help: "the number of worker processes that serve clients, to use more CPU cores; auto starts up to one fewer than the number of cores, and none with fewer than 3 cores",
  },
  peerHost: {
    name: "peer-host",
    kind: optional(listenAddress()),
    defaultValue: null,
    help: "the address on which this node listens for other nodes; by default it is the host in --peer-advertise or --initial-cluster (0.0.0.0 if that is a host name), or 127.0.0.1 if neither is set",
  },
  peerPort: {
    name: "peer-port",
    kind: optional(count(0, PORT_MAX, "PORT")),
    defaultValue: null,
    help: "the port on which this node listens for other nodes; by default it is this node's port in --initial-cluster; 0 picks a free port",
  },
  peerAdvertise: {
    name: "peer-advertise",
    kind: optional(peerAddress()),
    defaultValue: null,
    help: "the address at which other nodes reach this one, if it differs from the address that this node listens on",
  },
  electionTimeoutMs: {
    name: "election-timeout",
    kind: duration(250, 10_000),
    defaultValue: limits.electionTimeoutMs,
    help: "how long the leader may be silent before the other nodes elect a new one; a longer time tolerates longer pauses of a node, and a shorter time resumes writes sooner after a failure",
  },
  clusterVersionMax: {
    name: "max-cluster-version",
    kind: optional(clusterVersionLimit(12)),
    defaultValue: null,
    help: "the highest cluster version (called behaviour in the API) that the cluster may adopt; set it so that you can roll back an upgrade; release 2.0 has version 12",
  },
  clusterSecretFile: {
    name: "cluster-secret-file",
    kind: optional(path("PATH")),
    defaultValue: null,
    help: "the file with the secret that all nodes of the cluster share; it is required if any peer address is not loopback",
  },
  additionalClusterSecretFile: {
    name: "additional-cluster-secret-file",
    kind: optional(path("PATH")),
    defaultValue: null,
    help: "the file with a second cluster secret that the node accepts from other nodes; set it while you rotate the secret",
  },
} satisfies Partial<Settings>;

/** The settings for durability, logging and client limits. */
const operation = {
  autoCreate: {
    name: "auto-create",
    kind: toggle(),
    defaultValue: true,
    help: "create a topic when the first message is published to it",
  },
  recordPublishers: {
    name: "record-publishers",
    kind: toggle(),
    defaultValue: true,
    help: "store the publisher's user name and MQTT client id with each message; the leader's setting applies, so give every member the same one",
  },
  durability: {
    name: "durability",
    kind: oneOf(["fsync", "acked", "os"]),
    defaultValue: "fsync",
    help: "fsync syncs every message to disk before delivering or acknowledging it; acked, for a single node, delivers QoS 0 messages at once and syncs them within five seconds; os waits for no sync, so a power cut loses acknowledged messages too",
  },
  logLevel: {
    name: "log-level",
    kind: oneOf(["debug", "info", "warn", "error", "fatal", "silent"], { warning: "warn" }),
    defaultValue: "info",
    help: "the minimum severity to log; audit events are logged at every level except silent",
  },
  memoryBytes: {
    name: "memory",
    kind: optional(bytes(MEMORY_BYTES_MIN)),
    defaultValue: null,
    help: "size the heap, caches and limits as in a container with this much memory, which includes any worker processes",
  },
  payloadBytesMax: {
    name: "max-payload-bytes",
    kind: optional(bytes(1, limits.payloadBytesMax)),
    defaultValue: null,
    help: "the maximum size of a message payload; by default 1/64 of each process's memory, at least 2MiB and at most 8MiB",
  },
  connectionsMax: {
    name: "max-connections",
    kind: count(1, CONNECTIONS_MAX),
    defaultValue: limits.connectionsMax,
    help: "the maximum number of client connections; it applies separately to MQTT and HTTP, and with --workers to each worker process",
  },
  subscriptionsMax: {
    name: "max-subscriptions",
    kind: count(1, limits.packetFiltersMax),
    defaultValue: limits.subscriptionsMax,
    help: "the maximum number of topic filters that one MQTT client may subscribe to",
  },
  admissionsPerSecond: {
    name: "admission-rate",
    kind: optional(count(1, 1_000_000)),
    defaultValue: null,
    help: "the maximum number of new connections per second on each MQTT port (plain and TLS); further connections are queued",
  },
  mqttAdvertise: {
    name: "mqtt-advertise",
    kind: optional(peerAddress()),
    defaultValue: null,
    help: "the address at which MQTT clients reach this node (its TLS port, with --tls-cert); the dashboard shows it, and other nodes redirect their clients to it when they shut down; by default it is the address that the node listens on, unless that is 0.0.0.0 or ::",
  },
  sessionExpirySecondsMax: {
    name: "max-session-expiry",
    kind: seconds(SESSION_NEVER_EXPIRES),
    defaultValue: SESSION_NEVER_EXPIRES,
    help: "the maximum time for which a persistent MQTT session is kept after its client disconnects; 4294967295s means forever",
  },
  keepAliveSecondsMax: {
    name: "max-keep-alive",
    kind: seconds(KEEP_ALIVE_SECONDS_MAX),
    defaultValue: KEEP_ALIVE_SECONDS_MAX,
    help: "the maximum keep-alive interval of an MQTT client; an MQTT 5.0 client that asks for more, or for none, is told to use this one; an MQTT 3.1.1 client cannot be notified, but the limit still applies to it, so it may be disconnected while idle",
  },
  sessionBacklogBytes: {
    name: "session-backlog-bytes",
    kind: orWord(bytes(0), "auto", AUTOMATIC),
    defaultValue: AUTOMATIC,
    help: "the disk space, on top of --retention-bytes, for messages that are past their retention but that a persistent session or a consumer has not received yet; auto is half of the size limit, and at least 1GiB",
  },
  denySubscribe: {
    name: "deny-subscribe",
    kind: topicFilters(),
    defaultValue: [],
    help: "topic filters that no MQTT client may subscribe to, separated by commas; only these exact filters are refused, so # does not forbid room/#",
  },
  pushNetworks: {
    name: "push-networks",
    kind: networksOrClasses(),
    defaultValue: ADDRESS_CLASSES,
    help: "the addresses to which consumers may push: public, private, loopback or networks such as 10.0.0.0/24, separated by commas, or none; link-local and cloud metadata addresses are always refused",
  },
  sysIntervalMs: {
    name: "sys-interval",
    kind: duration(0, TIMER_SETTING_MS_MAX),
    defaultValue: limits.sysIntervalMs,
    help: "how often the node publishes its $SYS topics; 0 turns them off",
  },
  topicsMax: {
    name: "max-topics",
    kind: count(1, limits.topicsInStateMax),
    defaultValue: limits.topicsMax,
    help: "the maximum number of topics; each uses about 1 KiB of the node's memory",
  },
} satisfies Partial<Settings>;

/** The settings for retention and storage file sizes. */
const storage = {
  retentionAgeMs: {
    name: "retention-age",
    kind: orWord(duration(RETENTION_AGE_MS_MIN), "forever", FOREVER),
    defaultValue: FOREVER,
    help: "how long messages are kept, unless their topic has a retention rule or its own retention age",
  },
  retentionBytes: {
    name: "retention-bytes",
    kind: orWord(bytes(2 * SEGMENT_BYTES_MIN), "auto", AUTOMATIC),
    defaultValue: AUTOMATIC,
    help: "the disk space for the messages of all topics together, excluding the budgets of retention rules; it must be more than twice --message-segment-bytes; auto is a fifth of the smallest member's disk and at least 1GiB, if there is the free space, and does not count topics that have a rule",
  },
  logSegmentBytes: {
    name: "log-segment-bytes",
    kind: bytes(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX),
    defaultValue: limits.logSegmentBytes,
    help: "the size of each segment file of the Raft log",
  },
  messageSegmentBytes: {
    name: "message-segment-bytes",
    kind: bytes(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX),
    defaultValue: limits.messageSegmentBytes,
    help: "the size of each message segment file; disk space is freed by deleting or rewriting whole files",
  },
  snapshotLogBytes: {
    name: "snapshot-log-bytes",
    kind: bytes(SNAPSHOT_LOG_BYTES_MIN),
    defaultValue: limits.snapshotLogBytes,
    help: "the node takes a snapshot each time the Raft log has grown by this much",
  },
} satisfies Partial<Settings>;

/** Every setting of `jangada serve`, in the order of help and documentation. */
export const SETTINGS: Settings = {
  ...identity,
  ...transport,
  ...loginService,
  ...cluster,
  ...operation,
  ...storage,
};

/** All settings, grouped under their section titles in the help and the manual. */
export const SETTING_SECTIONS: Readonly<Record<string, Partial<Settings>>> = {
  "Node and addresses": identity,
  "TLS and load balancers": transport,
  "Login service": loginService,
  Cluster: cluster,
  "Operation and limits": operation,
  Storage: storage,
};

/**
 * The setting that names the configuration file. It is available only as a flag and an environment variable,
 * because one file cannot include another.
 */
export const CONFIG_FILE = {
  name: "config",
  placeholder: "FILE",
  help: "read settings from this YAML or JSON file",
} as const;

/**
 * The environment variables of the CLI's client commands. `jangada serve` ignores them instead of rejecting
 * them as unknown.
 */
export const CLIENT_VARIABLES: readonly string[] = [
  "JANGADA_URL",
  "JANGADA_MQTT_URL",
  "JANGADA_USER",
  "JANGADA_PASSWORD",
  "JANGADA_TOKEN",
  "JANGADA_CA",
  "JANGADA_CERT",
  "JANGADA_CERT_KEY",
];

const VARIABLE_PREFIX = "JANGADA_";

/** Returns the environment variable for a setting, for example `JANGADA_MQTT_PORT` for `mqtt-port`. */
export function variableOf(name: string): string {
  return VARIABLE_PREFIX + name.toUpperCase().replaceAll("-", "_");
}

/**
 * Returns whether an environment variable's name starts with `JANGADA_`, whether or not it is a known
 * setting.
 */
export function isOurVariable(variable: string): boolean {
  return variable.startsWith(VARIABLE_PREFIX);
}

/**
 * A name by which a setting can be given. A boolean setting also has a negated name with the prefix `no-`.
 */
export interface NamedSetting {
  readonly key: SettingKey;
  readonly name: string;
  /** Whether this is the `no-` form of the name, which inverts the value. */
  readonly negated: boolean;
  /** Whether the flag is boolean, and so needs no value on the command line. */
  readonly isSwitch: boolean;
}

function namedSettings(): Map<string, NamedSetting> {
  const byName = new Map<string, NamedSetting>();
  for (const key of settingKeys()) {
    const { name, kind } = SETTINGS[key];
    const isSwitch = kind.placeholder === "";
    byName.set(name, { key, name, negated: false, isSwitch });
    if (isSwitch) byName.set(`no-${name}`, { key, name: `no-${name}`, negated: true, isSwitch });
  }
  return byName;
}

/** Returns the keys of all settings, in the order of `SETTINGS`. */
export function settingKeys(): readonly SettingKey[] {
  return Object.keys(SETTINGS) as SettingKey[];
}

/**
 * All settings, keyed by the name used in flags and configuration files, such as `mqtt-port`. Boolean
 * settings are also listed under their `no-` name.
 */
export const NAMED_SETTINGS: ReadonlyMap<string, NamedSetting> = namedSettings();
