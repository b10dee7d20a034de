/**
 * Tests packets that no MQTT 5.0 client may send. The server must give the reason in a DISCONNECT and close the
 * connection, without affecting other clients. This file tries each kind of refusal on a running server; the unit tests
 * of the decoders have more cases.
 */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { until } from "../../support/until.ts";
import type { RawClient } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import { connected, publish, publishPacket, subscribe } from "./support/v5.ts";

let server: TestServer;
let bystander: RawClient;
beforeAll(async () => {
  server = await startMqtt();
});
afterAll(() => server.close());
beforeEach(async () => {
  bystander = await connected(server.port, "bystander");
  await subscribe(bystander, "bystander/+", 0);
  server.metrics.counts.clear();
});
afterEach(async () => {
  bystander.drop();
  await until(() => server.mqttServer.clients().length === 0);
});

type Row = readonly [what: string, script: string | Buffer, reason: string, code: string];

const rows: readonly Row[] = [
  ["type 0 (2.1.2)", "00 00", "82", "protocol_violation"],
  ["type 0, refused by its first byte alone (2.1.2)", "0a", "82", "protocol_violation"],
  ["CONNACK, which only servers send (2.1.2)", "20 03 00 00 00", "82", "protocol_violation"],
  ["PINGREQ with reserved flags (MQTT-2.1.3-1)", "c1 00", "81", "malformed_packet"],
  ["PINGREQ with a body (3.12)", "c0 01 00", "81", "malformed_packet"],
  ["PUBREL with flags 0 (MQTT-3.6.1-1)", "60 02 00 01", "81", "malformed_packet"],
  [
    "AUTH after a CONNECT without an authentication method (MQTT-4.12.0-7)",
    "f0 06 19 04 15 00 01 'm'",
    "82",
    "protocol_violation",
  ],
  ["PUBLISH at QoS 3 (MQTT-3.3.1-4)", "36 07 00 01 'a' 00 01 00 'b'", "81", "malformed_packet"],
  ["PUBLISH at QoS 0 with DUP (MQTT-3.3.1-2)", "38 05 00 01 'a' 00 'b'", "81", "malformed_packet"],
  ["PUBLISH with packet id 0 (MQTT-2.2.1-3)", "32 07 00 01 'a' 00 00 00 'b'", "82", "protocol_violation"],
  ["PUBLISH with neither topic nor alias (3.3.2.3.4)", "30 04 00 00 00 'b'", "82", "protocol_violation"],
  ["PUBLISH to a wildcard (MQTT-3.3.2-2)", "30 05 00 01 '#' 00 'b'", "81", "malformed_packet"],
  ["PUBLISH to a topic with NUL (MQTT-1.5.4-2)", "30 06 00 02 'a' 00 00 'b'", "81", "malformed_packet"],
  [
    "PUBLISH to a topic with a control character (1.5.4)",
    "30 06 00 02 'a' 07 00 'b'",
    "81",
    "malformed_packet",
  ],
  [
    "PUBLISH to a topic that is not UTF-8 (MQTT-1.5.4-1)",
    "30 06 00 02 c3 28 00 'b'",
    "81",
    "malformed_packet",
  ],
  [
    "PUBLISH with a property of another packet type (2.2.2.2)",
    publishPacket("a", "b", { properties: "11 00 00 00 01" }),
    "81",
    "malformed_packet",
  ],
  [
    "PUBLISH with an unknown property (2.2.2.2)",
    publishPacket("a", "b", { properties: "04 01" }),
    "81",
    "malformed_packet",
  ],
  [
    "PUBLISH with payload format 2 (3.3.2.3.2)",
    publishPacket("a", "b", { properties: "01 02" }),
    "82",
    "protocol_violation",
  ],
  [
    "PUBLISH with a response topic that is a filter (MQTT-3.3.2-14)",
    publishPacket("a", "b", { properties: "08 00 01 '#'" }),
    "82",
    "protocol_violation",
  ],
  [
    "PUBLISH with topic alias 0 (MQTT-3.3.2-8)",
    publishPacket("a", "b", { properties: "23 00 00" }),
    "94",
    "topic_alias_invalid",
  ],
  [
    "PUBLISH with a topic alias above the maximum (MQTT-3.2.2-17)",
    publishPacket("a", "b", { properties: "23 00 41" }),
    "94",
    "topic_alias_invalid",
  ],
  [
    "PUBLISH with an undefined topic alias (3.3.2.3.4)",
    publishPacket("", "b", { properties: "23 00 01" }),
    "82",
    "protocol_violation",
  ],
  ["a huge SUBSCRIBE, refused by its header alone", "82 ff ff ff 7f", "97", "packet_too_large"],
  ["PUBACK with packet id 0 (MQTT-2.2.1-3)", "40 02 00 00", "82", "protocol_violation"],
  ["PUBACK that is too short", "40 01 00", "81", "malformed_packet"],
  ["PUBACK with an invalid reason code (MQTT-3.4.2-1)", "40 03 00 01 92", "82", "protocol_violation"],
  ["PUBCOMP with an invalid reason code (MQTT-3.7.2-1)", "70 03 00 01 80", "82", "protocol_violation"],
  [
    "PUBREC with a reason string twice (3.5.2.2.2)",
    "50 0c 00 01 00 08 1f 00 01 'a' 1f 00 01 'a'",
    "82",
    "protocol_violation",
  ],
  [
    "SUBSCRIBE with subscription identifier 0 (3.8.2.1.2)",
    "82 09 00 01 02 0b 00 00 01 'a' 00",
    "82",
    "protocol_violation",
  ],
  [
    "SUBSCRIBE to a shared subscription with No Local (MQTT-3.8.3-4)",
    "82 10 00 01 00 00 0a '$share/g/a' 04",
    "82",
    "protocol_violation",
  ],
  [
    "SUBSCRIBE with a malformed filter (MQTT-4.7.1-1)",
    "82 08 00 01 00 00 02 'a#' 00",
    "81",
    "malformed_packet",
  ],
  ["UNSUBSCRIBE without a filter (MQTT-3.10.3-2)", "a2 03 00 01 00", "81", "malformed_packet"],
  ["a remaining length in more bytes than it needs (MQTT-1.5.5-1)", "c0 80 00", "81", "malformed_packet"],
];

describe("an invalid packet gets a DISCONNECT with the reason, and the connection closes", () => {
  it.each(rows)("%s", async (_what, script, reason, code) => {
    const client = await connected(server.port, "culprit");
    client.send(script);
    await client.expect(`e0 01 ${reason}`);
    await client.expectClosed();
    expect([...server.metrics.counts].filter(([name]) => name.startsWith("refused"))).toEqual([
      [`refused ${code}`, 1],
    ]);
    const honest = await connected(server.port, "honest");
    await publish(honest, "bystander/1", "ok");
    await bystander.expect(publishPacket("bystander/1", "ok"));
    honest.drop();
  });
});

it("a remaining length of five bytes closes the connection without a DISCONNECT (1.5.5)", async () => {
  const client = await connected(server.port, "culprit");
  client.send("30 80 80 80 80 01");
  await client.expectClosed();
});
