/** Tests that an invalid MQTT packet closes a WebSocket connection just as it closes a TCP one, and affects no other client. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import type { RawConnection } from "../../support/raw-http.ts";
import { clientFrame, Opcode } from "../../support/websocket-frames.ts";
import { closeAll } from "../../support/websocket-host.ts";
import {
  binary,
  closedInOrder,
  mqttIn,
  startWebSocketMqtt,
  type WebSocketMqtt,
} from "../../support/websocket-mqtt.ts";
import { bytes, connectPacket, publishPacket, RawClient } from "../mqtt/support/raw-client.ts";

let server: WebSocketMqtt;
let bystander: RawClient;
beforeAll(async () => {
  server = await startWebSocketMqtt();
  bystander = await RawClient.connected(server.mqtt.port, "bystander");
});
afterAll(async () => {
  bystander.drop();
  await closeAll();
  await server.close();
});

async function isRefused(raw: RawConnection, code: string): Promise<void> {
  await closedInOrder(raw);
  const { counts } = server.mqtt.metrics;
  expect([...counts].filter(([name]) => name.startsWith("refused"))).toEqual([[`refused ${code}`, 1]]);
  counts.clear();
  await bystander.expectNothing();
}

async function connected(): Promise<RawConnection> {
  const raw = await server.open();
  raw.send(binary(connectPacket("culprit")));
  await raw.until((text) => mqttIn(text).equals(bytes("20 02 00 00")));
  return raw;
}

const deep = Array.from({ length: limits.topicLevelsMax + 1 }, () => "a").join("/");

describe("over WebSocket, before CONNECT is accepted", () => {
  it.each<[string, string, string]>([
    ["a CONNECT of 256 MiB, refused by its header alone", "10 ff ff ff 7f", "packet_too_large"],
    ["five bytes of remaining length", "10 80 80 80 80 01", "malformed_packet"],
    ["PINGREQ before CONNECT", "c0 00", "protocol_violation"],
    ["a client id that is not UTF-8", "10 0e 00 04 'MQTT' 04 02 00 3c 00 02 c3 28", "malformed_packet"],
    ["a client id with NUL", "10 0e 00 04 'MQTT' 04 02 00 3c 00 02 'a' 00", "malformed_packet"],
    ["will QoS 3", "10 14 00 04 'MQTT' 04 1e 00 3c 00 02 'ab' 00 01 't' 00 01 'w'", "malformed_packet"],
  ])("the connection is closed for %s", async (_what, script, code) => {
    const raw = await server.open();
    raw.send(binary(bytes(script)));
    await isRefused(raw, code);
  });
});

describe("over WebSocket, from a connected client", () => {
  it.each<[string, string, string]>([
    ["a SUBSCRIBE of 256 MiB, refused by its header alone", "82 ff ff ff 7f", "packet_too_large"],
    ["CONNACK, which servers send", "20 02 00 00", "protocol_violation"],
    ["PINGREQ with reserved flags", "c1 00", "malformed_packet"],
    ["PUBLISH at QoS 3", "36 06 00 01 'a' 00 01 'b'", "malformed_packet"],
    ["PUBLISH with packet id 0", "32 06 00 01 'a' 00 00 'b'", "protocol_violation"],
    ["PUBLISH with an empty topic", "30 03 00 00 'b'", "malformed_packet"],
    ["PUBLISH to a topic with NUL", "30 05 00 02 'a' 00 'b'", "malformed_packet"],
    ["PUBLISH to a topic that is not UTF-8", "30 05 00 02 c3 28 'b'", "malformed_packet"],
    ["SUBSCRIBE with a filter with NUL", "82 07 00 01 00 02 'a' 00 00", "malformed_packet"],
  ])("the connection is closed for %s", async (_what, script, code) => {
    const raw = await connected();
    raw.send(binary(bytes(script)));
    await isRefused(raw, code);
  });

  it("a publish to a topic with too many levels does not close the connection", async () => {
    const raw = await connected();
    raw.clear();
    raw.send(binary(publishPacket(deep, "b", 1)));
    raw.send(binary(publishPacket("a", "b", 2)));
    await raw.until((text) => mqttIn(text).equals(bytes("40 02 00 01 40 02 00 02")));
    raw.send(binary(bytes("e0 00")));
    await closedInOrder(raw);
  });

  it("one-byte fragments are read as they arrive, so a message that never ends is not buffered", async () => {
    const raw = await connected();
    raw.clear();
    const fragments = [...publishPacket("a", "b".repeat(32_768), 1)].map((byte, index) =>
      clientFrame(index === 0 ? Opcode.Binary : Opcode.Continuation, Buffer.of(byte), { fin: false }),
    );
    raw.send(Buffer.concat(fragments));
    await raw.until((text) => mqttIn(text).equals(bytes("40 02 00 01")));
    await bystander.expectNothing();
  });
});
