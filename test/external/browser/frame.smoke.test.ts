/**
 * Tests the dashboard's navigation and its Cluster tab in Chromium. Every tab must pass axe's accessibility checks in
 * a desktop and a phone window, and must not write to the console.
 */
import { join } from "node:path";
import mqtt from "mqtt";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from "vitest";
import { routeOf, VIEWS } from "../../../clients/dashboard/src/route.ts";
import { Jangada } from "../../../clients/js/src/index.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { EMPTY_DISK_FLAG } from "../../support/empty-disk.ts";
import {
  brokenRules,
  browserForSuite,
  DESK,
  newPage,
  PATIENCE,
  PHONE,
  pixelsTooWide,
  wrappedCells,
} from "./support.ts";

const LONG = "<b>/plant_7/".padEnd(58, "assembly/");
const root = temporaryDirectory("dashboard");

let server: Server;
const browser = browserForSuite();
let thermometer: mqtt.MqttClient;

beforeAll(async () => {
  server = await startServer({ dataDir: join(root, "data"), nodeArgs: [EMPTY_DISK_FLAG] });
  thermometer = await mqtt.connectAsync(`mqtt://${server.mqtt.host}:${server.mqtt.port}`, {
    clientId: "thermometer",
    clean: false,
  });
  await thermometer.subscribeAsync("room/#", { qos: 1 });
  for (const topic of ["room/1", `${LONG}17`]) await new Jangada(home()).publish(topic, "21.5");
});
afterAll(async () => {
  thermometer.end(true);
  await server.child.stop("SIGKILL");
  removeDirectory(root);
});

const home = (): string => `http://${server.http.host}:${server.http.port}/`;

let said: readonly string[];
let page: Page;
beforeEach(async () => {
  ({ page, said } = await newPage(browser()));
});

async function open(view: string, at = home()): Promise<void> {
  await page.goto(`${at}#/${view}`);
  await page.locator("main section").first().waitFor();
}

const currentTab = (): Promise<string | null> => page.locator("header nav [aria-current]").textContent();

/** Text that each tab shows once its data has loaded. */
const LOADED = {
  topics: "room",
  alarms: "Alarms are not sent to anyone yet",
  retention: "History on this node",
  schemas: "There are no schemas",
  clients: "thermometer",
  work: "No message is waiting",
  cluster: "Busiest",
  access: "This node is open",
};

it.each(VIEWS)(
  "the %s tab passes the accessibility checks, and fits a desktop and a phone window",
  async (view) => {
    await open(view);
    await expect.poll(() => page.locator("main").textContent(), PATIENCE).toContain(LOADED[view]);
    for (const [size, colorScheme] of [
      [DESK, "light"],
      [PHONE, "dark"],
    ] as const) {
      await page.setViewportSize(size);
      await page.emulateMedia({ colorScheme });
      expect(await brokenRules(page)).toEqual([]);
      expect(await pixelsTooWide(page)).toBe(0);
      expect(await wrappedCells(page)).toEqual([]);
    }
    expect(said).toEqual([]);
  },
);

it("the dashboard opens on Topics, and each URL leads to its tab", async () => {
  for (const [address, tab, text] of [
    ["", "Topics", "room"],
    ["cluster", "Cluster", "Busiest publishers"],
    ["clients?sort=lag", "Clients", "thermometer"],
    ["cluster", "Cluster", "Writes to disk"],
    ["topics?topic=room%2F1&from=earliest", "Topics", "21.5"],
  ] as const) {
    await open(address);
    await expect.poll(currentTab, PATIENCE).toBe(tab);
    await expect.poll(() => page.locator("main").textContent(), PATIENCE).toContain(text);
  }
  expect(said).toEqual([]);
});

it("on a phone, the header is one row and the other links are in a menu", async () => {
  await page.setViewportSize(PHONE);
  await open("work");
  expect((await page.locator("main").boundingBox())?.y).toBeLessThan(50);
  const docs = page.getByRole("link", { name: "API docs" });
  expect(await docs.isVisible()).toBe(false);
  await page.getByRole("button", { name: "Menu" }).press("Enter");
  await docs.waitFor();
  await page.getByText("node 1, alone").waitFor();
  expect(await brokenRules(page)).toEqual([]);
  expect(await pixelsTooWide(page)).toBe(0);
});

it("a paused consumer is counted as a problem in the navigation, and the problem links to the consumer", async () => {
  const change = (method: string, body: object): Promise<Response> =>
    fetch(`${home()}consumers/printer`, {
      method,
      headers: { "content-type": "application/json" },
      body: JSON.stringify(body),
    });
  await change("PUT", { filters: ["print"] });
  await change("PATCH", { paused: true });
  await open("topics");
  await page.getByRole("link", { name: "Cluster 1 problem" }).click();
  await page.getByRole("link", { name: "Show printer" }).click();
  await page.getByRole("button", { name: "Resume printer" }).click();
  await page.locator(".problem-count").waitFor({ state: "detached" });
  expect(said).toEqual([]);
});

it.each(["topics?topic=room%2F1", "clients", "work", "cluster"])(
  "the view %s sends no requests while its browser tab is hidden",
  async (view) => {
    await page.clock.install();
    // Headless tabs are never hidden, so fake `document.hidden`. `waiting` counts the requests in flight.
    await page.addInitScript(`{
    const original = fetch;
    Object.assign(globalThis, { isHidden: false, asked: 0, waiting: 0 });
    Object.defineProperty(document, "hidden", { get: () => isHidden });
    globalThis.fetch = (...args) => (asked++, waiting++, original(...args).finally(() => waiting--));
  }`);
    const setHidden = (isHidden: boolean): Promise<unknown> =>
      page.evaluate(`isHidden = ${isHidden}; document.dispatchEvent(new Event("visibilitychange"))`);
    const askedDuringAMinute = async (): Promise<number> => {
      await expect.poll(() => page.evaluate("waiting"), PATIENCE).toBe(0);
      await page.evaluate("asked = 0");
      await page.clock.runFor(60_000);
      return page.evaluate("asked");
    };
    await open(view);
    await setHidden(true);
    // A refresh that had already started may still send its remaining requests.
    await expect.poll(askedDuringAMinute, PATIENCE).toBe(0);
    expect(await askedDuringAMinute()).toBe(0);
    await setHidden(false);
    await expect.poll(() => page.evaluate("asked"), PATIENCE).toBeGreaterThan(0);
  },
);

it("a busy client is ranked first, and the end of its long id stays visible on a phone", async () => {
  const clientId = `${LONG}42`;
  const busy = await mqtt.connectAsync(`mqtt://${server.mqtt.host}:${server.mqtt.port}`, { clientId });
  const publishing = setInterval(() => busy.publish("work", "x"), 10);
  onTestFinished(() => {
    clearInterval(publishing);
    busy.end(true);
  });
  await page.setViewportSize(PHONE);
  await open("cluster");
  const first = page.getByRole("table", { name: "Busiest publishers" }).locator("td").first();
  await expect.poll(() => first.textContent(), PATIENCE).toBe(clientId);
  const [cell, text] = [(await first.boundingBox())!, (await first.locator("bdi").boundingBox())!];
  expect(text.width).toBeGreaterThan(cell.width);
  expect(text.x + text.width).toBeLessThan(Math.min(cell.x + cell.width, PHONE.width));
  await first.getByRole("link").press("Enter");
  expect(routeOf(new URL(page.url()).hash)).toMatchObject({ view: "clients", client: clientId });
  expect(said).toEqual([]);
});

it("behind a proxy's path prefix, the Cluster tab shows problems, lag trends and catch-up progress", async () => {
  const topics = [`${LONG}17`];
  const problem = {
    kind: "member_returning",
    severity: "warning",
    cause: `${LONG} and ${"0f".repeat(30)} are late.`,
    remedy: "Run `<i> with a long flag: --publishes-per-second`.",
    topics,
  };
  const catchUp = { by: "log", bytesLeft: 1_024, bytesTotal: 4_096, secondsLeft: 90 };
  const changes: Record<string, object> = {
    "/broker/overview": { problems: [problem], shares: [{ name: "$share/g/a", lag: 900, lagTrend: 40 }] },
    "/broker/cluster": { members: [{ id: "2", catchUp }] },
  };
  await page.route(`${home()}broker/**`, async (route) => {
    const asked = route.request().url();
    const [url, change] = [asked.replace("/broker", ""), changes[new URL(asked).pathname]];
    if (change === undefined) return route.continue({ url });
    return route.fulfill({ json: Object.assign({}, await (await fetch(url)).json(), change) });
  });
  await page.setViewportSize(PHONE);
  await page.goto(`${home()}broker/#/cluster`);
  await page.getByRole("cell", { name: "900 grows by 40 a second" }).waitFor();
  expect(await page.locator(".problems li p").allTextContents()).toEqual([
    problem.cause,
    "Run <i> with a long flag: --publishes-per-second",
  ]);
  const heights =
    '[...document.querySelectorAll(".problems .unbroken")].map((word) => word.offsetHeight < 35)';
  expect(await page.evaluate(heights)).toEqual([true, true]);
  expect(
    await page.evaluate('[...document.querySelectorAll(".elsewhere a")].map((a) => a.pathname)'),
  ).toEqual(["/broker/", "/broker/", "/broker/", "/broker/docs", "/broker/chat"]);
  expect(await brokenRules(page)).toEqual([]);
  expect(await pixelsTooWide(page)).toBe(0);
  await page.getByRole("progressbar", { name: "1 KiB of 4 KiB left, about 1.5 min" }).waitFor();
  await page.unrouteAll({ behavior: "wait" });
});

it("without a leader, the members' log and lag columns are blank, and other tabs show a warning", async () => {
  const directory = temporaryDirectory("dashboard-cluster");
  const cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(directory) });
  try {
    const asked = await cluster.follower();
    await page.goto(`http://${asked.http.host}:${asked.http.port}/#/cluster`);
    const figures = (): Promise<string[]> =>
      page.locator("table[aria-label=Members] td:is([data-name=Log], [data-name=Lag])").allInnerTexts();
    await expect.poll(figures, PATIENCE).toEqual(Array(6).fill(expect.stringMatching(/^\d/)));
    for (const other of cluster.nodes) if (other !== asked) await other.kill();
    await expect.poll(figures, { timeout: 30_000 }).toEqual(Array(6).fill("-"));
    await open("work", `http://${asked.http.host}:${asked.http.port}/`);
    await expect.poll(() => page.locator(".alarm").textContent(), PATIENCE).toContain("knows no leader");
    expect(await brokenRules(page)).toEqual([]);
  } finally {
    await cluster.close();
    removeDirectory(directory);
  }
});
