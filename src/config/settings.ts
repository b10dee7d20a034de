/**
 * The one table of settings: flags, environment variables, file keys, checks, defaults, `--help` and docs/configuration.md
 * all come from its rows.
 */
import { limits } from "../limits/limits.js";
import {
  bytes,
  count,
  duration,
  founders,
  hostNames,
  httpUrl,
  type Kind,
  listenAddress,
  networks,
  networksOrClasses,
  nodeNumber,
  oneOf,
  optional,
  origins,
  path,
  peerAddress,
  seconds,
  TIMER_MS_MAX,
  toggle,
  topicFilters,
} from "./kinds.js";
import { ADDRESS_CLASSES } from "./networks.js";
import type { ServeConfig, SettingKey } from "./serve-config.js";

/** Session Expiry Interval and Keep Alive as MQTT 5.0 has them (3.1.2.11.2, 3.1.2.10). */
const SESSION_NEVER_EXPIRES = 0xffff_ffff;
const KEEP_ALIVE_SECONDS_MAX = 65_535;

/** One row. The flag is `--` + name, the variable `JANGADA_` + name in capitals, the file key the name itself. */
export interface Setting<Value> {
  readonly name: string;
  readonly kind: Kind<Value>;
  readonly defaultValue: Value;
  /** One sentence, lower case, no full stop. */
  readonly help: string;
}

/** A row for every field of the configuration. */
export type Settings = { readonly [Key in SettingKey]: Setting<ServeConfig[Key]> };

/** A segment holds any batch at least twice over (limits.ts), and a header. */
const SEGMENT_BYTES_MIN = 2 * limits.batchBytesMax + 1024 * 1024;
/** Retention and compaction drop whole segments, so larger ones would be too coarse. */
const SEGMENT_BYTES_MAX = 1024 ** 3;
const SNAPSHOT_LOG_BYTES_MIN = 1024 * 1024;
const RETENTION_AGE_MS_MIN = 1_000;
const CONNECTIONS_MAX = 1_000_000;
const PORT_MAX = 65_535;

/** The node, its directory and its listeners. */
const identity = {
  nodeId: {
    name: "node-id",
    kind: nodeNumber(),
    defaultValue: "1",
    help: "this node's number, its own in the cluster",
  },
  singleNode: {
    name: "single-node",
    kind: toggle(),
    defaultValue: true,
    help: "run a group of this node alone; so unless --initial-cluster or --join is given",
  },
  dataDir: {
    name: "data-dir",
    kind: path(),
    defaultValue: "data",
    help: "where the log, the messages and the state are kept; made when missing, one node at a time",
  },
  host: {
    name: "host",
    kind: listenAddress(),
    defaultValue: "127.0.0.1",
    help: "address that MQTT and HTTP listen on (127.0.0.1 and localhost: ::1 as well); on any but loopback, clients must log in",
  },
  mqttPort: {
    name: "mqtt-port",
    kind: count(0, PORT_MAX, "PORT"),
    defaultValue: 1883,
    help: "MQTT port; 0 picks a free one",
  },
  httpPort: {
    name: "http-port",
    kind: count(0, PORT_MAX, "PORT"),
    defaultValue: 8080,
    help: "HTTP port; 0 picks a free one",
  },
  allowAnonymous: {
    name: "allow-anonymous",
    kind: toggle(),
    defaultValue: false,
    help: "on a non-loopback address, allow every client everything until the first user is added",
  },
  corsOrigins: {
    name: "cors-origins",
    kind: origins(),
    defaultValue: [],
    help: "web origins that browsers and apps may call from, separated by commas; one * for names or :* for ports; * alone for any",
  },
  httpHosts: {
    name: "http-hosts",
    kind: hostNames(),
    defaultValue: [],
    help: "names that HTTP answers to besides addresses, localhost, the machine's own and those in --tls-cert and --cors-origins; * for any: so unless --host is loopback",
  },
} satisfies Partial<Settings>;

/** TLS for clients, and balancers in front. */
const transport = {
  tlsCert: {
    name: "tls-cert",
    kind: optional(path("FILE")),
    defaultValue: null,
    help: "certificate with its chain, read again when it changes; opens the TLS ports and keeps the plain ones on loopback",
  },
  tlsKey: {
    name: "tls-key",
    kind: optional(path("FILE")),
    defaultValue: null,
    help: "the certificate's private key, unless it is in the same file",
  },
  tlsClientCa: {
    name: "tls-client-ca",
    kind: optional(path("FILE")),
    defaultValue: null,
    help: "authorities whose client certificates count as logins: CN is the user, each O a group",
  },
  allowPlainMqtt: {
    name: "allow-plain-mqtt",
    kind: toggle(),
    defaultValue: false,
    help: "with --tls-cert: also serve MQTT without TLS on --host, for devices that have no TLS; their passwords are not protected",
  },
  mqttsPort: {
    name: "mqtts-port",
    kind: count(0, PORT_MAX, "PORT"),
    defaultValue: 8883,
    help: "with --tls-cert: port of MQTT over TLS; 0 picks a free one",
  },
  httpsPort: {
    name: "https-port",
    kind: count(0, PORT_MAX, "PORT"),
    defaultValue: 8443,
    help: "with --tls-cert: port of HTTPS and WSS; 0 picks a free one",
  },
  proxyProtocolFrom: {
    name: "proxy-protocol-from",
    kind: networks(),
    defaultValue: [],
    help: "balancers whose PROXY header (version 1 or 2) gives the client's address, separated by commas",
  },
} satisfies Partial<Settings>;

/** The cluster that the node founds or joins, and its peer address. */
const cluster = {
  initialCluster: {
    name: "initial-cluster",
    kind: founders(),
    defaultValue: [],
    help: "the nodes that found a cluster together, with their peer addresses; the same text on each of them",
  },
  joinUrl: {
    name: "join",
    kind: optional(httpUrl()),
    defaultValue: null,
    help: "join the cluster of the node at this HTTP address, as a voter when it has caught up",
  },
  isLearner: {
    name: "learner",
    kind: toggle(),
    defaultValue: false,
    help: "with --join: take publishes and serve streams, never vote",
  },
  peerHost: {
    name: "peer-host",
    kind: optional(listenAddress()),
    defaultValue: null,
    help: "address that other nodes are listened for; else the one they dial, 0.0.0.0 where that is a name",
  },
  peerPort: {
    name: "peer-port",
    kind: optional(count(0, PORT_MAX, "PORT")),
    defaultValue: null,
    help: "port that other nodes are listened for, else the one in --initial-cluster; 0 picks a free one",
  },
  peerAdvertise: {
    name: "peer-advertise",
    kind: optional(peerAddress()),
    defaultValue: null,
    help: "what other nodes dial, where it is not the address listened on",
  },
  electionTimeoutMs: {
    name: "election-timeout",
    kind: duration(250, 10_000),
    defaultValue: limits.electionTimeoutMs,
    help: "how long the leader may be silent before another is elected; more bears longer pauses of a node, less resumes writes sooner",
  },
  clusterSecretFile: {
    name: "cluster-secret-file",
    kind: optional(path("PATH")),
    defaultValue: null,
    help: "file with the secret that all nodes of the cluster share; needed where a peer address is not loopback",
  },
} satisfies Partial<Settings>;

/** Durability, limits and retention. */
const behaviour = {
  autoCreate: {
    name: "auto-create",
    kind: toggle(),
    defaultValue: true,
    help: "make a topic on its first publish",
  },
  durability: {
    name: "durability",
    kind: oneOf(["fsync", "os"]),
    defaultValue: "fsync",
    help: "fsync: on disk before it is acknowledged; os: in the page cache: when the power fails, what was acknowledged last is lost, and mostly the node's whole directory",
  },
  logLevel: {
    name: "log-level",
    kind: oneOf(["debug", "info", "warn", "error", "fatal", "silent"], { warning: "warn" }),
    defaultValue: "info",
    help: "the least severe lines that are logged; audit lines come at every level but silent",
  },
  payloadBytesMax: {
    name: "max-payload-bytes",
    kind: bytes(1, limits.batchBytesMax),
    defaultValue: limits.payloadBytesMax,
    help: "the largest payload of one message",
  },
  connectionsMax: {
    name: "max-connections",
    kind: count(1, CONNECTIONS_MAX),
    defaultValue: limits.connectionsMax,
    help: "connections taken at most, by edge",
  },
  subscriptionsMax: {
    name: "max-subscriptions",
    kind: count(1, limits.packetFiltersMax),
    defaultValue: limits.subscriptionsMax,
    help: "topic filters that one MQTT client may subscribe to",
  },
  admissionsPerSecond: {
    name: "admission-rate",
    kind: optional(count(1, 1_000_000)),
    defaultValue: null,
    help: "the most MQTT connections let in each second, on the plain and on the TLS port each; the others wait",
  },
  mqttAdvertise: {
    name: "mqtt-advertise",
    kind: optional(peerAddress()),
    defaultValue: null,
    help: "where MQTT clients reach this node (with --tls-cert: over TLS), for the dashboard's commands and for other nodes that stop; else the address listened on, unless that is every one",
  },
  sessionExpirySecondsMax: {
    name: "max-session-expiry",
    kind: seconds(SESSION_NEVER_EXPIRES),
    defaultValue: SESSION_NEVER_EXPIRES,
    help: "the longest that a session outlives its connection; 4294967295s for ever",
  },
  keepAliveSecondsMax: {
    name: "max-keep-alive",
    kind: seconds(KEEP_ALIVE_SECONDS_MAX),
    defaultValue: KEEP_ALIVE_SECONDS_MAX,
    help: "the longest keep-alive that an MQTT client may have; clients of 5.0 that ask for more or for none are told, those of 3.1.1 disconnected when they are silent for longer",
  },
  sessionBacklogBytes: {
    name: "session-backlog-bytes",
    kind: bytes(0),
    defaultValue: limits.sessionBacklogBytes,
    help: "what kept sessions that are behind may hold back from retention, beyond --retention-bytes",
  },
  denySubscribe: {
    name: "deny-subscribe",
    kind: topicFilters(),
    defaultValue: [],
    help: "topic filters that no client may subscribe to over MQTT, as they are written, separated by commas",
  },
  pushNetworks: {
    name: "push-networks",
    kind: networksOrClasses(),
    defaultValue: ADDRESS_CLASSES,
    help: "where consumers may push to: public, private, loopback and networks, separated by commas, or none; never to link-local or cloud metadata addresses",
  },
  sysIntervalMs: {
    name: "sys-interval",
    kind: duration(0, TIMER_MS_MAX),
    defaultValue: limits.sysIntervalMs,
    help: "how often the $SYS topics are published; 0 for never",
  },
  topicsMax: {
    name: "max-topics",
    kind: count(1, limits.topicsInStateMax),
    defaultValue: limits.topicsMax,
    help: "topics at most; each counts about 1 KiB against the node's memory",
  },
  retentionAgeMs: {
    name: "retention-age",
    kind: duration(RETENTION_AGE_MS_MIN),
    defaultValue: limits.retentionAgeMs,
    help: "how long messages are kept in topics that do not say so themselves",
  },
  retentionBytes: {
    name: "retention-bytes",
    kind: bytes(2 * SEGMENT_BYTES_MIN),
    defaultValue: limits.retentionBytes,
    help: "what all messages together may take on disk; more than two message segments",
  },
  logSegmentBytes: {
    name: "log-segment-bytes",
    kind: bytes(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX),
    defaultValue: limits.logSegmentBytes,
    help: "size of one file of the Raft log",
  },
  messageSegmentBytes: {
    name: "message-segment-bytes",
    kind: bytes(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX),
    defaultValue: limits.messageSegmentBytes,
    help: "size of one file of messages, the step in which the oldest are dropped",
  },
  snapshotLogBytes: {
    name: "snapshot-log-bytes",
    kind: bytes(SNAPSHOT_LOG_BYTES_MIN),
    defaultValue: limits.snapshotLogBytes,
    help: "how much the log grows between two snapshots",
  },
} satisfies Partial<Settings>;

/** Every setting of `jangada serve`, in the order of help and documentation. */
export const SETTINGS: Settings = { ...identity, ...transport, ...cluster, ...behaviour };

/** Names the file: a flag and a variable, and no key, since a file does not name another. */
export const CONFIG_FILE = {
  name: "config",
  placeholder: "FILE",
  help: "read settings from a YAML or JSON file",
} as const;

/** Variables that the client commands read; `serve` leaves them alone. */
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

/** `mqtt-port` is `JANGADA_MQTT_PORT`. */
export function variableOf(name: string): string {
  return VARIABLE_PREFIX + name.toUpperCase().replaceAll("-", "_");
}

/** Whether a variable has Jangada's prefix, even if it is misspelled. */
export function isOurVariable(variable: string): boolean {
  return variable.startsWith(VARIABLE_PREFIX);
}

/** The setting that a name selects; `no-` before a switch negates it. */
export interface NamedSetting {
  readonly key: SettingKey;
  readonly name: string;
  /** The name is `no-` + the setting's. */
  readonly negated: boolean;
  /** Takes no value on the command line. */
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

/** The fields in the order of the table. */
export function settingKeys(): readonly SettingKey[] {
  return Object.keys(SETTINGS) as SettingKey[];
}

/** Every name that flags, variables and files may use. */
export const NAMED_SETTINGS: ReadonlyMap<string, NamedSetting> = namedSettings();
