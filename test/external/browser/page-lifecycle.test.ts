/** Tests `followStream` and the client in Chromium with the back/forward cache on, which Playwright normally disables. */
import { type Browser, chromium, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { answer, type Deed, playNode, stream } from "../../integration/clients/played-node.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { serveClientPage } from "./client-page.ts";

let site: Awaited<ReturnType<typeof serveClientPage>>;
let node: TestNode;
let client: Jangada;
let browser: Browser;

beforeAll(async () => {
  site = await serveClientPage();
  node = await startTestNode({ corsOrigins: [site.origin] });
  client = new Jangada(node.url);
  // These tests use the full browser, because the headless shell has no back/forward cache.
  browser = await chromium.launch({
    executablePath: process.env["CHROMIUM"] ?? "/usr/bin/chromium",
    args: ["--disable-gpu"],
    ignoreDefaultArgs: ["--disable-back-forward-cache"],
  });
});
afterAll(async () => {
  await browser?.close();
  await node?.close();
  site?.server.closeAllConnections();
  site?.server.close();
});

const withFollowStream = (url: string, options = ""): string => `
  const { followStream } = await import("${node.url}/assets/follow-stream.js");
  const stream = followStream("${url}", { onMessage: ({ data }) => texts.push(data), ${options} });
  while (!stream.lastEventId) await new Promise((resolve) => setTimeout(resolve, 10));`;

/** Returns a page script that subscribes at once, but reads the messages only after the expression `start` has resolved. */
const withClient = (topic: string, options: object, start = "null"): string => `
  const { Jangada } = await import("@jangada/client");
  const messages = await new Jangada("${node.url}").subscribe("${topic}", ${JSON.stringify(options)});
  (async () => { await ${start}; for await (const message of messages) texts.push(message.text()); })();`;

let visits = 0;

async function visit(page: Page, script = "", origin = site.origin): Promise<void> {
  visits += 1;
  await page.goto(`${origin}//${visits}`);
  await page.evaluate(`(async () => { globalThis.texts = []; ${script} })()`);
}

/** Evaluates through the DevTools protocol, because Playwright loses track of a page that is restored. */
async function evaluate(page: Page, expression: string): Promise<unknown> {
  const session = await page.context().newCDPSession(page);
  const { result } = await session.send("Runtime.evaluate", { expression, returnByValue: true });
  await session.detach();
  return result.value;
}

/** The messages that the page has received. A page that was reloaded instead of restored has no such list. */
const textsIn = (page: Page) => expect.poll(() => evaluate(page, "globalThis.texts"));

async function streamCount(topic: string): Promise<number> {
  const response = await fetch(`${node.url}/clients`);
  const { clients } = (await response.json()) as { clients: { subscriptions: string[] }[] };
  return clients.filter(({ subscriptions }) => subscriptions.includes(topic)).length;
}

it.each<[string, (topic: string) => string]>([
  ["followStream", (topic) => withFollowStream(`${node.url}/topics/${topic}/stream`)],
  ["unshared", (topic) => withClient(topic, { isShared: false })],
  ["shared", (topic) => withClient(topic, {})],
])(
  "%s: pages in the back/forward cache hold no connection, and a restored page misses no message",
  async (topic, script) => {
    const page = await autoClose(browser.newPage());
    for (let click = 0; click < 7; click += 1) {
      await visit(page, script(topic));
      await expect.poll(() => streamCount(topic)).toBe(1);
    }
    await visit(page);
    await expect.poll(() => streamCount(topic)).toBe(0);
    await client.publish(topic, "first");
    await evaluate(page, "history.back()");
    await textsIn(page).toEqual(["first"]);

    await evaluate(page, "history.forward()");
    await expect.poll(() => streamCount(topic)).toBe(0);
    await client.publish(topic, "second");
    await textsIn(page).toEqual([]);
    await evaluate(page, "history.back()");
    await textsIn(page).toEqual(["first", "second"]);
  },
);

it("when the tab that owns the shared connection enters the back/forward cache, another tab takes over the connection", async () => {
  const context = await autoClose(browser.newContext());
  const leader = await context.newPage();
  const other = await context.newPage();
  await visit(leader, withClient("tabs", {}, "new Promise((resolve) => { onpageshow = resolve; })"));
  await visit(other, withClient("tabs", {}));
  await client.publish("tabs", "before");
  await textsIn(other).toEqual(["before"]);
  await visit(leader);
  await client.publish("tabs", "meanwhile");
  await textsIn(other).toEqual(["before", "meanwhile"]);
  await evaluate(leader, "history.back()");
  await textsIn(leader).toEqual(["before", "meanwhile"]);
});

it("a cross-site stream with a signed URL resumes after the browser was offline, without repeating retained messages", async () => {
  await client.publish("offline", "retained", { retain: true });
  const { url } = await client.createTicket("offline");
  const page = await autoClose(browser.newPage());
  const script = withFollowStream(
    `${url}&retained=true&format=raw`,
    "onConnection: ({ state }) => state === 'open' && texts.push(state)",
  );
  await visit(page, script, site.origin.replace("127.0.0.1", "localhost"));
  await client.publish("offline", "before");
  await textsIn(page).toEqual(["open", "retained", "before"]);
  await page.context().setOffline(true);
  await page.context().setOffline(false);
  await textsIn(page).toHaveLength(4);
  await client.publish("offline", "after");
  await textsIn(page).toEqual(["open", "retained", "before", "open", "after"]);
});

it("a cross-origin followStream sends cookies without a preflight, retries after a 502 and stops at a 401", async () => {
  const withCors =
    (respond: Deed): Deed =>
    (request, response) => {
      response.setHeader("access-control-allow-origin", site.origin);
      response.setHeader("access-control-allow-credentials", "true");
      respond(request, response);
    };
  const echo = withCors((request, response) =>
    stream(`id: a&b\ndata: ${request.headers.cookie} ${request.url}\n\n`, "ends")(request, response),
  );
  const app = await playNode(echo, answer(502), echo, withCors(answer(401)));
  const page = await autoClose(browser.newPage());
  const options = "withCredentials: true, onError: ({ status }) => texts.push(status)";
  await visit(
    page,
    `document.cookie = "user=ana"; ${withFollowStream(`${app.url}/?lastEventId=0&q=+`, options)}`,
  );
  await textsIn(page).toEqual(["user=ana /?lastEventId=0&q=+", "user=ana /?q=+&lastEventId=a%26b", 401]);
});
