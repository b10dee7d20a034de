/** Runs the LLM, chat and map examples of clients/examples from the installed package, in Chromium. */
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { freePort } from "../../../load/lib/support.ts";
import { commandsIn } from "../../integration/docs/doc-commands.ts";
import { PATIENCE_MS } from "../../support/until.ts";
import { readText } from "../../tidy/source.ts";
import { brokenRules, browserForTest, newPage, PHONE, pixelsTooWide } from "../browser/support.ts";
import { deploy, runProgram } from "./deployment.ts";
import { emptyFolder, projectWith, sh } from "./support.ts";

const MARKUP = `<img src=x onerror="document.title='run'"> & <b>açaí</b>`;
const COMMANDS = commandsIn(readText("clients/examples/README.md")).map(({ text }) => text);
let project: string;

beforeAll(async () => {
  const folder = emptyFolder();
  const packed = await sh(repositoryRoot(), `npm pack --silent --pack-destination '${folder}'`);
  project = await projectWith(join(folder, packed));
  await sh(project, COMMANDS.find((command) => command.startsWith("npm install"))!);
  for (const name of ["answer", "map", "back-end.js", "style.css"]) {
    cpSync(join(project, "node_modules/jangada/clients/examples", name), join(project, name), {
      recursive: true,
    });
  }
});

/** Starts an example with the README's command, which also starts a node with access control. */
async function start(name: string) {
  const [, ...args] = COMMANDS.find((command) => command.endsWith(` ${name}`))!.split(" ");
  const env = { PORT: String(await freePort()) };
  const app = await runProgram(process.execPath, args, { cwd: project, env, endsItsChildren: true });
  const printed = (pattern: RegExp): Promise<string> =>
    app.waitForLine((line) => pattern.exec(line)?.[1], PATIENCE_MS, String(pattern));
  const [node, dataDir, site] = await Promise.all([
    printed(/^Jangada runs at (.+)/),
    printed(/^Its data is in (.+)/),
    printed(/^Open (.+)/),
  ]);
  const manage = (command: string): Promise<string> =>
    sh(project, `JANGADA_URL=${node} JANGADA_DATA_DIR='${dataDir}' node_modules/.bin/jangada ${command}`);
  return { site, printed, manage };
}

/** Opens a page in a new browser. The test fails if the page throws. */
async function open(url: string): Promise<Page> {
  const { page } = await newPage(await browserForTest());
  const errors: Error[] = [];
  page.on("pageerror", (error) => errors.push(error));
  onTestFinished(() => expect(errors).toEqual([]));
  await page.setViewportSize(PHONE);
  await page.goto(url);
  return page;
}

const poll = <Value>(read: () => Promise<Value>) => expect.poll(read, { interval: 200 });
const status = (page: Page) => poll(() => page.textContent("#status"));

async function expectUsable(page: Page): Promise<void> {
  expect(await pixelsTooWide(page)).toBe(0);
  expect(await brokenRules(page)).toEqual([]);
}

describe("the streamed LLM response example", () => {
  const words = (count: number): string => Array.from({ length: count }, (_, nth) => `w${nth}`).join(" ");
  /** The mock model echoes the question. This one is long enough to keep it streaming for a whole test. */
  const LONG_QUESTION = words(5_000);
  const answerTo = (question: string): string =>
    `You asked: ${question}\n\nEach word of this answer is a message in a topic. Reload the page now: it reads ` +
    "the topic from the start, catches up, and goes on with the next word. The last message is marked as the " +
    "end, and there the stream stops.";
  const shown = async (page: Page): Promise<string> => (await page.textContent("#answer"))!;

  async function ask(page: Page, question: string): Promise<void> {
    const before = page.url();
    await page.getByLabel("Question").fill(question);
    await page.getByRole("button", { name: "Ask" }).click();
    await page.waitForURL(({ href }) => href !== before);
    await poll(() => shown(page)).toContain("You asked:");
  }

  /** Returns the text that the AI SDK's own client reads from the page's stream. */
  function readWithSdk(page: Page): Promise<string> {
    writeFileSync(
      join(project, "read.js"),
      `import { DefaultChatTransport, readUIMessageStream } from "ai";
      const transport = new DefaultChatTransport({ prepareReconnectToStreamRequest: () => ({ api: process.argv[2] }) });
      const stream = await transport.reconnectToStream({ chatId: "chat" });
      const messages = await Array.fromAsync(readUIMessageStream({ stream, terminateOnError: true }));
      console.log(messages.at(-1).parts.map(({ text }) => text).join(""));`,
    );
    return sh(project, `node read.js '${page.url().replace("/?", "/events?")}'`);
  }

  it("keeps streaming after a reload, a deploy and a killed node, until the user stops it", async () => {
    const { site, client, run, redeploy, killEachNode } = await deploy(project, "answer");
    await client.consumers.set("questions", { filters: ["questions"] });
    await client.consumers.set("unanswered", { filters: ["$dead/questions"] });
    const worker = await run("worker.js");
    const page = await open(site);
    await ask(page, LONG_QUESTION);
    const expectGrowing = async (): Promise<void> => {
      const { length } = await shown(page);
      await poll(async () => (await shown(page)).length).toBeGreaterThan(length + 50);
    };
    await page.reload();
    await expectGrowing();
    await redeploy(page);
    await expectGrowing();
    await killEachNode(expectGrowing);

    await page.getByRole("button", { name: "Stop" }).click();
    await status(page).toBe("Stopped.");
    const text = await shown(page);
    expect(text).toBe(answerTo(LONG_QUESTION).slice(0, text.length));
    await poll(() => client.consumers.get("questions")).toMatchObject({ lag: 0 });
    await page.reload();
    await status(page).toBe("Stopped.");
    expect(await shown(page)).toBe(text);
    expect(await readWithSdk(page)).toBe(text);

    // A worker that is stopped by a deploy finishes its current response first.
    await ask(page, MARKUP);
    expect(await worker.stop("SIGTERM", PATIENCE_MS)).toBe(0);
    await status(page).toBe("Done.");
    expect(await shown(page)).toBe(answerTo(MARKUP));
    expect(await page.textContent("#question")).toBe(MARKUP);
    await expectUsable(page);
  });

  it.each(["SIGKILL", "SIGSTOP"])(
    "shows the complete response exactly once after %s to its worker",
    async (signal) => {
      const { site, printed } = await start("answer");
      const page = await open(site);
      const question = words(40);
      const [worker] = await Promise.all([printed(/^Worker (\d+) begins/), ask(page, question)]);
      await page.evaluate(`globalThis.texts = [answer.textContent];
      new MutationObserver(() => texts.push(answer.textContent)).observe(answer, { childList: true })`);
      process.kill(Number(worker), signal);
      await poll(() => page.evaluate("texts.some((text, nth) => text.length < texts[nth - 1]?.length)")).toBe(
        true,
      );
      if (signal === "SIGSTOP") {
        process.kill(Number(worker), "SIGCONT");
        expect(await printed(/^Worker (\d+) has lost its lease/)).toBe(worker);
      }
      await status(page).toBe("Done.");
      const texts: string[] = await page.evaluate("texts");
      expect(texts.filter((text) => !answerTo(question).startsWith(text))).toEqual([]);
      expect(texts.at(-1)).toBe(answerTo(question));
      await page.reload();
      await status(page).toBe("Done.");
      expect(await shown(page)).toBe(answerTo(question));
      expect(await readWithSdk(page)).toBe(answerTo(question));
    },
  );

  it("reports a failed last attempt, an expired response and an unknown id", async () => {
    const { site, printed, manage } = await start("answer");
    const page = await open(site);
    await manage("consumer set questions --max-attempts 1");
    const [worker] = await Promise.all([printed(/^Worker (\d+) begins/), ask(page, LONG_QUESTION)]);
    process.kill(Number(worker), "SIGKILL");
    await status(page).toBe("The answer broke off. Please ask again.");

    const topic = `answers/${new URL(page.url()).searchParams.get("id")}`;
    for (const [limit, left] of [
      ["--last 2", `${topic}\n${topic}`],
      ["--age 1s", ""],
    ]) {
      await manage(`retention set answers/+ ${limit} --yes`);
      await poll(() => manage(`history ${topic} --since 1h --format %t`)).toBe(left);
      await page.reload();
      await status(page).toBe("This answer is no longer kept.");
      expect(await shown(page)).toBe("");
    }
    for (const id of ["0".repeat(36), "%2B", ""]) {
      await page.goto(`${site}/?id=${id}`);
      await status(page).toBe("This answer is no longer kept.");
    }
  });
});

// test/external/browser/chat-example.test.ts tests the chat's behaviour. This shows that the package has its parts.
it("the chat example shows a message with its author when it is started with the README's command", async () => {
  const page = await open((await start("chat")).site);
  await page.getByRole("button", { name: "Log in as Ana" }).click();
  await page.locator("#general").getByRole("button", { name: "Join" }).click();
  await page.locator("#general input").fill("hello");
  await page.keyboard.press("Enter");
  await poll(() => page.locator("#general li").allTextContents()).toEqual(["Ana: hello"]);
});

describe("the map example", () => {
  const positions = (page: Page): Promise<Record<string, string>> =>
    page.evaluate(
      `Object.fromEntries([...map.querySelectorAll("circle")].map((car) => [car.id, car.style.transform]))`,
    );

  async function expectMoving(page: Page): Promise<void> {
    await poll(() => page.locator("circle").count()).toBe(10);
    for (const [car, position] of Object.entries(await positions(page)))
      await poll(async () => (await positions(page))[car]).not.toBe(position);
  }

  it("skips outdated positions and ends on the latest ones, across a deploy and a killed node", async () => {
    const { site, client, run, redeploy, killEachNode } = await deploy(project, "map");
    const cars = await run("cars.js");
    const page = await open(site);
    await expectMoving(page);
    await page.evaluate(`globalThis.moves = 0;
      new MutationObserver((changes) => (moves += changes.filter(({ target }) => target.id === "cars/taxi").length))
        .observe(map, { subtree: true, attributeFilter: ["style"] })`);
    await redeploy(page, () =>
      Promise.all(
        Array.from({ length: 50 }, (_, x) => client.publish("cars/taxi", { x, y: 20 }, { retain: true })),
      ),
    );
    await poll(() => positions(page)).toMatchObject({ "cars/taxi": "translate(49px, 20px)" });

    await client.publish("cars/taxi", "", { retain: true });
    await killEachNode(() => expectMoving(page));
    expect(await page.evaluate("moves")).toBe(1);
    await cars.stop();
    // Publish one more message, so that all earlier writes of the cars are committed before their positions are read.
    await client.publish("cars/taxi", { x: 0, y: 0 }, { retain: true });
    const parked: Record<string, string> = {};
    for await (const message of client.retainedMessages("cars/+")) {
      const { x, y } = JSON.parse(message.text());
      parked[message.topic] = `translate(${x}px, ${y}px)`;
    }
    await poll(() => positions(page)).toEqual(parked);
    await page.reload();
    await poll(() => positions(page)).toEqual(parked);
  });

  it("shows moving cars when it is started with the README's command", async () => {
    const page = await open((await start("map")).site);
    await expectMoving(page);
    await expectUsable(page);
  });
});
