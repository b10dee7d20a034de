/** Commands and snippets that reproduce the current view, for the user to copy. Pure. */

import { quoted } from "../../../common/format.js";
import type { Node } from "../../js/src/wire.js";

export interface CommandLine {
  readonly what: string;
  readonly line: string;
}

/** Where the node takes MQTT clients, from GET /node. With `mqttsPort`, `mqttPort` is on loopback only, and `mqttAdvertise` has TLS. */
export type MqttPlace = Pick<Node, "mqttPort" | "mqttsPort" | "mqttAdvertise">;

function isOverTls({ protocol, hostname }: URL, { mqttsPort }: MqttPlace): boolean {
  const isLocal = ["127.0.0.1", "localhost", "[::1]"].includes(hostname);
  return mqttsPort !== undefined && (protocol === "https:" || !isLocal);
}

/** No line while the port is unknown: a guess could reach another broker. mosquitto's defaults are left out. */
function mosquitto(
  program: string,
  home: URL,
  place: MqttPlace | null,
  user: string | null,
  flags: string,
): readonly CommandLine[] {
  if (place === null) return [];
  const isTls = isOverTls(home, place);
  const advertised = isTls || place.mqttsPort === undefined ? place.mqttAdvertise : null;
  const address = advertised ?? `${home.hostname}:${isTls ? place.mqttsPort : place.mqttPort}`;
  const [, host = "", port = ""] = /^\[?(.*?)\]?:(\d+)$/.exec(address) ?? [];
  // Over TLS the name is compared with the certificate.
  const hostFlag = (host === "127.0.0.1" && !isTls) || host === "localhost" ? "" : ` -h ${quoted(host)}`;
  const portFlag = port === "1883" ? "" : ` -p ${port}`;
  const login = user === null ? "" : ` -u ${quoted(user)} -P "$JANGADA_PASSWORD"`;
  const trust = isTls ? " --tls-use-os-certs" : "";
  return [{ what: "MQTT", line: `${program}${hostFlag}${portFlag}${login} ${flags}${trust}` }];
}

/** curl asks for the password. */
function curl(user: string | null): string {
  return user === null ? "curl" : `curl -u ${quoted(user)}`;
}

/** The topic is in the query, which is readable and which proxies leave unchanged. `home` ends with a slash. */
function topicUrl(home: URL, what: "messages" | "stream", topic: string, options: string): URL {
  const name = encodeURIComponent(topic).replaceAll("%2F", "/");
  return new URL(`topic/${what}?topic=${name}${options}`, home);
}

/** For following a topic or filter. `home` is where the node's root is: a proxy may have put it below a path. */
export function followLines(
  home: URL,
  topic: string,
  from: string,
  place: MqttPlace | null,
  user: string | null = null,
): readonly CommandLine[] {
  const mqtt = mosquitto("mosquitto_sub", home, place, user, `-t ${quoted(topic)} -v`);
  // No event stream has these topics.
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

/** For publishing the form's content. */
export function publishLines(
  home: URL,
  { topic, payload, retain, qos }: Draft,
  place: MqttPlace | null,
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
    ...mosquitto("mosquitto_pub", home, place, user, `-t ${quoted(topic)} -m ${quoted(payload)} ${flags}`),
  ];
}

/** The command line asks this address unless it is given another. */
const USUAL_HOME = /^http:\/\/(?:127\.0\.0\.1|localhost):8080\/$/;

export function jangadaLine(home: URL, words: string, user: string | null): string {
  const url = USUAL_HOME.test(home.href) ? "" : ` --url ${quoted(home.href.replace(/\/$/, ""))}`;
  const login = user === null ? "" : ` --user${user.startsWith("-") ? "=" : " "}${quoted(user)}`;
  return `npx jangada ${words}${url}${login}`;
}
