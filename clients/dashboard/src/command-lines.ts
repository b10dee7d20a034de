/**
 * Pure functions that build shell commands and code snippets equivalent to the current view, for the user to
 * copy.
 */

import { quoted } from "../../../common/format.ts";
import type { Node } from "../../js/src/wire.ts";

export interface CommandLine {
  readonly what: string;
  readonly line: string;
}

/**
 * Where MQTT clients can connect to the node, as reported by `GET /node`. If the node has a TLS port
 * (`mqttsPort`), the advertised address (`mqttAdvertise`) requires TLS, and by default the plain port
 * (`mqttPort`) accepts only local connections.
 */
export type MqttEndpoint = Pick<Node, "mqttPort" | "mqttsPort" | "mqttAdvertise">;

function isOverTls({ protocol, hostname }: URL, { mqttsPort }: MqttEndpoint): boolean {
  const isLocal = ["127.0.0.1", "localhost", "[::1]"].includes(hostname);
  return mqttsPort !== undefined && (protocol === "https:" || !isLocal);
}

export interface MqttAddress {
  /** A host name or an IP address, without brackets. */
  readonly host: string;
  readonly port: string;
  readonly isTls: boolean;
}

/** Returns the node's advertised MQTT address, or else the host of its URL `home` with its MQTT port. */
export function mqttAddressOf(home: URL, endpoint: MqttEndpoint, isTls: boolean): MqttAddress {
  const advertised = isTls || endpoint.mqttsPort === undefined ? endpoint.mqttAdvertise : null;
  const address = advertised ?? `${home.hostname}:${isTls ? endpoint.mqttsPort : endpoint.mqttPort}`;
  const [, host = "", port = ""] = /^\[?(.*?)\]?:(\d+)$/.exec(address) ?? [];
  return { host, port, isTls };
}

/**
 * Builds a `mosquitto_pub` or `mosquitto_sub` command, omitting the default host and port. Returns no command
 * while the node's MQTT port is unknown, because a guessed port could belong to another broker.
 */
function mosquitto(
  program: string,
  home: URL,
  endpoint: MqttEndpoint | null,
  user: string | null,
  flags: string,
): readonly CommandLine[] {
  if (endpoint === null) return [];
  const isTls = isOverTls(home, endpoint);
  const { host, port } = mqttAddressOf(home, endpoint, isTls);
  // Omit `-h` for the default host, `localhost`. With TLS, keep 127.0.0.1, because the host is checked
  // against the certificate.
  const hostFlag = (host === "127.0.0.1" && !isTls) || host === "localhost" ? "" : ` -h ${quoted(host)}`;
  const portFlag = port === "1883" ? "" : ` -p ${port}`;
  const credentials = user === null ? "" : ` -u ${quoted(user)} -P "$JANGADA_PASSWORD"`;
  const trust = isTls ? " --tls-use-os-certs" : "";
  return [{ what: "MQTT", line: `${program}${hostFlag}${portFlag}${credentials} ${flags}${trust}` }];
}

/** Returns the start of a curl command for `user`. The password is omitted, so curl prompts for it. */
function curl(user: string | null): string {
  return user === null ? "curl" : `curl -u ${quoted(user)}`;
}

/**
 * Returns the URL of a topic's messages or event stream. The topic goes in the query string, where it stays
 * readable and proxies do not rewrite it. `home` must end with a slash.
 */
function topicUrl(home: URL, what: "messages" | "stream", topic: string, options: string): URL {
  const name = encodeURIComponent(topic).replaceAll("%2F", "/");
  return new URL(`topic/${what}?topic=${name}${options}`, home);
}

/**
 * Returns the commands that subscribe to a topic or filter. `home` is the node's base URL, including any path
 * prefix of a reverse proxy.
 */
export function followLines(
  home: URL,
  topic: string,
  from: string,
  endpoint: MqttEndpoint | null,
  user: string | null = null,
): readonly CommandLine[] {
  const mqtt = mosquitto("mosquitto_sub", home, endpoint, user, `-t ${quoted(topic)} -v`);
  // `$SYS` topics are available only over MQTT, so omit the SSE commands.
  if (topic.startsWith("$SYS/")) return mqtt;
  const start = from === "retained" ? "&retained=true" : `&from=${encodeURIComponent(from)}`;
  const url = topicUrl(home, "stream", topic, from === "" ? "" : start);
  const [options, note] = user === null ? ["", ""] : [", { withCredentials: true }", " // after POST /login"];
  return [
    { what: "curl", line: `${curl(user)} -N ${quoted(url.href)}` },
    {
      what: "JavaScript",
      line: `new EventSource(${JSON.stringify(url.href)}${options}).onmessage = ({ data }) => console.log(data);${note}`,
    },
    ...mqtt,
  ];
}

export interface Draft {
  readonly topic: string;
  readonly payload: string;
  readonly retain: boolean;
  readonly qos: 0 | 1 | 2;
}

/** Returns the curl and `mosquitto_pub` commands that publish the message entered in the form. */
export function publishLines(
  home: URL,
  { topic, payload, retain, qos }: Draft,
  endpoint: MqttEndpoint | null,
  user: string | null = null,
): readonly CommandLine[] {
  const options = `${retain ? "&retain=true" : ""}${qos === 1 ? "" : `&qos=${qos}`}`;
  const url = topicUrl(home, "messages", topic, options);
  const flags = `-q ${qos}${retain ? " -r" : ""}`;
  return [
    {
      what: "curl",
      line: `${curl(user)} -H 'Content-Type: text/plain' --data-raw ${quoted(payload)} ${quoted(url.href)}`,
    },
    ...mosquitto("mosquitto_pub", home, endpoint, user, `-t ${quoted(topic)} -m ${quoted(payload)} ${flags}`),
  ];
}

/** Matches the CLI's default node URL, for which a command needs no `--url` flag. */
const USUAL_HOME = /^http:\/\/(?:127\.0\.0\.1|localhost):8080\/$/;

export function jangadaLine(home: URL, words: string, user: string | null): string {
  const url = USUAL_HOME.test(home.href) ? "" : ` --url ${quoted(home.href.replace(/\/$/, ""))}`;
  const credentials = user === null ? "" : ` --user${user.startsWith("-") ? "=" : " "}${quoted(user)}`;
  return `npx jangada ${words}${url}${credentials}`;
}

/** Returns whether a host name or address leads only to the machine on which it is used. */
export const isLoopback = (host: string): boolean =>
  /^(?:localhost|.*\.localhost|127\.[\d.]+|0\.0\.0\.0|\[?::1?\]?)$/.test(host);
