/** Tests the bridge of a real mosquitto, if installed: every message appears once on both sides, with its retain flag. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import mqtt, { type MqttClient } from "mqtt";
import { expect, it } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import { freePort, removeDirectory, temporaryDirectory, waitUntil } from "../../../load/lib/support.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { PATIENCE_MS } from "../../support/until.ts";

/** Starts mosquitto, and waits until its bridge to the node has connected and subscribed. */
async function startMosquitto(
  program: string,
  directory: string,
  port: number,
  node: TestNode,
  more: string,
) {
  const file = join(directory, "bridge.conf");
  const listening = `listener ${port} 127.0.0.1\nallow_anonymous true`;
  const bridge = `connection site\naddress 127.0.0.1:${node.mqttPort}\ntopic # both 1\n${more}`;
  writeFileSync(file, `${listening}\n${bridge}\n`);
  const mosquitto = await Child.start(program, ["-c", file]);
  const isBridged = async () => (await (await fetch(`${node.url}/clients`)).text()).includes('"#"');
  expect(await waitUntil(isBridged, PATIENCE_MS), mosquitto.tail).toBe(true);
  return mosquitto;
}

/** Subscribes to everything with Retain As Published, and records the messages. */
async function listenerOn(port: number): Promise<{ readonly client: MqttClient; readonly heard: string[] }> {
  const client = await mqtt.connectAsync({ port, protocolVersion: 5 });
  const heard: string[] = [];
  client.on("message", (topic, payload, { retain }) => {
    heard.push(`${topic} ${payload}${retain ? ", retained" : ""}`);
  });
  await client.subscribeAsync("#", { qos: 1, rap: true });
  return { client, heard };
}

it.for([
  ["with the default protocol", ""],
  ["over MQTT 5.0", "bridge_protocol_version mqttv50"],
] as const)("a mosquitto bridge %s relays each message once", async ([, more], { skip, onTestFinished }) => {
  const program = findProgram("mosquitto") ?? skip("mosquitto is not installed here");
  const node = await startTestNode();
  onTestFinished(() => node.close());
  const directory = temporaryDirectory("bridge");
  onTestFinished(() => removeDirectory(directory));
  const port = await freePort();
  const mosquitto = await startMosquitto(program, directory, port, node, more);
  onTestFinished(async () => void (await mosquitto.stop()));
  const site = await listenerOn(port);
  const centre = await listenerOn(node.mqttPort);
  onTestFinished(async () => {
    for (const { client } of [site, centre]) await client.endAsync();
  });
  // Each message arrives on the other side before the next is sent, so an echo would appear between them.
  const said = ["up one, retained", "down two, retained", "up three", "down four"];
  for (const [index, line] of said.entries()) {
    const [topic = "", payload = ""] = line.split(/[ ,]/);
    const retain = line.endsWith("retained");
    await (topic === "up" ? site : centre).client.publishAsync(topic, payload, { qos: 1, retain });
    await waitUntil(() => [site, centre].every(({ heard }) => heard.length > index), PATIENCE_MS);
  }
  expect(site.heard).toEqual(said);
  expect(centre.heard).toEqual(said);
});
