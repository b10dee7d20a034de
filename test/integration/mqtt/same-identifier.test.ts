/**
 * Tests a message that matches two of a client's subscriptions, both with the same subscription identifier. The client
 * must get the identifier twice (MQTT 5.0, 3.3.4). The node sends two packets, because libmosquitto disconnects if one
 * packet repeats an identifier.
 */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import mqtt from "mqtt";
import { afterEach, beforeEach, expect, it } from "vitest";
import { findProgram } from "../../../load/lib/paths.ts";
import { eventually } from "../../support/eventually.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import { connected, publish } from "./support/v5.ts";

const run = promisify(execFile);

let server: TestServer;
beforeEach(async () => {
  server = await startMqtt();
});
afterEach(() => server.close());

it.each([
  ["clean", {}],
  ["persistent", { clean: false, clientId: "kept", properties: { sessionExpiryInterval: 60 } }],
])(
  "MQTT.js with a %s session gets one copy per subscription, each with the identifier",
  async (_name, options) => {
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${server.port}`, {
      protocolVersion: 5,
      ...options,
    });
    const got: string[] = [];
    client.on("message", (topic, _payload, { qos, properties }) => {
      got.push(`${topic} QoS ${qos} identifier ${properties?.subscriptionIdentifier}`);
    });
    const properties = { subscriptionIdentifier: 7 };
    await client.subscribeAsync("x/#", { qos: 1, properties });
    await client.subscribeAsync("x/a", { qos: 1, properties });
    await client.publishAsync("x/a", "1", { qos: 1 });
    await client.publishAsync("x/b", "2", { qos: 1 });
    await eventually(() => expect(got).toContain("x/b QoS 1 identifier 7"));
    expect(got).toEqual(["x/a QoS 1 identifier 7", "x/a QoS 1 identifier 7", "x/b QoS 1 identifier 7"]);
    await client.endAsync();
  },
);

it("libmosquitto accepts both copies of a message whose subscriptions share an identifier", async (context) => {
  const program = findProgram("mosquitto_sub") ?? context.skip("mosquitto_sub is not installed here");
  const publisher = await connected(server.port, "publisher");
  await publish(publisher, "ready", "subscribed", { retain: true });
  const address = ["-V", "mqttv5", "-h", "127.0.0.1", "-p", String(server.port)];
  const identifier = ["-D", "subscribe", "subscription-identifier", "7"];
  const filters = ["-q", "1", "-t", "x/#", "-t", "x/a", "-t", "ready"];
  const running = run(program, [...address, ...identifier, ...filters, "-F", "%S %p", "-C", "3", "-W", "20"]);
  running.child.stdout?.once("data", () => publish(publisher, "x/a", "hello"));
  expect((await running).stdout).toBe("7 subscribed\n7 hello\n7 hello\n");
});
