/** Tests on three real nodes that a rate-limited device loses nothing when it returns to another node. */
import { connectAsync, type IClientOptions, type MqttClient } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { jangada } from "../cli/in-process.ts";

const READINGS = Array.from({ length: 200 }, (_, i) => String(i));

it("a device's queued readings are stored before what it publishes on another node", async () => {
  const testbed = new LoopbackTestbed(testDirectory("takeover"));
  const cluster = await autoClose(Cluster.start({ size: 3, testbed }));
  const leader = await cluster.leader();
  const follower = await cluster.follower();
  for (const line of [
    "grant @anonymous readwrite '#'",
    "user limit @anonymous --publishes-per-second 10",
    "user add admin",
  ])
    await jangada(line, { JANGADA_URL: `http://${leader.http.host}:${leader.http.port}` });
  const connect = async ({ mqtt }: typeof leader, options: IClientOptions): Promise<MqttClient> => {
    const client = await connectAsync(`mqtt://${mqtt.host}:${mqtt.port}`, { reconnectPeriod: 0, ...options });
    onTestFinished(() => client.endAsync(true));
    return client;
  };
  const stored = new Map<string, string[]>();
  const watcher = await connect(leader, {});
  watcher.on("message", (topic, payload) => stored.get(topic.split("/")[0]!)?.push(String(payload)));
  await watcher.subscribeAsync("#");

  for (const [clientId, topic, clean] of [
    ["clean", "status", true],
    ["persistent", "status", false],
    ["same-topic", "readings", true],
  ] as const) {
    stored.set(clientId, []);
    const before = await connect(follower, { clientId, clean });
    for (const reading of READINGS) before.publish(`${clientId}/readings`, reading);
    // The response shows that the node has read all the readings.
    await before.unsubscribeAsync("nothing");
    const after = await connect(leader, { clientId, clean });
    await after.publishAsync(`${clientId}/${topic}`, "online", { qos: 1 });
    await expect.poll(() => stored.get(clientId)).toContain("online");
    expect(stored.get(clientId)).toEqual([...READINGS, "online"]);
  }
});
