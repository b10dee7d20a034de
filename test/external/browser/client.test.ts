/** Tests the JavaScript client in Chromium, including tabs that share a connection. */
import type { Server as HttpServer } from "node:http";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada, type SubscribeOptions } from "../../../clients/js/src/index.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { addConsumer } from "../../integration/clients/consumer-admin.ts";
import { autoClose } from "../../support/cleanup.ts";
import { urlOf } from "../../support/http-calls.ts";
import { serveClientPage } from "./client-page.ts";
import { browserForSuite } from "./support.ts";

/** This exceeds a browser's limit of six HTTP/1.1 connections to one host. */
const TABS = 10;

declare global {
  var texts: string[];
}

let server: Server;
let pages: { readonly server: HttpServer; readonly origin: string };
const browser = browserForSuite();
let client: Jangada;
const dataDir = temporaryDirectory("client-data");

beforeAll(async () => {
  pages = await serveClientPage();
  server = await startServer({ dataDir, flags: ["--cors-origins", pages.origin] });
  client = new Jangada(urlOf(server));
});
afterAll(async () => {
  await server.child.stop("SIGKILL");
  pages.server.closeAllConnections();
  pages.server.close();
  removeDirectory(dataDir);
});

/** Opens a tab that collects the text of each message in `texts`. The script `before` runs before the page loads. */
async function openTab(
  topic = "room",
  options: SubscribeOptions = { from: "earliest" },
  before = "",
): Promise<Page> {
  const page = await browser().newPage();
  await page.addInitScript(before);
  await page.goto(pages.origin);
  const how = [topic, options].map((value) => JSON.stringify(value)).join(", ");
  await page.evaluate(
    `globalThis.texts = [];
    import("@jangada/client").then(async ({ Jangada }) => {
      const jangada = new Jangada(${JSON.stringify(urlOf(server))});
      for await (const message of jangada.subscribe(${how})) {
        globalThis.last = message;
        texts.push(message.text());
      }
    });
    undefined`,
  );
  return page;
}

const textsIn = (page: Page): Promise<string[]> => page.evaluate(() => globalThis.texts);

async function openStreams(topic: string): Promise<number> {
  const answer = await fetch(`${urlOf(server)}/clients`);
  const { clients } = (await answer.json()) as { clients: readonly { subscriptions: readonly string[] }[] };
  return clients.filter(({ subscriptions }) => subscriptions.includes(topic)).length;
}

it("ten tabs share one connection, and miss no message when a tab closes or the node restarts", async () => {
  await client.publish("room", "1");
  const tabs: Page[] = [];
  for (let i = 0; i < TABS; i += 1) tabs.push(await openTab());
  await client.publish("room", "2");
  const allHave = async (...texts: string[]): Promise<void> => {
    for (const tab of tabs) await expect.poll(() => textsIn(tab), { timeout: 15_000 }).toEqual(texts);
  };
  await allHave("1", "2");
  await expect.poll(() => openStreams("room")).toBe(1);

  // The first tab holds the shared connection. It closes without running its unload handlers.
  await tabs.shift()?.close({ runBeforeUnload: false });
  await client.publish("room", "3");
  await allHave("1", "2", "3");

  const { http, mqtt } = server;
  await server.child.stop("SIGKILL");
  const flags = ["--cors-origins", pages.origin];
  server = await startServer({ dataDir, flags, httpPort: http.port, mqttPort: mqtt.port });
  await client.publish("room", "4");
  await allHave("1", "2", "3", "4");
  expect(await openStreams("room")).toBe(1);
});

it("tabs that subscribe from different positions merge into one connection, even while the topic is idle", {
  timeout: 120_000,
}, async () => {
  await client.publish("quiet", "kept", { retain: true });
  const { id } = await client.publish("quiet", "read");
  await client.publish("elsewhere", "1");
  const tabs = [await openTab("quiet", {}), await openTab("quiet", { from: id })];
  await client.publish("elsewhere", "2");
  tabs.push(await openTab("quiet", { from: id }), await openTab("quiet", { retained: true }));
  for (const tab of tabs.slice(3))
    await expect.poll(() => textsIn(tab), { timeout: 15_000 }).toEqual(["kept"]);
  await expect.poll(() => openStreams("quiet"), { timeout: 60_000 }).toBe(1);
  await client.publish("quiet", "new");
  for (const tab of tabs) await expect.poll(async () => (await textsIn(tab)).at(-1)).toBe("new");
  expect(await Promise.all(tabs.map(textsIn))).toEqual([["new"], ["new"], ["new"], ["kept", "new"]]);
});

it("tabs share a connection only if they agree on the option publisher", async () => {
  const asked = { from: "earliest", publisher: true };
  await client.publish("signed", "1");
  const tabs = [await openTab("signed"), await openTab("signed", asked), await openTab("signed", asked)];
  for (const tab of tabs) await expect.poll(() => textsIn(tab)).toEqual(["1"]);
  await expect.poll(() => openStreams("signed")).toBe(2);
  const publishers = await Promise.all(tabs.map((tab) => tab.evaluate("last.publisher")));
  expect(publishers).toEqual([undefined, {}, {}]);
  for (const tab of tabs) await tab.close();
});

it("when BroadcastChannel is blocked, each tab opens its own connection", async () => {
  const block = `globalThis.BroadcastChannel = class {
    constructor() { throw new DOMException("The operation is insecure.", "SecurityError"); }
  };`;
  const tabs = [await openTab("blocked", {}, block), await openTab("blocked", {}, block)];
  await expect.poll(() => openStreams("blocked"), { timeout: 15_000 }).toBe(2);
  await client.publish("blocked", "1");
  for (const tab of tabs) await expect.poll(() => textsIn(tab)).toEqual(["1"]);
});

it("a cross-origin page receives a topic's last two messages, with and without a ticket (a signed URL)", async () => {
  await client.publishBatch("answer", ["1", "2", "3"], { end: true, retain: true });
  const ticket = await client.createTicket("answer");
  const tab = await openTab("answer", { last: 2, retained: true, presence: "reading/1" });
  await expect.poll(() => textsIn(tab), { timeout: 15_000 }).toEqual(["2", "3"]);
  const texts = await tab.evaluate(
    `import("@jangada/client").then(async ({ Jangada }) => {
      const texts = [];
      const ticket = ${JSON.stringify(ticket)};
      for await (const message of new Jangada().subscribe({ ticket }, { last: 2, until: "end" })) texts.push(message.text());
      return texts;
    })`,
  );
  expect(texts).toEqual(["2", "3"]);
  await tab.close();
});

it("a page publishes a delayed job, then consumes, retries and completes it", async () => {
  await addConsumer(urlOf(server), "jobs");
  const page = await browser().newPage();
  await page.goto(pages.origin);
  const outcome = await page.evaluate(
    `import("@jangada/client").then(async ({ Jangada }) => {
      const jangada = new Jangada(${JSON.stringify(urlOf(server))});
      await jangada.publish("jobs/1", "later", { delay: 0.05 });
      for await (const job of jangada.consume("jobs")) {
        if (job.attempt === 2) return [job.text(), await job.done()];
        await job.retry();
      }
    })`,
  );
  expect(outcome).toEqual(["later", true]);
  await page.close();
});

it("50 tabs that update one value at once lose no change", async () => {
  const tabs: Page[] = [];
  for (let count = 0; count < 50; count += 1) {
    const tab = await autoClose(browser().newPage());
    await tab.goto(pages.origin);
    await tab.evaluate(
      `import("@jangada/client").then(({ Jangada }) => { globalThis.jangada = new Jangada("${urlOf(server)}"); })`,
    );
    tabs.push(tab);
  }
  const race = `jangada.update("likes", (n = 0) => n + 1).then(({ value }) => value)`;
  const values = await Promise.all(tabs.map((tab) => tab.evaluate(race)));
  expect(new Set(values)).toEqual(new Set(tabs.map((_, nth) => nth + 1)));
  const stale = `jangada.patch("likes", {}, { ifVersion: null }).catch(({ version }) => version)`;
  expect(await tabs[0]!.evaluate(stale)).toBe((await client.retained("likes"))?.version);
}, 300_000);
