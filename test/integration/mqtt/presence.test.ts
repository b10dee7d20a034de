/** Tests presence through the user properties of CONNECT, and client events under $clients/, on a real node. */
import type { IClientOptions } from "mqtt";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { ask } from "../http/access/closed-host.ts";

let node: TestNode;
beforeEach(async () => {
  node = await startTestNode();
});
afterEach(() => node.close());

async function connect(userProperties: Record<string, string | string[]> = {}, more: IClientOptions = {}) {
  const properties = Object.keys(userProperties).length > 0 ? { userProperties } : {};
  return connectMqttJs(node.mqttPort, { properties, ...more });
}

/** Waits until a topic has `count` messages, and returns their parsed payloads. */
function history(topic: string, count: number) {
  return eventually(async () => {
    const { messages = [] } = (await ask(node.url, `GET /topic/messages?topic=${encodeURIComponent(topic)}`))
      .json;
    expect(messages).toHaveLength(count);
    return messages.map(({ payload }: { payload: string }) => (payload === "" ? "" : JSON.parse(payload)));
  });
}

const announce = (enabled: boolean) =>
  fetch(`${node.url}/presence/clients`, { method: "PUT", body: JSON.stringify({ enabled }) });

describe("jangada-presence", () => {
  it("two connections share one presence, which ends when the last of them closes", async () => {
    const asked = { "jangada-presence": "online/ann", "jangada-grace": "0" };
    const first = await connect({ ...asked, "jangada-info": 'at "home"', other: "x" });
    const second = await connect(asked);
    await first.endAsync();
    await second.publishAsync("after", "", { qos: 1 });
    const arrival = { user: "", since: expect.any(Number), info: 'at "home"' };
    expect(await history("online/ann", 1)).toEqual([arrival]);
    second.stream.destroy();
    expect(await history("online/ann", 2)).toEqual([arrival, ""]);
    expect((await ask(node.url, "GET /topic/retained?topic=online/ann")).status).toBe(404);
  });

  it.each<[Record<string, string | string[]>, number]>([
    [{ "jangada-presence": "online/+" }, 0x90],
    [{ "jangada-presence": "$clients/x" }, 0x90],
    [{ "jangada-presence": ["a", "b"] }, 0x83],
    [{ "jangada-presence": "a", "jangada-grace": "soon" }, 0x83],
    [{ "jangada-presence": "a", "jangada-info": "x".repeat(1_025) }, 0x83],
    [{ "jangada-grace": "5" }, 0x83],
  ])("a CONNECT with invalid presence properties is refused (case %#)", async (properties, code) => {
    await expect(connect(properties)).rejects.toMatchObject({ code });
  });
});

describe("client events under $clients/", () => {
  it("once enabled, report the connected clients, then every connect and disconnect with its reason", async () => {
    const clientId = "hall/lamp#1";
    const topic = "$clients/hall%2Flamp%231";
    await connect({}, { clientId });
    expect((await ask(node.url, "GET /presence/clients")).json).toEqual({ enabled: false });
    expect(await (await announce(true)).json()).toEqual({ enabled: true });
    await (await connect({}, { clientId })).endAsync();
    await history(topic, 4);
    await connect({}, { clientId, protocolVersion: 4 });
    await ask(node.url, `DELETE /session?id=${encodeURIComponent(clientId)}`);
    const events = await history(topic, 6);
    expect(events.map(({ reason }: { reason: string }) => reason)).toEqual([
      null,
      "taken_over",
      null,
      "disconnected",
      null,
      "kicked",
    ]);
    expect(events[1]).toEqual({
      clientId,
      connected: false,
      user: "",
      node: "1",
      time: expect.any(Number),
      reason: "taken_over",
    });
  });

  it("are not matched by #, cannot be published by clients, and are cleared when disabled", async () => {
    await announce(true);
    const client = await connect({}, { clientId: "watcher" });
    const topics: string[] = [];
    client.on("message", (topic) => topics.push(topic));
    await client.subscribeAsync("#");
    await client.subscribeAsync("$clients/+");
    await client.publishAsync("last", "x", { qos: 1 });
    await eventually(() => expect(topics).toEqual(["$clients/watcher", "last"]));
    await expect(client.publishAsync("$clients/watcher", "x", { qos: 1 })).rejects.toMatchObject({
      code: 0x90,
    });
    await announce(false);
    expect((await ask(node.url, "GET /topic/retained?topic=$clients/watcher")).json.code).toBe(
      "retained_not_found",
    );
  });

  it("do not block a client from connecting when the topic limit leaves no room for its event topic", async () => {
    await node.close();
    node = await startTestNode({ topicsMax: 1 });
    await announce(true);
    for (const clientId of ["first", "second"]) await connect({}, { clientId });
    const { topics } = (await ask(node.url, "GET /topics")).json;
    expect(topics.map(({ name }: { name: string }) => name)).toEqual(["$clients/first"]);
  });
});
