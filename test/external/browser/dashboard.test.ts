/**
 * The dashboard in a real browser: what an operator does with it, on a desk, on a phone, by keyboard alone, and while the node behind it dies. Every
 * view is judged by axe, and no view may say anything to the console. Pictures are left in test-output/dashboard.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import mqtt from "mqtt";
import type { BrowserContext, Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.js";
import { Cluster } from "../../../load/lib/cluster.js";
import { repositoryRoot } from "../../../load/lib/paths.js";
import { type Server, startServer } from "../../../load/lib/server.js";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.js";
import { LoopbackTerrain } from "../../../load/lib/terrain.js";
import {
  brokenRules,
  DESK,
  launchBrowser,
  newPage,
  PATIENCE,
  PHONE,
  pixelsTooWide,
  wrappedCells,
} from "./support.js";

const PICTURES = join(repositoryRoot(), "test-output", "dashboard");
const VIEWS = ["overview", "messages", "topics", "connections", "sessions", "cluster", "node"] as const;
const LONG = "<b>/plant_7/".padEnd(58, "assembly/");

let server: Server;
let browser: BrowserContext;
let client: Jangada;
let thermometer: mqtt.MqttClient;
const directories = [temporaryDirectory("dashboard-data"), temporaryDirectory("dashboard-profile")] as const;
const [dataDir, profileDir] = directories;

beforeAll(async () => {
  mkdirSync(PICTURES, { recursive: true });
  server = await startServer({ dataDir });
  client = new Jangada(home());
  browser = await launchBrowser(profileDir);
  const url = `mqtt://${server.mqtt.host}:${server.mqtt.port}`;
  thermometer = await mqtt.connectAsync(url, { clientId: "thermometer", clean: false });
  for (const end of ["17", "18"]) await client.topics.create(LONG + end);
  await thermometer.subscribeAsync("room/#", { qos: 1 });
});
afterAll(async () => {
  thermometer.end(true);
  await browser.close();
  await server.child.stop("SIGKILL");
  for (const directory of directories) removeDirectory(directory);
});

/** Where the node serves it. */
const home = (): string => `http://${server.http.host}:${server.http.port}/`;

let said: readonly string[];
let page: Page;
beforeEach(async () => {
  ({ page, said } = await newPage(browser));
});

async function open(view: string): Promise<void> {
  await page.goto(`${home()}#/${view}`);
  await page.locator("main section").first().waitFor();
}

describe.each([
  ["on a desk", DESK, "light"],
  ["on a phone", PHONE, "dark"],
] as const)("%s", (where, size, colorScheme) => {
  it.each(VIEWS)("%s can be read by everybody", async (view) => {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    await client.publish("room/1", view);
    await open(view);
    if (view === "messages") await page.locator(".dot.open").waitFor();
    await client.publish("room/1", `${view}, again`);
    await expect
      .poll(() => page.locator("main").textContent(), { timeout: 15_000 })
      .toMatch(/Busiest|room|thermometer|leader|process\s*\d/);
    expect(await brokenRules(page)).toEqual([]);
    expect(await pixelsTooWide(page)).toBe(0);
    expect(await wrappedCells(page)).toEqual([]);
    await page.screenshot({ path: join(PICTURES, `${view} ${where}.png`), fullPage: true });
    expect(said).toEqual([]);
  });
});

it("opens on the overview, which ranks a busy client first and keeps the end of its name in sight", async () => {
  const clientId = `${LONG}42`;
  const busy = await mqtt.connectAsync(`mqtt://${server.mqtt.host}:${server.mqtt.port}`, { clientId });
  const publishing = setInterval(() => busy.publish("work", "x"), 10);
  onTestFinished(() => {
    clearInterval(publishing);
    busy.end(true);
  });
  await page.setViewportSize(PHONE);
  await page.goto(home());
  const first = page.getByRole("table", { name: "Busiest publishers" }).locator("td").first();
  await expect.poll(() => first.textContent(), PATIENCE).toBe(clientId);
  const [cell, text] = [(await first.boundingBox())!, (await first.locator("bdi").boundingBox())!];
  expect(text.width).toBeGreaterThan(cell.width);
  expect(text.x + text.width).toBeLessThan(Math.min(cell.x + cell.width, PHONE.width));
  await first.getByRole("button").press("Enter");
  expect(await page.locator("dialog code").textContent()).toBe(clientId);
  await open("topics");
  await page.getByRole("link", { name: "In/s" }).click();
  await expect.poll(() => page.locator("td").first().textContent(), PATIENCE).toBe("work");
  expect(said).toEqual([]);
});

it("shows problems, trends and a member's progress as text, and works below a proxy's path", async () => {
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
  await page.goto(`${home()}broker/`);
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
  ).toEqual(["/broker/docs", "/broker/chat"]);
  expect(await brokenRules(page)).toEqual([]);
  expect(await pixelsTooWide(page)).toBe(0);
  await page.getByRole("link", { name: "Cluster" }).click();
  await page.getByRole("progressbar", { name: "1 KiB of 4 KiB left, about 1.5 min" }).waitFor();
  await page.unrouteAll({ behavior: "wait" });
});

it("deletes by prefix after a preview and a confirmation", async () => {
  await open("topics");
  await page.getByLabel("Begins with").fill("<b>/");
  await page.getByRole("button", { name: "Delete by prefix" }).click();
  await page.getByLabel("to confirm").fill("no");
  expect(await page.locator(".preview li").allTextContents()).toEqual([`${LONG}17`, `${LONG}18`]);
  await page.keyboard.press("Enter");
  await page.getByRole("alert").waitFor();
  expect(await brokenRules(page)).toEqual([]);
  await page.getByLabel("to confirm").fill("delete");
  await page.keyboard.press("Enter");
  await expect.poll(() => page.getByRole("status").textContent(), PATIENCE).toBe("deleted 2 topics");
  await expect(client.topics.get(`${LONG}17`)).rejects.toMatchObject({ code: "topic_not_found" });
});

it("creates, keeps and deletes a topic by keyboard alone", async () => {
  await open("topics");
  const press = async (...keys: string[]): Promise<void> => {
    for (const key of keys) await page.keyboard.press(key);
  };
  const focus = async (name: string): Promise<void> => {
    const isThere = (): Promise<boolean> =>
      page.evaluate(
        `(document.activeElement.getAttribute("aria-label") ?? document.activeElement.closest("label")?.textContent ?? document.activeElement.textContent).startsWith(${JSON.stringify(name)})`,
      );
    for (let steps = 0; steps < 100 && !(await isThere()); steps += 1) await press("Tab");
    expect(await isThere(), `Tab comes to ${name}`).toBe(true);
  };
  await focus("New topic");
  await page.keyboard.type("typed/topic");
  await press("Enter");
  await expect.poll(() => page.getByRole("status").textContent()).toBe("created typed/topic");
  await focus("Retention of typed/topic");
  await press("Enter");
  await focus("Hours");
  await page.keyboard.type("2");
  await press("Enter");
  await expect.poll(() => page.getByRole("row", { name: "typed/topic" }).textContent()).toContain("2 h");
  await focus("Delete: Delete typed/topic");
  await press("Enter");
  await focus("Delete");
  await press("Enter");
  await expect.poll(() => page.getByRole("status").textContent()).toBe("deleted typed/topic");
  await expect.poll(() => page.getByRole("row", { name: "typed/topic" }).count()).toBe(0);
  expect(said).toEqual([]);
});

it("disconnects a client, which comes back, and forgets a session", async () => {
  const isBack = new Promise((resolve) => thermometer.once("connect", resolve));
  await open("connections");
  await page.getByRole("row", { name: "thermometer" }).getByRole("button").click();
  await page.getByRole("dialog").getByRole("button", { name: "Disconnect" }).click();
  await isBack;
  await open("sessions");
  await page.getByRole("row", { name: "thermometer" }).getByRole("button").click();
  await page.getByRole("dialog").getByRole("button", { name: "Forget" }).click();
  await expect.poll(() => page.getByRole("status").textContent()).toBe("forgot thermometer");
});

it("ends a client whose id is no path, and one that has the id of a stream", async () => {
  const stream = await fetch(`${home()}topics/none/stream`);
  onTestFinished(() => stream.body?.cancel());
  const listed = async (edge: string): Promise<string[]> => {
    const { clients } = (await (await fetch(`${home()}clients`)).json()) as {
      clients: Record<string, string>[];
    };
    return clients.filter((one) => one["edge"] === edge).map((one) => one["id"]!);
  };
  const streams = await listed("sse");
  for (const [view, clientId, button] of [
    ["connections", streams.at(-1)!, "Disconnect"],
    ["connections", "..", "Disconnect"],
    ["sessions", ".", "Forget"],
  ] as const) {
    const url = `mqtt://${server.mqtt.host}:${server.mqtt.port}`;
    const device = await mqtt.connectAsync(url, { clientId, reconnectPeriod: 0 });
    await open(view);
    const rows = page.getByRole("row").filter({ has: page.getByText(clientId, { exact: true }) });
    await rows
      .filter({ hasNot: page.getByText("SSE", { exact: true }) })
      .getByRole("button", { name: button })
      .click();
    await page.getByRole("dialog").getByRole("button", { name: button }).click();
    await expect.poll(() => device.connected, PATIENCE).toBe(false);
  }
  expect(await listed("sse")).toContain(streams.at(-1));
});

it("tells no figures of others that nobody knows: without a leader, how far each node is", async () => {
  const directory = temporaryDirectory("dashboard-cluster");
  const cluster = await Cluster.start({ size: 3, terrain: new LoopbackTerrain(directory) });
  try {
    const asked = await cluster.follower();
    await page.goto(`http://${asked.http.host}:${asked.http.port}/#/cluster`);
    const figures = (): Promise<string[]> => page.locator("td.number").allInnerTexts();
    await expect.poll(figures).toEqual(Array(6).fill(expect.stringMatching(/^\d/)));
    for (const other of cluster.nodes) if (other !== asked) await other.kill();
    await expect.poll(figures, { timeout: 30_000 }).toEqual(Array(6).fill("-"));
  } finally {
    await cluster.close();
    removeDirectory(directory);
  }
});
