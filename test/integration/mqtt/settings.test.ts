/** Tests that the MQTT options of `jangada serve` take effect. */
import { it } from "vitest";
import { startTestNode } from "../../support/test-node.ts";
import { RawClient, subscribePacket } from "./support/raw-client.ts";

it("a filter over --max-subscriptions is refused in SUBACK", async () => {
  const node = await startTestNode({ subscriptionsMax: 2 });
  const client = await RawClient.connected(node.mqttPort, "hub");
  client.send(subscribePacket(1, 0, "a", "b", "c"));
  await client.expect("90 05 00 01 00 00 80");
  client.drop();
  await node.close();
});
