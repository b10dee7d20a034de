/** Tests how an MQTT 5 subscriber asks for publishers, and that it never gets an imitation. */
import type { Socket } from "node:net";
import { expect, test } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode } from "../../support/test-node.ts";
import { ASKING, FORGED, PERSISTENT, ROOT, receives, Stage, tokenLogin } from "./stage.ts";

const BY_ROOT = '{"user":"root"}';

test("SUBACK confirms the request, and refuses a filter that the permission covers only in part", async () => {
  const stage = await Stage.start();
  await stage.grant("ana", "read", "a/#");
  await stage.grant("ana", "publisher", "a/b");
  const { subscribe } = await stage.subscriber(await tokenLogin("ana"));
  const applied = (value: string) => ({ userProperties: { "jangada-applied": value } });

  expect(await subscribe(["a/b", "a/#"], ASKING)).toMatchObject({
    granted: [1, 0x87],
    properties: { ...applied("publisher"), reasonString: expect.stringContaining("permission publisher") },
  });
  expect(await subscribe("a/+", ASKING)).toMatchObject({ granted: [0x87], properties: applied("none") });
  const latest = { userProperties: { ...ASKING.userProperties, "jangada-latest": "1s" } };
  expect(await subscribe("a/b", latest, 0)).toMatchObject({ properties: applied("latest, publisher") });
  expect(await subscribe("a/c", { userProperties: { "jangada-publisher": "ana" } })).toMatchObject({
    properties: { reasonString: "the user property jangada-publisher is either true or false" },
  });
  expect((await subscribe("a/d", { userProperties: { "jangada-publisher": "false" } })).granted).toEqual([1]);
});

test("only a client that has never asked gets a property that a publisher wrote", async () => {
  const stage = await Stage.start();
  const never = await stage.subscriber(ROOT);
  const mixed = await stage.subscriber(ROOT);
  await never.subscribe(["a", "b"]);
  await mixed.subscribe("a", ASKING);
  await mixed.subscribe("b");
  await stage.publish("a");
  await stage.publish("b");
  await receives(never, `a ${FORGED}`, `b ${FORGED}`);
  await receives(mixed, `a ${BY_ROOT}`, "b");

  const writer = await stage.connect(ROOT, { clientId: "c" });
  const spellings = {
    "Jangada-Publisher": FORGED,
    "\ufeffjangada-publisher": FORGED,
    jangada_publisher: FORGED,
  };
  const userProperties = { first: "1", "jangada-publisher": [FORGED, FORGED], ...spellings, last: "2" };
  await writer.publishAsync("a", "1", { qos: 1, properties: { userProperties, responseTopic: "r" } });
  await eventually(() => expect(mixed.packets).toHaveLength(3));
  expect(mixed.packets[2]?.properties).toEqual({
    responseTopic: "r",
    userProperties: { first: "1", last: "2", "jangada-publisher": '{"user":"root","clientId":"c"}' },
  });
});

test("a persistent session keeps its request through a restart, and gets null once the permission is revoked", async () => {
  const first = await Stage.start();
  await first.grant("ana", "read", "a");
  const ana = await tokenLogin("ana", { grants: [{ right: "publisher", filter: "a" }] });
  const session = { clientId: "phone", ...PERSISTENT };
  const before = await first.subscriber(ana, session);
  await before.subscribe("a", ASKING);
  await before.client.endAsync();
  await first.publish("a");

  const stage = await first.restarted();
  const after = await stage.subscriber(ana, session);
  await receives(after, `a ${BY_ROOT}`);
  await after.client.endAsync();
  await stage.grant("ana", "publisher", "a");
  const withoutClaim = await stage.subscriber(await tokenLogin("ana"), session);
  await stage.revoke("ana", "publisher", "a");
  await stage.publish("a", "last");
  await eventually(() => expect(String(withoutClaim.packets.at(-1)?.payload)).toBe("last"));
  expect(withoutClaim.packets.at(-1)?.properties?.userProperties).toEqual({ "jangada-publisher": "null" });
});

test("a message that was already queued when the session asked gets the real publisher", async () => {
  const stage = await Stage.start();
  const properties = { ...PERSISTENT.properties, receiveMaximum: 1 };
  const subscriber = await stage.subscriber(ROOT, { clientId: "slow", clean: false, properties });
  await subscriber.subscribe("a");
  // Stop reading, so that the first message is not acknowledged and the second waits at the node.
  const socket = subscriber.client.stream as Socket;
  socket.pause();
  await stage.publish("a");
  await stage.publish("a");
  void subscriber.subscribe(["a", "marker"], ASKING);
  await eventually(async () =>
    expect(await (await stage.ok(ROOT, "GET /sessions/slow")).text()).toContain("marker"),
  );
  socket.resume();
  // The third is the retained message, which the second SUBSCRIBE requests again.
  await receives(subscriber, `a ${FORGED}`, `a ${BY_ROOT}`, `a ${BY_ROOT}`);
});

test("without access control, every subscriber may ask, and $SYS messages are from the broker", async () => {
  const { mqttPort } = await autoClose(startTestNode());
  const client = await connectMqttJs(mqttPort, { clientId: "c" });
  const seen = new Map<string, unknown>();
  client.on("message", (topic, _, { properties }) =>
    seen.set(topic, properties?.userProperties?.["jangada-publisher"]),
  );
  await client.subscribeAsync(["a", "$SYS/broker/version"], { qos: 0, properties: ASKING });
  // Publish until the new cluster has reached the version that records publishers.
  await eventually(async () => {
    await client.publishAsync("a", "1", { qos: 1 });
    expect(Object.fromEntries(seen)).toEqual({
      a: '{"clientId":"c"}',
      "$SYS/broker/version": '{"broker":true}',
    });
  });
});
