/** Tests the example in clients/examples/thermostats, which is started with the command from its README. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { BrowserContext, Locator, Page } from "playwright-core";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { commandsIn } from "../../integration/docs/doc-commands.ts";
import { autoClose } from "../../support/cleanup.ts";
import { readText } from "../../tidy/source.ts";
import { startBrowser } from "./engines/engines.ts";
import { brokenRules, launchBrowser, newPage, PATIENCE, PHONE, pixelsTooWide } from "./support.ts";

const MARKUP = `<img src=x onerror="document.title='run'"> & açaí`;
/** The example raises an alarm after ten seconds, so waiting for one needs a longer timeout. */
const ALARM = { timeout: 60_000 } as const;

const directory = temporaryDirectory("thermostats");
const browsers = new Map<string, BrowserContext>();
let app: Child;
let site: string;
let dataDir: string;
let passwords: Record<string, string>;

beforeAll(async () => {
  const commands = commandsIn(readText("clients/examples/README.md"));
  const [, ...args] = commands.find(({ text }) => text.includes("thermostats/"))!.text.split(" ");
  const env = { PORT: String(await freePort()) };
  app = await Child.start(process.execPath, args, { env, cwd: repositoryRoot(), endsItsChildren: true });
  const said = (pattern: RegExp) =>
    app.waitForLine((line) => pattern.exec(line)?.[1], 100_000, String(pattern));
  const [address, folder, ana, rui] = await Promise.all([
    said(/^Open (.+)/),
    said(/^Its data is in (.+)/),
    said(/^Log in as ana with (\w+)/),
    said(/^Log in as rui with (\w+)/),
  ]);
  [site, dataDir, passwords] = [address, folder, { ana, rui }];
});
afterAll(async () => {
  for (const browser of browsers.values()) await browser.close();
  await app?.stop();
  removeDirectory(directory);
});

async function logIn(page: Page, user: string, password: string): Promise<void> {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button", { name: "Log in" }).click();
}

/** Opens a tab in the user's own browser. The user's first tab also logs in. */
async function tabOf(user: string): Promise<Page> {
  const isNew = !browsers.has(user);
  if (isNew) browsers.set(user, await launchBrowser(join(directory, user)));
  const { page } = await newPage(browsers.get(user)!);
  await page.goto(site);
  if (isNew) await logIn(page, user, passwords[user]!);
  await page.getByText(`You are ${user}.`).waitFor();
  return page;
}

const cardOf = (page: Page, room: string): Locator =>
  page.locator("section", { has: page.getByRole("heading", { name: room, exact: true }) });
const text = (card: Locator, part: string, patience: { timeout: number } = PATIENCE) =>
  expect.poll(() => card.locator(part).textContent(), patience);
const rooms = (page: Page) => expect.poll(() => page.locator("h2").allTextContents(), PATIENCE);

/** Evaluates an expression in the page, as its logged-in user. It can use `jangada` (a client) and `broker` (the address). */
function asPage<Result>(page: Page, expression: string): Promise<Result> {
  return page.evaluate(`(async () => {
    const broker = await (await fetch("/broker")).text();
    const jangada = new (await import("jangada")).Jangada(broker, { withCredentials: true });
    try { return await (${expression}); } finally { await jangada.close(); }
  })()`);
}

async function setTarget(card: Locator, celsius?: string): Promise<void> {
  if (celsius !== undefined) await card.getByLabel("New target").fill(celsius);
  await card.getByRole("button", { name: "Set" }).click();
}

it("the thermostat app shows the live state, a month's chart and the nightly report", async () => {
  const page = await tabOf("ana");
  await rooms(page).toEqual(["shop", "store"]);
  const shop = cardOf(page, "shop");
  await text(shop, ".status").toBe("online");
  await text(shop, ".celsius").toMatch(/^\d\d\.\d °C$/);
  await text(shop, ".celsius").not.toBe(await shop.locator(".celsius").textContent());
  await text(shop, ".report").toMatch(/^Last day: \d\d\.\d °C to \d\d\.\d °C$/);
  await text(shop, ".month").toMatch(/^Last 30 days: 1\d\.\d °C to 2\d\.\d °C$/);
  const days = (await shop.locator("polyline").getAttribute("points"))!.split(" ");
  expect(days.length).toBeGreaterThanOrEqual(30);
  expect(Number.parseFloat(days.at(-1)!)).toBeGreaterThanOrEqual(290);
  expect(await brokenRules(page)).toEqual([]);
  await page.setViewportSize(PHONE);
  expect(await pixelsTooWide(page)).toBe(0);
});

it("when two tabs change the target temperature at once, both changes apply, but an edit of an outdated value is rejected", async () => {
  const [one, other] = [cardOf(await tabOf("ana"), "shop"), cardOf(await tabOf("ana"), "shop")];
  for (const card of [one, other]) await text(card, ".target").toBe("20.0 °C");
  const clickFourTimes = (button: { click(): void }) => [1, 2, 3, 4].map(() => button.click());
  await Promise.all([one, other].map((card) => card.getByLabel("Warmer").evaluate(clickFourTimes)));
  for (const card of [one, other]) await text(card, ".target").toBe("24.0 °C");

  await one.getByLabel("New target").fill("18");
  await setTarget(other, "30");
  await text(one, ".target").toBe("30.0 °C");
  await text(one, ".heating").toBe("heating");
  await setTarget(one);
  await text(one, ".said").toContain("was changed while you typed");
  await text(other, ".target").toBe("30.0 °C");
  await setTarget(one, "5");
  await text(other, ".target").toBe("5.0 °C");
  await text(other, ".heating").toBe("");
});

it("a thermostat that reboots raises no alarm, but one that stays offline does", async () => {
  const page = await tabOf("rui");
  const [lobby, spa] = [cardOf(page, "lobby"), cardOf(page, "spa")];
  const history = (filter: string, part: string) => () =>
    asPage(page, `Array.fromAsync(jangada.history("${filter}"), (it) => it.${part})`);
  await lobby.getByRole("button", { name: "Reboot" }).click();
  await text(lobby, ".said").toBe("Rebooting, back in 2 seconds.");
  await expect
    .poll(history("customers/hotel/lobby/status", "text()"), PATIENCE)
    .toEqual(["online", "offline", "online"]);

  app.write("hotel/spa");
  await text(spa, ".status").toBe("offline");
  await spa.getByRole("button", { name: "Reboot" }).click();
  await text(spa, ".said").toBe("The thermostat does not answer.");
  await text(spa, ".alarm", ALARM).toMatch(/^Offline since /);
  expect(await brokenRules(page)).toEqual([]);
  // Only the spa's thermostat raised an alarm. An alarm from the earlier reboot of the lobby's would be first in this list.
  expect(await history("$alarms/#", "json().topic")()).toEqual(["customers/hotel/spa/status"]);
  app.write("hotel/spa");
  await text(spa, ".alarm").toBe("");
  await text(spa, ".status").toBe("online");
});

it("a customer cannot access another customer's topics, in the app or directly at the broker", async () => {
  const [ana, rui] = [await tabOf("ana"), await tabOf("rui")];
  await rooms(rui).toEqual(["lobby", "spa"]);
  await rooms(ana).toEqual(["shop", "store"]);
  const calls = [
    `subscribe("customers/hotel/#")`,
    `retained("customers/hotel/spa/target")`,
    `history("customers/hotel/spa/reading").next()`,
    `series("customers/hotel/spa/reading", { field: "celsius" })`,
    `request("customers/hotel/spa/reboot")`,
    `request("customers/bakery/shop/reboot", "", { reply: "customers/hotel/spa/reading" })`,
    `publish("customers/hotel/spa/target", { celsius: 5 }, { retain: true })`,
    `subscribe("$alarms/offline/customers/hotel/#")`,
    `alarms.mute("offline", "1h")`,
    `createTicket("customers/hotel/#")`,
    `consume("nightly").next()`,
    `users.list().next()`,
  ];
  for (const call of calls) {
    const outcome = await asPage(ana, `jangada.${call}.then(() => "allowed", ({ code }) => code)`);
    expect([call, outcome]).toEqual([call, "not_authorized"]);
  }
  for (const list of [`history("#", { since: "31d" })`, `retainedMessages("#")`, `topics.list()`]) {
    const names = await asPage<string[]>(
      ana,
      `Array.fromAsync(jangada.${list}, (it) => it.topic ?? it.name)`,
    );
    expect(new Set(names.map((name) => name.split("/", 2).join("/")))).toEqual(new Set(["customers/bakery"]));
  }
  const withoutLogin = `fetch(broker + "/stream?topic=customers/%23").then(({ status }) => status)`;
  expect(await asPage(ana, withoutLogin)).toBe(401);
  await text(cardOf(rui, "spa"), ".target").toBe("20.0 °C");
});

it("in Firefox, a customer can log in, see a chart and change a target", async () => {
  const browser = await autoClose(startBrowser("firefox"));
  const tab = await browser.open(site);
  await expect.poll(() => tab.run(`document.querySelector("#login").hidden`), PATIENCE).toBe(false);
  await tab.type("User", "rui");
  await tab.type("Password", passwords["rui"]!);
  await tab.click("Log in");
  // The page reloads after the login, which aborts any script that is reading it.
  const read = (selector: string) => expect.poll(() => tab.text(selector).catch(String), PATIENCE);
  await read("h2").toBe("lobby");
  await read(".month").toMatch(/^Last 30 days/);
  await tab.click("Warmer");
  await read(".target").toBe("20.5 °C");
});

it("a customer's markup is shown as text, and an invalid target stops neither the page nor the thermostat", async () => {
  const page = await tabOf("ana");
  const put = (room: string, payload: string) =>
    asPage(
      page,
      `jangada.publish(...${JSON.stringify([`customers/bakery/${room}/target`, payload, { retain: true }])})`,
    );
  // A card also shows "–" before its first target arrives, so wait for the valid target before replacing it.
  const store = cardOf(page, "store");
  await text(store, ".target").toBe("20.0 °C");
  await put(MARKUP, JSON.stringify({ celsius: MARKUP }));
  await put("store", MARKUP);
  await rooms(page).toEqual([MARKUP, "shop", "store"]);
  await text(store, ".target").toBe("–");
  expect([await page.locator("img").count(), await page.title()]).toEqual([0, "Thermostats"]);
  await setTarget(store, "5");
  await text(store, ".target").toBe("5.0 °C");
  await text(store, ".celsius").not.toBe(await store.locator(".celsius").textContent());
});

it("logging out in one tab logs out the other, and a wrong password is rejected", async () => {
  const [one, other] = [await tabOf("rui"), await tabOf("rui")];
  await one.getByRole("button", { name: "Log out" }).click();
  for (const page of [one, other]) await page.getByLabel("Password").waitFor();
  await rooms(other).toEqual([]);
  await logIn(other, "rui", passwords["ana"]!);
  await expect.poll(() => other.textContent("#status"), PATIENCE).toMatch(/password/);
  await rooms(other).toEqual([]);
});

it("SIGINT stops the example and removes its data directory", async () => {
  await app.stop("SIGINT");
  expect(existsSync(dataDir)).toBe(false);
});
