/** The destination of a bridge, as the replicated state keeps it: JSON text, with its secrets. */

/** As a `topic` line of mosquitto: the local filter is `localPrefix + pattern`, and the remote one `prefix + pattern`. */
export interface Mapping {
  readonly pattern: string;
  readonly direction: "out" | "in" | "both";
  readonly localPrefix: string;
  readonly prefix: string;
  /**
   * With "drop" its messages cross only while the link is up, as with a QoS of 0 in mosquitto's line. With "keep" its outgoing messages
   * wait in spite of `cleanSession`.
   */
  readonly outage?: "drop" | "keep";
}

export const PROTOCOLS = ["auto", "5.0", "3.1.1"] as const;

export const NOTIFICATIONS = ["off", "local", "both"] as const;

/** The settings that came with behaviour 7. */
export interface LaterSettings {
  /** Neither side keeps messages for the other while the link is down. */
  readonly cleanSession: boolean;
  readonly outgoingRetain: boolean;
  /** Where the bridge publishes whether its link is up. */
  readonly notifications: (typeof NOTIFICATIONS)[number];
  /** "" for mosquitto's default. */
  readonly notificationTopic: string;
  /** If false, the bridge returns to its first address. */
  readonly roundRobin: boolean;
  /** Outgoing messages a second; 0 for no limit. */
  readonly maxRate: number;
}

/** These values are not stored, so a bridge that uses none of the settings has the text that older releases know. */
export const LATER_UNSET: LaterSettings = {
  cleanSession: false,
  outgoingRetain: true,
  notifications: "off",
  notificationTopic: "",
  roundRobin: true,
  maxRate: 0,
};

/** A text that is not set is "". */
export interface BridgeSettings extends LaterSettings {
  /** Without a login. */
  readonly url: string;
  /** More addresses of the same broker, which are tried in turn. */
  readonly fallbacks: readonly string[];
  readonly prefix: string;
  readonly localPrefix: string;
  /** Local filters. Those that go out are the consumer's. */
  readonly in: readonly string[];
  readonly mappings: readonly Mapping[];
  /** Remote filters of earlier settings, which the session at the other broker may still have. */
  readonly formerIn: readonly string[];
  readonly clientId: string;
  readonly username: string;
  readonly password: string;
  /** PEM text. */
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
  readonly verifyHostname: boolean;
  readonly alpn: string;
  readonly protocol: (typeof PROTOCOLS)[number];
  readonly keepAliveSeconds: number;
}

export function readBridge(destination: string): BridgeSettings {
  return { ...LATER_UNSET, ...(JSON.parse(destination) as { bridge: BridgeSettings }).bridge };
}

/** The name of a setting that a member before behaviour 7 would ignore. */
export function laterSettingOf(settings: BridgeSettings): string | undefined {
  if (settings.mappings.some(({ outage }) => outage === "drop")) return "outage";
  return (Object.keys(LATER_UNSET) as (keyof LaterSettings)[]).find(
    (name) => settings[name] !== LATER_UNSET[name],
  );
}

/** The same on both sides. */
export function notificationTopicOf({ notificationTopic, clientId }: BridgeSettings): string {
  return notificationTopic || `$SYS/broker/connection/${clientId}/state`;
}

/** Equal settings give equal text, so that setting them again does not end the connection. */
export function writeBridge(settings: BridgeSettings): string {
  const mappings = settings.mappings.map(inOrder);
  const set = Object.entries(settings).filter(
    ([name, value]) => LATER_UNSET[name as keyof LaterSettings] !== value,
  );
  return JSON.stringify({ bridge: inOrder({ ...Object.fromEntries(set), mappings }) });
}

function inOrder(fields: object): object {
  return Object.fromEntries(Object.entries(fields).sort(([one], [other]) => (one < other ? -1 : 1)));
}
