/** Tests the dashboard's topic tree and its list view in Chromium. */
import mqtt from "mqtt";
import type { Locator, Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { Administrator } from "../../../load/lib/accounts.ts";
import { runCommand } from "../../../load/lib/commands.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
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

const LONG = "<b>/plant_7/".padEnd(58, "assembly_");
const FLEET = 3_000;
const AGE = expect.stringMatching(/^(now|\d+ (s|min))$/);
const directory = temporaryDirectory("tree");
const urlOf = ({ http }: Server): string => `http://${http.host}:${http.port}/`;

let server: Server;
const browser = browserForSuite();
let client: Jangada;
let page: Page;
let said: readonly string[];

beforeAll(async () => {
  server = await startServer({ dataDir: `${directory}/data` });
  client = new Jangada(urlOf(server));
  const device = await mqtt.connectAsync(`mqtt://${server.mqtt.host}:${server.mqtt.port}`);
  for (let n = 0; n < FLEET; n += 1) device.publish(`fleet/${String(n).padStart(4, "0")}`, `unit ${n}`);
  await device.publishAsync("home/kitchen/lamp", "on", { qos: 1, retain: true });
  await device.endAsync();
  await client.publish("home/kitchen/temperature", "21.5");
  await client.publish("home/garage/door/state", "<img src=x>");
  await client.publish("/camera", new Uint8Array([0xff, 0xd8]));
  for (const end of ["17", "18"]) await client.topics.create(LONG + end);
});
afterAll(async () => {
  await server.child.stop("SIGKILL");
  removeDirectory(directory);
});
beforeEach(async () => {
  ({ page, said } = await newPage(browser()));
  await page.setViewportSize(DESK);
});

const row = (name: string): Locator => page.locator(`[role=treeitem][data-name="${name}"]`);
const cellsOf = (name: string): Promise<string[]> => row(name).locator("> :not(:empty)").allTextContents();
const names = (): Promise<string[]> =>
  page.evaluate('[...document.querySelectorAll("[role=treeitem]")].map((row) => row.dataset.name)');
const open = (query = ""): Promise<unknown> => page.goto(`${urlOf(server)}#/topics?${query}`);
const status = (): Promise<string | null> => page.locator(".notice").textContent();

/** Presses keys, and waits until the named row has the keyboard focus. */
async function pressTo(name: string, ...keys: string[]): Promise<void> {
  for (const key of keys) await page.keyboard.press(key);
  const active =
    'document.getElementById(document.activeElement.getAttribute("aria-activedescendant"))?.dataset.name';
  await expect.poll(() => page.evaluate(active), PATIENCE).toBe(name);
}

async function ownServer(name: string): Promise<Server> {
  const own = await startServer({ dataDir: `${directory}/${name}` });
  onTestFinished(async () => void (await own.child.stop("SIGKILL")));
  return own;
}

it.each([
  [DESK, "light"],
  [PHONE, "dark"],
] as const)(
  "the topic tree shows a retained value without any typing or clicking, in a window of %o",
  async (size, colorScheme) => {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    await page.goto(urlOf(server));
    // A row that is clipped or covered counts as visible, but the mouse cannot reach it.
    await page.getByRole("treeitem", { name: "lamp on retained" }).hover();
    expect(await cellsOf("home/kitchen/lamp")).toEqual(["lamp", "on", "R", AGE]);
    expect(await cellsOf("home/garage/door/state")).toEqual(["garage/door/state", "<img src=x>", AGE]);
    expect(await cellsOf("/camera")).toContain("2 B: ff d8");
    expect(await cellsOf("fleet")).toEqual(["fleet", "3,000 topics"]);
    expect(await brokenRules(page)).toEqual([]);
    expect(await pixelsTooWide(page)).toBe(0);
    expect(said).toEqual([]);
  },
);

it("a new value and a new topic appear live, and only the changed rows are highlighted", async () => {
  await open();
  await row("fleet").waitFor();
  await client.publish("home/kitchen/temperature", "22");
  await client.publish("fleet/0007", "moved");
  await client.publish("home/kitchen/blind", "shut");
  await page.getByRole("treeitem", { name: "blind shut" }).waitFor();
  await page.getByRole("treeitem", { name: "temperature 22" }).waitFor();
  const lit = await page.locator("[role=treeitem]:has(.tree-flash) .tree-label").allTextContents();
  expect(lit).toEqual(["fleet", "temperature"]);
});

it("search matches any part of a topic name, and is kept in the URL", async () => {
  await open();
  await page.getByLabel("Search topics").pressSequentially("KITCH amp");
  await expect.poll(names, PATIENCE).toEqual(["home/kitchen/lamp"]);
  await expect.poll(() => page.locator(".tree mark").allTextContents(), PATIENCE).toEqual(["kitch", "amp"]);
  await pressTo("home/kitchen/lamp", "ArrowDown", "Enter");
  await page.getByRole("heading", { name: "lamp" }).waitFor();
  await page.reload();
  await expect.poll(names, PATIENCE).toEqual(["home/kitchen/lamp"]);
  expect(await brokenRules(page)).toEqual([]);
  await page.getByLabel("Search topics").fill("nothing(");
  await page.getByText("No topic matches").waitFor();
  expect(await brokenRules(page)).toEqual([]);
  await page.getByLabel("Search topics").fill("home/+/lamp");
  await page.getByRole("link", { name: "Follow this filter" }).click();
  expect(page.url()).toContain("topic=home%2F%2B%2Flamp");
  expect(said).toEqual([]);
});

it("a URL with a topic expands the tree to that topic, and only the visible rows are rendered", async () => {
  await open("topic=fleet/2500");
  await page.getByRole("treeitem", { name: "2500 unit 2500", selected: true }).waitFor();
  await page.getByRole("tree").focus();
  await pressTo("fleet/2500");
  const [tree, selected] = [
    (await page.getByRole("tree").boundingBox())!,
    (await row("fleet/2500").boundingBox())!,
  ];
  expect(selected.y).toBeGreaterThan(tree.y);
  expect(selected.y + selected.height).toBeLessThan(tree.y + tree.height);
  expect((await names()).length).toBeLessThan(50);
  await pressTo("fleet", "ArrowLeft");
  await page.evaluate("document.querySelector('.tree').scrollTop = 28 * 1500");
  await row("fleet/1500").waitFor();
});

it("the tree can be navigated with the keyboard", async () => {
  await open();
  await row("fleet").waitFor();
  await page.getByRole("tree").focus();
  await pressTo("fleet", "f", "ArrowRight");
  await row("fleet/0000").waitFor();
  await pressTo("fleet/0001", "ArrowRight", "ArrowDown");
  await pressTo("home/kitchen/temperature", "End");
  await pressTo("home/kitchen", "ArrowLeft");
  await page.keyboard.press("ArrowLeft");
  await row("home/kitchen/lamp").waitFor({ state: "detached" });
  await pressTo("/camera", "Home");
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "camera" }).waitFor();
});

it("on a phone, a topic's page replaces the tree, and going back restores the tree's position", async () => {
  await page.setViewportSize(PHONE);
  await open();
  await row("fleet").click();
  await row("fleet/0000").waitFor();
  await page.evaluate("document.querySelector('.tree').scrollTop = 28 * 1000");
  await row("fleet/1005").click();
  await page.getByRole("heading", { name: "1005" }).waitFor();
  expect(await page.getByRole("tree").isVisible()).toBe(false);
  await page.getByRole("link", { name: "All topics" }).click();
  await pressTo("fleet/1005");
});

it("a node without topics shows a command that sends the first message", async () => {
  await page.goto(urlOf(await ownServer("empty")));
  await page.getByRole("heading", { name: "Send the first message" }).waitFor();
  await page.getByText("mosquitto_pub").waitFor();
  expect(await brokenRules(page)).toEqual([]);
  await runCommand("sh", "-c", (await page.locator(".first-steps code").first().textContent())!);
  await page.getByRole("treeitem", { name: "room/1 21.5 retained" }).waitFor();
});

it("a user sees only what the grants allow", async () => {
  const closed = await ownServer("closed");
  const admin = await Administrator.first(closed.http);
  const ann = await admin.addUser("ann");
  await admin.grant("ann", ["read"], "home/+/lamp");
  const root = new Jangada(urlOf(closed), { user: admin.account.name, password: admin.account.password });
  for (const topic of ["home/a/lamp", "home/b/lamp", "home/a/alarm", "vault"])
    await root.publish(topic, "on");
  await page.goto(urlOf(closed));
  await page.getByLabel("User").fill(ann.name);
  await page.getByLabel("Password").fill(ann.password);
  await page.keyboard.press("Enter");
  await expect.poll(names, PATIENCE).toEqual(["home", "home/a/lamp", "home/b/lamp"]);
  expect(await cellsOf("home")).toContain("2 topics");
  expect(await page.getByRole("button", { name: "New topic" }).count()).toBe(0);
});

it("the topic list can be sorted by size, and a topic can be created and deleted with the keyboard", async () => {
  await open();
  await page.getByRole("button", { name: "New topic" }).press("Enter");
  await page.getByRole("dialog").waitFor();
  await page.keyboard.type("typed/topic\n");
  await expect.poll(status, PATIENCE).toBe("created typed/topic");
  await client.publish("typed/topic", "x".repeat(5_000));
  await page.getByRole("link", { name: "List" }).press("Enter");
  await page.getByRole("link", { name: "Size" }).press("Enter");
  await expect.poll(() => page.locator("td").first().textContent(), PATIENCE).toBe("typed/topic");
  await page.getByLabel("Begins with").fill("typed");
  await expect.poll(() => page.locator("tbody tr").count(), PATIENCE).toBe(1);
  expect(await page.getByRole("link", { name: "History" }).getAttribute("href")).toBe(
    "#/topics?topic=typed%2Ftopic&from=earliest",
  );
  await page.setViewportSize(PHONE);
  expect([await brokenRules(page), await wrappedCells(page), await pixelsTooWide(page)]).toEqual([[], [], 0]);
  await page.getByRole("button", { name: "Delete typed/topic" }).press("Enter");
  await page.getByText("This removes 1 message for good.").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).press("Enter");
  await expect.poll(status, PATIENCE).toBe("deleted typed/topic");
  await page.getByText("No topic was found").waitFor();
  expect(said).toEqual([]);
});

it("the topic list deletes all topics with a prefix, after a preview and a confirmation", async () => {
  await open("sort=name");
  await page.getByLabel("Begins with").fill("<b>/");
  await page.getByRole("button", { name: "Delete by prefix" }).click();
  await page.getByLabel("to confirm").fill("no");
  expect(await page.locator(".preview li").allTextContents()).toEqual([`${LONG}17`, `${LONG}18`]);
  await page.keyboard.press("Enter");
  await page.getByRole("alert").waitFor();
  expect(await brokenRules(page)).toEqual([]);
  await page.getByLabel("to confirm").fill("delete");
  await page.keyboard.press("Enter");
  await expect.poll(status, PATIENCE).toBe("deleted 2 topics");
  await expect(client.topics.get(`${LONG}17`)).rejects.toMatchObject({ code: "topic_not_found" });
});
