/** The destination of a bridge, as the replicated state keeps it: JSON text, with its secrets. */

/** As a `topic` line of mosquitto: the local filter is `localPrefix + pattern`, and the remote one `prefix + pattern`. */
export interface Mapping {
  readonly pattern: string;
  readonly direction: "out" | "in" | "both";
  readonly localPrefix: string;
  readonly prefix: string;
}

export const PROTOCOLS = ["auto", "5.0", "3.1.1"] as const;

/** A text that is not set is "". */
export interface BridgeSettings {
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

const START = '{"bridge":';

export function isBridge(destination: string): boolean {
  return destination.startsWith(START);
}

export function readBridge(destination: string): BridgeSettings {
  return (JSON.parse(destination) as { bridge: BridgeSettings }).bridge;
}

/** Equal settings give equal text, so that setting them again does not end the connection. */
export function writeBridge(settings: BridgeSettings): string {
  const mappings = settings.mappings.map(inOrder);
  return JSON.stringify({ bridge: inOrder({ ...settings, mappings }) });
}

function inOrder(fields: object): object {
  return Object.fromEntries(Object.entries(fields).sort(([one], [other]) => (one < other ? -1 : 1)));
}
