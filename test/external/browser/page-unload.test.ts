/**
 * Tests leaving a page in Chromium and Firefox while the JavaScript client has a request in flight. Every write that
 * is unacknowledged must be stored exactly once and in call order, within the 64 KiB that browsers allow.
 */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { tokenOf } from "../../integration/clients/closed-node.ts";
import { numbers } from "../../integration/clients/controlled-network.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { serveClientPage } from "./client-page.ts";
import type { Browser } from "./engines/browser.ts";
import { startBrowser } from "./engines/engines.ts";
import type { Stage } from "./holding-proxy.ts";
import { EXITS, type Exit, type Route, Visit } from "./page-visit.ts";
import { PATIENCE } from "./support.ts";

/** The functions that the tests' scripts use in the page. `publish` pads each number with spaces to `length` bytes. */
const PAGE_FUNCTIONS = `
  globalThis.connect = (options) => new Jangada(url, { token, ...options });
  globalThis.results = [];
  globalThis.publish = (client, numbers, { to = topic, length = 1, ...options } = {}) => {
    for (const n of numbers)
      client.publish(to, String(n).padEnd(length), options).then(
        ({ id }) => { results[n] = id; },
        (error) => { results[n] = String(error); },
      );
  };`;

/** What can happen to the first write of a page that is left. */
const FATES = {
  "request never arrives": { stage: "request", isReleased: false },
  "request arrives late": { stage: "request", isReleased: true },
  "response is lost": { stage: "response", isReleased: false },
} as const satisfies Record<string, { stage: Stage; isReleased: boolean }>;
const EACH_FATE = Object.entries(FATES).map(([fate, details]) => [fate, details] as const);

let site: Awaited<ReturnType<typeof serveClientPage>>;
let node: TestNode;
let token: string;
let reader: Jangada;
let visits = 0;

beforeAll(async () => {
  site = await serveClientPage();
  token = await tokenOf("ana", 24 * 3_600);
  const grants = (["read", "write"] as const).map((right) => ({ right, filter: "unload/#" }));
  // The node accepts any token but requires one, so a request that is sent again without it fails.
  node = await startTestNode({ corsOrigins: [site.origin] }, silentLogger, () => ({ user: "ana", grants }));
  reader = new Jangada(node.url, { token });
});
afterAll(async () => {
  await reader?.close();
  await node?.close();
  site?.server.closeAllConnections();
  site?.server.close();
});

async function messagesOf(topic: string): Promise<{ id: string; text: string }[]> {
  const messages = [];
  for await (const message of reader.history(topic, { last: 1_000 }))
    messages.push({ id: message.id, text: message.text().trim() });
  return messages;
}

const textsOf = async (topic: string): Promise<string[]> => (await messagesOf(topic)).map(({ text }) => text);

/** Waits until a topic has these messages, in any order and among any others. */
async function untilStored(topic: string, texts: readonly string[]): Promise<void> {
  await expect.poll(() => textsOf(topic), PATIENCE).toEqual(expect.arrayContaining([...texts]));
}

/** Waits for these messages and for any duplicates of them, and returns all messages of the topic. */
async function finalTexts(visit: Visit, topic: string, texts: readonly string[]): Promise<string[]> {
  await untilStored(topic, texts);
  await visit.drain();
  return textsOf(topic);
}

async function expectStored(visit: Visit, topic: string, texts: readonly string[]): Promise<void> {
  expect(await finalTexts(visit, topic, texts)).toEqual(texts);
}

/** Expects that the page's calls resolve with the ids of the topic's messages, and store no further message. */
async function expectResults(visit: Visit, topic: string): Promise<void> {
  const messages = await messagesOf(topic);
  await visit.poll("results").toEqual(messages.map(({ id }) => id));
  await visit.drain();
  expect(await messagesOf(topic)).toEqual(messages);
}

describe.each(["chromium", "firefox"] as const)("%s", (engine) => {
  // Firefox loses some of the requests that start on pagehide when it closes a tab, even with `keepalive`.
  const exits = EXITS.filter((exit) => engine === "chromium" || exit !== "is closed");
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser(engine);
  });
  afterAll(() => browser?.close());

  async function open(route: Route = "across origins"): Promise<{ visit: Visit; topic: string }> {
    visits += 1;
    const topic = `unload/${visits}`;
    const globals = { topic, token };
    const visit = await Visit.start({ browser, nodeUrl: node.url, siteUrl: site.origin, route, globals });
    await visit.run(PAGE_FUNCTIONS);
    return { visit, topic };
  }

  describe.each<[Route, Exit]>([
    ["on the same origin", "follows a link"],
    ["on the same origin", "is replaced"],
    ...exits.map((exit): [Route, Exit] => ["across origins", exit]),
    ["on a slow link", "follows a link"],
  ])("a page %s that %s", (route, exit) => {
    it.each(EACH_FATE)("stores each message once and in order if the first %s", async (_, fate) => {
      const { visit, topic } = await open(route);
      await visit.runAndHold(fate.stage, "globalThis.client = connect(); publish(client, [0]);");
      await visit.run("publish(client, [1, 2, 3]);");
      await visit.leave(exit);
      await untilStored(topic, ["3"]);
      if (fate.isReleased) visit.release();
      await expectStored(visit, topic, numbers(4));
    });
  });

  it.each(exits)("a page on a slow link that %s during a preflight stores all its messages", async (exit) => {
    const { visit, topic } = await open("on a slow link");
    await visit.runAndHold("preflight", "globalThis.client = connect(); publish(client, [0]);");
    await visit.run("publish(client, [1, 2]);");
    await visit.leave(exit);
    visit.release();
    await expectStored(visit, topic, numbers(3));
  });

  describe.each<Route>(["on the same origin", "across origins"])("a page %s that comes back", (route) => {
    it.each<Stage>(["request", "response"])(
      "finds the value that it saved last, although the first %s was slow",
      async (stage) => {
        const { visit, topic } = await open(route);
        await visit.runAndHold(
          stage,
          "globalThis.client = connect(); publish(client, [0], { retain: true });",
        );
        await visit.run("publish(client, [1, 2, 3], { retain: true });");
        await visit.leave("follows a link");
        await untilStored(topic, ["3"]);
        visit.release();
        await visit.drain();
        const isRestored = await visit.comeBack();
        // Firefox does not cache a page that has a request without `keepalive` in flight.
        if (engine === "chromium") expect(isRestored).toBe(true);
        await expectStored(visit, topic, numbers(4));
        if (isRestored) await expectResults(visit, topic);
        expect((await reader.retained(topic))?.text()).toBe("3");
      },
    );

    // Firefox never settles a fetch whose response arrives while the page is in the back/forward cache.
    it("gets the results of what it published on pagehide, and goes on publishing", async () => {
      const { visit, topic } = await open(route);
      await visit.run(`globalThis.client = connect();
        addEventListener("pagehide", () => publish(client, [0, 1]), { once: true });`);
      await visit.leave("follows a link");
      await finalTexts(visit, topic, numbers(2));
      expect(await visit.comeBack()).toBe(true);
      await visit.run("publish(client, [2]);");
      await expectStored(visit, topic, numbers(3));
      await expectResults(visit, topic);
    });
  });

  describe.each<Exit>(["follows a link", "is replaced"])("a page that %s", (exit) => {
    it.each([
      ["a pagehide listener", "const client = connect(); onpagehide = () => publish(client, [2, 3]);"],
      [
        "a pagehide listener that is older than the client",
        "onpagehide = () => publish(client, [2, 3]); const client = connect();",
      ],
      [
        "a pagehide listener with an async token function",
        "const client = connect({ token: async () => token }); onpagehide = () => publish(client, [2, 3]);",
      ],
      [
        "a pagehide listener with a custom fetch",
        `const client = connect({ fetch: (url, init) => fetch(url, init) });
        onpagehide = () => publish(client, [2, 3]);`,
      ],
    ])("stores the messages of %s after the one in flight", async (_, script) => {
      const { visit, topic } = await open();
      await visit.runAndHold("request", `${script} globalThis.client = client; publish(client, [0]);`);
      await visit.run("publish(client, [1]);");
      await visit.leave(exit);
      await expectStored(visit, topic, numbers(4));
    });

    it("stores the messages of a client that it creates on pagehide", async () => {
      const { visit, topic } = await open();
      await visit.run("onpagehide = () => publish(connect(), [0, 1]);");
      await visit.leave(exit);
      await expectStored(visit, topic, numbers(2));
    });

    it("stores messages whose token function needs a timer, which no longer fires", async () => {
      const { visit, topic } = await open();
      await visit.runAndHold(
        "request",
        `globalThis.client = connect({ token: () => new Promise((resolve) => setTimeout(resolve, 0, token)) });
        publish(client, [0]);`,
      );
      // Timers fire in order, so the calls have their tokens when this script ends.
      await visit.run("publish(client, [1, 2, 3]); await new Promise((resolve) => setTimeout(resolve, 50));");
      await visit.leave(exit);
      await expectStored(visit, topic, numbers(4));
    });

    // The tokens may belong to different users, so the messages cannot share a request, and have no order.
    it("stores each message once if each has another opaque token", async () => {
      const { visit, topic } = await open();
      await visit.runAndHold(
        "request",
        `const client = connect({ token: () => crypto.randomUUID() });
        onpagehide = () => publish(client, [1, 2]);
        publish(client, [0]);`,
      );
      await visit.leave(exit);
      expect((await finalTexts(visit, topic, numbers(3))).sort()).toEqual(numbers(3));
    });

    it("stores the messages of several topics, each in order", async () => {
      const { visit, topic } = await open();
      await visit.runAndHold(
        "request",
        `globalThis.client = connect();
        globalThis.publishToAll = (numbers) => {
          for (const name of "abc") publish(client, numbers, { to: topic + "/" + name });
        };
        onpagehide = () => publishToAll([3]);
        publishToAll([0]);`,
      );
      await visit.run("publishToAll([1, 2]);");
      await visit.leave(exit);
      for (const name of "abc") await expectStored(visit, `${topic}/${name}`, numbers(4));
    });

    describe.each([
      ["patch", "client.patch(topic, { n: 0 });"],
      ["transaction", `client.transaction({ publish: [{ topic, payload: '{"n":0}' }] });`],
    ])("with a %s in flight", (_, script) => {
      const first = '{"n":0}';

      it.each(EACH_FATE)("stores it once, and the messages behind it, if its %s", async (_, fate) => {
        const { visit, topic } = await open();
        await visit.runAndHold(fate.stage, `globalThis.client = connect(); ${script}`);
        await visit.run("publish(client, [1, 2]);");
        await visit.leave(exit);
        await untilStored(topic, ["2"]);
        if (fate.isReleased) visit.release();
        const texts = await finalTexts(visit, topic, [first, "1", "2"]);
        // The messages cannot share its request, and would stay unsent if they waited for it, so they may overtake it.
        expect(texts.filter((text) => text !== first)).toEqual(["1", "2"]);
        expect(texts).toHaveLength(3);
      });
    });

    it.each([
      ["15 messages", 15, 4_000],
      ["two messages", 2, 30_000],
    ])("stores 60,000 bytes of text in %s, of which the first is in flight", async (_, count, length) => {
      const { visit, topic } = await open();
      await visit.runAndHold(
        "request",
        `globalThis.client = connect(); publish(client, [0], { length: ${length} });`,
      );
      await visit.run(`publish(client, [${numbers(count).slice(1)}], { length: ${length} });`);
      await visit.leave(exit);
      await expectStored(visit, topic, numbers(count));
    });

    it("stores two messages of 30,000 bytes that it publishes on pagehide", async () => {
      const { visit, topic } = await open();
      await visit.run(
        "const client = connect(); onpagehide = () => publish(client, [0, 1], { length: 30_000 });",
      );
      await visit.leave(exit);
      await expectStored(visit, topic, numbers(2));
    });

    it("stores the earliest messages of a backlog above 64 KiB", async () => {
      const { visit, topic } = await open();
      await visit.runAndHold(
        "request",
        "globalThis.client = connect(); publish(client, [0], { length: 4_000 });",
      );
      await visit.run(`publish(client, [${numbers(40).slice(1)}], { length: 4_000 });`);
      await visit.leave(exit);
      // Ten messages fit into the limit in any encoding.
      const texts = await finalTexts(visit, topic, numbers(10));
      expect(texts).toEqual(numbers(texts.length));
    });
  });
});
