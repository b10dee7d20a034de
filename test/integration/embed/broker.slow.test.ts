/** Tests `startBroker` in the test's own process: its options, its client, and clusters of embedded brokers. */
import { once } from "node:events";
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { Jangada } from "jangada";
import { type Broker, type BrokerOptions, startBroker } from "jangada/server";
import { describe, expect, it, onTestFinished } from "vitest";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { middle, server } from "../tls/certificates.ts";
import { mqttAt, placeOf } from "../tls/support.ts";

async function started(options?: BrokerOptions): Promise<Broker> {
  return autoClose(startBroker(options));
}

async function textsOf({ client }: Broker, topic: string): Promise<string[]> {
  const texts: string[] = [];
  for await (const message of client.history(topic)) texts.push(message.text());
  return texts;
}

async function takenPort(): Promise<number> {
  const taker = createServer().listen(0, "127.0.0.1");
  onTestFinished(() => void taker.close());
  await once(taker, "listening");
  return (taker.address() as { port: number }).port;
}

it("an embedded broker serves MQTT 5 and HTTP on free loopback ports, and removes its temporary folder on close", async () => {
  const broker = await started({ allowAnonymous: true });
  expect([broker.url, broker.mqttUrl].join()).toMatch(
    /^http:\/\/127\.0\.0\.1:\d+,mqtt:\/\/127\.0\.0\.1:\d+$/,
  );
  const messages = await broker.client.subscribe("room/#");
  await (await mqttAt(broker.mqttUrl)).publishAsync("room/1", "hello", { qos: 1 });
  const texts: string[] = [];
  let closes = 0;
  broker.on("close", () => closes++);
  for await (const message of messages) {
    texts.push(message.text());
    expect(readdirSync(broker.dataDir!)).not.toEqual([]);
    await Promise.all([broker.close(), broker.close()]);
  }
  await broker[Symbol.asyncDispose]();
  expect([texts, closes, existsSync(broker.dataDir!)]).toEqual([["hello"], 1, false]);
  await expect(broker.role()).rejects.toMatchObject({ code: "closed" });
  await expect(broker.client.publish("room/1", "late")).rejects.toMatchObject({ code: "client_closed" });
});

it("a dataDir keeps messages and users across a restart, and only one broker at a time can use it", async () => {
  const dataDir = join(testDirectory("embed"), "with space", "data");
  const first = await started({ dataDir });
  await first.client.publish("a", "kept");
  await first.client.users.create("ana");
  await expect(startBroker({ dataDir })).rejects.toMatchObject({ code: "directory_locked" });
  // The failed start must not have released the first broker's lock, or removed its files.
  await expect(startBroker({ dataDir })).rejects.toMatchObject({ code: "directory_locked" });
  await first.client.publish("a", "too");
  await first.close();
  const second = await started({ dataDir: pathToFileURL(dataDir) });
  expect([second.dataDir, await textsOf(second, "a")]).toEqual([dataDir, ["kept", "too"]]);
  expect((await fetch(`${second.url}/topics/a/messages`)).status).toBe(401);
});

it("a subscription with a ticket resumes when the broker restarts on another port", async () => {
  const dataDir = testDirectory("embed");
  let broker = await started({ dataDir });
  await using page = new Jangada();
  // The ticket function fails while the broker is down, as a back end would.
  const ticket = () => broker.client.createTicket("a").catch(() => Promise.reject(new Error("away")));
  const messages = await page.subscribe({ ticket });
  await broker.close();
  broker = await started({ dataDir });
  await broker.client.publish("a", "meanwhile");
  expect((await messages.next()).value?.text()).toBe("meanwhile");
});

it("a broker serves TLS with worker processes", async () => {
  const tlsCert = join(testDirectory("embed"), "server.pem");
  writeFileSync(tlsCert, server.cert + middle.cert + server.key);
  const broker = await started({ tlsCert, workers: 2, mqttsPort: 0 });
  await (await mqttAt(broker.mqttsUrl!)).publishAsync("a", "secret", { qos: 1 });
  await eventually(async () => expect(await textsOf(broker, "a")).toEqual(["secret"]));
  expect(broker.httpsUrl).toMatch(/^https:/);
});

describe("startBroker", () => {
  it.each<[unknown, string]>([
    [1883, "takes an object of options"],
    [{ port: 1883 }, "give mqttPort or httpPort"],
    [{ mqtPort: 0 }, "did you mean mqttPort?"],
    [{ mqttPort: 70_000 }, "option mqttPort: must be a whole number from 0 to 65535"],
    [{ join: "http://127.0.0.1:1" }, "option join: needs nodeId"],
    [{ memory: 512 }, 'option memory: must be a size such as "512MiB"'],
    [{ logger: true }, "option logger: must have the methods"],
    [{ authenticate: "yes" }, "option authenticate: must be a function"],
    [{ authorizePublish: () => true }, "option authorizePublish"],
    [{ tlsKey: server.key }, "option tlsKey: must be the path of a file, not its content"],
    [{ tlsCert: "no-such.pem" }, "there is no such file"],
  ])("rejects an invalid option and names it (%#)", async (options, words) => {
    await expect(startBroker(options as BrokerOptions)).rejects.toMatchObject({
      name: "BrokerError",
      code: "invalid_option",
      message: expect.stringContaining(words),
    });
  });

  it.each(["mqttPort", "httpPort"])(
    "names the option %s if its port is taken, and frees the dataDir",
    async (name) => {
      const dataDir = testDirectory("embed");
      await expect(startBroker({ dataDir, [name]: await takenPort() })).rejects.toMatchObject({
        code: "port_taken",
        message: expect.stringContaining(name),
      });
      await started({ dataDir });
    },
  );

  it("rejects with directory_unusable if the dataDir cannot be created", async () => {
    await expect(startBroker({ dataDir: "/proc/no/such" })).rejects.toMatchObject({
      code: "directory_unusable",
    });
  });

  it("can be aborted while it waits for other nodes", async () => {
    const silent = `http://127.0.0.1:${await takenPort()}`;
    for (const options of [{ edgeOf: silent }, { join: silent, nodeId: 2, peerPort: 0 }])
      await expect(startBroker({ ...options, signal: AbortSignal.timeout(1_500) })).rejects.toMatchObject({
        name: "TimeoutError",
      });
  });
});

it("a console-style logger gets the message first, and a pino-style logger gets the fields first", async () => {
  const calls: unknown[][] = [];
  const note = (...values: unknown[]): number => calls.push(values);
  const logger = { debug: note, info: note, warn: note, error: note };
  const { url } = await started({ logger });
  expect(calls).toContainEqual(["ready", expect.objectContaining({ url })]);
  calls.length = 0;
  await started({ logger: { ...logger, fatal: note }, logLevel: "warn", durability: "os" });
  expect(calls).toContainEqual([{ durability: "os" }, expect.stringMatching(/^with durability os/)]);
  expect(calls.flat()).not.toContain("ready");
});

it("an embedded broker calls `authenticate` for each login, and refuses the client if that function throws", async () => {
  const asked: string[] = [];
  const broker = await started({
    async authenticate({ user, password }) {
      asked.push(user);
      if (user === "broken") throw new Error("the database is down");
      return password === "right" ? { user, grants: [{ right: "write", filter: "of/%u" }] } : null;
    },
  });
  const device = await mqttAt(broker.mqttUrl, { username: "ana", password: "right" });
  for (const text of ["1", "2"]) await device.publishAsync("of/ana", text, { qos: 1 });
  await expect(device.publishAsync("of/bob", "3", { qos: 1 })).rejects.toThrow("Not authorized");
  expect([asked, await textsOf(broker, "of/ana")]).toEqual([["ana"], ["1", "2"]]);
  await expect(mqttAt(broker.mqttUrl, { username: "ana", password: "wrong" })).rejects.toThrow(
    "Bad User Name",
  );
  await expect(mqttAt(broker.mqttUrl, { username: "broken", password: "right" })).rejects.toThrow(
    /unavailable|busy/,
  );
  await expect(mqttAt(broker.mqttUrl)).rejects.toThrow();
  await using page = new Jangada(broker.url, { user: "bob", password: "right" });
  await page.publish("of/bob", "over HTTP");
});

it("an embedded broker at its memory limit refuses new data and keeps serving reads", async () => {
  const broker = await started({ memory: "128MiB" });
  const payload = "x".repeat(100);
  const fill = async (): Promise<void> => {
    for (let round = 0; round < 10_000; round += 1) {
      const publish = Array.from({ length: 100 }, (_, at) => ({
        topic: `${payload}/${round}/${at}`,
        payload,
        retain: true,
      }));
      await broker.client.transaction({ publish }, { timeoutMs: 5_000 });
    }
  };
  await expect(fill()).rejects.toMatchObject({ code: "memory_full" });
  expect((await broker.client.retained(`${payload}/0/0`))?.text()).toBe(payload);
});

it("three brokers form a cluster that keeps serving, also through an edge, when its leader closes", async () => {
  const first = await started({ peerPort: 0 });
  const others = await Promise.all([2, 3].map((nodeId) => started({ nodeId, join: first.url, peerPort: 0 })));
  const edge = await started({ edgeOf: others.map(({ url }) => url) });
  const roles = await Promise.all([first, ...others, edge].map(({ role }) => role()));
  expect([roles, edge.dataDir, placeOf(first.peer!).port > 0]).toEqual([
    ["leader", "voter", "voter", "edge"],
    null,
    true,
  ]);
  const messages = await edge.client.subscribe("a");
  await first.client.publish("a", "before");
  await first.close();
  await others[0]!.client.publish("a", "after");
  const texts: string[] = [];
  for await (const message of messages) if (texts.push(message.text()) === 2) break;
  expect(texts).toEqual(["before", "after"]);
  expect((await Promise.all(others.map(({ role }) => role()))).sort()).toEqual(["leader", "voter"]);
});
