import mqtt from "mqtt";
import type { BrowserContext, Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.js";
import { type Server, startServer } from "../../../load/lib/server.js";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.js";
import { brokenRules, launchBrowser, newPage, PATIENCE } from "./support.js";

const LONG = "<b>/plant_7/".padEnd(58, "assembly/");

let server: Server;
let browser: BrowserContext;
let client: Jangada;
let thermometer: mqtt.MqttClient;
const directories = [temporaryDirectory("dashboard-data"), temporaryDirectory("dashboard-profile")] as const;
const [dataDir, profileDir] = directories;

beforeAll(async () => {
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
