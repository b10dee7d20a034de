/** Tests cookie logins in cross-origin, same-site tabs that share a connection while the cookie changes. */
import type { Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, expect, it } from "vitest";
import { type ClientOptions, Jangada } from "../../../clients/js/src/index.ts";
import { type Account, Admin } from "../../integration/clients/closed-node.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { serveClientPage } from "./client-page.ts";
import { browserForSuite, newPage, PATIENCE } from "./support.ts";

let pages: Awaited<ReturnType<typeof serveClientPage>>;
let node: TestNode;
const browser = browserForSuite();
let admin: Admin;
let ana: Account;
let bia: Account;

beforeAll(async () => {
  pages = await serveClientPage();
  node = await startTestNode({ corsOrigins: [pages.origin] });
  admin = await Admin.close(node.url);
  ana = await admin.addUser("ana", "+/ana", "news");
  bia = await admin.addUser("bia", "+/bia");
  await admin.grant("@everyone", "+/all");
});
beforeEach(() => browser().clearCookies());
afterAll(async () => {
  await node.close();
  pages.server.close();
});

async function publish(...topics: readonly string[]): Promise<void> {
  for (const topic of topics) await new Jangada(node.url, admin.account).publish(topic, "x");
}

async function openTab(options: ClientOptions = { withCredentials: true }): Promise<Page> {
  const { page } = await newPage(browser());
  await page.goto(pages.origin);
  await page.evaluate(`import("@jangada/client").then(({ Jangada }) => {
    window.jangada = new Jangada("${node.url}", ${JSON.stringify(options)});
    window.got = {};
  })`);
  return page;
}

const logIn = (tab: Page, { user, password }: Account): Promise<unknown> =>
  tab.evaluate(`jangada.logIn("${user}", "${password}")`);

/** Resolves once the subscription opens or fails. `got` collects each message's topic, then any error code. */
const subscribe = (tab: Page, filter: string, options = {}): Promise<unknown> =>
  tab.evaluate(`new Promise(async (onConnection) => {
    const list = got["${filter}"] = [];
    try {
      for await (const { topic } of jangada.subscribe("${filter}", { ...${JSON.stringify(options)}, onConnection })) list.push(topic);
    } catch ({ code }) {
      onConnection(list.push(code));
    }
  })`);

const has = (tab: Page, got: object): Promise<void> =>
  expect.poll(() => tab.evaluate("got"), PATIENCE).toEqual(got);

it("when tabs share a connection, losing access to a topic ends only the subscriptions to that topic", async () => {
  const tabs = [await openTab(), await openTab()] as const;
  await logIn(tabs[0], ana);
  for (const tab of tabs)
    for (const filter of ["a/ana", "a/bia", "a/all", "news"]) await subscribe(tab, filter);
  await admin.revoke("ana", "news");
  await publish("news", "a/bia", "a/ana");
  const refused = { "a/bia": ["not_authorized"], news: ["not_authorized"] };
  for (const tab of tabs) await has(tab, { ...refused, "a/ana": ["a/ana"], "a/all": [] });
  await expect.poll(() => admin.readersOf("a/ana"), PATIENCE).toEqual(["ana"]);

  // Publish while the stream reconnects, before this subscription has received any message to resume from.
  let published: Promise<void> | undefined;
  // It reconnects alone or with the tab's other subscription, depending on their timing.
  await browser().route(/\/stream(\?topic=a%2Fall|s$)/, async (route) => {
    published ??= publish("a/all");
    await published;
    await route.continue();
  });
  await tabs[1].evaluate("jangada.logOut()");
  for (const tab of tabs)
    await has(tab, { ...refused, "a/ana": ["a/ana", "login_required"], "a/all": ["a/all"] });
  await browser().unrouteAll();
});

it("when the cookie changes outside the client, a new tab does not share the previous user's stream", async () => {
  const setCookie = (data: Account) => browser().request.post(`${node.url}/login`, { data });
  const replay = async (options?: ClientOptions): Promise<Page> => {
    const tab = await openTab(options);
    await subscribe(tab, "b/#", { from: "earliest" });
    return tab;
  };
  await publish("b/ana", "b/bia");
  await setCookie(ana);
  const first = await replay();
  await has(first, { "b/#": ["b/ana"] });
  await has(await replay({ ...ana, password: "wrong" }), { "b/#": ["login_failed"] });
  await setCookie(bia);
  await has(await replay(), { "b/#": ["b/bia"] });

  const { clients } = await admin.ask<{ clients: { id: string; user: string }[] }>("GET", "/clients");
  for (const { id, user } of clients) if (user === "ana") await admin.ask("DELETE", `/clients/${id}`);
  await has(first, { "b/#": ["b/ana", "b/bia"] });
  await setCookie(ana);
  await publish("b/all");
  await has(await replay(), { "b/#": ["b/ana", "b/all"] });
});

it("a subscription works when requests to /login are blocked", async () => {
  const tab = await openTab();
  await tab.route("**/login", (route) => route.abort());
  await subscribe(tab, "c/all");
  await publish("c/all");
  await has(tab, { "c/all": ["c/all"] });
});

it("a cross-origin login without withCredentials fails with an error that names the option", async () => {
  await expect(logIn(await openTab({}), ana)).rejects.toThrow("needs withCredentials");
});
