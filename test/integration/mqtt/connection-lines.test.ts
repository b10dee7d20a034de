/** Tests what a node logs, at the default log level, when MQTT and SSE clients connect, disconnect or are refused. */
import { afterAll, expect, it } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { Admin } from "../clients/closed-node.ts";
import { type Line, mqttAt, placeOf, startTlsNode } from "../tls/support.ts";
import { bytes, connectPacket, packet, RawClient } from "./support/raw-client.ts";

const { node, lines, close } = await startTlsNode();
afterAll(close);
const { port } = placeOf(node.mqtt);
const admin = await Admin.close(`http://${node.http}`);
const { password } = await admin.addUser("ana", "#");
await admin.grant("@anonymous", "news");
const address = expect.stringMatching(/^127\.0\.0\.1:\d+$/);

async function expectLines(clientId: unknown, ...wanted: Line[]): Promise<void> {
  await eventually(() => expect(lines.filter((line) => line["clientId"] === clientId)).toMatchObject(wanted));
}

it("an MQTT client's connect and disconnect are each logged once", async () => {
  const client = await mqttAt(`ws://${node.http}/mqtt`, { clientId: "polite", username: "ana", password });
  await client.endAsync();
  const who = { edge: "mqtt", user: "ana", address };
  await expectLines(
    "polite",
    { msg: "client connected", ...who, protocol: "5.0", cleanStart: true, keepAliveSeconds: 60 },
    { msg: "client disconnected", ...who, code: "disconnected" },
  );
});

it.each<[string, (client: RawClient) => unknown, string, string]>([
  ["closed", (client) => client.leave(), "connection_lost", "without DISCONNECT"],
  ["reset", (client) => client.dropWhenSent(), "connection_lost", "ECONNRESET"],
  ["garbled", (client) => client.send("00 00"), "protocol_violation", "reserved"],
  ["kicked", () => admin.ask("DELETE", "/clients/kicked"), "kicked", "operator"],
])("a disconnect is logged once, with its reason: %s", async (id, end, code, detail) => {
  await end(await RawClient.connected(port, id));
  await expectLines(
    id,
    { msg: "client connected", protocol: "3.1.1" },
    { msg: "client disconnected", address, code, detail: expect.stringContaining(detail) },
  );
});

it.each([
  ["v6", "00 04 'MQTT' 06 02 00 3c 00 00 02 'v6'", "unsupported_protocol_version"],
  ["v2", "00 06 'MQIsdp' 02 02 00 3c 00 02 'v2'", "unsupported_protocol_version"],
  ["flag", "00 04 'MQTT' 04 03 00 3c 00 04 'flag'", "malformed_packet"],
  ["a\n", "00 04 'MQTT' 04 02 00 3c 00 02 'a' 0a", "identifier_rejected"],
  ["will", "00 04 'MQTT' 05 06 00 3c 02 17 00 00 04 'will' 00 00 01 '#' 00 00", "invalid_topic"],
  ["one", "00 04 'MQTT' 04 c2 00 3c 00 03 'one' 00 03 'ana' 00 01 'x'", "login_failed"],
  ["two", "00 04 'MQTT' 04 c2 00 3c 00 03 'two' 00 03 'ana' 00 01 'x'", "login_failed"],
])(
  "a refused CONNECT of the client %j is logged with its reason, once for repeated attempts",
  async (id, body, code) => {
    for (let attempt = 0; attempt < 3; attempt += 1) {
      const client = await RawClient.open(port);
      client.send(packet(0x10, bytes(body)));
      await client.leave();
    }
    await expectLines(id, { level: 40, address, code, detail: expect.any(String) });
  },
);

it("a health check or a port scanner is not logged", async () => {
  const before = lines.length;
  await (await RawClient.open(port)).leave();
  const scanner = await RawClient.open(port);
  scanner.send("c0 00");
  await scanner.expectClosed();
  const client = await RawClient.open(port);
  client.send(connectPacket("next"));
  await client.expect("20 02 00 00");
  expect(lines.slice(before)).toMatchObject([{ clientId: "next" }]);
});

it.each<[string, (stream: StreamClient, id: string) => unknown]>([
  ["disconnected", (stream) => stream.close()],
  ["kicked", (_, id) => admin.ask("DELETE", `/clients/${encodeURIComponent(id)}`)],
  ["topic_not_found", () => admin.ask("DELETE", "/topics/t")],
  ["not_authorized", () => admin.revoke("ana", "#")],
])("an SSE stream's connect and disconnect are logged, with the reason %s", async (code, end) => {
  await admin.ask("POST", "/topics/t/messages", {});
  const authorization = `Basic ${btoa(`ana:${password}`)}`;
  const stream = await StreamClient.open(`http://${node.http}/topics/t/stream`, { authorization });
  const id = lines.findLast(({ edge }) => edge === "sse")?.["clientId"];
  await end(stream, String(id));
  const who = { edge: "sse", user: "ana", address };
  await expectLines(id, { msg: "client connected", ...who }, { msg: "client disconnected", ...who, code });
  stream.close();
});

it("a stopping node logs shutting_down for each client", async () => {
  const other = await startTlsNode();
  await RawClient.connected(placeOf(other.node.mqtt).port, "c");
  const stream = await StreamClient.open(`http://${other.node.http}/stream?topic=t`);
  await other.close();
  stream.close();
  const left = other.lines.filter(({ msg }) => msg === "client disconnected");
  expect(left.map(({ edge, code }) => `${edge} ${code}`).sort()).toEqual([
    "mqtt shutting_down",
    "sse shutting_down",
  ]);
});
