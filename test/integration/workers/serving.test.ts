/** Tests a node with workers as real processes: its ports, TLS, and what happens when a process dies or is stopped. */
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { get, type IncomingMessage } from "node:http";
import { type AddressInfo, connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import type { IClientOptions, MqttClient } from "mqtt";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { type Address, spawnServer } from "../../../load/lib/server.ts";
import { freePort } from "../../../load/lib/support.ts";
import { readLocalSecret } from "../../../src/services/security/local-secret.ts";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { postMessage } from "../../support/http-calls.ts";
import { clientAt, edgeOf, secretFile, started, subscribed } from "../edges/stage.ts";
import { certify, middle, root, server } from "../tls/certificates.ts";
import { mqttAt } from "../tls/support.ts";
import { type NodeWithWorkers, startWithWorkers } from "./real-node.ts";

const SMALL = ["--log-segment-bytes", "17MiB"];
const [LENT, TAKEN_BACK] = [/accept them directly/, /to its workers again/];
const folder = mkdtempSync(join(tmpdir(), "jangada-workers-"));
afterAll(() => rmSync(folder, { recursive: true }));

/** Connects a client, and returns it with the number of its worker, taken from the log. */
async function clientOf(node: NodeWithWorkers, clientId: string, options: IClientOptions = {}) {
  const from = node.lines.length;
  const client = await mqttAt(node.mqttUrl, { clientId, ...options });
  const line = await eventually(() => {
    const found = node.lines
      .slice(from)
      .find((line) => line["msg"] === "client connected" && line["clientId"] === clientId);
    expect(found).toBeDefined();
    return found;
  });
  return { client, worker: line?.["worker"] };
}

function willOf(name: string): IClientOptions {
  return { will: { topic: `wills/${name}`, payload: Buffer.from(name), qos: 1, retain: false } };
}

function reasonOf(client: MqttClient): Promise<number | undefined> {
  return new Promise((resolve) => client.once("disconnect", ({ reasonCode }) => resolve(reasonCode)));
}

/** Returns the status of a GET on a new connection. */
async function statusOf(url: string, headers = {}): Promise<number | undefined> {
  const [answer]: IncomingMessage[] = await once(get(url, { agent: false, headers }), "response");
  return answer?.resume().statusCode;
}

function count({ lines }: NodeWithWorkers, pattern: RegExp): number {
  return lines.filter(({ msg }) => pattern.test(String(msg))).length;
}

/** Floods the HTTP port until the node hands it to the workers. Every request must succeed, before and after the handover. */
async function floodUntilLent(node: NodeWithWorkers): Promise<void> {
  const flood = async (): Promise<void> => {
    const statuses = await Promise.all(Array.from({ length: 100 }, () => statusOf(`${node.url}/healthz`)));
    expect(new Set(statuses)).toEqual(new Set([200]));
  };
  while (count(node, LENT) === count(node, TAKEN_BACK)) await flood();
  await flood();
}

/** Whether a process runs. An orphan that has exited may stay in the process table as a zombie. */
function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return process.platform !== "linux" || !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return false;
  }
}

/** Makes a TLS handshake and keeps the connection open, so that the next one goes to another worker. */
async function shakeHands(address: Address | null, session?: Buffer) {
  const socket = connectTls({ host: "127.0.0.1", port: address?.port, ca: root.cert, session });
  onTestFinished(() => void socket.destroy());
  const ticket = new Promise<Buffer>((resolve) => socket.once("session", resolve));
  await once(socket.resume(), "secureConnect");
  const name = socket.getPeerCertificate().subject?.CN;
  return { isResumed: socket.isSessionReused(), name, ticket };
}

describe("a node with two workers", () => {
  const certificate = join(folder, "server.pem");
  let node: NodeWithWorkers;
  beforeAll(async () => {
    writeFileSync(certificate, server.key + server.cert + middle.cert);
    const tls = ["--tls-cert", certificate, "--mqtts-port", "0", "--https-port", "0"];
    const more = ["--proxy-protocol-from", "127.0.0.1", "--durability", "os", "--log-level", "debug"];
    node = await startWithWorkers(2, [...SMALL, ...tls, ...more, "--allow-anonymous"]);
  });
  afterAll(() => node.close());

  it("logs each startup message once, and reports its public ports", async () => {
    // On a busy machine, each process reports its own stalls.
    const texts = node.lines
      .filter(({ level, msg }) => Number(level) > 20 && !String(msg).startsWith("stall:"))
      .map(({ msg }) => msg);
    expect(texts).toContain("ready");
    expect(texts).toEqual([...new Set(texts)]);
    expect(node.workerPids()).toHaveLength(2);
    expect(await (await fetch(`${node.url}/node`)).json()).toMatchObject({
      nodeId: "1",
      mqttPort: node.mqtt.port,
      mqttsPort: node.mqtts?.port,
      httpsPort: node.https?.port,
    });
    expect(readFileSync(join(node.dataDir, "admin.json"), "utf8")).toContain(`:${node.http.port}`);
  });

  it("takes a topic's slashes unencoded", async () => {
    const topic = `${node.url}/topics/house/kitchen`;
    await fetch(`${topic}/messages?retain=true`, { method: "POST", body: "21.5" });
    const record = { topic: "house/kitchen", payload: "21.5" };
    expect(await (await fetch(`${topic}/retained`)).json()).toMatchObject(record);
    expect(await (await fetch(`${topic}/messages`)).json()).toMatchObject({ messages: [record] });
  });

  it("spreads clients evenly, and carries messages between all its ports", async () => {
    const clients = await Promise.all([..."abcdefghijkl"].map((id) => clientOf(node, id)));
    for (const number of [1, 2]) expect(clients.some(({ worker }) => worker === number)).toBe(true);
    for (const id of "mnopqrstuvwxyz") clients.push(await clientOf(node, id));
    expect(Math.abs(clients.filter(({ worker }) => worker === 1).length - 13)).toBeLessThanOrEqual(1);

    const got = await Promise.all(clients.map(({ client }) => subscribed(client, "all")));
    const urls = [`mqtts://127.0.0.1:${node.mqtts?.port}`, `wss://127.0.0.1:${node.https?.port}/mqtt`];
    for (const url of urls) await (await mqttAt(url)).publishAsync("all", url, { qos: 2 });
    await postMessage(node.url, "all", "http");
    await eventually(() => expect(got).toEqual(clients.map(() => [...urls, "http"])));
  });

  it("lets a session move between the workers", async () => {
    const kept = { clean: false, properties: { sessionExpiryInterval: 60 } };
    let holder = await clientOf(node, "mover", kept);
    await holder.client.subscribeAsync("moving", { qos: 1 });
    const first = holder.worker;
    for (let nth = 0; holder.worker === first; nth += 1) {
      const reason = reasonOf(holder.client);
      // Open an extra connection on every second try, so that the client does not keep landing on the same worker.
      if (nth % 2 === 1) await mqttAt(node.mqttUrl);
      holder = await clientOf(node, "mover", kept);
      expect(await reason).toBe(0x8e);
    }
    const got: string[] = [];
    holder.client.on("message", (_topic, payload) => got.push(String(payload)));
    await postMessage(node.url, "moving", "follows");
    await eventually(() => expect(got).toEqual(["follows"]));
  });

  it("handles proxied connections: it answers a half-closed client, and admits a local edge but not a remote one", async () => {
    const upgrade =
      "GET /cluster/edges HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: jangada-edge";
    const proxied = "PROXY TCP4 192.0.2.7 127.0.0.1 40000 80\r\n";
    const health = connect(node.http.port).end(`${proxied}GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n`);
    expect(await text(health)).toMatch(/^HTTP\/1.1 200/);
    const far = connect(node.http.port);
    far.write(`${proxied}${upgrade}\r\n\r\n`);
    expect(await text(far)).toMatch(/^HTTP\/1.1 403.*an edge on another machine/s);

    const got = await subscribed(await clientAt(await edgeOf([node])), "far");
    await (await mqttAt(node.mqttUrl)).publishAsync("far", "through a worker", { qos: 1 });
    await eventually(() => expect(got).toEqual(["through a worker"]));
  });

  it("resumes a TLS session at any worker, until SIGHUP gives all of them a new certificate", async () => {
    const ticket = await (await shakeHands(node.mqtts)).ticket;
    for (let nth = 0; nth < 6; nth += 1) expect((await shakeHands(node.mqtts, ticket)).isResumed).toBe(true);

    const next = await certify("CN=second", { by: middle, names: ["127.0.0.1"] });
    writeFileSync(certificate, next.key + next.cert + middle.cert);
    for (const pid of [node.child.pid, ...node.workerPids()]) process.kill(pid, "SIGHUP");
    await eventually(() => expect(node.lines.some(({ signal }) => signal === "SIGHUP")).toBe(true));
    for (let nth = 0; nth < 6; nth += 1)
      expect(await shakeHands(node.https, ticket)).toMatchObject({ isResumed: false, name: "second" });
    const renewed = await (await shakeHands(node.https)).ticket;
    for (let nth = 0; nth < 6; nth += 1) expect((await shakeHands(node.mqtts, renewed)).isResumed).toBe(true);
    expect(node.lines.filter(({ msg }) => msg === "the new TLS certificate is served")).toHaveLength(1);
  });

  it("hands its port to the workers during a connection storm, and takes it back afterwards", async () => {
    await floodUntilLent(node);
    await eventually(() => expect(count(node, TAKEN_BACK)).toBe(count(node, LENT)));
    expect(await statusOf(`${node.url}/readyz`)).toBe(200);
  });

  it("keeps its ports when all workers die, replaces them, and publishes each will once", async () => {
    const names = ["w1", "w2", "w3", "w4"];
    for (const name of names) (await clientOf(node, name, willOf(name))).client.on("error", () => undefined);
    const edge = await edgeOf([node]);
    const wills = await subscribed(await clientAt(edge), "wills/#");
    const before = node.workerPids();
    await floodUntilLent(node);
    for (const pid of before) process.kill(pid, "SIGKILL");
    await eventually(() => expect(count(node, /a worker has ended/)).toBe(2));

    // Both ports must work again: the node kept the MQTT port, and reopens the HTTP port that the dead workers had taken over.
    const { client } = await clientOf(node, "after");
    expect(await eventually(() => statusOf(`${node.url}/readyz`))).toBe(200);
    await eventually(() => expect(count(node, /a worker has started/)).toBe(2));
    expect(node.workerPids().filter((pid) => !before.includes(pid))).toHaveLength(2);
    await client.publishAsync("wills/none", "zz", { qos: 1 });
    await eventually(() => expect([...wills].sort()).toEqual([...names, "zz"]));
    expect(count(node, /a node does not respond/)).toBe(0);
  });

  it("stops gracefully on Ctrl-C, which signals all its processes", async () => {
    const clients = [await clientOf(node, "x"), await clientOf(node, "y")];
    const reasons = Promise.all(clients.map(({ client }) => reasonOf(client)));
    const [pids, from] = [node.workerPids(), node.lines.length];
    for (const pid of [...pids, node.child.pid]) process.kill(pid, "SIGINT");

    expect(await reasons).toEqual([0x8b, 0x8b]);
    expect(await node.child.exited).toBe(0);
    expect(pids.filter(isRunning)).toEqual([]);
    await eventually(() => expect(node.lines.at(-1)?.["msg"]).toBe("stopped"));
    expect(node.lines.slice(from).filter(({ level }) => Number(level) > 30)).toEqual([]);
  });
});

it("a worker process serves the local administrator, a joining node and an edge, and exits when its node does", async () => {
  const clusterSecretFile = secretFile();
  const flags = [...SMALL, "--peer-port", "0", "--cluster-secret-file", clusterSecretFile];
  const node = await autoClose(startWithWorkers(1, flags));
  const headers = { authorization: `Bearer ${readLocalSecret(node.dataDir)?.secret}` };
  const user = { method: "POST", body: JSON.stringify({ name: "ana" }) };
  const made = await fetch(`${node.url}/access/users`, {
    ...user,
    headers: { ...headers, "content-type": "application/json" },
  });
  expect(made.status).toBe(201);
  expect(await statusOf(`${node.url}/cluster`)).toBe(401);
  expect(await statusOf(`${node.url}/cluster`, headers)).toBe(200);

  const edge = await edgeOf([node], { clusterSecretFile });
  expect(await statusOf(`${edge.url}/readyz`)).toBe(200);
  const joining = { nodeId: "2", singleNode: false, joinUrl: node.url, peerPort: 0, isLearner: true };
  const learner = await started({ ...joining, clusterSecretFile });
  expect(await statusOf(`${learner.url}/readyz`)).toBe(200);

  const pids = node.workerPids();
  expect(pids).toHaveLength(1);
  await node.child.stop("SIGKILL");
  await eventually(() => expect(pids.filter(isRunning)).toEqual([]));
});

it("a node with workers answers health checks while it waits for its cluster, and can be stopped then", async () => {
  const [httpPort, first, second] = [await freePort(), await freePort(), await freePort()];
  const founders = ["--initial-cluster", `1=127.0.0.1:${first},2=127.0.0.1:${second}`];
  const flags = [...SMALL, "--workers", "1", ...founders];
  const child = await spawnServer({ dataDir: join(folder, "waiting"), httpPort, flags });
  onTestFinished(async () => void (await child.stop("SIGKILL")));
  await eventually(async () => expect(await statusOf(`http://127.0.0.1:${httpPort}/healthz`)).toBe(200));
  expect(await statusOf(`http://127.0.0.1:${httpPort}/readyz`)).toBe(503);
  expect(await child.stop()).toBe(0);
});

it("a node with workers fails with port_taken if its port is in use", async () => {
  const other = createServer().listen(0, "127.0.0.1");
  onTestFinished(() => void other.close());
  await once(other, "listening");
  const mqttPort = (other.address() as AddressInfo).port;
  await expect(started({ workers: 1, mqttPort })).rejects.toMatchObject({ code: "port_taken" });
});
