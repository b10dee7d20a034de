/** Tests how each proxy handles a node that is frozen with SIGSTOP, as docs/operations/deploying.md describes it. */
import { join } from "node:path";
import { connectAsync } from "mqtt";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { publishMessage, urlOf } from "../../support/http-calls.ts";
import { readText } from "../../tidy/source.ts";
import { Front } from "./front.ts";
import { PROXIES } from "./proxies.ts";
import { type Reader, readInNode } from "./readers.ts";
import { type Ports, uncontained } from "./recipe-text.ts";
import { Stage } from "./stage.ts";

/** This is shorter than any proxy's timeout for an idle stream, so that a timeout cannot make a test pass. */
const PATIENCE = { timeout: 40_000, interval: 100 };

const stage = new Stage();
let cluster: Cluster;
let nodes: Ports["nodes"];

beforeAll(async () => {
  cluster = await Cluster.start({
    size: 3,
    testbed: new LoopbackTestbed(stage.directory),
    flags: ["--allow-anonymous"],
  });
  nodes = cluster.nodes.map(({ http, mqtt }) => ({ http: http.port, mqtt: mqtt.port }));
  await stage.build("plain", nodes);
});
afterAll(async () => {
  await cluster?.close();
  await stage.clear();
});

/** Subscribes without a keep-alive, so that only the proxy can end a connection to the frozen node. */
async function readByMqtt(url: string, topic: string): Promise<Reader> {
  const client = await connectAsync(url, { keepalive: 0, reconnectPeriod: 100, connectTimeout: 5_000 });
  const texts: string[] = [];
  let breaks = 0;
  client.on("message", (_topic, payload) => texts.push(String(payload)));
  client.on("error", () => undefined);
  client.on("close", () => {
    breaks += 1;
  });
  await client.subscribeAsync(topic);
  return { state: async () => ({ texts, breaks, isOver: false }), close: () => client.endAsync(true) };
}

async function aFollower(): Promise<ClusterNode> {
  const leader = await cluster.leader();
  return cluster.nodes.find((node) => node !== leader)!;
}

function freeze(node: ClusterNode): void {
  node.pause();
  onTestFinished(() => node.resume());
}

async function subscriptionsAt({ http }: ClusterNode): Promise<number> {
  const metrics = await (await fetch(`http://${http.host}:${http.port}/metrics`)).text();
  return Number(/^jangada_subscriptions (\d+)/m.exec(metrics)?.[1]);
}

const publish = async (topic: string, body: string) =>
  publishMessage(urlOf(await cluster.leader()), topic, body, "?retain=true");

it.each([
  ["recipe", readText("docs/recipes/haproxy.cfg")],
  ["containers", uncontained(readText("docker/haproxy.cfg"))],
])(
  "HAProxy (%s) moves the MQTT clients, WebSockets and streams of a frozen node to another one",
  async (topic, recipe) => {
    const directory = join(stage.directory, topic);
    const front = await Front.start(PROXIES.haproxy, { nodes, directory, edit: () => recipe });
    onTestFinished(() => front.stop());
    await publish(topic, "before");
    const kinds = [
      () => readByMqtt(`mqtt://${front.mqttAddress}`, topic),
      () => readByMqtt(`ws://${front.address}/mqtt`, topic),
      async () => readInNode(`http://${front.address}/topics/${topic}/stream?from=earliest`),
    ];
    const readers: Reader[] = [];
    onTestFinished(async () => void (await Promise.all(readers.map((reader) => reader.close()))));
    const states = () => Promise.all(readers.map((reader) => reader.state()));
    const lacking = async (text: string) => (await states()).filter(({ texts }) => !texts.includes(text));
    const follower = await aFollower();
    await expect.poll(() => subscriptionsAt(follower), PATIENCE).toBe(0);
    // Open readers until the balancer has sent one of each kind to the follower.
    for (const [index, open] of kinds.entries()) {
      while ((await subscriptionsAt(follower)) <= index) {
        readers.push(await open());
        await expect.poll(() => lacking("before"), PATIENCE).toEqual([]);
      }
    }

    freeze(follower);
    await publish(topic, "after");
    await expect.poll(() => lacking("after"), PATIENCE).toEqual([]);
    expect((await states()).filter(({ breaks }) => breaks > 0).length).toBeGreaterThanOrEqual(kinds.length);
  },
);

it.for(["haproxy", "caddy", "traefik"] as const)(
  "%s sends no new request to a frozen node",
  async (name, context) => {
    const { address } = stage.front(name, "plain", context);
    freeze(await aFollower());
    const answers = (): Promise<number> =>
      fetch(`http://${address}/readyz`, { signal: AbortSignal.timeout(2_000) }).then(
        ({ status }) => status,
        () => 0,
      );
    // Send so many requests that a proxy which picks at random would hit the frozen node.
    const round = async () => new Set(await Promise.all(Array.from({ length: 30 }, answers)));
    await expect.poll(round, PATIENCE).toEqual(new Set([200]));
  },
);
