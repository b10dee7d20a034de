/** Tests a plain EventSource in Chromium, WebKit and Firefox: many tabs over HTTPS, and tickets across sites. */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { type Account, Admin } from "../../integration/clients/closed-node.ts";
import { as, ask } from "../../integration/http/access/closed-host.ts";
import { startTlsNode } from "../../integration/tls/support.ts";
import { urlOf } from "../../support/http-calls.ts";
import { readText } from "../../tidy/source.ts";
import { Front } from "../recipes/front.ts";
import { PROXIES } from "../recipes/proxies.ts";
import type { Browser, Tab } from "./engines/browser.ts";
import { ENGINES, startBrowser } from "./engines/engines.ts";
import { servePage } from "./support.ts";

const BACK = { timeout: 45_000 } as const;
const TABS = 20;

/** Returns the manual's script that follows a stream with a ticket. The expression `newUrl` replaces the call to a back end. */
function followScript(newUrl: string): string {
  const script =
    /### Renewing a ticket\n.*?```js\n(.*?)```/s.exec(readText("docs/web/live-pages.md"))?.[1] ?? "";
  return `window.followed = [];
    const console = { log: (payload) => followed.push(payload) };
    const fetch = async () => Response.json({ url: await ${newUrl} });
    ${script.replace("jangada/follow", `http://${front.address}/assets/follow-stream.js`)}`;
}

const directory = temporaryDirectory("engines-live");
let pages: Awaited<ReturnType<typeof servePage>>;
/** An origin on `localhost`, which browsers treat as a different site from the nodes' 127.0.0.1. `--cors-origins` omits it. */
let otherSite: string;
let cluster: Cluster;
let front: Front;
let root: Account;
let shop: Account;

beforeAll(async () => {
  pages = await servePage();
  otherSite = pages.origin.replace("127.0.0.1", "localhost");
  cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(directory) });
  const admin = await Admin.close(urlOf(cluster.node(1)));
  root = admin.account;
  shop = await admin.addUser("shop", "private/#");
  const nodes = cluster.nodes.map(({ http, mqtt }) => ({ http: http.port, mqtt: mqtt.port }));
  front = await Front.start(PROXIES.nginx, { nodes, directory: join(directory, "nginx") });
});
afterAll(async () => {
  await front?.stop();
  await cluster?.close();
  pages?.server.closeAllConnections();
  pages?.server.close();
  removeDirectory(directory);
});

async function ticketAt(url: string, topic: string, expiresSeconds?: number): Promise<string> {
  const body = { topics: [topic], expiresSeconds };
  const { status, json } = await ask(url, "POST /tickets", as(shop.user, shop.password), body);
  expect(status).toBe(201);
  return json.url;
}

/** Publishes with an idempotency key, so that the request can safely be repeated during an election. */
async function publish(topic: string, text: string): Promise<void> {
  const headers = {
    ...as(shop.user, shop.password),
    "content-type": "text/plain",
    "idempotency-key": `${topic}-${text}`,
  };
  const send = () => ask(urlOf(cluster.running[0]!), `POST /topic/messages?topic=${topic}`, headers, text);
  await expect.poll(async () => (await send()).status, BACK).toBeLessThan(300);
}

async function nodeWithReader(topic: string): Promise<ClusterNode> {
  for (const node of cluster.running) {
    const admin = Object.assign(new Admin(urlOf(node)), { account: root });
    if ((await admin.readersOf(topic)).length > 0) return node;
  }
  throw new Error(`no node has a reader of ${topic}`);
}

async function listen(tab: Tab, url: string): Promise<void> {
  await tab.add(`
    window.texts = [];
    window.errors = 0;
    window.source = new EventSource(${JSON.stringify(url)});
    source.onmessage = ({ data }) => texts.push(JSON.parse(data).payload);
    source.onerror = () => { errors += 1; };`);
  await expect.poll(() => tab.run("window.source?.readyState"), BACK).toBe(1);
}

describe.each(ENGINES)("in %s", (engine) => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser(engine);
  });
  afterAll(() => browser?.close());

  async function open(url: string, type?: "tab"): Promise<Tab> {
    const tab = await browser.open(url, type);
    onTestFinished(() => tab.close(), BACK.timeout);
    return tab;
  }

  it("twenty tabs over HTTPS each hold a stream, a POST still succeeds, and all tabs get the message", {
    timeout: 300_000,
  }, async () => {
    const { https, close } = await startTlsNode({ tlsClientCa: null });
    onTestFinished(close);
    const tabs: Tab[] = [];
    while (tabs.length < TABS) {
      const tab = await open(`https://${https}/metrics`, "tab");
      await listen(tab, "/stream?topic=news");
      tabs.push(tab);
    }
    const post = `fetch("/topics/news/messages", { method: "POST", body: "to all" }).then(({ status }) => status)`;
    expect(await tabs[0]?.run(post)).toBe(201);
    for (const tab of tabs)
      await expect.poll(() => tab.run("[texts, errors]"), BACK).toEqual([["to all"], 0]);
  });

  it("a page on another site that streams with a ticket (a signed URL) misses no message when its node is killed", async () => {
    const topic = `private/proxy/${engine}`;
    const tab = await open(otherSite);
    await listen(tab, await ticketAt(`http://${front.address}`, topic));
    await publish(topic, "before");
    await expect.poll(() => tab.run("texts"), BACK).toEqual(["before"]);
    const node = await nodeWithReader(topic);
    await node.kill();
    onTestFinished(async () => void (await node.start()), BACK.timeout);
    await publish(topic, "meanwhile");
    await expect.poll(() => tab.run("texts"), BACK).toEqual(["before", "meanwhile"]);
    await publish(topic, "after");
    await expect.poll(() => tab.run("texts"), BACK).toEqual(["before", "meanwhile", "after"]);
  });

  it("after its node restarts, the manual's script resumes the stream, and a plain EventSource does so except in Firefox", async () => {
    const topic = `private/direct/${engine}`;
    const node = cluster.node(3);
    const url = await ticketAt(urlOf(node), topic);
    const tab = await open(otherSite);
    await listen(tab, url);
    await tab.add(followScript(JSON.stringify(url)));
    const admin = Object.assign(new Admin(urlOf(node)), { account: root });
    await expect.poll(() => admin.readersOf(topic), BACK).toEqual(["shop", "shop"]);
    await publish(topic, "before");
    await expect.poll(() => tab.run("[texts, followed]"), BACK).toEqual([["before"], ["before"]]);
    await node.kill();
    await publish(topic, "meanwhile");
    // Wait until a reconnection has failed too. The first error is only the loss of the open connection.
    await expect.poll(() => tab.run("errors > 1 || source.readyState === 2"), BACK).toBe(true);
    await node.start();
    await expect.poll(() => tab.run("followed"), BACK).toEqual(["before", "meanwhile"]);
    const plain = engine === "firefox" ? [["before"], 2] : [["before", "meanwhile"], 1];
    await expect.poll(() => tab.run("[texts, source.readyState]"), BACK).toEqual(plain);
  });

  it("when a stream's ticket (a signed URL) expires, the manual's script fetches a new one and misses no message", async () => {
    const topic = `private/expiry/${engine}`;
    const tab = await open(otherSite);
    const home = `http://${front.address}`;
    await tab.add(`window.asked = []; ${followScript("new Promise((give) => asked.push(give))")}`);
    await expect.poll(() => tab.run("window.asked?.length"), BACK).toBe(1);
    await tab.run(`asked[0](${JSON.stringify(await ticketAt(home, topic, 5))})`);
    await expect.poll(() => tab.run("asked.length"), BACK).toBe(2);
    await publish(topic, "between");
    await tab.run(`asked[1](${JSON.stringify(await ticketAt(home, topic))})`);
    await expect.poll(() => tab.run("followed"), BACK).toEqual(["between"]);
  });

  it("a cross-site POST /login warns that the cookie will not be sent, and the next request is anonymous", async () => {
    const { node, close } = await startTlsNode({ corsOrigins: [otherSite] });
    onTestFinished(close);
    const { url, account } = await Admin.close(`http://${node.http}`);
    const tab = await open(otherSite);
    const login = (more: object) =>
      tab.run(
        `fetch("${url}/login", ${JSON.stringify({ credentials: "include", ...more })}).then((answer) => answer.json())`,
      );
    expect(await login({ method: "POST", body: JSON.stringify(account) })).toMatchObject({
      user: "root",
      warning: expect.stringContaining("POST /tickets"),
    });
    expect(await login({})).toMatchObject({ user: null });
  });
});
