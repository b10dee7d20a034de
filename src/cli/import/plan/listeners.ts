/** Maps mosquitto's listeners to a node's four client ports, which share one address and one certificate. */
import { networkInterfaces } from "node:os";
import { isLoopback } from "../../../config/hosts.ts";
import { SETTINGS } from "../../../config/settings.ts";
import type { ConfLine, Section } from "../conf/line.ts";
import type { Conf } from "../conf/read-conf.ts";
import type { Draft } from "./draft.ts";
import { pairOfLines } from "./tls-files.ts";

type PortName = "mqtt-port" | "mqtts-port" | "http-port" | "https-port";

export interface Listener {
  readonly section: Section;
  /** The `listener` or `port` line that declares this listener. The default listener may have neither. */
  readonly line: ConfLine | undefined;
  readonly port: number;
  readonly host: string;
  readonly setting: PortName;
  readonly isTls: boolean;
}

const LOOPBACK = "127.0.0.1";
const PORT_MAX = 65_535;
const DEFAULT_PORT = 1883;
const isWildcard = (host: string): boolean => host === "0.0.0.0" || host === "::";
/** Ranks a listener's network exposure: 0 for loopback, 1 for a specific address, and 2 for all addresses. */
const reachOf = ({ host }: Listener): number => (isWildcard(host) ? 2 : Number(!isLoopback(host)));

/**
 * Assigns mosquitto's listeners to the Jangada node's ports, and returns the listeners that got a port.
 *
 * All of a node's ports share one address and one certificate, so one listener must supply them. A TLS
 * listener is preferred, and then the one with the most widely reachable address. It comes first in the
 * result.
 */
export function planListeners(conf: Conf, draft: Draft): readonly Listener[] {
  const candidates = sectionsOf(conf, draft)
    .flatMap((section) => listenerOf(conf, section, draft) ?? [])
    .sort((a, b) => Number(b.isTls) - Number(a.isTls) || reachOf(b) - reachOf(a));
  const [first] = candidates;
  draft.set("host", first?.host ?? LOOPBACK);
  const taken: Listener[] = [];
  for (const listener of candidates) {
    const rival = taken.find(({ setting, port }) => setting === listener.setting || port === listener.port);
    if (rival === undefined) {
      taken.push(listener);
      takePort(listener, first ?? listener, draft);
    } else leaveToRival(listener, rival, draft);
  }
  fillPorts(taken, draft);
  takeCertificate(conf, taken, draft);
  takeOrigins(taken, draft);
  return taken;
}

/**
 * Returns whether this mosquitto.conf line makes mosquitto open an extra listener. Options that come before
 * the first `listener` line belong to an implicit default listener, and some of them, such as `port 1883`,
 * turn it on.
 */
function opensDefault({ option, word, isTrue }: ConfLine): boolean {
  if (/^(require_certificate|use_\w+)$/.test(option)) return isTrue;
  if (/^max(imum)?_qos$/.test(option)) return word !== "2";
  if (option === "max_connections") return word !== "-1";
  if (option === "protocol") return word !== "mqtt";
  return /^(port|bind_\w+|ca(file|path)|(cert|key|crl|psk_|password_)file|psk_hint|mount_point|socket_domain)$/.test(
    option,
  );
}

function isLocalOnly({ version, listeners, defaultListener }: Conf): boolean {
  return version !== "1.6" && listeners.length + defaultListener.all("port", "bind_address").length === 0;
}

function sectionsOf(conf: Conf, draft: Draft): readonly Section[] {
  const { defaultListener, listeners } = conf;
  if (isLocalOnly(conf))
    draft.addVerdict(
      undefined,
      "carried",
      "without a listener, mosquitto 2 serves this machine alone, and so does the node; if the file is of mosquitto 1.6, which served the network, add --mosquitto-version 1.6",
    );
  if (listeners.length === 0 || defaultListener.lines.some(opensDefault))
    return [defaultListener, ...listeners];
  defaultListener.addVerdictToRest(
    "unneeded",
    "no listener line comes before it in its file, so it is for the default listener, which mosquitto did not open",
  );
  return listeners;
}

/**
 * Returns whether mosquitto accepts anonymous clients when `allow_anonymous` is not set. It does in version
 * 1.6, and in later versions if no listener is configured. The caller must account for password files and
 * plugins.
 */
export function isAnonymousByDefault(conf: Conf): boolean {
  return conf.version === "1.6" || isLocalOnly(conf);
}

function listenerOf(conf: Conf, section: Section, draft: Draft): Listener | undefined {
  const line = section.get("listener", "port");
  const port = line?.integer ?? DEFAULT_PORT;
  const protocol = section.get("protocol");
  const isWeb = protocol?.word === "websockets";
  const isTls = section.get("certfile") !== undefined;
  const obstacle = obstacleOf(section, port, protocol?.word ?? "mqtt");
  if (port < 0 || port > PORT_MAX) line?.addVerdict("failed", `a port is a number from 1 to ${PORT_MAX}`);
  else if (protocol?.word === "http_api")
    section.addVerdictToRest("unneeded", "the node's HTTP port has a dashboard and an API of its own");
  else if (obstacle !== undefined) draft.addVerdict(line, "dropped", obstacle);
  else {
    protocol?.addVerdict(
      "carried",
      isWeb ? "the HTTP ports take MQTT over WebSocket at any path" : "MQTT over TCP",
    );
    const setting = `${isWeb ? "http" : "mqtt"}${isTls ? "s" : ""}-port` as const;
    return { section, line, port, host: hostOf(conf, section, line), setting, isTls };
  }
  section.addVerdictToRest(
    "dropped",
    `its listener is not carried over; see ${line?.place ?? "the remark below"}`,
  );
  return undefined;
}

/**
 * Returns why a listener cannot be imported, or `undefined` if it can. A listener whose security features are
 * unsupported is dropped instead of being opened without them.
 */
function obstacleOf(section: Section, port: number, protocol: string): string | undefined {
  const has = (option: string): boolean => section.all(option).length > 0;
  if (port === 0) return "a node has no Unix socket; let these clients connect over TCP";
  if (!/^(mqtt|websockets)$/.test(protocol))
    return "a node speaks MQTT over TCP and over WebSocket; set protocol to mqtt or websockets";
  if (has("psk_hint") && !has("certfile"))
    return "a node has no TLS with pre-shared keys (psk_hint); give the listener a certfile and its clients passwords, or keep a mosquitto for them and bridge to it";
  if (has("mount_point"))
    return "a node has no mount_point, and these clients would see the topics of all others; give them the prefix in their topics and a grant on it, or a node of their own with a bridge";
  if (has("tls_engine") || section.all("tls_keyform").some(({ word }) => word === "engine"))
    return "a node cannot use a key in an OpenSSL engine; give keyfile a PEM file, or end TLS at a proxy";
  if (has("keyfile") && !has("certfile")) return "the listener has a keyfile but no certfile; add that line";
  return undefined;
}

function hostOf(conf: Conf, section: Section, line: ConfLine | undefined): string {
  const [bound, device, domain] = ["bind_address", "bind_interface", "socket_domain"].map((one) =>
    section.get(one),
  );
  const family = domain?.word === "ipv6" ? "IPv6" : "IPv4";
  const written = bound?.word ?? (line?.option === "listener" ? line.words[1] : undefined);
  let host =
    written === undefined || written.startsWith("#") ? { IPv4: "0.0.0.0", IPv6: "::" }[family] : written;
  if (isLocalOnly(conf)) host = LOOPBACK;
  if (device !== undefined) {
    const found = networkInterfaces()[device.word]?.find((one) => one.family === family)?.address;
    host = found ?? LOOPBACK;
    if (found !== undefined)
      device.addVerdict("differs", `a node listens on an address, so it takes the present one, ${found}`);
    else
      device.addVerdict(
        "dropped",
        `this machine has no such interface with an address, so ${LOOPBACK} stands for it; set host in the settings file`,
      );
  }
  for (const one of [bound, domain]) one?.addVerdict("carried", `the listener's address is ${host}`);
  return host;
}

function takePort(listener: Listener, first: Listener, draft: Draft): void {
  const { line, port, host, setting, isTls } = listener;
  draft.set(setting, port);
  const isPlainBesideTls = first.isTls && !isTls;
  const staysOpen = isPlainBesideTls && setting === "mqtt-port" && !isLoopback(host);
  if (staysOpen) draft.set("allow-plain-mqtt", true);
  else if (isPlainBesideTls && !isLoopback(host)) {
    draft.addVerdict(
      line,
      "dropped",
      `a node with a certificate serves its plain WebSocket port ${port} to this machine alone; move the clients on other machines to TLS, or forward ${port} from the machine's address to 127.0.0.1 with a TCP proxy`,
    );
    return;
  }
  const served = isPlainBesideTls && !staysOpen && !isLoopback(first.host) ? LOOPBACK : first.host;
  const ipv6 = served === "0.0.0.0" ? ' (IPv4; host: "::" adds IPv6)' : "";
  draft.addVerdict(line, "carried", `${setting}: ${port}, on ${served}${ipv6}`);
  if (served === host || (isLoopback(served) && isLoopback(host))) return;
  if (!isLoopback(served))
    draft.addVerdict(
      line,
      "opener",
      `all ports of a node have one address, so port ${port} would be on ${served} in place of ${host}; give the listeners one address, or keep the port closed with a firewall`,
    );
  if (!isWildcard(served))
    draft.addVerdict(
      line,
      "dropped",
      `all ports of a node have one address, so ${host} is not served; set host: 0.0.0.0 for every address`,
    );
}

function leaveToRival({ section, line, port, host }: Listener, rival: Listener, draft: Draft): void {
  const isServed =
    port === rival.port &&
    (isWildcard(rival.host) ? !host.includes(":") : isLoopback(host) && isLoopback(rival.host));
  const other = `port ${rival.port} on ${rival.host}`;
  if (isServed)
    draft.addVerdict(line, "differs", `${other} serves these clients, by the rules of that listener`);
  else
    draft.addVerdict(
      line,
      "dropped",
      port === rival.port
        ? `a node has one address, and takes ${other}; set host: "::" for every address`
        : `a node has one ${rival.setting}, and takes ${other}; move the clients there, or forward ${port} to it with a TCP proxy`,
    );
  section.addVerdictToRest(
    "dropped",
    `its listener has no port of its own here; see ${line?.place ?? "the remark below"}`,
  );
}

/**
 * Chooses port numbers for the Jangada listeners that have no counterpart in mosquitto.conf, such as HTTP.
 * These ports were not open under mosquitto, so the import report warns if other machines can reach them.
 */
function fillPorts(taken: readonly Listener[], draft: Draft): void {
  const [first] = taken;
  const isFree = (port: number): boolean => ![...draft.settings.values()].includes(port);
  const fill = (name: PortName, usual: number): void => {
    let port = usual;
    while (port !== 0 && !isFree(port)) port += 1;
    if (!draft.settings.has(name)) draft.set(name, port);
  };
  // A Jangada node always opens an unencrypted MQTT port. If mosquitto had none, no existing client expects a
  // particular number, so let the operating system choose one (0).
  fill("mqtt-port", 0);
  fill("http-port", SETTINGS.httpPort.defaultValue);
  if (first?.isTls) {
    if (!draft.settings.has("mqtts-port")) draft.set("mqtts-port", "off");
    fill("https-port", SETTINGS.httpsPort.defaultValue);
  }
  if (first === undefined)
    draft.addVerdict(
      undefined,
      "dropped",
      "no listener is left, so the node serves this machine alone; set host and mqtt-port in the settings file",
    );
  if (first !== undefined && !first.isTls && !isLoopback(first.host) && draft.settings.get("mqtt-port") === 0)
    draft.addVerdict(
      undefined,
      "differs",
      `a node without a certificate also serves MQTT over TCP on ${first.host}, on a free port and by the same rules; set mqtt-port to a port that a firewall closes`,
    );
  const web = first?.isTls ? "https-port" : "http-port";
  if (first !== undefined && !isLoopback(first.host))
    draft.addVerdict(
      undefined,
      "differs",
      `${web} ${draft.settings.get(web)} on ${first.host} serves the dashboard, HTTP and WebSocket, with the same users and permissions as MQTT; use a firewall if the network should not reach it`,
    );
}

function takeCertificate(conf: Conf, taken: readonly Listener[], draft: Draft): void {
  let served: string | undefined;
  for (const { section } of taken) {
    const cert = section.get("certfile");
    const key = section.get("keyfile");
    if (cert === undefined) continue;
    const path = conf.locate(cert.value);
    if (served !== undefined && served !== path) {
      for (const line of [cert, key])
        line?.addVerdict(
          "dropped",
          `a node has one certificate, and takes ${served}; issue that one for the names of both listeners`,
        );
    } else if (pairOfLines(conf, cert, key) !== undefined) {
      draft.set("tls-cert", path, cert);
      if (key !== undefined) draft.set("tls-key", conf.locate(key.value), key);
    } else
      for (const line of [cert, key])
        if (!line?.hasVerdict) line?.addVerdict("carried", "once its other file is mended");
    served ??= path;
  }
}

function takeOrigins(taken: readonly Listener[], draft: Draft): void {
  const web = taken.filter(({ setting }) => setting.startsWith("http"));
  const lines = web.flatMap(({ section }) => section.all("websockets_origin"));
  for (const line of lines)
    draft.set("cors-origins", [...new Set(lines.map(({ word }) => word))].join(","), line);
  if (lines.length > 0 || web.length === 0) return;
  draft.set("cors-origins", "*");
  draft.addVerdict(
    web[0]?.line,
    "differs",
    'cors-origins: "*" lets the pages of any site publish and subscribe, as mosquitto did, here also over HTTP; name your sites there instead',
  );
}

/**
 * Makes a node with anonymous clients check the `Host` header, unless mosquitto served the pages of every site. A
 * page could otherwise reach the node through DNS rebinding, and use their grants.
 */
export function keepPagesOut(draft: Draft): void {
  if (draft.settings.get("cors-origins") === "*" || isLoopback(String(draft.settings.get("host")))) return;
  draft.set("http-hosts", "localhost");
  draft.addVerdict(
    undefined,
    "differs",
    "HTTP and WebSocket are served only at IP addresses and private names, so that other sites cannot reach them; add the node's public names to http-hosts",
  );
}
