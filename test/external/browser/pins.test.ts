/** Tests the dashboard's pinned charts, and the URLs that share them, in Chromium. */
import type { Page } from "playwright-core";
import { beforeEach, expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { Admin } from "../../integration/clients/closed-node.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { brokenRules, browserForSuite, clippedParts, DESK, newPage, PHONE, PLOT_SPY } from "./support.ts";

const browser = browserForSuite();
let node: TestNode;
let client: Jangada;
let page: Page;
let said: readonly string[];

// Each test gets a new node, and so a new origin whose localStorage has no pinned charts.
beforeEach(async () => {
  node = await startTestNode();
  onTestFinished(() => node.close());
  client = new Jangada(node.url);
  for (const co2 of [400, 410, 410]) await client.publish("air", { battery: 100, alarm_level: 900, co2 });
  await client.publish("door", "open");
  ({ page, said } = await newPage(browser()));
  await page.setViewportSize(DESK);
});

const lists = (selector: string, all: readonly string[], tab = page): Promise<void> =>
  expect
    .poll(async () => (await tab.locator(selector).allTextContents()).map((text) => text.trim()))
    .toEqual(all);
const click = (name: string): Promise<void> => page.getByRole("button", { name, exact: true }).click();
const openShared = (...pins: string[]): Promise<unknown> =>
  page.goto(`${node.url}/#/topics?${pins.map((pin) => `pin=${encodeURIComponent(pin)}`).join("&")}`);
const PINNED = ".board > .tiles h3";

it("pinned charts update live, survive the Back button and appear in another browser tab", async () => {
  await page.goto(node.url);
  await lists(".suggested h3", ["air co2"]);
  await click("Pin air co2");
  await page.getByRole("treeitem", { name: "door" }).click();
  await click("Pin door");
  await page.goBack();
  await lists(PINNED, ["air co2", "door"]);
  await lists(".board h2", ["Pinned charts"]);
  await click("7 days");
  await expect.poll(() => page.url()).toBe(`${node.url}/#/topics?range=7d`);
  await client.publish("air", { co2: 950 });
  await lists(".tile strong", ["950", "open"]);
  await page.getByText("4 values from 400 to 950").waitFor();
  const { page: other } = await newPage(browser());
  await other.goto(node.url);
  await lists(PINNED, ["air co2", "door"], other);
  await click("Unpin air co2");
  await lists(PINNED, ["door"], other);
  await click("Unpin door");
  await lists(".board h2", ["Suggested charts"]);
  expect(said).toEqual([]);
});

it("opening a shared URL does not change the user's pins until they choose to add its charts", async () => {
  await page.goto(node.url);
  await click("Pin air co2");
  await openShared("door", "gone");
  await lists(".board h2", ["Shared charts"]);
  await lists(".no-plot", ["This topic has no message at the moment."]);
  await page.getByRole("link", { name: "Topics", exact: true }).click();
  await lists(PINNED, ["air co2"]);
  await page.goBack();
  await click("Add to my pins");
  await lists(PINNED, ["air co2", "door", "gone"]);
  expect(said).toEqual([]);
});

it("markup in a shared URL's names is shown as text, and on a phone its charts appear above the tree", async () => {
  const [topic, key] = ["<img src=x>/a b&field=%2F?", "<img src=x>#1-0:1.8.0&step=1"];
  for (const value of [1, 5]) await client.publish(topic, { [key]: value });
  await page.setViewportSize(PHONE);
  await openShared(`${topic}#["${key}"]`);
  await lists(PINNED, [`${topic} ["${key}"]`]);
  await page.getByText("2 values from 1 to 5").waitFor();
  expect((await page.locator(".tile").boundingBox())!.y).toBeLessThan(
    (await page.getByRole("tree").boundingBox())!.y,
  );
  expect([await page.locator("main img").count(), await brokenRules(page), await clippedParts(page)]).toEqual(
    [0, [], []],
  );
  await page.locator(".tile a").click();
  await lists(".topic-page h2", [topic]);
  expect(await page.getByLabel("Field", { exact: true }).inputValue()).toBe(`["${key}"]`);
  expect(said).toEqual([]);
});

it("a shared URL still opens after the login form, and shows only the topics that the grants allow", async () => {
  const admin = await Admin.close(node.url);
  const ana = await admin.addUser("ana", "own/#");
  await admin.grant("ana", "air");
  await openShared("air#co2", "door");
  await page.getByLabel("User").fill(ana.user);
  await page.getByLabel("Password").fill(ana.password);
  await page.keyboard.press("Enter");
  await lists(".tile :is(strong, .no-plot)", ["410", "You may not read this topic."]);
  await admin.revoke("ana", "air");
  await lists(".tile :is(strong, .no-plot)", Array(2).fill("You may not read this topic."));
});

it("pins are stored per user on the node", async () => {
  const admin = await Admin.close(node.url);
  const [ana, rui] = [await admin.addUser("ana", "air"), await admin.addUser("rui", "air")];
  const logIn = async ({ user, password }: typeof ana): Promise<void> => {
    await browser().clearCookies();
    await page.goto("about:blank");
    await page.goto(node.url);
    await page.getByLabel("User").fill(user);
    await page.getByLabel("Password").fill(password);
    await page.keyboard.press("Enter");
  };
  await logIn(ana);
  await click("Pin air co2");
  await lists(PINNED, ["air co2"]);
  await page.evaluate("localStorage.clear()");
  await logIn(rui);
  await lists(".board h2", ["Suggested charts"]);
  await logIn(ana);
  await lists(PINNED, ["air co2"]);
});

it("pinned charts of a filter, a meter and a plug share one time axis, and a silent sensor is marked as overdue", async () => {
  const report = (topic: string, hoursAgo: number, value: number) =>
    fetch(`${node.url}/topic/messages?topic=${topic}`, {
      ...{ method: "POST", body: String(value) },
      headers: { "jangada-user-property": `jangada-time=${Date.now() - hoursAgo * 3_600_000}` },
    });
  for (let hours = 20; hours >= 0; hours -= 1) {
    await report("room/hall", hours, 21);
    if (hours >= 10) await report("room/cellar", hours, 9);
  }
  for (const [at, kWh] of [100, 103, 0, 2].entries()) await report("meter", 4 - at, kWh);
  for (const [at, watts] of [2_000, 0].entries()) await report("plug", 3 - at, watts);
  await page.addInitScript(PLOT_SPY);
  await page.goto(`${node.url}/#/topics?topic=room/hall`);
  await page.getByLabel("Lines").selectOption("room/+");
  await page.getByLabel("Unit").fill("°C");
  await click("Pin room/+");
  await page.getByText("pinned to the home page").waitFor();
  await openShared("meter#?kind=counter&unit=kWh", "plug#?kind=state&unit=W");
  await click("Add to my pins");
  await lists(PINNED, ["room/+", "meter", "plug"]);
  await lists(".legend strong", ["9 °C", "21 °C"]);
  await expect
    .poll(() => page.locator("li:has(> .overdue)").allTextContents())
    .toEqual([expect.stringMatching(/^cellar 9 °C silent for (at least )?10(\.\d)? h$/)]);
  await page.getByText("5 kWh counted, in bars of").waitFor();
  await page.getByText("2 values from 0 to 2000 W, 2 kWh").waitFor();
  const axes = `plots.filter(({ root }) => root.closest(".board > .tiles")).map(({ scales: { x } }) => [x.min, x.max].join())`;
  await expect.poll(() => page.evaluate(`[${axes}.length, new Set(${axes}).size]`)).toEqual([3, 1]);
  expect([await brokenRules(page), await clippedParts(page), said]).toEqual([[], [], []]);
});

it("the dashboard explains why a chart of a missing field is empty, and why a pin cannot be saved without localStorage", async () => {
  await (await Admin.close(node.url)).grant("@everyone", "air");
  await page.addInitScript(
    'Object.defineProperty(globalThis, "localStorage", { get() { throw new Error("denied"); } })',
  );
  await openShared("air#co2", "air#nothing");
  await lists(".no-plot", ["There are no readings to chart."]);
  await click("Add to my pins");
  await page.getByText("allow site data").waitFor();
  await lists(PINNED, ["air co2", "air nothing"]);
});
