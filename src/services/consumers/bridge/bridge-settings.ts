/**
 * A bridge's settings. They are stored in the replicated state as JSON text, including secrets, in the
 * consumer's `destination` field.
 */

/**
 * A topic mapping of a bridge, equivalent to a `topic` line in mosquitto's configuration. The local filter is
 * `localPrefix + pattern`, and the remote filter is `prefix + pattern`.
 */
export interface Mapping {
  readonly pattern: string;
  readonly direction: "out" | "in" | "both";
  readonly localPrefix: string;
  readonly prefix: string;
  /**
   * What happens to this mapping's messages while the bridge is disconnected. "drop" discards them, like QoS
   * 0 in mosquitto's `topic` line. "keep" queues outgoing messages even if `cleanSession` is set.
   */
  readonly outage?: "drop" | "keep";
}

export const PROTOCOLS = ["auto", "5.0", "3.1.1"] as const;

export const NOTIFICATIONS = ["off", "local", "both"] as const;

/** The bridge settings that are stored only if they differ from their defaults. */
export interface OptionalSettings {
  /** If true, neither broker queues messages for the other while the bridge is disconnected. */
  readonly cleanSession: boolean;
  readonly outgoingRetain: boolean;
  /** Where the bridge publishes its connection state: nowhere, on the local broker, or on both brokers. */
  readonly notifications: (typeof NOTIFICATIONS)[number];
  /** The topic for connection state notifications, or "" to use the same default as mosquitto. */
  readonly notificationTopic: string;
  /**
   * If false, a bridge that is using a fallback address switches back once its primary address is available.
   */
  readonly roundRobin: boolean;
  /** The maximum number of outgoing messages per second, or 0 for no limit. */
  readonly maxRate: number;
}

/** These defaults are not stored, so changing one would change existing bridges. */
export const OPTIONAL_DEFAULTS: OptionalSettings = {
  cleanSession: false,
  outgoingRetain: true,
  notifications: "off",
  notificationTopic: "",
  roundRobin: true,
  maxRate: 0,
};

/** All settings of an MQTT bridge. String fields that are not set are "". */
export interface BridgeSettings extends OptionalSettings {
  /** The URL of the remote broker, without credentials. */
  readonly url: string;
  /** Alternative addresses of the same remote broker, which are tried in turn. */
  readonly fallbacks: readonly string[];
  readonly prefix: string;
  readonly localPrefix: string;
  /**
   * The topic filters for the messages that the bridge receives from the remote broker, written with this
   * cluster's topic names. The filters for outgoing messages are stored separately, in `ConsumerSettings`.
   */
  readonly in: readonly string[];
  readonly mappings: readonly Mapping[];
  /**
   * Remote filters from previous settings, to which the session at the remote broker may still be subscribed.
   */
  readonly formerIn: readonly string[];
  readonly clientId: string;
  readonly username: string;
  readonly password: string;
  /** The trusted CA certificates. Like `cert` and `key`, this is PEM text. */
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
  readonly verifyHostname: boolean;
  readonly alpn: string;
  readonly protocol: (typeof PROTOCOLS)[number];
  readonly keepAliveSeconds: number;
}

export function readBridge(destination: string): BridgeSettings {
  return { ...OPTIONAL_DEFAULTS, ...(JSON.parse(destination) as { bridge: BridgeSettings }).bridge };
}

/** Returns the topic on which the bridge publishes its connection state. Both brokers use the same topic. */
export function notificationTopicOf({ notificationTopic, clientId }: BridgeSettings): string {
  return notificationTopic || `$SYS/broker/connection/${clientId}/state`;
}

/**
 * Serializes bridge settings as canonical JSON. Equal settings produce equal text, so saving them again does
 * not close the connection.
 */
export function writeBridge(settings: BridgeSettings): string {
  const mappings = settings.mappings.map(inOrder);
  const set = Object.entries(settings).filter(
    ([name, value]) => OPTIONAL_DEFAULTS[name as keyof OptionalSettings] !== value,
  );
  return JSON.stringify({ bridge: inOrder({ ...Object.fromEntries(set), mappings }) });
}

function inOrder(fields: object): object {
  return Object.fromEntries(Object.entries(fields).sort(([one], [other]) => (one < other ? -1 : 1)));
}
