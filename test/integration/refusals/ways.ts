/** Every way to publish to a topic. Each one retains its message if it can. */
import type { IClientOptions, IClientPublishOptions, MqttClient } from "mqtt";
import { expect } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { parsedResponse, RawConnection } from "../../support/raw-http.ts";
import type { TestNode } from "../../support/test-node.ts";
import { connectBridge } from "../bridge/support.ts";
import { Api } from "../consumers/api.ts";
import { FAULT, VALID } from "../schemas/support.ts";

export interface Place {
  readonly node: TestNode;
  /** Another broker, for bridges. */
  readonly remote: TestNode;
  /** A topic of this test alone. It is also the client id, and the name of the bridge. */
  readonly topic: string;
  /** What precedes the topic in a publish, to make its name invalid. */
  readonly badPrefix?: string;
}

/** Publishes a payload, and returns what the publisher is told. */
type Send = (payload: string) => Promise<string>;

export interface Way {
  open(place: Place): Promise<Send>;
  /** What the publisher of an invalid payload is told. */
  readonly told: RegExp;
  readonly isDeadLettered?: boolean;
  /** Whether an MQTT client's report shows the refusal. */
  readonly isReported?: boolean;
  readonly isBridge?: boolean;
  /** Whether the publisher gets no answer that could come after the dead letter. */
  readonly isUnanswered?: boolean;
}

export const ACCEPTED = /^accepted$/;
const refusal = (code: string): RegExp => new RegExp(`^${code} .*${FAULT} \\(schema of `);

function toldBy(client: MqttClient, topic: string, payload: string, options: IClientPublishOptions) {
  let reason = "";
  client.once("packetreceive", (packet) => {
    if (packet.cmd === "puback" || packet.cmd === "pubrec") reason = packet.properties?.reasonString ?? "";
  });
  return client.publishAsync(topic, payload, options).then(
    () => "accepted",
    ({ code }) => `0x${code.toString(16)} ${reason}`,
  );
}

interface Variant {
  readonly prefix?: string;
  readonly userProperties?: Record<string, string>;
  readonly isWebSocket?: boolean;
  readonly session?: IClientOptions;
}

function mqtt(protocolVersion: 4 | 5, qos: 0 | 1 | 2, variant: Variant = {}): Way {
  const { prefix = "", userProperties, isWebSocket, session } = variant;
  const isDeadLettered = protocolVersion === 4 || qos === 0;
  return {
    told: isDeadLettered ? ACCEPTED : refusal("0x99"),
    isDeadLettered,
    isReported: true,
    isUnanswered: qos === 0,
    async open({ node, topic, badPrefix = "" }) {
      const address = isWebSocket ? `ws://127.0.0.1:${node.httpPort}/mqtt` : node.mqttPort;
      const client = await connectMqttJs(address, { protocolVersion, clientId: topic, ...session });
      const options = { qos, retain: true, ...(userProperties && { properties: { userProperties } }) };
      return (payload) => toldBy(client, prefix + badPrefix + topic, payload, options);
    },
  };
}

function toldOf(status: number, { code, detail }: { code?: string; detail?: string }): string {
  return code === undefined && status < 300 ? "accepted" : `${status} ${code} ${detail}`;
}

const REFUSED = refusal("422 invalid_payload");

type Body = (payload: string, topic: string) => unknown;

function http(line: string, body: Body = (payload) => payload, headers = {}): Way {
  return {
    told: REFUSED,
    open:
      async ({ node, topic: name, badPrefix = "" }) =>
      async (payload) => {
        const topic = badPrefix + name;
        const api = new Api(node.url, headers);
        const { status, json } = await api.ask(line.replace("TOPIC", topic), body(payload, topic));
        const result = json.results?.[0] ?? json;
        return toldOf(result.status ?? status, result);
      },
  };
}

/** Sends a request on a new connection, so that its headers alone decide which of the two parsers reads it. */
function rawHttp(rest: (payload: string) => string): Way {
  return {
    told: REFUSED,
    open:
      async ({ node, topic, badPrefix = "" }) =>
      async (payload) => {
        const connection = await RawConnection.open(node.httpPort);
        const line = `POST /topics/${badPrefix}${topic}/messages?retain=true HTTP/1.1\r\nHost: localhost\r\n`;
        const text = await connection.send(line + rest(payload)).until((text) => text.endsWith("}"));
        connection.close();
        return toldOf(parsedResponse(text).status, JSON.parse(text.slice(text.indexOf("\r\n\r\n"))));
      },
  };
}

const request: Way = {
  told: REFUSED,
  async open(place) {
    const device = await connectMqttJs(place.node.mqttPort);
    device.on("message", (_topic, _payload, { properties }) =>
      device.publish(properties!.responseTopic!, "done", {
        properties: { ...(properties?.correlationData && { correlationData: properties.correlationData }) },
      }),
    );
    await device.subscribeAsync(place.topic);
    return http("POST /topic/requests?topic=TOPIC").open(place);
  },
};

function will(protocolVersion: 4 | 5): Way {
  return {
    told: ACCEPTED,
    isDeadLettered: true,
    isReported: true,
    isUnanswered: true,
    open:
      async ({ node, topic, badPrefix = "" }) =>
      async (payload) => {
        const will = {
          topic: badPrefix + topic,
          payload: Buffer.from(payload),
          qos: 1,
          retain: true,
        } as const;
        const client = await connectMqttJs(node.mqttPort, { protocolVersion, clientId: topic, will });
        client.stream.destroy();
        return "accepted";
      },
  };
}

function bridge(protocol: string): Way {
  return {
    told: ACCEPTED,
    isDeadLettered: true,
    isBridge: true,
    async open({ node, remote, topic }) {
      const there = new Api(remote.url);
      const to = `mqtt://127.0.0.1:${remote.mqttPort}`;
      await connectBridge(new Api(node.url), topic, { to, protocol, in: [topic], clientId: topic });
      return async (payload) => {
        await there.publish(topic, payload);
        // The other broker's session has caught up once the bridge has acknowledged the message.
        await eventually(async () =>
          expect((await there.do(`GET /clients/${topic}`)).session).toMatchObject({ lag: 0, inFlight: 0 }),
        );
        return "accepted";
      };
    },
  };
}

const MESSAGES = "POST /topic/messages?topic=TOPIC&retain=true";
const RECORDS = "POST /topic/records?topic=TOPIC";
const LINES = { "content-type": "application/x-ndjson" };
const ABSENT = { userProperties: { "jangada-if-none-match": "*" } };
const DELAYED = { prefix: "$delayed/50ms/" };
const SCHEDULED = { prefix: "$delayed/0/", userProperties: { "jangada-key": "k", "jangada-every": "1h" } };
const PERSISTENT = { session: { clean: false, properties: { sessionExpiryInterval: 60 } } };

/** Puts a valid message before an invalid one. Neither may be stored. */
const afterValid = (payload: string): string[] => (payload === VALID ? [VALID] : [VALID, payload]);

export const WAYS: Readonly<Record<string, Way>> = {
  ...Object.fromEntries(
    ([0, 1, 2] as const).flatMap((qos) => [
      [`MQTT 3.1.1 at QoS ${qos}`, mqtt(4, qos)],
      [`MQTT 5 at QoS ${qos}`, mqtt(5, qos)],
    ]),
  ),
  "MQTT 3.1.1 at QoS 2 in a persistent session": mqtt(4, 2, PERSISTENT),
  "MQTT 5 at QoS 2 in a persistent session": mqtt(5, 2, PERSISTENT),
  "MQTT 3.1.1 over WebSocket": mqtt(4, 1, { isWebSocket: true }),
  "MQTT 5 over WebSocket": mqtt(5, 1, { isWebSocket: true }),
  "a conditional MQTT publish at QoS 0": mqtt(5, 0, ABSENT),
  "a conditional MQTT publish at QoS 2": mqtt(5, 2, { ...ABSENT, ...PERSISTENT }),
  "$delayed in MQTT 3.1.1": mqtt(4, 2, { ...DELAYED, ...PERSISTENT }),
  "$delayed in MQTT 5": mqtt(5, 1, DELAYED),
  "an MQTT schedule": mqtt(5, 1, SCHEDULED),
  "an MQTT schedule at QoS 0": mqtt(5, 0, SCHEDULED),
  "a will in MQTT 3.1.1": will(4),
  "a will in MQTT 5": will(5),
  "HTTP on the fast path": rawHttp((payload) => `Content-Length: ${payload.length}\r\n\r\n${payload}`),
  "HTTP through Node's parser": rawHttp(
    (payload) =>
      `Transfer-Encoding: chunked\r\n\r\n${payload.length.toString(16)}\r\n${payload}\r\n0\r\n\r\n`,
  ),
  "HTTP without an acknowledgement": http(`${MESSAGES}&ack=none`),
  "an HTTP batch": http(MESSAGES, (payload) => afterValid(payload).join("\n"), LINES),
  "HTTP records": http(
    RECORDS,
    (payload) =>
      afterValid(payload)
        .map((payload) => JSON.stringify({ payload }))
        .join("\n"),
    LINES,
  ),
  "separate HTTP records": http(`${RECORDS}&separate=true`, (payload) => ({ message: { payload } }), LINES),
  "a conditional HTTP publish": http(MESSAGES, undefined, { "if-none-match": "*" }),
  "a delayed HTTP publish": http(`${MESSAGES}&delay=50ms`),
  "an HTTP schedule": http(`${MESSAGES}&delay=50ms&every=1h&key=k`),
  "an HTTP request": request,
  "a transaction": http("POST /transactions", (payload, topic) => ({
    publish: afterValid(payload).map((payload) => ({ topic, payload, retain: true })),
  })),
  "a delayed write of a transaction": http("POST /transactions", (payload, topic) => ({
    publish: [{ topic, payload, delay: "50ms" }],
  })),
  "a patch": http("PATCH /topic/retained?topic=TOPIC"),
  "a bridge over MQTT 3.1.1": bridge("3.1.1"),
  "a bridge over MQTT 5": bridge("5.0"),
};
