/** Tests that subscribers, online or offline, get a topic's messages when it is created again after expiring. */
import { afterEach, beforeEach, expect, it } from "vitest";
import { RawClient } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import { connack, connected, connectPacket, KEPT, publish, publishPacket, subscribe } from "./support/v5.ts";

let server: TestServer;
let publisher: RawClient;

beforeEach(async () => {
  server = await startMqtt();
  publisher = await connected(server.port, "publisher");
});

afterEach(() => server.close());

/** Removes the topic, as the leader does once it has no messages left. */
async function end(name: string): Promise<void> {
  const topic = server.broker.topics.get(name)!;
  await server.broker.perform({ kind: "end-topics", topics: [topic] });
  expect(server.broker.topics.get(name)).toBeUndefined();
}

it("clean and persistent sessions get the messages of a topic that expired and was created again", async () => {
  const clients = [await connected(server.port, "kept", KEPT), await connected(server.port, "passing")];
  for (const client of clients) await subscribe(client, "reply/1", 1);
  await publish(publisher, "reply/1", "before");
  for (const client of clients) await client.expect(publishPacket("reply/1", "before", { id: 1 }));
  for (const client of clients) client.send("40 02 00 01");
  await end("reply/1");
  await publish(publisher, "reply/1", "after");
  for (const client of clients) await client.expect(publishPacket("reply/1", "after", { id: 2 }));
});

it("an offline session gets its messages although a topic expired meanwhile", async () => {
  const before = await connected(server.port, "kept", KEPT);
  await subscribe(before, "reply/1", 1);
  before.send("e0 00");
  await before.expectClosed();
  await publish(publisher, "other", "x");
  await end("other");
  await publish(publisher, "reply/1", "meanwhile");
  const after = await RawClient.open(server.port);
  after.send(connectPacket("kept", KEPT));
  await after.expect(connack(1));
  await after.expect(publishPacket("reply/1", "meanwhile", { id: 2 }));
});
