/** Tests what other programs on the machine can get from an embedded broker, and where its stream key is kept. */
import { createServer } from "node:http";
import { Jangada } from "jangada";
import { type Broker, type BrokerOptions, startBroker } from "jangada/server";
import { sendStream } from "jangada/streams";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { listening } from "../../support/endpoints.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { leave, read, SECRET, seenUpTo } from "./fastify-app.ts";

const OLD_TOPIC = "jangada/fastify/secret";

const started = (options: BrokerOptions): Promise<Broker> =>
  autoClose(startBroker({ durability: "os", ...options }));

it("a broker that only its app uses refuses other programs, and says how to let them in", async () => {
  const warnings = vi.spyOn(process, "emitWarning").mockReturnValue();
  onTestFinished(() => warnings.mockRestore());
  const { client, url, mqttUrl } = await started({ dataDir: testDirectory("private") });
  await client.publish("users/ana", "private");
  const reads = ["/messages?topic=%23", "/stream?topic=%23", "/topics", "/metrics", "/overview"];
  const writes = ["/topics/users%2Fana/messages", "/access/users", "/backup", "/stream-key"];
  for (const path of [...reads, ...writes]) {
    const response = await fetch(url + path, { method: writes.includes(path) ? "POST" : "GET" });
    expect(response.status, path).toBe(401);
    expect(await response.text(), path).toContain("allowAnonymous: true");
  }
  await expect(connectMqttJs(mqttUrl)).rejects.toThrow(/Not authorized/);
  await expect(connectMqttJs(url.replace("http", "ws"))).rejects.toThrow(/Not authorized/);
  await expect.poll(() => warnings.mock.calls.join()).toContain("allowAnonymous: true");
  const { url: ticket } = await client.createTicket("users/ana");
  expect((await client.subscribe({ ticket }, { last: 1 }).next()).value?.text()).toBe("private");
});

it.each<BrokerOptions>([{ allowAnonymous: true }, { mqttPort: 0 }, { httpPort: 0 }, { peerPort: 0 }])(
  "a broker with %o lets local programs in",
  async (options) => {
    const { url, mqttUrl } = await started(options);
    await (await connectMqttJs(mqttUrl)).publishAsync("a", "1", { qos: 1 });
    expect((await fetch(`${url}/topics/a/messages`)).status).toBe(200);
  },
);

async function streamsOf(client: Jangada, secret?: string): Promise<string> {
  const choice = { topics: "t", user: "ana" };
  const server = createServer((request, response) =>
    sendStream(client, request, response, choice, { secret }),
  );
  return (await listening(server)).url;
}

/** Returns the topics of everything that `#` has matched so far. */
async function topicsUnderHash({ url }: Broker): Promise<string[]> {
  const pages = ["messages", "retained"].map(async (route) => {
    const response = await fetch(`${url}/${route}?topic=%23`);
    return ((await response.json()) as { messages: { topic: string }[] }).messages;
  });
  return [...new Set((await Promise.all(pages)).flat().map(({ topic }) => topic))];
}

describe("the key for stream ids", () => {
  it("is not readable through #", async () => {
    const broker = await started({ allowAnonymous: true });
    await read(await streamsOf(broker.client));
    expect(await topicsUnderHash(broker)).toEqual([]);
  });

  it("that an earlier release has stored in an ordinary topic moves with its ids intact", async () => {
    const options = { dataDir: testDirectory("key"), allowAnonymous: true };
    const old = await started(options);
    await old.client.update(OLD_TOPIC, () => SECRET);
    const id = leave(await read(await streamsOf(old.client, SECRET)));
    await old.client.publish("t", "missed");
    expect(await topicsUnderHash(old)).toEqual([OLD_TOPIC, "t"]);
    await old.close();
    for (let run = 0; run < 2; run += 1) {
      const broker = await started(options);
      expect(await seenUpTo(await read(await streamsOf(broker.client), id), "missed")).toEqual(["missed"]);
      expect(await topicsUnderHash(broker)).toEqual(["t"]);
      await broker.close();
    }
  });

  it("is the same for concurrent first requests at a member and an edge", async () => {
    const member = await started({ httpPort: 0 });
    const edge = await started({ httpPort: 0, edgeOf: member.url });
    const keyAt = async ({ url }: Broker) => (await fetch(`${url}/stream-key`, { method: "POST" })).text();
    const keys = await Promise.all([member, edge, member, edge].map(keyAt));
    expect([...new Set(keys)]).toEqual([expect.stringMatching(/^{"key":"[\w-]{43}"}$/)]);
  });

  it("needs the grants on its former topic, and no client can replace it", async () => {
    const { client, url } = await started({});
    await client.users.set("root", { password: SECRET, groups: ["@admins"] });
    await client.users.set("app", { password: SECRET });
    const statusOf = async (user: string, path: string): Promise<number> => {
      const headers = { authorization: `Basic ${btoa(`${user}:${SECRET}`)}` };
      return (await fetch(url + path, { method: "POST", headers })).status;
    };
    await client.grants.add("app", "read", "#");
    expect(await statusOf("app", "/stream-key")).toBe(403);
    await client.grants.add("app", "write", OLD_TOPIC);
    expect(await statusOf("app", "/stream-key")).toBe(200);
    await using app = new Jangada(url, { user: "app", password: SECRET });
    await expect(app.retained("$streams/key")).rejects.toMatchObject({ code: "not_authorized" });
    expect(await statusOf("root", "/topics/$streams%2Fkey/messages?retain=true")).toBe(400);
  });
});
