/** Tests that unknown authentication methods and misplaced AUTH packets (MQTT 5.0, 4.12) are refused. */
import { afterEach, beforeEach, expect, it } from "vitest";
import { bytes, RawClient } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import { connack, connected, connectPacket } from "./support/v5.ts";

let server: TestServer;
beforeEach(async () => {
  server = await startMqtt();
});
afterEach(() => server.close());

const METHOD = "15 00 03 'abc'";
const AUTH = `f0 08 18 06 ${METHOD}`;

it.each([
  ["a method", METHOD, ""],
  ["a method and data", `${METHOD} 16 00 01 ff`, ""],
  ["a method, followed by AUTH,", METHOD, AUTH],
])("CONNECT with %s gets 0x8C (MQTT-4.12.0-1)", async (_what, properties, behind) => {
  const client = await RawClient.open(server.port);
  client.send(Buffer.concat([connectPacket("a", { properties }), bytes(behind)]));
  await client.expect("20 03 00 8c 00");
  await client.expectClosed();
  expect(server.metrics.of("refused bad_authentication_method")).toBe(1);
  expect(server.mqttServer.clients()).toEqual([]);
});

it.each([
  ["continues an authentication", AUTH, "82"],
  ["starts a re-authentication with data", `f0 0c 19 0a ${METHOD} 16 00 01 ff`, "82"],
  ["has no body, which means success (3.15.2.1)", "f0 00", "82"],
  ["has a reason code that only servers send (MQTT-3.15.2-1)", `f0 08 00 06 ${METHOD}`, "82"],
  ["has no method (3.15.2.2.2)", "f0 02 18 00", "82"],
  ["has no properties", "f0 01 18", "81"],
  ["has trailing bytes", `f0 09 18 06 ${METHOD} 00`, "81"],
])("AUTH that %s ends the connection (MQTT-4.12.0-7)", async (_what, packet, reason) => {
  const client = await connected(server.port, "a");
  client.send(packet);
  await client.expect(`e0 01 ${reason}`);
  await client.expectClosed();
});

it("AUTH sent right after a CONNECT without an authentication method is refused, after the CONNACK", async () => {
  const client = await RawClient.open(server.port);
  client.send(Buffer.concat([connectPacket("a"), bytes(AUTH)]));
  await client.expect(connack(0));
  await client.expect("e0 01 82");
  await client.expectClosed();
});
