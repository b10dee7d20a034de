/**
 * Paho and MQTT.js alternate valid and unstorable messages over MQTT 3.1.1, in a persistent session whose connection
 * is cut halfway. They send far more unstorable ones than their in-flight windows hold.
 */
import { execFile } from "node:child_process";
import { connect, createServer } from "node:net";
import { promisify } from "node:util";
import { connectAsync } from "mqtt";
import { expect, it, type TestContext } from "vitest";
import { serve } from "../bridge/brokers.ts";
import { Api } from "../consumers/api.ts";
import { started } from "../edges/stage.ts";
import { setSchema, storedIn } from "../schemas/support.ts";

const READINGS = Array.from({ length: 90 }, (_, lat) => JSON.stringify({ lat }));
const UNSTORABLE = [
  ["$aws/things/pump/shadow/update", "{}"],
  ["pump", "x".repeat(2_000)],
  ["pump", "off"],
] as const;
const MESSAGES = READINGS.flatMap((reading, at) => [
  UNSTORABLE[at % UNSTORABLE.length]!,
  ["pump", reading] as const,
]);

/** Its arguments are the port, the QoS and the messages as JSON. */
const PAHO = `
import json, sys
import paho.mqtt.client as mqtt

api = [mqtt.CallbackAPIVersion.VERSION1] if hasattr(mqtt, "CallbackAPIVersion") else []
client = mqtt.Client(*api, client_id="pump", clean_session=False, protocol=4)
client.reconnect_delay_set(0.05, 0.05)
client.connect("127.0.0.1", int(sys.argv[1]))
sent = [client.publish(topic, payload, int(sys.argv[2])) for topic, payload in json.loads(sys.argv[3])]
client.loop_start()
for message in sent:
    message.wait_for_publish(30)
    assert message.is_published()
client.disconnect()
`;

const CLIENTS: Record<string, (port: string, qos: 1 | 2, context: TestContext) => Promise<unknown>> = {
  async "MQTT.js"(port, qos) {
    const options = { protocolVersion: 4, clientId: "pump", clean: false, reconnectPeriod: 20 } as const;
    const client = (await connectAsync(`mqtt://127.0.0.1:${port}`, options)).on("error", () => undefined);
    await Promise.all(MESSAGES.map(([topic, payload]) => client.publishAsync(topic, payload, { qos })));
    await client.endAsync();
  },
  async Paho(port, qos, context) {
    const python = (...args: string[]) => promisify(execFile)("python3", ["-c", ...args]);
    await python("import paho.mqtt.client").catch(() => context.skip("paho-mqtt is not installed here"));
    await python(PAHO, port, String(qos), JSON.stringify(MESSAGES));
  },
};

/** Starts a proxy that cuts its first connection once the client has sent about half of its bytes. */
async function cuttingProxy(port: number): Promise<{ port: string; connections: () => number }> {
  let connections = 0;
  const proxy = createServer((near) => {
    connections += 1;
    let left = connections === 1 ? 35_000 : Number.POSITIVE_INFINITY;
    const far = connect(port, "127.0.0.1");
    for (const socket of [near, far]) socket.on("error", () => undefined);
    far.pipe(near);
    near.on("data", (bytes: Buffer) => {
      if (left > 0) far.write(bytes.subarray(0, left));
      left -= bytes.length;
      if (left <= 0) far.end();
    });
    near.on("close", () => far.destroy());
  });
  return { port: (await serve(proxy)).split(":")[1]!, connections: () => connections };
}

const CASES = Object.keys(CLIENTS).flatMap((name) => ([1, 2] as const).map((qos) => [name, qos] as const));

it.for(CASES)("every valid message of %s at QoS %i is stored", async ([name, qos], context) => {
  const node = await started({ payloadBytesMax: 1_000 });
  const api = new Api(node.url);
  await setSchema(api, "pump");
  const proxy = await cuttingProxy(node.mqttPort);
  await CLIENTS[name]!(proxy.port, qos, context);
  expect(proxy.connections()).toBe(2);
  const [stored, letters] = [await storedIn(api, "pump"), await storedIn(api, "$dead/$schema")];
  // QoS 1 may repeat the messages that were in flight at the cut.
  expect(qos === 1 ? [...new Set(stored)] : stored).toEqual(READINGS);
  if (qos === 2) expect(letters).toHaveLength(READINGS.length);
  else expect(letters.length).toBeGreaterThanOrEqual(READINGS.length);
});
