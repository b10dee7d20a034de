/** Tests how `jangada/fastify` starts, reaches, loses and closes its broker. */
import { once } from "node:events";
import { existsSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { type JangadaOptions, jangada, type StreamChoice, streamTopics } from "jangada/fastify";
import { type BrokerOptions, startBroker } from "jangada/server";
import { describe, expect, it, onTestFinished } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import { accepts, freePort, removeDirectory } from "../../../load/lib/support.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { until } from "../../support/until.ts";
import {
  type App,
  bareApp,
  leave,
  read,
  SECRET,
  SSE,
  seen,
  seenUpTo,
  serve,
  streamsAt,
} from "./fastify-app.ts";

const streaming = (choice: StreamChoice) => (app: App) =>
  app.get(
    "/",
    SSE,
    streamTopics(() => choice),
  );
const ONLY_RETRY = /^retry: \d+\n$/;

async function started(options: BrokerOptions = {}) {
  return autoClose(startBroker(options));
}

const startOf = (options: unknown, app = bareApp()) =>
  app.register(jangada, options as JangadaOptions).ready();

describe("an embedded broker", () => {
  it("needs no @fastify/sse, logs to the app, and closes after the app's own hooks", async () => {
    const app = bareApp();
    await app.register(jangada);
    app.addHook("onClose", async () => void (await app.jangada.publish("bye", "x")));
    app.post("/", () => app.jangada.publish("a", "b"));
    expect((await app.inject({ method: "POST", url: "/" })).json()).toMatchObject({ topic: "a", offset: 0 });
    expect(app.hasPlugin("jangada")).toBe(true);
    const { url, dataDir } = app.jangada.broker!;
    await app.close();
    expect(app.logged).toContainEqual(expect.objectContaining({ msg: "ready", url }));
    expect([existsSync(dataDir!), await accepts(Number(new URL(url).port))]).toEqual([false, false]);
    await expect(app.jangada.publish("a", "b")).rejects.toMatchObject({ code: "client_closed" });
  });

  it.each([
    [{ mqtPort: 1 }, /mqttPort/],
    [{ token: "t" }, /token: needs url/],
    [{ url: "http://127.0.0.1:1", dataDir: "d" }, /dataDir: with url no broker is started/],
    [{ url: "mqtt://127.0.0.1:1" }, /not a node address/],
    [{ secret: "short" }, /32 characters/],
  ])("with the options %j fails the app's start", async (options, message) => {
    await expect(startOf(options)).rejects.toThrow(message);
  });

  it("fails the app's start if its port is in use or the plugin is registered twice", async () => {
    const taken = createServer().listen(0, "127.0.0.1");
    onTestFinished(() => void taken.close());
    await once(taken, "listening");
    const { port } = taken.address() as AddressInfo;
    await expect(startOf({ mqttPort: port })).rejects.toMatchObject({ code: "port_taken" });
    const app = bareApp();
    app.register(jangada);
    await expect(startOf({}, app)).rejects.toThrow(/registered twice/);
  });

  it("stops starting when Fastify's pluginTimeout expires", async () => {
    const [port, app] = [await freePort(3), bareApp({ pluginTimeout: 3_000 })];
    const initialCluster = Object.fromEntries([0, 1, 2].map((n) => [n + 1, `127.0.0.1:${port + n}`]));
    await expect(startOf({ nodeId: 1, initialCluster, peerPort: port }, app)).rejects.toThrow(
      /did not start in time/,
    );
    await until(() => app.logged.some(({ msg }) => msg.includes("raise Fastify's pluginTimeout")));
    await expect.poll(() => accepts(port)).toBe(false);
  });

  it("that fails emits an error, and its streams close in a way that tells browsers to reconnect", async () => {
    const dataDir = testDirectory("fastify");
    const routes = streaming({ topics: "job", until: "end" });
    const { app, url, client } = await serve({ dataDir, logSegmentBytes: "17MiB" }, routes);
    const reader = await read(url);
    const failed = new Promise((resolve) => client.broker?.once("error", resolve));
    removeDirectory(dataDir);
    const fill = async (): Promise<never> => client.publish("fill", noise(500_000)).then(fill);
    fill().catch(() => undefined);
    expect(await failed).toMatchObject({ name: "BrokerError" });
    expect(app.logged).toContainEqual(expect.objectContaining({ level: 60 }));
    expect(seen(await reader.ended())).toEqual([]);
    expect(await (await fetch(url)).text()).toMatch(ONLY_RETRY);
  });

  it("lets the app close while a request is still in an authentication hook or the route's function", async () => {
    let waiting = 0;
    const { app, url } = await serve({}, (app) => {
      const closing = new Promise<void>((resolve) => app.addHook("preClose", async () => resolve()));
      const preHandler = async () => {
        waiting += 1;
        await closing;
      };
      app.get(
        "/login",
        { ...SSE, preHandler },
        streamTopics(() => "a"),
      );
      app.get(
        "/route",
        SSE,
        streamTopics(() => new Promise<never>(() => (waiting += 1))),
      );
    });
    const answers = ["login", "route"].map(async (path) => (await fetch(`${url}/${path}`)).text());
    await until(() => waiting === 2);
    await app.close();
    for (const answer of answers) expect(await answer).toMatch(ONLY_RETRY);
  });

  it("with autoCreate off responds 404 for a missing topic, and streams the topic once it is created", async () => {
    const { url, client } = await serve({ autoCreate: false }, streaming("made"));
    const statuses = await Promise.all([1, 2, 3].map(async () => (await fetch(url)).status));
    expect(statuses).toEqual([404, 404, 404]);
    await client.topics.create("made");
    await read(url);
  });

  it("sends a gap event when retention has removed messages", async () => {
    const { url, client } = await serve({ httpPort: 0 }, streaming("short"));
    const id = leave(await read(url));
    // Wait until the stream is closed, because a node keeps recent messages in memory while their filter has a reader.
    await expect.poll(() => streamsAt(client.broker!.url)).toEqual([]);
    await client.retention.set("short", { last: 1 });
    for (const payload of ["1", "2", "3"]) await client.publish("short", payload);
    await expect.poll(async () => (await client.history("short").next()).value?.text()).toBe("3");
    expect(await seenUpTo(await read(url, id), "3")).toEqual(['gap {"reason":"retention"}', "3"]);
  });

  it.each([undefined, SECRET])(
    "treats another cluster's event id as unknown (secret: %s)",
    async (secret) => {
      const [one, other] = [await serve({ secret }, streaming("a")), await serve({ secret }, streaming("a"))];
      await other.client.publish("a", "past");
      const reader = await read(other.url, leave(await read(one.url)));
      await other.client.publish("a", "new");
      expect(await seenUpTo(reader, "new")).toEqual(['gap {"reason":"unknown_id"}', "new"]);
    },
  );
});

describe("a remote broker", () => {
  it("that rejects the app's credentials makes the app respond with 502, so the end user is not blamed", async () => {
    const { url, client } = await started();
    const login = { url, user: "app", password: "the app's password" };
    await client.users.set("admin", { password: "the first user administers" });
    await client.users.set("app", { password: login.password });
    await client.grants.add("app", "read", "mine/#");
    await expect(startOf({ ...login, password: "wrong" })).rejects.toMatchObject({ code: "login_failed" });
    const answerOf = async (address: string) => (await fetch(address)).json();
    const unsigned = await serve(login, streaming("mine/#"));
    expect(await answerOf(unsigned.url)).toMatchObject({
      statusCode: 500,
      message: expect.stringMatching(/give the option secret/),
    });
    const foreign = await serve({ ...login, secret: SECRET }, streaming("theirs/#"));
    expect(await answerOf(foreign.url)).toMatchObject({ statusCode: 403, code: "not_authorized" });

    const mine = await serve({ ...login, secret: SECRET }, streaming("mine/#"));
    expect(mine.client.broker).toBeUndefined();
    const reader = await read(mine.url);
    await client.publish("mine/1", "x");
    await seenUpTo(reader, "x");
    await client.users.change("app", { blocked: true });
    expect(seen(await reader.ended())).toEqual(["x"]);
    expect(mine.app.logged).toContainEqual(
      expect.objectContaining({ msg: "a stream has failed, and was ended" }),
    );
    expect(await answerOf(mine.url)).toMatchObject({ statusCode: 502, code: "login_failed" });
  });

  it("may be down when the app starts, when a reader connects, or during a stream", async () => {
    const options = { dataDir: testDirectory("fastify"), httpPort: await freePort() };
    const { app, url } = await serve({ url: `http://127.0.0.1:${options.httpPort}` }, streaming("a"));
    expect((await (await StreamClient.open(url)).ended()).text).toMatch(ONLY_RETRY);
    const warnings = app.logged.filter(({ level }) => level >= 40).map(({ msg }) => msg);
    expect(warnings).toEqual([expect.stringMatching(/does not respond/), "streams wait for the broker"]);
    const first = await started(options);
    const reader = await read(url);
    await first.close();
    const unreachable = await started({ dataDir: options.dataDir });
    await unreachable.client.publish("a", "while away");
    await unreachable.close();
    await (await started(options)).client.publish("a", "back");
    expect(await seenUpTo(reader, "back")).toEqual(["while away", "back"]);
  });

  it("may be a cluster, in which case streams resume without loss when one node stops", async () => {
    const port = await freePort(3);
    const initialCluster = Object.fromEntries([0, 1, 2].map((n) => [n + 1, `127.0.0.1:${port + n}`]));
    const member = (n: number) =>
      serve({ nodeId: n + 1, initialCluster, peerPort: port + n }, streaming("a"), { pluginTimeout: 0 });
    const [one, two, three] = await Promise.all([member(0), member(1), member(2)]);
    const outside = await serve({ url: [one, two].map(({ client }) => client.broker!.url) }, streaming("a"));
    const [reader, staying] = [await read(one.url), await read(outside.url)];
    await three.client.publish("a", "1");
    await seenUpTo(reader, "1");
    await one.app.close();
    const id = leave(await reader.ended());
    await three.client.publish("a", "2");
    for (const { url } of [two, outside]) expect(await seenUpTo(await read(url, id), "2")).toEqual(["2"]);
    expect(await seenUpTo(staying, "2")).toEqual(["1", "2"]);
  });
});
