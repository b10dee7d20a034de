/**
 * Tests EventSource, the JavaScript client, MQTT.js, the chat and the dashboard in Chromium, WebKit and Firefox. Each
 * message must arrive exactly once, even when a node of the cluster is killed.
 */
import type { Server } from "node:http";
import mqtt from "mqtt";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";
import { HttpListener } from "../../../src/protocols/http/server/listener.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";
import { Admin } from "../../integration/clients/closed-node.ts";
import { urlOf } from "../../support/http-calls.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { serveClientPage } from "./client-page.ts";
import type { Browser, Tab } from "./engines/browser.ts";
import { ENGINES, startBrowser } from "./engines/engines.ts";

/** This timeout allows for a node's restart and for the browser's reconnection backoff. */
const BACK = { timeout: 45_000 } as const;

const directory = temporaryDirectory("engines");
let pages: { readonly server: Server; readonly origin: string };
let cluster: Cluster;
/** A separate node that has users, and so requires authentication. */
let closed: TestNode;
let admin: Admin;
beforeAll(async () => {
  pages = await serveClientPage();
  const flags = ["--cors-origins", pages.origin];
  closed = await startTestNode({ corsOrigins: [pages.origin] });
  cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(directory), flags });
  admin = await Admin.close(closed.url);
});
afterAll(async () => {
  await cluster?.close();
  await closed?.close();
  pages?.server.closeAllConnections();
  pages?.server.close();
  removeDirectory(directory);
});

/** Returns a follower, which can be killed without an election, and a client of the other nodes. */
async function oneAndOthers(): Promise<{ readonly node: ClusterNode; readonly others: Jangada }> {
  const node = await cluster.follower();
  return { node, others: new Jangada(cluster.nodes.filter((other) => other !== node).map(urlOf)) };
}

/** Imitates a node that is still starting: refuses two requests on the port, and then stops listening. */
async function refuseTwice(port: number): Promise<void> {
  const listener = new HttpListener({
    host: "127.0.0.1",
    port,
    clock: systemClock,
    connectionsMax: 10,
    sockets: new SocketBudget(10),
    metrics: createMetrics().protocol("http"),
    corsOrigins: [],
  });
  let asked = 0;
  const isAskedTwice = new Promise<void>((resolve) => {
    listener.server.on("request", () => {
      asked += 1;
      if (asked === 2) resolve();
    });
  });
  await listener.open();
  await isAskedTwice;
  listener.abandon();
}

/** Disconnects the SSE streams of a topic, and returns their number. */
async function cutOff(node: ClusterNode, topic: string): Promise<number> {
  const answer = await fetch(`${urlOf(node)}/clients`);
  const { clients } = (await answer.json()) as {
    clients: { id: string; edge: string; subscriptions: string[] }[];
  };
  const streams = clients.filter(
    ({ edge, subscriptions }) => edge === "sse" && subscriptions.includes(topic),
  );
  for (const { id } of streams) await fetch(`${urlOf(node)}/clients/${id}`, { method: "DELETE" });
  return streams.length;
}

/** Opens named streams in a tab, and resolves once all are open. `payloads` collects their messages by name. */
async function follow(tab: Tab, streams: Readonly<Record<string, string>>): Promise<void> {
  await tab.add(`
    window.payloads = {};
    window.sources = Object.entries(${JSON.stringify(streams)}).map(([name, url]) => {
      payloads[name] = [];
      const source = new EventSource(url);
      source.onmessage = ({ data }) => payloads[name].push(data.startsWith("{") ? JSON.parse(data).payload : data);
      return source;
    });`);
  await expect.poll(() => tab.run("sources.every(({ readyState }) => readyState === 1)"), BACK).toBe(true);
}

/**
 * A script that follows a cross-origin stream. Firefox closes a cross-origin EventSource permanently when its
 * connection is refused, so the script opens a new one that resumes from the last event id.
 */
const FOLLOW_ANYWHERE = `function follow(url, onText, lastEventId = "") {
  const source = new EventSource(url + "?lastEventId=" + lastEventId);
  const hear = (event) => { lastEventId = event.lastEventId; };
  source.addEventListener("position", hear);
  source.addEventListener("message", hear);
  source.onmessage = ({ data }) => onText(data);
  source.onerror = () => {
    if (source.readyState === EventSource.CLOSED) setTimeout(follow, 1_000, url, onText, lastEventId);
  };
}`;

describe.each(ENGINES)("in %s", (engine) => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser(engine);
  });
  afterAll(() => browser?.close());

  it("streams of idle topics receive a message published during their node's downtime exactly once", async () => {
    const { node, others } = await oneAndOthers();
    const quiet = `/topics/quiet%2F${engine}`;
    // The page is same-origin, because Firefox never retries a refused cross-origin EventSource.
    const tab = await browser.open(`${urlOf(node)}/metrics`);
    const streams = {
      topic: `${quiet}/stream`,
      records: `${quiet}/stream?format=json`,
      filter: `${quiet}%2F%23/stream`,
      retained: `${quiet}/stream?retained=true`,
      several: `/stream?topic=quiet/${engine}&topic=none/%2B`,
    };
    await follow(tab, streams);
    await node.kill();
    await others.publish(`quiet/${engine}`, "meanwhile");
    await refuseTwice(node.http.port);
    await node.start();
    const each = (...texts: string[]) =>
      Object.fromEntries(Object.keys(streams).map((name) => [name, texts]));
    await expect.poll(() => tab.run("payloads"), BACK).toEqual(each("meanwhile"));
    await others.publish(`quiet/${engine}`, "after");
    await expect.poll(() => tab.run("payloads"), BACK).toEqual(each("meanwhile", "after"));
    await tab.close();
  });

  it("a cross-origin page exchanges messages with an MQTT client, and misses none after a disconnect or a restart", async () => {
    const { node, others } = await oneAndOthers();
    const topic = `praça/${engine}`;
    const path = `${urlOf(node)}/topics/${encodeURIComponent(topic)}`;
    const client = await mqtt.connectAsync(`mqtt://${node.mqtt.host}:${node.mqtt.port}`);
    await client.subscribeAsync(topic);
    const got: string[] = [];
    client.on("message", (_, payload) => got.push(String(payload)));
    const tab = await browser.open(pages.origin);
    await tab.add(
      `${FOLLOW_ANYWHERE} window.texts = []; follow("${path}/stream", (text) => texts.push(text));`,
    );
    await expect.poll(() => cutOff(node, topic), BACK).toBe(1);
    await client.publishAsync(topic, "oi", { qos: 1 });
    await expect.poll(() => tab.run("texts"), BACK).toEqual(["oi"]);
    const message = `{ method: "POST", body: "olá" }`;
    expect(await tab.run(`fetch("${path}/messages", ${message}).then(({ status }) => status)`)).toBe(201);
    await expect.poll(() => got).toEqual(["oi", "olá"]);
    await client.endAsync();
    await expect.poll(() => tab.run("texts"), BACK).toEqual(["oi", "olá"]);

    await node.kill();
    await others.publish(topic, "meanwhile");
    await node.start();
    await expect.poll(() => tab.run("texts"), BACK).toEqual(["oi", "olá", "meanwhile"]);
    await tab.close();
  });

  it("two tabs with the JavaScript client miss no message when their node is killed and one tab closes", async () => {
    const { node, others } = await oneAndOthers();
    const topic = `client/${engine}`;
    const urls = [node, ...cluster.nodes.filter((other) => other !== node)].map(urlOf);
    const openTab = async (): Promise<Tab> => {
      const tab = await browser.open(pages.origin);
      await tab.add(`
        import { Jangada } from "@jangada/client";
        window.texts = [];
        const onConnection = ({ state }) => { window.state = state; };
        for await (const message of new Jangada(${JSON.stringify(urls)}).subscribe("${topic}", { onConnection }))
          texts.push(message.text());`);
      await expect.poll(() => tab.run("window.state"), BACK).toBe("open");
      return tab;
    };
    const first = await openTab();
    const second = await openTab();
    await node.kill();
    await others.publish(topic, "1");
    for (const tab of [first, second]) await expect.poll(() => tab.run("texts"), BACK).toEqual(["1"]);
    await first.close();
    await others.publish(topic, "2");
    await expect.poll(() => second.run("texts"), BACK).toEqual(["1", "2"]);
    await second.close();
    await node.start();
  });

  it("MQTT.js over WebSocket receives its own messages and those published over HTTP", async () => {
    const node = await cluster.leader();
    const topic = `socket/${engine}`;
    const tab = await browser.open(pages.origin);
    await tab.add(`
      import mqtt from "mqtt";
      const client = await mqtt.connectAsync("${urlOf(node).replace("http", "ws")}/mqtt");
      const texts = [];
      client.on("message", (_, payload) => texts.push(String(payload)));
      await client.subscribeAsync("${topic}", { qos: 1 });
      await client.publishAsync("${topic}", "own", { qos: 2 });
      window.texts = texts;`);
    await expect.poll(() => tab.run("window.texts ?? []"), BACK).toEqual(["own"]);
    await new Jangada(urlOf(node)).publish(topic, "of others");
    await expect.poll(() => tab.run("texts"), BACK).toEqual(["own", "of others"]);
    await tab.close();
  });

  it("a message sent from the chat page appears in the chat and in the dashboard", async () => {
    const home = urlOf(cluster.nodes[0]!);
    const chat = await browser.open(`${home}/chat#${engine}`);
    await chat.type("Who are you?", "bia");
    await chat.click("Come in");
    const dashboard = await browser.open(`${home}/#/topics?topic=chat%2F${engine}%2Fsaid`);
    await expect.poll(() => dashboard.text(".state"), BACK).toContain("live");
    await chat.type("Say", "oi, praça");
    await chat.click("Send");
    await expect.poll(() => chat.text("[role=log]"), BACK).toBe("bia: oi, praça");
    await expect.poll(() => dashboard.text(".tail pre"), BACK).toContain("oi, praça");
    await dashboard.click("Topics");
    const row = `[role=treeitem][data-name="chat/${engine}/said"]`;
    await expect.poll(() => dashboard.text(row), BACK).toContain("oi, praça");
    await dashboard.close();
    await chat.close();
  });

  it("a login cookie authenticates the dashboard, the chat and an EventSource until the logout", async () => {
    const topic = `chat/${engine}/said`;
    const { user, password } = await admin.addUser(engine, `chat/${engine}/#`);
    const dashboard = await browser.open(`${closed.url}/#/topics?topic=${topic}`);
    await dashboard.type("User", user);
    await dashboard.type("Password", password);
    await dashboard.click("Log in");
    await expect.poll(() => dashboard.text(".state"), BACK).toContain("live");
    const plain = await browser.open(pages.origin);
    const listen = `new Promise((resolve) => {
      const source = new EventSource("${closed.url}/stream?topic=${topic}", { withCredentials: true });
      source.onmessage = ({ data }) => document.body.append(data);
      source.onopen = source.onerror = ({ type }) => resolve(type);
    })`;
    expect(await plain.run(listen)).toBe("open");
    const chat = await browser.open(`${closed.url}/chat#${engine}`);
    await chat.type("Say", "só para nós");
    await chat.click("Send");
    await expect.poll(() => chat.text("[role=log]"), BACK).toBe(`${user}: só para nós`);
    await expect.poll(() => dashboard.text(".tail pre"), BACK).toContain("só para nós");
    await expect.poll(() => plain.text("body"), BACK).toContain("só para nós");

    await chat.click("Log out");
    for (const tab of [chat, dashboard]) await expect.poll(() => tab.text("h2"), BACK).toBe("Log in");
    // Another tab's process may see the cookie's removal slightly later.
    await expect.poll(() => plain.run(listen), BACK).toBe("error");
    const login = {
      method: "POST",
      credentials: "include",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ user, password }),
    };
    await plain.run(`fetch("${closed.url}/login", ${JSON.stringify(login)}).then(({ ok }) => ok)`);
    expect(await plain.run(listen)).toBe("open");
    for (const tab of [chat, plain, dashboard]) await tab.close();
  });
});
