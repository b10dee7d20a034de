/** Converts the `connection` blocks of mosquitto.conf to request bodies for `PUT /consumers/NAME`. */
import { hostname } from "node:os";
import type { ConsumerSettings } from "../../../../clients/js/src/administration/consumer-types.ts";
import { isConsumerName, isTopicName } from "../../../base/topic-names/topic-name.ts";
import type { ConfLine, Section } from "../conf/line.ts";
import type { Conf } from "../conf/read-conf.ts";
import { planTopics } from "./bridge-topics.ts";
import { authoritiesOfLine, pairOfLines } from "./tls-files.ts";

export interface PlannedBridge {
  readonly name: string;
  readonly line: ConfLine;
  readonly body: ConsumerSettings;
}

const KEEP_ALIVE_SECONDS = { usual: 60, least: 5, most: 65_535 } as const;
const NAME_LENGTH_MAX = 120;
/**
 * Matches the paths of the system's public CA certificates. These need not be copied, because Node.js
 * includes the public CAs.
 */
const SYSTEM_AUTHORITIES =
  /^\/etc\/(ssl\/certs\/?|ssl\/certs\/ca-certificates\.crt|ssl\/cert\.pem|pki\/tls\/certs(\/|\/ca-bundle\.crt)?)$/;

export function planBridges(conf: Conf): readonly PlannedBridge[] {
  const bridges: PlannedBridge[] = [];
  for (const section of conf.bridges) {
    const [line] = section.lines;
    if (line === undefined) continue;
    const body = bodyOf(conf, section, line);
    if (typeof body === "string") {
      line.addVerdict("dropped", body);
      section.addVerdictToRest("dropped", `its bridge is not carried over; see ${line.place}`);
      continue;
    }
    const name = nameOf(line.word, bridges);
    line.addVerdict("carried", `the consumer ${name}, with the client id ${body.clientId}`);
    bridges.push({ name, line, body });
  }
  return bridges;
}

function nameOf(written: string, others: readonly PlannedBridge[]): string {
  const plain = written.replace(/[^A-Za-z0-9._-]+/g, "-").slice(0, NAME_LENGTH_MAX);
  const stem = isConsumerName(plain) ? plain : `bridge${plain}`;
  let name = stem;
  for (let nth = 2; others.some((other) => other.name === name); nth += 1) name = `${stem}-${nth}`;
  return name;
}

/**
 * Converts a bridge's `connection` block in mosquitto.conf to the request body that creates the bridge in
 * Jangada. If the bridge cannot be imported, returns the reason as a string.
 */
function bodyOf(conf: Conf, section: Section, connection: ConfLine): ConsumerSettings | string {
  if (section.all("bridge_psk", "bridge_identity").length > 0)
    return "a bridge has no TLS with pre-shared keys; give it bridge_cafile and a password or a certificate";
  const address = section.get("address", "addresses");
  if (address === undefined) return "the bridge has no address line; add one";
  const topics = planTopics(conf, section);
  if (topics === undefined)
    return "the bridge has no topic line that can be carried over; add or correct one";
  const tls = tlsOf(conf, section);
  const [to, ...fallbacks] = addressesOf(address, tls === undefined ? "mqtt" : "mqtts");
  const credentials = credentialsOf(section, connection);
  return {
    to,
    ...fallbacksOf(section, fallbacks),
    ...topics,
    ...credentials,
    ...retainOf(section),
    ...notificationsOf(section, connection, credentials.clientId),
    ...protocolOf(section),
    ...tls,
  };
}

function addressesOf(line: ConfLine, scheme: string): readonly string[] {
  const { words } = line;
  const comment = words.findIndex((word) => word.startsWith("#"));
  const urls = words.slice(0, comment === -1 ? undefined : comment).map((word) => {
    // The port follows the last colon, even in an IPv6 address.
    const [, written = word, port = "1883"] = /^(.*):(\d+)$/.exec(word) ?? [];
    const host = written.replace(/^\[(.*)\]$/, "$1");
    const url = `${scheme}://${host.includes(":") ? `[${host}]` : host}:${port}`;
    return /[/@?#]/.test(host) || Number(port) === 0 || !URL.canParse(url) ? "" : url;
  });
  if (urls.length === 0 || urls.includes(""))
    line.addVerdict("failed", "an address is HOST or HOST:PORT, without a scheme or a login; correct it");
  else line.addVerdict("carried", `to ${urls.join(", then ")}`);
  return urls;
}

function fallbacksOf(section: Section, fallbacks: readonly string[]): ConsumerSettings {
  const line = section.get("round_robin");
  if (fallbacks.length === 0) {
    line?.addVerdict("unneeded", "the bridge has one address");
    return {};
  }
  line?.addVerdict(
    "carried",
    `the bridge ${line.isTrue ? "stays with the address that works" : "returns to its first address"}`,
  );
  return { fallbacks, ...(!line?.isTrue && { roundRobin: false }) };
}

function retainOf(section: Section): ConsumerSettings {
  const line = section.get("bridge_outgoing_retain");
  line?.addVerdict("carried", `messages go out ${line.isTrue ? "with" : "without"} their retain flag`);
  return line?.isTrue === false ? { outgoingRetain: false } : {};
}

/** Returns the settings for a bridge's connection state notifications, which mosquitto enables by default. */
function notificationsOf(section: Section, connection: ConfLine, clientId: string): ConsumerSettings {
  const [wanted, localOnly, named] = ["notifications", "notifications_local_only", "notification_topic"].map(
    (option) => section.get(option),
  );
  if (wanted?.isTrue === false) {
    wanted.addVerdict("carried", "the bridge does not publish its state");
    for (const line of [localOnly, named])
      line?.addVerdict("unneeded", `${wanted.place} turns notifications off`);
    return {};
  }
  const topic = named?.value ?? `$SYS/broker/connection/${clientId}/state`;
  const lines = [wanted, localOnly, named].flatMap((line) => line ?? []);
  if (!isTopicName(topic)) {
    for (const line of lines.length > 0 ? lines : [connection])
      line.addVerdict(
        "dropped",
        `the bridge's state cannot be published on ${topic} here; give notification_topic a topic without $, + and #`,
      );
    return {};
  }
  const isLocal = localOnly?.isTrue === true;
  for (const line of lines)
    line.addVerdict(
      "carried",
      `the state of the link, as 1 or 0 on ${topic}, ${isLocal ? "here" : "on both sides"}`,
    );
  return { notifications: isLocal ? "local" : "both", ...(named && { notificationTopic: topic }) };
}

function credentialsOf(
  section: Section,
  connection: ConfLine,
): ConsumerSettings & { readonly clientId: string } {
  const id = section.get("remote_clientid", "clientid");
  const user = section.get("remote_username", "username");
  const password = section.get("remote_password", "password");
  id?.addVerdict("carried", "the bridge's client id, so its session at the other side goes on");
  user?.addVerdict("carried", "the bridge's user");
  if (user === undefined)
    password?.addVerdict("unneeded", "mosquitto sends no password without remote_username");
  else password?.addVerdict("carried", "the bridge's password, kept as a secret");
  if (id === undefined)
    connection.addVerdict(
      "differs",
      "without remote_clientid the client id begins with this machine's name, as mosquitto's does; if mosquitto runs in a container or elsewhere, add that line with the id that the other side knows",
    );
  return {
    clientId: id?.value ?? `${hostname()}.${connection.word}`,
    ...(user && { username: user.value }),
    ...(user && password && { password: password.value }),
  };
}

function protocolOf(section: Section): ConsumerSettings {
  const version = section.get("bridge_protocol_version");
  const keepAlive = section.get("keepalive_interval");
  // Use MQTT 3.1.1 for the bridge unless 5.0 is configured, as mosquitto does. Some remote brokers would not
  // resume the bridge's existing session with a different protocol version.
  const protocol = version?.word === "mqttv50" ? "5.0" : "3.1.1";
  if (version?.word === "mqttv31")
    version.addVerdict(
      "differs",
      "a bridge speaks MQTT 3.1.1 at least; update the other side if it has only 3.1",
    );
  else if (/^mqttv(311|50)$/.test(version?.word ?? "")) version?.addVerdict("carried", `MQTT ${protocol}`);
  else version?.addVerdict("failed", "the value must be mqttv31, mqttv311 or mqttv50");
  const { usual, least, most } = KEEP_ALIVE_SECONDS;
  const keepAliveSeconds = Math.min(Math.max(keepAlive?.integer ?? usual, least), most);
  keepAlive?.addVerdict("carried", `a keep-alive of ${keepAliveSeconds} s`);
  return { protocol, keepAliveSeconds };
}

/** Returns a bridge's TLS settings, or `undefined` if the bridge does not use TLS. */
function tlsOf(conf: Conf, section: Section): ConsumerSettings | undefined {
  const system = section.get("bridge_tls_use_os_certs");
  const lines = ["bridge_cafile", "bridge_capath"].flatMap((option) => section.get(option) ?? []);
  if (lines.length === 0 && !system?.isTrue) return undefined;
  const own = lines.filter(({ value }) => !SYSTEM_AUTHORITIES.test(value));
  const ca = own.flatMap((line) => authoritiesOfLine(conf, line) ?? []).join("");
  for (const line of system?.isTrue ? [...lines, system] : lines) {
    if (line.hasVerdict) continue;
    if (own.includes(line)) line.addVerdict("carried", "TLS, with a copy of these authorities");
    else if (own.length === 0)
      line.addVerdict(
        "carried",
        "TLS, with the public authorities of Node.js; NODE_EXTRA_CA_CERTS adds private ones",
      );
    else
      line.addVerdict(
        "dropped",
        "a bridge trusts its own authorities or the public ones, and takes its own; remove their line for the public ones",
      );
  }
  const [cert, key, insecure, alpn] = ["certfile", "keyfile", "insecure", "alpn"].map((one) =>
    section.get(`bridge_${one}`),
  );
  const pair = cert && pairOfLines(conf, cert, key);
  if (pair !== undefined)
    for (const line of [cert, key])
      line?.addVerdict(
        "carried",
        "the bridge keeps a copy; after a renewal, give it the new one with jangada consumer set",
      );
  insecure?.addVerdict(
    "carried",
    `the name in the other side's certificate is ${insecure.isTrue ? "not " : ""}checked`,
  );
  alpn?.addVerdict("carried", "the bridge's ALPN protocol");
  return {
    ...(ca && { ca }),
    ...(pair && { cert: pair.cert, key: pair.key }),
    ...(insecure?.isTrue && { verifyHostname: false }),
    ...(alpn && { alpn: alpn.value }),
  };
}
