/** Tests each proxy with unusual topic names, large batches, idle clients, and publishes while only one of three nodes is ready. */

import { once } from "node:events";
import { createServer } from "node:http";
import { request } from "node:https";
import { type AddressInfo, connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import mqtt, { type MqttClient } from "mqtt";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { Child } from "../../../load/lib/children.ts";
import { type Server, spawnServer, startServer } from "../../../load/lib/server.ts";
import { accepts, freePort, waitUntil } from "../../../load/lib/support.ts";
import { postMessage } from "../../support/http-calls.ts";
import { certify } from "./certificate.ts";
import { Front } from "./front.ts";
import { NGINX_FOR_MQTT, PROXIES, PROXY_NAMES, type ProxyName } from "./proxies.ts";
import { readInNode } from "./readers.ts";
import { forTheWorld } from "./recipe-text.ts";
import { Stage } from "./stage.ts";

const PATIENCE_MS = 30_000;
const MIB = 1024 * 1024;

const stage = new Stage();
const echo = createServer(({ headers }, response) => response.end(JSON.stringify(headers)));
let ready: Server;
/** A node whose peers never start. It responds with 503, and does not listen for MQTT. */
let waiting: Child;
let nginxForMqtt: Front | Error;

async function startWaiting(http: number): Promise<void> {
  const peers = [await freePort(), await freePort(), await freePort()];
  const founders = peers.map((port, index) => `${index + 1}=127.0.0.1:${port}`).join(",");
  const flags = ["--initial-cluster", founders, "--peer-host", "127.0.0.1", "--peer-port", `${peers[0]}`];
  waiting = await spawnServer({ dataDir: join(stage.directory, "waiting"), httpPort: http, flags });
  expect(await waitUntil(() => accepts(http), PATIENCE_MS)).toBe(true);
}

/** Shortens the timeouts of requests and event streams to four seconds. Caddy and Traefik have no such timeout. */
function hurried(recipe: string, name: ProxyName): string {
  const shorter = recipe
    .replace(/(?<=proxy_read_timeout |timeout (client|server) |timeout=)(90|330)/g, "4")
    .replace("timeout server 10m", "timeout server 4s");
  return name === "apache" ? `Timeout 4\n${shorter}` : shorter;
}

beforeAll(async () => {
  ready = await startServer({ dataDir: join(stage.directory, "ready"), flags: ["--allow-anonymous"] });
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

/** Publishes, and retries while the proxy has no node, because health checks can fail on a busy machine. Resolves with the response's body. */
async function publishPatiently(...publishing: Parameters<typeof publish>): Promise<unknown> {
  let answer = await publish(...publishing);
  await waitUntil(async () => {
    if (answer.status >= 502) answer = await publish(...publishing);
    return answer.status < 502;
  }, PATIENCE_MS);
  return answer.json();
}

it.for(PROXY_NAMES)("%s passes topic names unchanged, also under a path prefix", async (name, context) => {
  const site = `http://${stage.front(name, "one", context).address}`;
  for (const topic of ["room/1", "räume/50%/a?b;c d", "a//b", "stream"])
    for (const path of ["", "/jangada"])
      expect(await publishPatiently(`${site}${path}`, topic, "hello")).toMatchObject({ topic });
});

it.for(PROXY_NAMES)(
  "%s passes publishes and streams whose topic has unencoded slashes",
  async (name, context) => {
    const site = `http://${stage.front(name, "one", context).address}`;
    await publishPatiently(site, "ready", "hello");
    for (const [at, path] of ["", "/jangada"].entries()) {
      // The levels are words that the recipes' rules look for.
      const topic = `${name}/${at}/jangada/mqtt/pull/stream`;
      const url = `${site}${path}/topics/${topic}`;
      const reader = readInNode(`${url}/stream?from=earliest`);
      context.onTestFinished(() => reader.close());
      const answer = await fetch(`${url}/messages`, { method: "POST", body: "hello" });
      expect(await answer.json()).toMatchObject({ topic });
      await expect.poll(() => reader.state()).toMatchObject({ texts: ["hello"] });
    }
  },
);

it.for(PROXY_NAMES)("%s accepts a batch of the maximum size", async (name, context) => {
  const site = `http://${stage.front(name, "one", context).address}`;
  const line = `${"x".repeat(MIB - 1)}\n`;
  const answer = await publishPatiently(site, "large", line.repeat(8), "application/x-ndjson");
  expect(answer).toMatchObject({ count: 8 });
});

it.for(PROXY_NAMES)("%s sends publishes to the only node that is ready", async (name, context) => {
  const site = `http://${stage.front(name, "three", context).address}`;
  const round = async (): Promise<boolean> => {
    const answers: number[] = [];
    for (let i = 0; i < 12; i += 1) answers.push((await publish(site, `three/${name}`, `${i}`)).status);
    return answers.every((status) => status === 201);
  };
  // The health checks need a moment to mark the other two nodes as down.
  expect(await waitUntil(round, PATIENCE_MS)).toBe(true);
});

/** Resolves with the headers that reach the node behind a proxy, or with null if the proxy has no node yet. */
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

it.for(PROXY_NAMES)(
  "%s forwards the host name, the client's address and the scheme",
  async (name, context) => {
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
  },
);

/** Connects an MQTT client without a keep-alive, so that its connection stays idle. */
async function connectQuietly(url: string, topic: string): Promise<{ client: MqttClient; heard: string[] }> {
  const client = await mqtt.connectAsync(url, { keepalive: 0 });
  const heard: string[] = [];
  client.on("message", (_, payload) => heard.push(payload.toString()));
  client.on("close", () => heard.push("the connection was closed"));
  await client.subscribeAsync(topic, { qos: 1 });
  return { client, heard };
}

it.concurrent.for(PROXY_NAMES)(
  "%s keeps idle MQTT connections open for longer than idle event streams",
  async (name, context) => {
    const { address, mqttAddress } = stage.front(name, "hurried", context);
    const topic = `quiet/${name}`;
    const urls = [`ws://${address}/mqtt`, `ws://${address}/jangada/mqtt`];
    if (name === "haproxy" || name === "traefik") urls.push(`mqtt://${mqttAddress}`);
    const clients = await Promise.all(urls.map((url) => connectQuietly(url, topic)));
    // Wait until the proxy closes an idle stream. The MQTT connections are older, so the same timeout would have closed them too.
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
  },
);

it.for(["haproxy", "traefik", "nginx"] as const)(
  "%s sends MQTT clients to the only node that is ready",
  async (name, context) => {
    if (name === "nginx" && nginxForMqtt instanceof Error) throw nginxForMqtt;
    const front = name === "nginx" ? (nginxForMqtt as Front) : stage.front(name, "three", context);
    const { client, heard } = await connectQuietly(`mqtt://${front.mqttAddress}`, `ready/${name}`);
    await client.publishAsync(`ready/${name}`, "hello", { qos: 1 });
    await expect.poll(() => heard.at(-1), { timeout: PATIENCE_MS }).toBe("hello");
    await client.endAsync(true);
  },
);

it("apache does not close keep-alive connections when it has many idle threads", async ({
  onTestFinished,
}) => {
  const front = await Front.start(PROXIES.apache, {
    nodes: [{ http: ready.http.port, mqtt: ready.mqtt.port }],
    directory: join(stage.directory, "apache-new"),
    edit: (recipe) => `KeepAliveTimeout 600\n${recipe}`,
  });
  onTestFinished(() => front.stop());
  // Open enough connections for each Apache process to get some.
  const sockets = Array.from({ length: 40 }, () => connect(Number(front.address.split(":")[1]), "127.0.0.1"));
  for (const socket of sockets) socket.resume().write("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n");
  await Promise.all(sockets.map((socket) => once(socket, "data")));
  // Apache looks for idle threads once a second, so wait long enough for it to do that twice.
  await sleep(2_500);
  const closed = sockets.filter((socket) => socket.closed).length;
  for (const socket of sockets) socket.destroy();
  expect(closed).toBe(0);
});
