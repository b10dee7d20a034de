/**
 * Third-party clients send 100 messages, of which one is rejected. The others must arrive in order, on one
 * connection. MQTT.js always runs, with Node-RED's options. The mosquitto and Paho clients run if they are installed.
 */
import { execFile } from "node:child_process";
import mqtt from "mqtt";
import { afterEach, beforeEach, describe, expect, it, type TestContext } from "vitest";
import { findProgram } from "../../../load/lib/paths.ts";
import { startMqtt, type TestServer } from "./support/server.ts";

let server: TestServer;
beforeEach(async () => {
  server = await startMqtt();
});
afterEach(() => server.close());

const TOPIC = "measured";
const REFUSED_AT = 50;
/** A payload above the size limit. */
const TOO_LONG = "x".repeat(1_200_000);
const PAYLOADS = Array.from({ length: 100 }, (_, i) => (i === REFUSED_AT ? TOO_LONG : `${i}`));
const ARRIVED = PAYLOADS.filter((payload) => payload !== TOO_LONG);

function arrived(): string[] {
  const stored = server.broker.store.messages.filter(({ topic }) => topic.name === TOPIC);
  return stored.map(({ payload }) => Buffer.from(payload).toString());
}

/** Waits until the messages have arrived on one connection. At QoS 0 a client may exit before the server has read them all. */
async function onOneConnection(): Promise<void> {
  await expect.poll(arrived).toEqual(ARRIVED);
  expect(server.metrics.of("connections")).toBe(1);
}

const CASES = [4, 5].flatMap((version) => [0, 1, 2].map((qos) => [version, qos] as const));

describe.each(CASES)("one oversized message among 100, at protocol level %i and QoS %i", (version, qos) => {
  it("MQTT.js with Node-RED's options delivers the other 99 on one connection", async () => {
    const isNewer = version === 5;
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${server.port}`, {
      clientId: "nodered1",
      keepalive: 60,
      clean: true,
      reconnectPeriod: 5_000,
      ...(isNewer && {
        protocolVersion: 5,
        properties: { requestResponseInformation: true, requestProblemInformation: true },
      }),
    });
    const publishing = PAYLOADS.map((payload) =>
      client.publishAsync(TOPIC, payload, { qos: qos as 0 | 1 | 2 }),
    );
    const outcomes = await Promise.allSettled(publishing);
    await client.endAsync();
    const refused = outcomes.flatMap(({ status }, i) => (status === "rejected" ? [i] : []));
    expect(refused).toEqual(isNewer && qos > 0 ? [REFUSED_AT] : []);
    await onOneConnection();
  });

  it("mosquitto_pub -l delivers the other 99 on one connection", async (context) => {
    const args = ["-V", isFive(version) ? "mqttv5" : "mqttv311", "-h", "127.0.0.1", "-p", `${server.port}`];
    await feed(programOr(context, "mosquitto_pub"), [...args, "-q", `${qos}`, "-t", TOPIC, "-l"]);
    await onOneConnection();
  });

  it("paho-mqtt delivers the other 99 on one connection", async (context) => {
    const python = programOr(context, "python3");
    const isThere = await feed(python, ["-c", "import paho.mqtt.client"]).then(
      () => true,
      () => false,
    );
    if (!isThere) context.skip("paho-mqtt is not installed here");
    await feed(python, ["-c", PAHO, `${server.port}`, `${version}`, `${qos}`, TOPIC]);
    await onOneConnection();
  });
});

const isFive = (version: number): boolean => version === 5;

function programOr(context: TestContext, name: string): string {
  return findProgram(name) ?? context.skip(`${name} is not installed here`);
}

/** Runs a program, and writes one payload per line to its input. */
function feed(program: string, args: readonly string[]): Promise<void> {
  return new Promise((resolve, reject) => {
    const child = execFile(program, args, (error) => (error === null ? resolve() : reject(error)));
    // A program that does not read its input exits before the write completes.
    child.stdin?.on("error", () => undefined);
    child.stdin?.end(PAYLOADS.map((payload) => `${payload}\n`).join(""));
  });
}

/** A Python program that publishes each line of its input with paho-mqtt. Its arguments are port, version, QoS and topic. */
const PAHO = `
import sys
import paho.mqtt.client as mqtt

port, version, qos, topic = int(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]), sys.argv[4]
# Version 2 of the library wants to be told that these callbacks are of version 1.
api = [mqtt.CallbackAPIVersion.VERSION1] if hasattr(mqtt, "CallbackAPIVersion") else []
client = mqtt.Client(*api, protocol=version)
client.connect("127.0.0.1", port)
client.loop_start()
sent = [client.publish(topic, line.rstrip("\\n"), qos) for line in sys.stdin]
for waiting in sent:
    waiting.wait_for_publish(20)
client.disconnect()
client.loop_stop()
`;
