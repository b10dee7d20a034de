/** The same from a terminal or a page: lines to copy for whatever is on screen. Pure. */
import { quoted } from "../../format.js";

export interface CommandLine {
  readonly what: string;
  readonly line: string;
}

/** Where MQTT clients connect, when the page knows no better: the same host, and the usual port. */
function mosquitto(program: string, { hostname }: URL): string {
  if (/^(127\.0\.0\.1|localhost|\[::1\])$/.test(hostname)) return program;
  return `${program} -h ${hostname.replace(/^\[|\]$/g, "")}`;
}

/** What a topic has, with the topic in the query: proxies leave that as it is, and people can read it. `home` ends with a slash. */
function topicUrl(home: URL, what: "messages" | "stream", topic: string, options: string): URL {
  const name = encodeURIComponent(topic).replaceAll("%2F", "/");
  return new URL(`topic/${what}?topic=${name}${options}`, home);
}

/** For following a topic or filter. `home` is where the node's root is: a proxy may have put it below a path. */
export function followLines(home: URL, topic: string, from: string): readonly CommandLine[] {
  const url = topicUrl(home, "stream", topic, from === "" ? "" : `&from=${encodeURIComponent(from)}`);
  return [
    { what: "curl", line: `curl -N ${quoted(url.href)}` },
    {
      what: "JavaScript",
      line: `new EventSource(${JSON.stringify(url.href)}).onmessage = ({ data }) => console.log(data);`,
    },
    { what: "MQTT", line: `${mosquitto("mosquitto_sub", home)} -t ${quoted(topic)} -v` },
  ];
}

export interface Draft {
  readonly topic: string;
  readonly payload: string;
  readonly retain: boolean;
  readonly qos: 0 | 1 | 2;
}

/** For publishing what stands in the form. */
export function publishLines(home: URL, { topic, payload, retain, qos }: Draft): readonly CommandLine[] {
  const options = `${retain ? "&retain=true" : ""}${qos === 1 ? "" : `&qos=${qos}`}`;
  const url = topicUrl(home, "messages", topic, options);
  const flags = `-q ${qos}${retain ? " -r" : ""}`;
  return [
    {
      what: "curl",
      line: `curl -H 'Content-Type: text/plain' --data-raw ${quoted(payload)} ${quoted(url.href)}`,
    },
    {
      what: "MQTT",
      line: `${mosquitto("mosquitto_pub", home)} -t ${quoted(topic)} -m ${quoted(payload)} ${flags}`,
    },
  ];
}
