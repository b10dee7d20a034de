import type { BrowserContext, Page } from "playwright-core";
import { expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { accepts, freePort } from "../../../load/lib/support.ts";
import { TcpProxy } from "../../../load/lib/tcp-proxy.ts";
import { commandsIn } from "../../integration/docs/doc-commands.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import {
  brokenRules,
  browserForTest,
  newPage,
  PATIENCE,
  PHONE,
  pixelsTooWide,
  servePage,
} from "./support.ts";

const MARKUP = `<img src=x onerror="document.title='run'"> & <b hx-get="/">açaí</b>`;
const COMMANDS = commandsIn(readText("clients/examples/README.md")).map(({ text }) => text.split(" "));

interface Started {
  /** The addresses of the app and of its node. */
  readonly site: string;
  readonly node: string;
}

async function start(name: string): Promise<Started> {
  const [, ...args] = COMMANDS.find((words) => words.at(-1) === name)!;
  const env = { PORT: String(await freePort()) };
  const app = await Child.start(process.execPath, args, {
    env,
    cwd: repositoryRoot(),
    endsItsChildren: true,
  });
  onTestFinished(async () => void (await app.stop()));
  const said = (pattern: RegExp): Promise<string> =>
    app.waitForLine((line) => pattern.exec(line)?.[1], 60_000, String(pattern));
  const [node, site] = await Promise.all([said(/^Jangada runs at (.+)/), said(/^Open (.+)/)]);
  return { site, node };
}

async function open(browser: BrowserContext, url: string): Promise<Page> {
  const { page } = await newPage(browser);
  await page.goto(url);
  return page;
}

const items = (page: Page, list: string) =>
  expect.poll(() => page.locator(`#${list} li`).allTextContents(), PATIENCE);
const status = (page: Page) => expect.poll(() => page.textContent("#status"), PATIENCE);

async function expectUsable(page: Page): Promise<void> {
  await page.setViewportSize(PHONE);
  expect(await pixelsTooWide(page)).toBe(0);
  expect(await brokenRules(page)).toEqual([]);
}

it("the notifications example delivers only to the addressed user, and counts a user's tabs as one presence", async () => {
  const { site, node } = await start("notifications");
  expect(new URL(site).hostname).not.toBe(new URL(node).hostname);
  const logIn = async (name: string): Promise<Page> => {
    const page = await open(await browserForTest(), site);
    await page.getByRole("button", { name: `Log in as ${name}` }).click();
    await status(page).toBe(`You are ${name}.`);
    return page;
  };
  const notify = async (page: Page, to: string, text: string): Promise<void> => {
    await page.getByLabel("To", { exact: true }).selectOption(to);
    await page.getByLabel("Text").fill(text);
    await page.getByRole("button", { name: "Send" }).click();
    await expect.poll(() => page.getByLabel("Text").inputValue(), PATIENCE).toBe("");
  };
  const bia = await logIn("Bia");
  await items(bia, "online").toEqual(["Bia"]);
  await bia.evaluate(`globalThis.lists = [];
    new MutationObserver((changes) => lists.push(...changes.map(({ addedNodes }) => [...addedNodes].map((li) => li.textContent).join())))
      .observe(document.getElementById("online"), { childList: true })`);
  await notify(bia, "ana", "while you were out");

  const ana = await logIn("Ana");
  const second = await open(ana.context(), site);
  await status(second).toBe("You are Ana.");
  await notify(bia, "ana", MARKUP);
  for (const tab of [ana, second]) {
    await items(tab, "inbox").toEqual([`Bia: ${MARKUP}`, "Bia: while you were out"]);
    await items(tab, "online").toEqual(["Ana", "Bia"]);
  }
  await expectUsable(ana);

  // Streams are ordered, so if Ana's notifications had leaked to Bia, they would arrive before this one.
  await ana.close();
  await notify(second, "bia", "thanks");
  await items(bia, "inbox").toEqual(["Ana: thanks"]);
  const ticket = await bia.evaluate(`fetch("/ticket", { method: "POST" }).then((answer) => answer.json())`);
  const tries = [`${(ticket as { url: string }).url}&`, `${node}/stream?`, `${node}/messages?`];
  const refusals = await Promise.all(tries.map(async (url) => (await fetch(`${url}topic=inbox/ana`)).status));
  expect(refusals).toEqual([403, 401, 401]);
  expect((await fetch(`${site}/ticket`, { method: "POST" })).status).toBe(401);

  await second.close();
  await items(bia, "online").toEqual(["Bia"]);
  expect(await bia.evaluate("lists")).toEqual(["Ana,Bia", "Bia"]);

  // The node rejects this ticket like an expired one, so the page must fetch a new ticket.
  const json = { name: "Bia", url: `${node}/stream?ticket=old` };
  await bia.route("**/ticket", (route) => route.fulfill({ json }), { times: 1 });
  await bia.reload();
  await status(bia).toBe("You are Bia.");
  await items(bia, "inbox").toEqual(["Ana: thanks"]);
});

it("the htmx example fills two lists from two topics of one stream, and shows markup as text", async () => {
  const { site, node } = await start("htmx");
  const browser = await browserForTest();
  const { page: reader, said } = await newPage(browser);
  const streams: string[] = [];
  reader.on("request", (request) => request.url().startsWith(node) && streams.push(request.url()));
  await reader.goto(site);
  const writer = await open(browser, site);
  const send = async (label: string, text: string): Promise<void> => {
    await writer.getByLabel(label).fill(text);
    await writer.getByLabel(label).press("Enter");
    await expect.poll(() => writer.getByLabel(label).inputValue(), PATIENCE).toBe("");
  };
  await send("Question", "When is lunch?");
  await send("News", "Lunch is at noon.");
  await send("Question", MARKUP);

  for (const page of [reader, writer, await open(browser, site)]) {
    await items(page, "questions").toEqual([MARKUP, "When is lunch?"]);
    await items(page, "news").toEqual(["Lunch is at noon."]);
    expect(await page.locator("li *").count()).toBe(0);
  }
  expect(streams).toHaveLength(1);
  expect(said.filter((line) => !line.includes("404"))).toEqual([]);
  await expectUsable(reader);
  const forged = await fetch(`${node}/topic/messages?topic=board/news&event=news`, {
    method: "POST",
    body: MARKUP,
  });
  expect(forged.status).toBe(401);
});

/** Starts the htmx app, which reaches a node without users through a link that the test can cut. */
async function startHtmxBehindLink() {
  const port = await freePort();
  const site = `http://localhost:${port}`;
  const node = await autoClose(startTestNode({ corsOrigins: [site] }));
  const link = await autoClose(TcpProxy.to(new URL(node.url).host));
  const app = await Child.start(process.execPath, ["clients/examples/htmx/server.js"], {
    env: { PORT: String(port), JANGADA_URL: `http://${link.authority}` },
    cwd: repositoryRoot(),
  });
  onTestFinished(async () => void (await app.stop()));
  await expect.poll(() => accepts(port), PATIENCE).toBe(true);
  return { site, node, link };
}

it("the htmx example shows each message once, after a failed first connection and after a lost one", async () => {
  const { site, node, link } = await startHtmxBehindLink();
  const news: string[] = [];
  const announce = async (): Promise<void> => {
    news.unshift(String(news.length));
    const body = `<li>${news[0]}</li>`;
    await fetch(`${node.url}/topic/messages?topic=board/news&event=news`, { method: "POST", body });
  };
  const { page } = await newPage(await browserForTest());
  await announce();
  link.set("closed");
  await Promise.all([page.waitForEvent("requestfailed"), page.goto(site)]);
  link.set("open");
  await items(page, "news").toEqual(news);

  link.set("closed");
  // The page misses more than the 20 messages with which a new stream begins.
  while (news.length < 30) await announce();
  link.set("open");
  await items(page, "news").toEqual(news);
});

it("the htmx example keeps a text that it could not send, and says why", async () => {
  const { site, link } = await startHtmxBehindLink();
  const page = await open(await browserForTest(), site);
  link.set("closed");
  await page.getByLabel("News").fill("Lunch is at noon.");
  await page.getByLabel("News").press("Enter");
  await status(page).toBe("That was not sent. The back end failed. Its log has the cause.");
  expect(await page.getByLabel("News").inputValue()).toBe("Lunch is at noon.");
});

it("an EventSource that reconnects after the end of its stream gets a 204, and closes", async () => {
  const { server, origin } = await servePage();
  onTestFinished(() => void server.close());
  const node = await autoClose(startTestNode({ corsOrigins: [origin] }));
  const url = `http://localhost:${node.httpPort}`;
  const page = await open(await browserForTest(), origin);
  await fetch(`${url}/topic/messages?topic=answers/42&end=true`, { method: "POST", body: "done" });
  const statuses: number[] = [];
  page.on("response", (response) => response.url().includes("/stream?") && statuses.push(response.status()));
  const ends = await page.evaluate(`new Promise((resolve) => {
    const stream = new EventSource("${url}/stream?topic=answers/42&from=earliest&until=end");
    let ends = 0;
    stream.addEventListener("end", () => ends++);
    stream.onerror = () => stream.readyState === EventSource.CLOSED && resolve(ends);
  })`);
  expect(ends).toBe(1);
  await expect.poll(() => statuses, PATIENCE).toEqual([200, 204]);
});
