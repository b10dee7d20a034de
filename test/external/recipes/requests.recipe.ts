/** Requests through each proxy: topics as they were written, large batches, silent clients, and publishes where only one of three nodes is ready. */

import { once } from "node:events";
import { createServer } from "node:http";
import { request } from "node:https";
import { type AddressInfo, connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import mqtt, { type MqttClient } from "mqtt";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { Child } from "../../../load/lib/children.js";
import { type Server, spawnServer, startServer } from "../../../load/lib/server.js";
import { accepts, freePort, waitUntil } from "../../../load/lib/support.js";
import { postMessage } from "../../support/http-calls.js";
import { certify } from "./certificate.js";
import { Front } from "./front.js";
import { NGINX_FOR_MQTT, PROXIES, PROXY_NAMES, type ProxyName } from "./proxies.js";
import { forTheWorld } from "./recipe-text.js";
import { Stage } from "./stage.js";

const PATIENCE_MS = 30_000;
const MIB = 1024 * 1024;

const stage = new Stage();
const echo = createServer(({ headers }, response) => response.end(JSON.stringify(headers)));
let ready: Server;
/** A founder of a cluster whose other nodes never come: it answers 503, and takes no MQTT. */
let waiting: Child;
let nginxForMqtt: Front | Error;

async function startWaiting(http: number): Promise<void> {
  const peers = [await freePort(), await freePort(), await freePort()];
  const founders = peers.map((port, index) => `${index + 1}=127.0.0.1:${port}`).join(",");
  const flags = ["--initial-cluster", founders, "--peer-host", "127.0.0.1", "--peer-port", `${peers[0]}`];
  waiting = await spawnServer({ dataDir: join(stage.directory, "waiting"), httpPort: http, flags });
  expect(await waitUntil(() => accepts(http), PATIENCE_MS)).toBe(true);
}

/** Recipes in which only MQTT may be silent for more than four seconds. Two of them have no limit to shorten. */
function hurried(recipe: string, name: ProxyName): string {
  const shorter = recipe.replace(/(?<=proxy_read_timeout |timeout (client|server) |timeout=)90/g, "4");
  return name === "apache" ? `Timeout 4\n${shorter}` : shorter;
}

beforeAll(async () => {
  ready = await startServer({ dataDir: join(stage.directory, "ready") });
  const [here, http] = [{ http: ready.http.port, mqtt: ready.mqtt.port }, await freePort()];
  await startWaiting(http);
  const away = { http: await freePort(), mqtt: await freePort() };
  const three = [away, { http, mqtt: await freePort() }, here];
  await stage.build("three", three);
  await stage.build("one", [here]);
  await stage.build("hurried", [here], hurried);
  const directory = join(stage.directory, "nginx-mqtt");
  nginxForMqtt = await Front.start(NGINX_FOR_MQTT, { nodes: three, directory }).catch((why: Error) => why);

  await new Promise<void>((resolve) => echo.listen(0, "127.0.0.1", resolve));
  const { port } = echo.address() as AddressInfo;
  const certificate = certify(stage.directory);
  await stage.build("echo", [{ http: port, mqtt: port }], (recipe) => forTheWorld(recipe, certificate));
});
afterAll(async () => {
  if (nginxForMqtt instanceof Front) await nginxForMqtt.stop();
  await stage.clear();
  await Promise.all([ready?.child.stop("SIGKILL"), waiting?.stop("SIGKILL")]);
  echo.close();
});

const publish = (site: string, topic: string, body: string, type = "text/plain"): Promise<Response> =>
  postMessage(site, topic, body, "", { "Content-Type": type });

/** The same, again while the proxy says that no node is there: on a busy machine health checks fail. Resolves with the answer's fields. */
async function publishPatiently(...publishing: Parameters<typeof publish>): Promise<unknown> {
  let answer = await publish(...publishing);
  await waitUntil(async () => {
    if (answer.status >= 502) answer = await publish(...publishing);
    return answer.status < 502;
  }, PATIENCE_MS);
  return answer.json();
}

it.for(PROXY_NAMES)("%s leaves topics as they were written, also under a path", async (name, context) => {
  const site = `http://${stage.front(name, "one", context).address}`;
  for (const topic of ["room/1", "räume/50%/a?b;c d", "a//b", "stream"])
    for (const path of ["", "/jangada"])
      expect(await publishPatiently(`${site}${path}`, topic, "hello")).toMatchObject({ topic });
});

it.for(PROXY_NAMES)("%s takes the largest batch", async (name, context) => {
  const site = `http://${stage.front(name, "one", context).address}`;
  const line = `${"x".repeat(MIB - 1)}\n`;
  const answer = await publishPatiently(site, "large", line.repeat(8), "application/x-ndjson");
  expect(answer).toMatchObject({ count: 8 });
});

it.for(PROXY_NAMES)("%s gives publishes to the node that is ready", async (name, context) => {
  const site = `http://${stage.front(name, "three", context).address}`;
  const round = async (): Promise<boolean> => {
    const answers: number[] = [];
    for (let i = 0; i < 12; i += 1) answers.push((await publish(site, `three/${name}`, `${i}`)).status);
    return answers.every((status) => status === 201);
  };
  // Health checks need a moment to find out.
  expect(await waitUntil(round, PATIENCE_MS)).toBe(true);
});

/** The headers that the node behind a proxy is sent; null while the proxy says that no node is there. */
function headersBehind(address: string): Promise<unknown> {
  return new Promise((resolve, reject) => {
    request(`https://${address}/`, { rejectUnauthorized: false }, async (answer) => {
      const body = await text(answer);
      resolve(answer.statusCode === 200 ? JSON.parse(body) : null);
    })
      .once("error", reject)
      .end();
  });
}

it.for(PROXY_NAMES)("%s says whom it speaks for", async (name, context) => {
  const { address } = stage.front(name, "echo", context);
  let headers: unknown = null;
  await waitUntil(async () => {
    headers = await headersBehind(address);
    return headers !== null;
  }, PATIENCE_MS);
  expect(headers).toMatchObject({
    host: address,
    "x-forwarded-for": "127.0.0.1",
    "x-forwarded-proto": "https",
  });
});

/** Connects a client that says nothing by itself. */
async function connectQuietly(url: string, topic: string): Promise<{ client: MqttClient; heard: string[] }> {
  const client = await mqtt.connectAsync(url, { keepalive: 0 });
  const heard: string[] = [];
  client.on("message", (_, payload) => heard.push(payload.toString()));
  client.on("close", () => heard.push("the connection was closed"));
  await client.subscribeAsync(topic, { qos: 1 });
  return { client, heard };
}

it.concurrent.for(PROXY_NAMES)("%s keeps MQTT clients that are silent", async (name, context) => {
  const { address, mqttAddress } = stage.front(name, "hurried", context);
  const topic = `quiet/${name}`;
  const urls = [`ws://${address}/mqtt`, `ws://${address}/jangada/mqtt`];
  if (name === "haproxy" || name === "traefik") urls.push(`mqtt://${mqttAddress}`);
  const clients = await Promise.all(urls.map((url) => connectQuietly(url, topic)));
  // A stream that began later is cut first, where the proxy cuts any.
  if (name !== "caddy" && name !== "traefik")
    await fetch(`http://${address}/stream?topic=${topic}`)
      .then((stream) => stream.text())
      .catch(() => "cut");
  await publish(`http://127.0.0.1:${ready.http.port}`, topic, "hello");
  for (const { client, heard } of clients) {
    await waitUntil(() => heard.length > 0, PATIENCE_MS);
    expect(heard).toEqual(["hello"]);
    await client.endAsync(true);
  }
});

it.for(["haproxy", "traefik", "nginx"] as const)(
  "%s gives MQTT clients to the node that is ready",
  async (name, context) => {
    if (name === "nginx" && nginxForMqtt instanceof Error) throw nginxForMqtt;
    const front = name === "nginx" ? (nginxForMqtt as Front) : stage.front(name, "three", context);
    const { client, heard } = await connectQuietly(`mqtt://${front.mqttAddress}`, `ready/${name}`);
    await client.publishAsync(`ready/${name}`, "hello", { qos: 1 });
    await expect.poll(() => heard.at(-1), { timeout: PATIENCE_MS }).toBe("hello");
    await client.endAsync(true);
  },
);

it("apache closes no kept-alive connection because it has idle threads", async ({ onTestFinished }) => {
  const front = await Front.start(PROXIES.apache, {
    nodes: [{ http: ready.http.port, mqtt: ready.mqtt.port }],
    directory: join(stage.directory, "apache-new"),
    edit: (recipe) => `KeepAliveTimeout 600\n${recipe}`,
  });
  onTestFinished(() => front.stop());
  // Enough for each of its processes to get some.
  const sockets = Array.from({ length: 40 }, () => connect(Number(front.address.split(":")[1]), "127.0.0.1"));
  for (const socket of sockets) socket.resume().write("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n");
  await Promise.all(sockets.map((socket) => once(socket, "data")));
  // Apache counts its idle threads once a second.
  await sleep(2_500);
  const closed = sockets.filter((socket) => socket.closed).length;
  for (const socket of sockets) socket.destroy();
  expect(closed).toBe(0);
});
