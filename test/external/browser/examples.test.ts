/** The apps of clients/examples, each started by the command of their README, and the code of docs/live-pages.md. */
import { join } from "node:path";
import type { BrowserContext, Page } from "playwright-core";
import { afterAll, expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.js";
import { repositoryRoot } from "../../../load/lib/paths.js";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.js";
import { jangada } from "../../integration/cli/in-process.js";
import { commandsIn } from "../../integration/docs/doc-commands.js";
import { autoClose } from "../../support/cleanup.js";
import { startTestNode } from "../../support/test-node.js";
import { readText } from "../../tidy/source.js";
import { brokenRules, launchBrowser, newPage, PATIENCE, PHONE, pixelsTooWide, servePage } from "./support.js";

const MARKUP = `<img src=x onerror="document.title='run'"> & <b hx-get="/">açaí</b>`;
const COMMANDS = commandsIn(readText("clients/examples/README.md")).map(({ text }) => text.split(" "));
const directory = temporaryDirectory("examples");
afterAll(() => removeDirectory(directory));

interface Started {
  /** The addresses of the app and of its node. */
  readonly site: string;
  readonly node: string;
  readonly dataDir: string;
  /** The first group of the app's next line that matches. */
  said(pattern: RegExp): Promise<string>;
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
  const [node, site, dataDir] = await Promise.all([
    said(/^Jangada runs at (.+)/),
    said(/^Open (.+)/),
    said(/^Its data is in (.+)/),
  ]);
  return { site, node, dataDir, said };
}

/** A browser with cookies of its own. */
async function browserOf(profile: string): Promise<BrowserContext> {
  return autoClose(launchBrowser(join(directory, profile)));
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

it("notifications reach one user on another site, whose tabs are one presence", async () => {
  const { site, node } = await start("notifications");
  expect(new URL(site).hostname).not.toBe(new URL(node).hostname);
  const logIn = async (name: string): Promise<Page> => {
    const page = await open(await browserOf(name), site);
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

  // A stream is in order, so Ana's notifications would have come before this one.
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

  // The node refuses this ticket as it does an expired one, and the page asks for the next.
  const json = { name: "Bia", url: `${node}/stream?ticket=old` };
  await bia.route("**/ticket", (route) => route.fulfill({ json }), { times: 1 });
  await bia.reload();
  await status(bia).toBe("You are Bia.");
  await items(bia, "inbox").toEqual(["Ana: thanks"]);
});

it("htmx brings two topics of one stream to two lists, as text", async () => {
  const { site, node } = await start("htmx");
  const browser = await browserOf("htmx");
  const { page: reader, said } = await newPage(browser);
  const streams: string[] = [];
  reader.on("request", (request) => request.resourceType() === "eventsource" && streams.push(request.url()));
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

const answerTo = (question: string): string =>
  `You asked: ${question}\n\nEach word of this answer is a message in a topic. Reload the page now: it reads the topic from the start, ` +
  "catches up, and goes on with the next word. The last message is marked as the end, and there the stream stops.";

async function ask(page: Page, question: string): Promise<void> {
  await page.getByLabel("Question").fill(question);
  await page.getByRole("button", { name: "Ask" }).click();
  await page.locator("#answer", { hasText: "You asked:" }).waitFor();
}

it.each(["SIGKILL", "SIGSTOP"])("the page shows one whole answer after %s to its worker", async (signal) => {
  const { site, said } = await start("answer");
  const page = await open(await browserOf(signal), site);
  const question = Array.from({ length: 40 }, (_, nth) => `w${nth}`).join(" ");
  const [worker] = await Promise.all([said(/^Worker (\d+) begins/), ask(page, question)]);
  await page.evaluate(`globalThis.shown = [answer.textContent];
    new MutationObserver(() => shown.push(answer.textContent)).observe(answer, { childList: true })`);
  process.kill(Number(worker), signal);
  await page.waitForFunction(`shown.some((text, nth) => text.length < shown[nth - 1]?.length)`);
  if (signal === "SIGSTOP") {
    process.kill(Number(worker), "SIGCONT");
    expect(await said(/^Worker (\d+) has lost its lease/)).toBe(worker);
  }
  await status(page).toBe("Done.");
  const shown: string[] = await page.evaluate("shown");
  expect(shown.filter((text) => !answerTo(question).startsWith(text))).toEqual([]);
  expect(shown.at(-1)).toBe(answerTo(question));
  await page.reload();
  await status(page).toBe("Done.");
  expect(await page.textContent("#answer")).toBe(answerTo(question));
});

it("the page says so when a question has had its last attempt, or retention has removed the answer", async () => {
  const { site, node, dataDir, said } = await start("answer");
  const manage = (line: string) => jangada(line, { JANGADA_URL: node, JANGADA_DATA_DIR: dataDir });
  const page = await open(await browserOf("removed"), site);
  await manage("consumer set questions --max-attempts 1");
  const [worker] = await Promise.all([said(/^Worker (\d+) begins/), ask(page, "why ".repeat(500))]);
  process.kill(Number(worker), "SIGKILL");
  await status(page).toBe("The answer broke off. Please ask again.");

  await ask(page, "Why?");
  await status(page).toBe("Done.");
  const topic = `answers/${new URL(page.url()).searchParams.get("id")}`;
  for (const [limit, left] of [
    ["--last 5", 5],
    ["--age 1s", 0],
  ] as const) {
    await manage(`retention set answers/+ ${limit}`);
    await expect
      .poll(async () => (await manage(`history ${topic} --since 1h --format %t`)).out, PATIENCE)
      .toBe(`${topic}\n`.repeat(left));
    await page.reload();
    await status(page).toBe("This answer is no longer kept.");
    expect(await page.textContent("#answer")).toBe("");
  }
});

it("an answer goes on after a reload, and its stream ends for good", async () => {
  const { site } = await start("answer");
  const page = await open(await browserOf("answer"), site);
  const streams: string[] = [];
  page.on("request", (request) => request.resourceType() === "eventsource" && streams.push(request.url()));
  await ask(page, MARKUP);
  await page.reload();
  await status(page).toBe("Done.");
  expect(await page.textContent("#answer")).toBe(answerTo(MARKUP));
  expect(await page.locator("#answer *, #question *").count()).toBe(0);
  await expectUsable(page);

  // A page that never calls close() is stopped by the node. Meanwhile the example's own stream would have come back.
  const statuses: number[] = [];
  page.on("response", (response) => response.url().includes("/stream?") && statuses.push(response.status()));
  const ends = await page.evaluate(`new Promise((resolve) => {
    const stream = new EventSource(${JSON.stringify(streams.at(-1))});
    let ends = 0;
    stream.addEventListener("end", () => ends++);
    stream.onerror = () => stream.readyState === EventSource.CLOSED && resolve(ends);
  })`);
  expect(ends).toBe(1);
  await expect.poll(() => statuses, PATIENCE).toEqual([200, 204]);
  expect(await page.textContent("#status")).toBe("Done.");

  await page.goto(`${site}/?id=unknown`);
  await status(page).toBe("This answer is no longer kept.");
});

it("the scripts of the guide do what it says", async () => {
  const { server, origin } = await servePage();
  onTestFinished(() => void server.close());
  const node = await autoClose(startTestNode({ corsOrigins: [origin] }));
  const url = `http://localhost:${node.httpPort}`;
  const { page, said } = await newPage(await browserOf("guide"));
  const publish = (query: string, body: string) =>
    fetch(`${url}/topic/messages?${query}`, { method: "POST", body });
  const seen = (expression: string) =>
    expect.poll(() => page.evaluate(`look(${JSON.stringify(expression)})`), PATIENCE);
  /** Afterwards `seen` can read the script's variables, and `heard` has the data of its stream. */
  const run = async (heading: string): Promise<void> => {
    const [, code] = new RegExp(`^#+ ${heading}$.*?^\`\`\`js$(.*?)^\`\`\`$`, "ms").exec(
      readText("docs/live-pages.md") + readText("docs/presence.md"),
    )!;
    await page.goto(origin);
    await page.evaluate(`(async (node, heard) => {
      class EventSource extends globalThis.EventSource {
        listening = this.addEventListener("message", ({ data }) => heard.push(data));
      }
      ${code}
      globalThis.look = (expression) => eval(expression);
    })("${url}", [])`);
  };

  await run("Reading the list");
  await seen("online.get('online/ana')").toBe("Ana");

  await run("Named events and htmx");
  await expect.poll(() => said, PATIENCE).toContain("Why?");

  await publish("topic=answers/42", "forty");
  await publish("topic=answers/42&end=true", "-two");
  await run("Streaming job progress or an LLM response");
  await seen("[document.body.textContent, stream.readyState]").toEqual(["forty-two", 2]);

  for (const [query, word] of [
    ["event=start", "1"],
    ["", "w7"],
    ["event=start", "2"],
    ["", "w0"],
    ["end=true", " w1"],
  ] as const)
    await publish(`topic=answers/43&${query}`, word);
  await run("When the publisher fails");
  await seen("[document.body.textContent, stream.readyState]").toEqual(["w0 w1", 2]);

  await publish("topic=online/bia&retain=true", "here");
  await run("Replaying history");
  await seen("[...heard.map(JSON.parse), ...messages].map(({ payload }) => payload)").toEqual([
    "Why?",
    "Why?",
  ]);
  await seen("latestOfEachTopic.messages.map(({ topic }) => topic)").toContain("online/bia");
});
