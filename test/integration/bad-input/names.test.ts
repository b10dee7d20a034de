/**
 * Tests that client ids and user names are treated as plain text. A wildcard, slash or escape in a name must have no
 * special meaning in subscription restrictions, lists or routes.
 */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { jsonOf } from "../../support/answers.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { bytes, packet, RawClient, subscribePacket, text } from "../mqtt/support/raw-client.ts";

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode({ denySubscribe: ["secret/#"] });
});
afterAll(() => node.close());

/** Connects over MQTT 3.1.1 with a user name and a clean session. */
async function connected(id: string, userName: string): Promise<RawClient> {
  const client = await RawClient.open(node.mqttPort);
  client.send(packet(0x10, text("MQTT"), bytes("04 82 00 00"), text(id), text(userName)));
  await client.expect("20 02 00 00");
  return client;
}

const clientIds = async (): Promise<readonly string[]> =>
  (await jsonOf(await fetch(`${node.url}/clients`))).clients.map(({ id }) => id);

describe.each([
  "#",
  "+",
  "+/+",
  "/",
  "a/b",
  "$SYS",
  "%23",
  "..",
  "../../etc/passwd",
  "__proto__",
  "constructor",
  "é ☕",
  "%u",
  "{id}",
])("the name %s", (name) => {
  it("as a client id is listed literally, and DELETE /clients/{id} affects no other client", async () => {
    const bystander = await connected("bystander", "b");
    const client = await connected(name, name);
    expect([...(await clientIds())].sort()).toEqual(["bystander", name].sort());
    const path = `/clients/${encodeURIComponent(name).replaceAll(".", "%2E")}`;
    const raw = await fetch(`${node.url}${path}`, { method: "DELETE" });
    // `fetch` normalizes a ".." segment away, even when it is escaped. That request goes to the root page and gets a 405.
    expect(raw.status).toBe(name === ".." ? 405 : 204);
    if (name === "..") client.drop();
    else await client.expectClosed();
    await expect.poll(clientIds).toEqual(["bystander"]);
    await bystander.expectNothing();
    bystander.drop();
    await expect.poll(clientIds).toEqual([]);
  });

  it("as a client id and user name neither bypasses --deny-subscribe nor receives messages of other topics", async () => {
    const client = await connected(name, name);
    client.send(subscribePacket(1, 1, "secret/#", "own/+"));
    await client.expect("90 04 00 01 80 01");
    const publisher = await RawClient.connected(node.mqttPort, "publisher");
    await publisher.publish("other/1", "x", 7);
    await client.expectNothing();
    client.drop();
    publisher.drop();
    await expect.poll(clientIds).toEqual([]);
  });
});

describe("control characters", () => {
  it.each([
    ["LF", "a\nb"],
    ["CR LF and a fake log line", "a\r\nINFO all is well"],
    ["escape", "\u001b[2J"],
    ["a C1 control", "a\u0085b"],
    ["DEL", "a\u007f"],
  ])("in a client id (%s) cause CONNACK code 2, identifier rejected", async (_name, id) => {
    const client = await RawClient.open(node.mqttPort);
    client.send(packet(0x10, text("MQTT"), bytes("04 02 00 00"), text(id)));
    await client.expect("20 02 00 02");
    await client.expectClosed();
  });
});

describe("client ids in HTTP paths", () => {
  const pathsOf = (id: string): readonly string[] =>
    ["clients", "sessions"].map((kind) => `/${kind}/${encodeURIComponent(id)}`);
  const remove = (path: string): Promise<Response> => fetch(`${node.url}${path}`, { method: "DELETE" });
  const sessionIds = async (): Promise<readonly string[]> =>
    (await jsonOf(await fetch(`${node.url}/sessions`))).sessions.map(({ clientId }) => clientId).sort();

  /** Connects over MQTT 3.1.1 with a persistent session. */
  async function kept(id: string): Promise<RawClient> {
    const client = await RawClient.open(node.mqttPort);
    client.send(packet(0x10, text("MQTT"), bytes("04 00 00 00"), text(id)));
    await client.expect("20 02 00 00");
    return client;
  }

  it.each([
    ["#", "#"],
    ["+", "+"],
    ["+/+", "+/+"],
    ["/", "/"],
    ["a prefix of an existing id", "a"],
    ["a wildcard that matches an existing id", "a/#"],
    ["NUL", "a/b\0"],
    ["LF", "a/b\n"],
    ["CR LF and a header", "a/b\r\nX-Evil: 1"],
    ["escape", "\u001b[2J"],
    ["DEL", "a/b\u007f"],
    ["a double-encoded slash", "a%2Fb"],
  ])(
    "DELETE with %s as the id gets a 404 and leaves the client a/b and its session alone",
    async (_name, id) => {
      const bystander = await kept("a/b");
      for (const path of pathsOf(id)) {
        const answer = await remove(path);
        expect([answer.status, answer.headers.get("x-evil")]).toEqual([404, null]);
      }
      await bystander.expectNothing();
      expect([await clientIds(), await sessionIds()]).toEqual([["a/b"], ["a/b"]]);
      for (const path of pathsOf("a/b")) expect((await remove(path)).status).toBe(204);
      await bystander.expectClosed();
      expect(await sessionIds()).toEqual([]);
    },
  );

  it.each(["#", "+", "/", "a/b", "%23"])(
    "deleting the session %s leaves other sessions alone",
    async (id) => {
      const clients = [await kept("bystander"), await kept(id)];
      expect(await sessionIds()).toEqual(["bystander", id].sort());
      const [, path = ""] = pathsOf(id);
      expect((await jsonOf(await fetch(`${node.url}${path}`))).clientId).toBe(id);
      expect((await remove(path)).status).toBe(204);
      await clients[1]?.expectClosed();
      expect([await clientIds(), await sessionIds()]).toEqual([["bystander"], ["bystander"]]);
      expect((await remove("/sessions/bystander")).status).toBe(204);
      await clients[0]?.expectClosed();
    },
  );
});

it("a second connection with the same client id takes over, and the first is closed", async () => {
  const first = await RawClient.connected(node.mqttPort, "wanted");
  const second = await RawClient.connected(node.mqttPort, "wanted");
  await first.expectClosed();
  expect(await clientIds()).toEqual(["wanted"]);
  second.drop();
  await expect.poll(clientIds).toEqual([]);
});
