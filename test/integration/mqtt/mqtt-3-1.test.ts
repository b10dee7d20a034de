/** Tests where MQTT 3.1 (`MQIsdp`) differs from 3.1.1, and that real 3.1 clients work on every port. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { findProgram } from "../../../load/lib/paths.ts";
import { jsonOf } from "../../support/answers.ts";
import { eventually } from "../../support/eventually.ts";
import { change, grant, user } from "../../unit/access/changes.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";
import { mqttAt, placeOf, startTlsNode } from "../tls/support.ts";
import { bytes, packet, publishPacket, RawClient, subscribePacket, text } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";

describe("MQTT 3.1 packets", () => {
  let server: TestServer;
  beforeEach(async () => {
    server = await startMqtt({ subscriptionsMax: 2 });
  });
  afterEach(() => server.close());

  async function connect(flags: string, rest: string, { first = 0x10, level = "03", code = "00" } = {}) {
    const client = await RawClient.open(server.port);
    client.send(packet(first, text("MQIsdp"), bytes(`${level} ${flags} 00 3c ${rest}`)));
    await client.expect(`20 02 00 ${code}`);
    return client;
  }

  it.each([
    ["a client id of more than 23 characters", "02", `00 18 '${"x".repeat(24)}'`],
    ["the reserved flag", "03", "00 01 'c'"],
    ["a will's QoS and retain flag without a will", "2a", "00 01 'c'"],
    ["the user name and password flags without their fields", "c2", "00 01 'c'"],
    ["the password flag without a password", "c2", "00 01 'c' 00 01 'u'"],
  ])("CONNECT may have %s", async (_, flags, rest) => {
    await (await connect(flags, rest)).expectNothing();
    expect(server.mqttServer.clients().map((client) => client.view())).toMatchObject([{ protocol: "3.1" }]);
  });

  it("a client id is required", async () => {
    await (await connect("02", "00 00", { code: "02" })).expectClosed();
  });

  it("a persistent session resumes, and CONNACK has no Session Present flag", async () => {
    const first = await connect("00", "00 01 'c'");
    first.send(subscribePacket(1, 1, "a"));
    await first.expect("90 03 00 01 01");
    await first.leave();
    await server.broker.perform(publishOf("a", "away", {}, { qos: 1 }));
    const second = await connect("00", "00 01 'c'");
    expect((await second.takePacket()).subarray(7).toString()).toBe("away");
  });

  it("DUP on a repeated packet, and flags that a packet does not use, are ignored", async () => {
    const client = await connect("02", "00 01 'c'", { first: 0x14 });
    client.send("8a 06 00 01 00 01 'a' 00");
    await client.expect("90 03 00 01 00");
    client.send("38 04 00 01 'ax'");
    await client.expect("30 04 00 01 'ax'");
    client.send("aa 05 00 02 00 01 'a'");
    await client.expect("b0 02 00 02");
    client.send("34 06 00 01 'a' 00 03 'y'");
    await client.expect("50 02 00 03");
    client.send("6a 02 00 03 60 02 00 03 c2 00");
    await client.expect("70 02 00 03 70 02 00 03 d0 00");
  });

  it("a filter without permission is acknowledged but gets no messages", async () => {
    await server.broker.perform(change(user("root"), user("a"), grant("a", "read", "mine")));
    for (const flags of ["c2", "c0"]) {
      const client = await connect(flags, "00 01 'c' 00 01 'a' 00 02 'pw'");
      client.send(subscribePacket(1, 1, "secret", "mine"));
      await client.expect("90 04 00 01 01 01");
      for (const topic of ["secret", "mine"])
        await server.broker.perform(publishOf(topic, "m", {}, { qos: 0 }));
      await client.expect(publishPacket("mine", "m"));
    }
  });

  it.each(["02", "00"])(
    "a filter over the subscription limit closes the connection (CONNECT flags %s)",
    async (flags) => {
      const client = await connect(flags, "00 01 'c'");
      client.send(subscribePacket(1, 0, "a", "b", "c"));
      await client.expectClosed();
      expect(server.metrics.of("refused too_many_subscriptions")).toBe(1);
    },
  );

  it("a bridge does not get its own messages back, and gets other messages with their retain flag", async () => {
    const site = await connect("02", "00 04 'site'", { level: "83" });
    site.send(subscribePacket(1, 0, "#"));
    await site.expect("90 03 00 01 00");
    await site.publish("up", "mine", 9);
    await server.broker.perform(publishOf("down", "kept", {}, { qos: 0, retain: true }));
    await site.expect(publishPacket("down", "kept", 0, 1));
  });
});

it("MQTT.js publishes and receives at QoS 2 over TCP, TLS and WebSocket", async () => {
  const { node, mqtts, https, close } = await startTlsNode();
  onTestFinished(close);
  for (const url of [
    `mqtt://${node.mqtt}`,
    `mqtts://${mqtts}`,
    `ws://${node.http}/mqtt`,
    `wss://${https}/mqtt`,
  ]) {
    const client = await mqttAt(url, { protocolId: "MQIsdp", protocolVersion: 3 });
    const heard: string[] = [];
    client.on("message", (_, payload, { qos }) => heard.push(`${payload} ${qos}`));
    await client.subscribeAsync("t", { qos: 2 });
    await client.publishAsync("t", url, { qos: 2 });
    await eventually(() => expect(heard).toEqual([`${url} 2`]));
    const { clients } = await jsonOf(await fetch(`http://${node.http}/clients`));
    expect(clients).toContainEqual(expect.objectContaining({ id: client.options.clientId, protocol: "3.1" }));
    await client.endAsync();
  }
});

it("mosquitto_pub and mosquitto_sub work with -V mqttv31", async ({ skip }) => {
  if (findProgram("mosquitto_sub") === null) skip("mosquitto's clients are not installed here");
  const { node, close } = await startTlsNode();
  onTestFinished(close);
  const shared = `-V mqttv31 -h 127.0.0.1 -p ${placeOf(node.mqtt).port} -t t -q 2`;
  const run = (program: string, more: string) => promisify(execFile)(program, `${shared} ${more}`.split(" "));
  await run("mosquitto_pub", "-r -m 21");
  expect((await run("mosquitto_sub", "-C 1 -v")).stdout).toBe("t 21\n");
});
