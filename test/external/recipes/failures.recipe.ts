/** Tests each proxy in front of three nodes. First one node dies during publishing, and then all are down for a while. */
import type { Server } from "node:http";
import { join } from "node:path";
import { Jangada } from "@jangada/client";
import type { BrowserContext } from "playwright-core";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import { delay, waitUntil } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { readText } from "../../tidy/source.ts";
import { launchBrowser, servePage } from "../browser/support.ts";
import { certify } from "./certificate.ts";
import { Front } from "./front.ts";
import { PROXIES, PROXY_NAMES, type ProxyName } from "./proxies.ts";
import { AFTERWARDS, type Published, publishSteadily } from "./publisher.ts";
import { type Reader, type ReaderState, readInBrowser, readInNode, readWithScript } from "./readers.ts";
import { forTheWorld, type Ports, uncontained } from "./recipe-text.ts";
import { Stage } from "./stage.ts";

const PATIENCE_MS = 40_000;

const stage = new Stage();
let cluster: Cluster;
/** A site of another origin, whose pages subscribe to the nodes' topics. */
let otherSite: { readonly server: Server; readonly origin: string };

beforeAll(async () => {
  const { server, origin } = await servePage();
  // Use `localhost`, because the test setup replaces the port of every 127.0.0.1 address in a proxy's configuration.
  otherSite = { server, origin: origin.replace("127.0.0.1", "localhost") };
  const flags = ["--allow-anonymous", "--cors-origins", otherSite.origin];
  cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(stage.directory), flags });
  const nodes = portsOf(cluster);
  const certificate = certify(stage.directory);
  await stage.build("plain", nodes);
  await stage.build("tls", nodes, (recipe) => forTheWorld(recipe, certificate, otherSite.origin));
});
afterAll(async () => {
  await cluster?.close();
  await stage.clear();
  otherSite?.server.close();
});

function portsOf({ nodes }: Cluster): Ports["nodes"] {
  return nodes.map(({ http, mqtt }) => ({ http: http.port, mqtt: mqtt.port }));
}

/** Returns a client that bypasses the proxies. */
function nodesThemselves(): Jangada {
  return new Jangada(cluster.nodes.map(({ http }) => `http://${http.host}:${http.port}`));
}

describe("publishing while the leader dies and comes back", () => {
  /** The outcomes after which a client may retry: no node is reachable, is ready or responds. */
  const PASSING = [502, 503, 504, "none"];
  const published = new Map<string, readonly Published[]>();

  beforeAll(async () => {
    let isBack = false;
    const publishers = stage.standing("plain").flatMap(([name, { address }]) =>
      (["once", "again"] as const).map(async (how) => {
        const topic = `${name}%2F${how}`;
        const url = `http://${address}/topics/${topic}/messages`;
        published.set(`${name}/${how}`, await publishSteadily(url, how === "again", () => isBack));
      }),
    );
    const leader = await cluster.leader();
    await leader.kill();
    await leader.start();
    isBack = true;
    await Promise.all(publishers);
  });

  /** Returns the messages that were sent, and those that the topic has stored. */
  async function outcome(name: ProxyName, how: "once" | "again") {
    const sent = published.get(`${name}/${how}`) ?? [];
    const kept: string[] = [];
    for await (const message of nodesThemselves().history(`${name}/${how}`)) kept.push(message.text());
    return { sent, kept };
  }

  it.for(PROXY_NAMES)(
    "behind %s, retries with an Idempotency-Key lose and duplicate no message",
    async (name, context) => {
      stage.front(name, "plain", context);
      const { sent, kept } = await outcome(name, "again");
      expect(kept.length).toBeGreaterThanOrEqual(AFTERWARDS);
      expect(kept).toEqual(sent.map(({ text }) => text));
      for (const { answers } of sent) {
        expect(answers.at(-1)).toBe(201);
        expect(PASSING).toEqual(expect.arrayContaining(answers.slice(0, -1)));
      }
    },
  );

  it.for(PROXY_NAMES)(
    "behind %s, publishes without a key are never duplicated, and the acknowledged ones are stored",
    async (name, context) => {
      stage.front(name, "plain", context);
      const { sent, kept } = await outcome(name, "once");
      const taken = sent.filter(({ answers }) => answers[0] === 201).map(({ text }) => text);
      expect(taken.length).toBeGreaterThanOrEqual(AFTERWARDS);
      expect(kept).toEqual([...new Set(kept)]);
      expect(kept).toEqual(expect.arrayContaining(taken));
      expect([201, ...PASSING]).toEqual(expect.arrayContaining(sent.flatMap(({ answers }) => answers)));
    },
  );
});

describe("while all nodes are down", () => {
  /** The minimum length of the outage. It also lasts until every reader has failed to reconnect. */
  const OUTAGE_MS = Number(process.env["OUTAGE_MS"] ?? 0);
  /** The number of connection failures to wait for. The first is the loss of the open connection. */
  const BREAKS = 3;
  const STREAM = "/topics/room%2F1/stream?from=earliest";

  let browser: BrowserContext;
  const readers = new Map<string, Reader>();
  /** The load balancer of the Compose cluster. */
  let balancer: Front;
  /** A proxy that responds to a stream with 502, as most do by default. */
  let strict: Front;
  let withScript: Reader;

  /** Waits until `holds` is true of every page that has not given up. */
  async function untilEach(holds: (state: ReaderState) => boolean): Promise<void> {
    await waitUntil(async () => {
      const states = await Promise.all([...readers.values()].map((reader) => reader.state()));
      return states.every((state) => state.isOver || holds(state));
    }, PATIENCE_MS);
  }

  beforeAll(async () => {
    browser = await launchBrowser(join(stage.directory, "profile"));
    for (const [name, { address }] of stage.standing("plain"))
      readers.set(`${name} in Node`, readInNode(`http://${address}/jangada${STREAM}`));
    for (const [name, { address }] of stage.standing("tls"))
      readers.set(
        `${name} in a browser`,
        await readInBrowser(browser, otherSite.origin, `https://${address}${STREAM}`),
      );
    await nodesThemselves().publish("room/1", "before");
    balancer = await Front.start(PROXIES.haproxy, {
      nodes: portsOf(cluster),
      directory: join(stage.directory, "balancer"),
      edit: () => uncontained(readText("docker/haproxy.cfg")),
    });
    readers.set("balancer", readInNode(`http://${balancer.address}${STREAM}`));
    strict = await Front.start(PROXIES.nginx, {
      nodes: portsOf(cluster),
      directory: join(stage.directory, "strict"),
      edit: (recipe) => recipe.replace("return 444", "return 502"),
    });
    readers.set("strict", readInNode(`http://${strict.address}${STREAM}`));
    const script =
      /```js\n(import \{ followStream[\s\S]*?)```/.exec(readText("docs/operations/deploying.md"))?.[1] ?? "";
    withScript = await readWithScript(browser, `http://${strict.address}`, script);
    await untilEach(({ texts }) => texts.includes("before"));
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    await Promise.all([delay(OUTAGE_MS), untilEach(({ breaks }) => breaks >= BREAKS)]);
    await Promise.all(cluster.nodes.map((node) => node.start()));
    await nodesThemselves().publish("room/1", "after");
    await untilEach(({ texts }) => texts.includes("after"));
  });
  afterAll(async () => {
    await Promise.all([...readers.values()].map((reader) => reader.close()));
    await Promise.all([balancer?.stop(), strict?.stop()]);
    await browser?.close();
  });

  it.for(PROXY_NAMES.flatMap((name) => ["in Node", "in a browser"].map((where) => [name, where] as const)))(
    "behind %s, an EventSource %s reconnects and misses no message",
    async ([name, where], context) => {
      stage.front(name, where === "in Node" ? "plain" : "tls", context);
      const { texts, breaks, isOver } = await readers.get(`${name} ${where}`)!.state();
      expect({ texts, isOver }).toEqual({ texts: ["before", "after"], isOver: false });
      expect(breaks).toBeGreaterThanOrEqual(BREAKS);
    },
  );

  it("behind the Compose load balancer, an EventSource reconnects and misses no message", async () => {
    const { texts, isOver } = await readers.get("balancer")!.state();
    expect({ texts, isOver }).toEqual({ texts: ["before", "after"], isOver: false });
  });

  it("behind a proxy that responds with 502, an EventSource gives up, but the followStream example of docs/operations/deploying.md reconnects", async () => {
    expect(await readers.get("strict")!.state()).toMatchObject({ texts: ["before"], isOver: true });
    const texts = async (): Promise<readonly string[]> => (await withScript.state()).texts;
    await expect.poll(texts, { timeout: PATIENCE_MS }).toEqual(["after"]);
  });
});
