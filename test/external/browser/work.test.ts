/** Tests the dashboard's Work tab, on a node without authentication and on one with users. */
import { join } from "node:path";
import mqtt from "mqtt";
import type { Locator, Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { type Account, Administrator, basic } from "../../../load/lib/accounts.ts";
import type { Pulled } from "../../../load/lib/consumer-api.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { isSigned, receiver } from "../../support/endpoints.ts";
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

const MARKUP = "<img src=x onerror=alert(1)>&amp;";
const LONG = "reports".padEnd(60, "assembly");
const directory = temporaryDirectory("work");

let open: Server;
/** The bridge's remote broker. The last test adds users to it. */
let other: Server;
const browser = browserForSuite();
let client: Jangada;
const homeOf = ({ http }: Server): string => `http://${http.host}:${http.port}`;

beforeAll(async () => {
  [open, other] = await Promise.all([
    startServer({ dataDir: join(directory, "open") }),
    startServer({ dataDir: join(directory, "other") }),
  ]);
  client = new Jangada(homeOf(open));
});
afterAll(async () => {
  await Promise.all([open, other].map(({ child }) => child.stop("SIGKILL")));
  removeDirectory(directory);
});

let page: Page;
let said: readonly string[];
beforeEach(async () => {
  ({ page, said } = await newPage(browser()));
});

type Ask = <Answer>(method: string, path: string, body?: object) => Promise<Answer>;

function askerOf(server: () => Server, account?: Account): Ask {
  return async <Answer>(method: string, path: string, body: object = {}) => {
    const headers = { "content-type": "application/json", ...(account && { authorization: basic(account) }) };
    const answer = await fetch(homeOf(server()) + path, { method, headers, body: JSON.stringify(body) });
    expect(answer.status, `${method} ${path}`).toBeLessThan(300);
    return (await answer.json()) as Answer;
  };
}
const ask = askerOf(() => open);

/** Creates a dead letter, by publishing a message and failing its only attempt. */
async function bury(name: string, topic: string, payload: object, reason: string, by = ask): Promise<void> {
  await by("PUT", `/consumers/${name}`, { filters: [topic], maxAttempts: 1 });
  await by("POST", `/topic/messages?topic=${encodeURIComponent(topic)}`, payload);
  const { messages } = await by<Pulled>("POST", `/consumers/${name}/pull?wait=10`);
  await by("POST", `/consumers/${name}/ack`, { retry: messages.map(({ receipt }) => ({ receipt, reason })) });
}

const pulled = async (name: string, wait: number): Promise<unknown> =>
  (await ask<Pulled>("POST", `/consumers/${name}/pull?wait=${wait}`)).messages.map(({ payload }) => payload);
const visit = (query = "", server = open): Promise<unknown> => page.goto(`${homeOf(server)}/#/work${query}`);
const button = (name: string): Locator => page.getByRole("button", { name });
const row = (name: string | RegExp): Locator => page.getByRole("row", { name });
const shows = (place: Locator, text: string): Promise<void> =>
  expect.poll(() => place.textContent(), PATIENCE).toContain(text);
const main = (): Locator => page.locator("main");

async function judge(): Promise<void> {
  for (const [size, colorScheme] of [
    [PHONE, "dark"],
    [DESK, "light"],
  ] as const) {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    expect(await brokenRules(page)).toEqual([]);
    expect(await pixelsTooWide(page)).toBe(0);
    expect(await wrappedCells(page)).toEqual([]);
  }
}

it("with no consumers or delayed messages, the tab shows example commands with this node's URL", async () => {
  await visit();
  await shows(main(), `npx jangada consumer add jobs 'jobs/#' --url ${homeOf(open)}`);
  await shows(main(), `npx jangada pub room/1 hello --delay 10m --url ${homeOf(open)}`);
  await judge();
  expect(said).toEqual([]);
});

it("shared subscriptions are listed with their order, workers, backlog, drops and warnings", async () => {
  const worker = (clientId: string, clean: boolean) =>
    mqtt.connectAsync(`mqtt://127.0.0.1:${open.mqtt.port}`, { clientId, clean, reconnectPeriod: 0 });
  const [away, careless] = await Promise.all([worker("away", false), worker(MARKUP, true)]);
  onTestFinished(() => careless.endAsync(true));
  await away.subscribeAsync("$share/ingest/devices/#", { qos: 1 });
  await away.endAsync();
  await careless.subscribeAsync(`$share/${LONG}/plant/#`, { qos: 0 });
  await client.shares.set("ingest", { order: "topic", levels: 2 });
  for (const name of [LONG, "unused"]) await client.shares.set(name, { order: "topic" });
  await visit();
  await shows(row("ingest"), "by 2 levels0 connected, 1 offline");
  for (const qos of [0, 1, 1] as const) await careless.publishAsync("devices/1/heat", "20", { qos });
  await expect
    .poll(() => row("ingest").locator(".number").allTextContents(), PATIENCE)
    .toEqual(["2", "0", "0", "1"]);
  await shows(row("unused"), "by topicnone");
  await shows(page.locator(".shares p.warning"), `${MARKUP} subscribed to $share/${LONG}/plant/# with QoS 0`);
  await judge();
  expect(said).toEqual([]);
});

it("a group's page redrives and discards its dead letters, replays its messages, and removes it", async () => {
  const group = `$share/fleet/trucks/${LONG}/#`;
  const got: string[] = [];
  const worker = await mqtt.connectAsync(`mqtt://127.0.0.1:${open.mqtt.port}`, {
    clientId: MARKUP,
    protocolVersion: 5,
    reconnectPeriod: 0,
    customHandleAcks: (_topic, payload, _packet, respond) =>
      respond(got.push(String(payload)) <= 2 ? 0x99 : 0),
  });
  onTestFinished(() => worker.endAsync(true));
  await worker.subscribeAsync(group, { qos: 1 });
  for (const fuel of [1, 2]) await client.publish(`trucks/${LONG}/7`, { fuel });
  await visit();
  await page.getByRole("link", { name: group }).click();
  const letter = (fuel: number): Locator => page.locator(".letters li", { hasText: `"fuel": ${fuel}` });
  await shows(letter(2), "the worker refused the message with the reason code 0x99");
  await judge();
  await letter(1).getByRole("button", { name: "Discard" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Discard" }).click();
  await button("Redrive it").click();
  await expect.poll(() => got.slice(2), PATIENCE).toEqual(['{"fuel":2}']);
  await button("Seek to replay").click();
  await page.getByLabel("Continue at").fill("1h");
  await page.getByRole("dialog").getByRole("button", { name: "Seek" }).click();
  await expect.poll(() => got.slice(3), PATIENCE).toEqual(['{"fuel":1}', '{"fuel":2}']);
  await shows(page.locator(".settings"), "until it is removed");
  await shows(page.locator(".facts"), "In flight0");
  await worker.endAsync();
  await client.publish(`trucks/${LONG}/7`, { fuel: 3 });
  await shows(page.locator(".facts"), "Backlog1");
  await button("Remove").click();
  await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
  await shows(row("fleet"), "ended");
  await page.getByRole("link", { name: group }).click();
  await shows(main(), "because an operator removed it");
  await shows(main(), "worker left: 1");
  await judge();
  expect(said).toEqual([]);
});

it("forgetting a group's last worker, and a seek, ask with the number of waiting messages", async () => {
  const group = "$share/meters/meters/#";
  const worker = await mqtt.connectAsync(`mqtt://127.0.0.1:${open.mqtt.port}`, {
    clientId: "reader",
    clean: false,
  });
  await worker.subscribeAsync(group, { qos: 1 });
  await worker.endAsync();
  for (let at = 0; at < 16; at += 1) await client.publish("meters/1", { at });
  const dialog = page.getByRole("dialog");
  await page.goto(`${homeOf(open)}/#/clients?client=reader`);
  await page.getByRole("button", { name: /^Forget/ }).click();
  await shows(dialog, `This will skip 16 waiting messages and end the group ${group}.`);
  await dialog.getByRole("button", { name: "Cancel" }).click();
  await visit();
  await page.getByRole("link", { name: group }).click();
  await shows(page.locator(".settings"), "Worker timeout30 min");
  await button("Seek to replay").click();
  await page.getByLabel("Continue at").fill("latest");
  await dialog.getByRole("button", { name: "Seek" }).click();
  await shows(dialog, "This will skip 16 waiting messages. Nothing was changed yet.");
  await page.getByLabel("Go ahead all the same").check();
  await dialog.getByRole("button", { name: "Seek" }).click();
  await shows(main(), "skipped by a seek: 16");
  expect(said).toEqual([]);
});

it("a dead letter that is sent again (redriven) reaches a worker, and the list then shows only newer dead letters", async () => {
  await bury("mailer", "jobs/mail", { to: "rui" }, "550 mailbox is full");
  await visit();
  await shows(row("mailer"), "550 mailbox is full");
  await page.getByRole("link", { name: "mailer", exact: true }).click();
  const letters = page.locator(".letters");
  for (const text of ["jobs/mail", "1 attempt", "550 mailbox is full", '"to": "rui"'])
    await shows(letters, text);
  expect(await pulled("mailer", 0)).toEqual([]);
  await button("Redrive it").click();
  expect(await pulled("mailer", 10)).toEqual(['{"to":"rui"}']);
  await shows(main(), "There are none");
  await shows(page.locator(".facts"), "Open jobs1");

  await bury("mailer", "jobs/mail", { to: "ana" }, "no such user");
  await shows(letters, "no such user");
  expect(await letters.locator("li").count()).toBe(1);
  await button("Discard all:").click();
  await page.getByRole("dialog").getByRole("button", { name: "Discard all" }).click();
  await shows(main(), "There are none");
  expect(said).toEqual([]);
});

it("a failing job can be retried at once, and a single dead letter can be sent again or discarded", async () => {
  for (const n of [1, 2, 3]) await bury("single", "single", { n }, `reason ${n}`);
  await ask("PATCH", "/consumers/single", { maxAttempts: 2, backoffSeconds: [3_600] });
  await client.publish("single", "late");
  const { messages } = await ask<Pulled>("POST", "/consumers/single/pull?wait=10");
  const retry = messages.map(({ receipt }) => ({ receipt, reason: "not yet" }));
  await ask("POST", "/consumers/single/ack", { retry });
  await visit("?consumer=single");
  const job = (text: string): Locator => page.locator(".letters li", { hasText: text });
  await shows(job("not yet"), "1 attempt, the next in");
  await shows(job("reason 3"), '"n": 3');
  await judge();
  await job("not yet").getByRole("button", { name: "Try now" }).click();
  expect(await pulled("single", 10)).toEqual(["late"]);
  await job("reason 2").getByRole("button", { name: "Redrive" }).click();
  expect(await pulled("single", 10)).toEqual(['{"n":2}']);
  await job("reason 1").getByRole("button", { name: "Discard" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Discard" }).click();
  const dead = page.getByRole("region", { name: "Dead letters" }).locator("li p");
  await expect.poll(() => dead.allTextContents(), PATIENCE).toEqual(["reason 3"]);
  expect(await pulled("single", 0)).toEqual([]);
  expect(said).toEqual([]);
});

it("a redrive that cannot deliver a dead letter says why, and discarding one that is gone says so", async () => {
  await bury("edited", "edited/old", { n: 1 }, "no such user");
  await ask("PATCH", "/consumers/edited", { filters: ["edited/new"] });
  await visit("?consumer=edited");
  await button("Redrive it").click();
  await shows(page.locator(".notice.failure"), "filters no longer match");
  await shows(page.locator(".letters"), "no such user");

  // Another administrator discards the dead letter while this one's request is on its way.
  await page.route("**/jobs/*/discard", async (route) => {
    await ask("POST", "/consumers/edited/discard");
    await route.continue();
  });
  await page.locator(".letters").getByRole("button", { name: "Discard" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Discard" }).click();
  await shows(page.locator(".notice:not(.failure)"), "is already done or discarded");
});

it("adding a webhook rejects a taken name, and shows the signing secret only once", async () => {
  const { url, calls } = await receiver();
  await ask("PUT", "/consumers/taken", { filters: ["taken"] });
  await visit();
  await button("Add a webhook").click();
  const dialog = page.getByRole("dialog");
  const fields = {
    Name: "taken",
    Address: url,
    Topics: "shop/#\nstock",
    Headers: "X-Key: sesame",
    Messages: "50",
  };
  for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label).fill(text);
  await page.keyboard.press("Enter");
  await shows(dialog.getByRole("alert"), "a consumer of that name exists");
  await judge();
  await dialog.getByLabel("Name").fill("shop");
  await page.keyboard.press("Enter");
  const secret = (await dialog.locator("code.whole").textContent()) ?? "";
  await button("Done").click();
  await client.publish("stock", "7");
  await expect.poll(() => calls.length, PATIENCE).toBe(1);
  expect([calls[0]?.headers["x-key"], isSigned(calls[0], secret)]).toEqual(["sesame", true]);
  await page.getByRole("link", { name: "shop", exact: true }).click();
  for (const text of ["HeadersX-Key", "50 a second"]) await shows(page.locator(".settings"), text);
  for (const hidden of [secret, "sesame"]) expect(await page.content()).not.toContain(hidden);
});

it("a consumer can be paused, and its messages wait until it is resumed", async () => {
  await ask("PUT", "/consumers/printer", { filters: ["print"] });
  await visit();
  await button("Pause printer").click();
  await shows(row("printer"), "paused");
  await client.publish("print", "page");
  await shows(row("printer").locator("[data-name=Lag]"), "1");
  expect(await pulled("printer", 0)).toEqual([]);
  await visit("?consumer=printer");
  await shows(main(), "This consumer is paused");
  await button("Resume printer").click();
  expect(await pulled("printer", 10)).toEqual(["page"]);
});

it("schedules are listed with their interval or cron expression, and can be cancelled", async () => {
  await client.publish("sweep", "go", { every: "1h", key: "k" });
  await client.publish("report", "go", { cron: "0 3 * * *", zone: "Europe/Berlin", delay: "2h", key: "k" });
  await visit();
  const rules = (): Promise<string[]> => page.locator("td[data-name=Repeats]").allTextContents();
  await expect.poll(rules, PATIENCE).toEqual(["every 1h", "0 3 * * * (Europe/Berlin)"]);
  await row("report").getByRole("button", { name: "Cancel" }).click();
  await button("Cancel the schedule").last().click();
  await expect.poll(rules, PATIENCE).toEqual(["every 1h"]);
  expect(await client.cancelDelayed("sweep", "k")).toBe(true);
});

it("delayed messages are listed by due time, and can be filtered and cancelled", async () => {
  await client.publish("lamp/off", "now", { delay: "3h", key: "hall" });
  await client.publish("report", "now", { delay: "2h", key: "daily" });
  await visit();
  const cells = (name: string): Promise<string[]> => page.locator(`td[data-name=${name}]`).allTextContents();
  await expect.poll(() => cells("Due"), PATIENCE).toEqual(["in 2 h", "in 3 h"]);
  await page.getByLabel("Topic or filter").fill("lamp/#");
  await page.keyboard.press("Enter");
  await expect.poll(() => cells("Key"), PATIENCE).toEqual(["hall"]);
  expect(page.url()).toContain("search=lamp%2F%23");
  await row("lamp/off").getByRole("button").click();
  await button("Cancel the message").last().click();
  await shows(main(), "No waiting message matches");
  expect(await client.cancelDelayed("lamp/off", "hall")).toBe(false);
  expect(await client.cancelDelayed("report", "daily")).toBe(true);
});

it("a list of 51 delayed messages has two pages, reached with Next and Previous", async () => {
  const keys = Array.from({ length: 51 }, (_, at) => `key-${at}`);
  await Promise.all(keys.map((key, at) => client.publish("many", "x", { delay: `${at + 1}d`, key })));
  await visit("?search=many");
  const shown = (): Promise<string[]> => page.locator("td[data-name=Key]").allTextContents();
  await button("Next").click();
  await expect.poll(shown, PATIENCE).toEqual(["key-50"]);
  await button("Previous").click();
  await expect.poll(shown, PATIENCE).toEqual(keys.slice(0, 50));
  await Promise.all(keys.map((key) => client.cancelDelayed("many", key)));
});

it("a bridge shows that it is connected, and a failing webhook shows its HTTP status", async () => {
  const to = `mqtt://${other.mqtt.host}:${other.mqtt.port}`;
  await ask("PUT", "/consumers/cloud", { filters: ["up/#"], to, prefix: "site-7/", in: ["down/#"] });
  await ask("PUT", "/consumers/hook", { filters: ["up/#"], to: `${homeOf(other)}/nowhere` });
  await client.publish("up/1", "x");
  await visit();
  await shows(row("cloud"), "connected");
  await shows(row(/^hook /), "404");
  await shows(row(/^hook /).locator(".badge"), "down");
  await visit("?consumer=cloud");
  for (const text of ["over MQTT 5.0", "Sent1", "Topics indown/#", "Remote prefixsite-7/"])
    await shows(main(), text);
  await button("Pause cloud").click();
  await shows(main(), "This bridge is paused");
  expect(said).toEqual([]);
});

it("markup in topics, errors and payloads is shown as text, and long names fit the window", async () => {
  const topic = `${MARKUP}/${LONG}`;
  await bury(LONG, topic, { note: MARKUP + LONG }, MARKUP + LONG);
  await client.publish(topic, "x", { delay: "1h", key: MARKUP });
  await visit();
  await shows(page.locator("td[data-name=Key]"), MARKUP);
  await shows(page.locator(".last-error").last(), MARKUP);
  expect(await page.locator("main img").count()).toBe(0);
  await judge();
  await visit(`?consumer=${LONG}`);
  for (const place of [".letters a", ".letters p", ".letters pre", ".settings", ".consumer-error"])
    await shows(page.locator(place), MARKUP);
  expect(await page.locator("main img").count()).toBe(0);
  await judge();
  expect(said).toEqual([]);
});

it.each([
  ["gone", "nothing has this name"],
  ["..", "begins with a letter or a digit"],
  [MARKUP, "1 to 128 letters"],
])("a URL with the unknown or invalid consumer name %j shows an explanation", async (name, text) => {
  await visit(`?consumer=${encodeURIComponent(name)}`);
  await shows(main(), text);
  expect(await page.locator("main h2").textContent()).toBe(name);
});

it("a worker and a reader of $SYS see only what their grants allow, and no administrator's buttons", async () => {
  const admin = await Administrator.first(other.http);
  const asAdmin = askerOf(() => other, admin.account);
  const [worker, watcher] = [await admin.addUser("worker"), await admin.addUser("watcher")];
  await admin.grant("worker", ["read"], "jobs/#");
  await admin.grant("worker", ["write"], "lamp/+");
  await admin.grant("watcher", ["read"], "$SYS/#");
  await bury("mailer", "jobs/mail", { to: "rui" }, "mailbox is full", asAdmin);
  await asAdmin("PATCH", "/consumers/mailer", { workers: ["worker"] });
  for (const topic of ["jobs/later", "lamp/off", "secret"])
    await asAdmin("POST", `/topic/messages?topic=${topic}&delay=1h`);
  await askerOf(() => other, worker)("POST", "/topic/messages?topic=lamp/own&delay=1h");
  const logIn = async ({ name, password }: Account): Promise<void> => {
    await page.getByLabel("User").fill(name);
    await page.getByLabel("Password").fill(password);
    await page.keyboard.press("Enter");
  };

  await visit("", other);
  await logIn(worker);
  await expect
    .poll(() => page.locator("td[data-name=Topic]").allTextContents(), PATIENCE)
    .toEqual(["lamp/own"]);
  expect(await row("lamp/own").getByRole("button", { name: "Cancel" }).count()).toBe(1);
  expect(await main().textContent()).not.toContain("mailer");
  await page.getByLabel("Name of a consumer").fill("mailer");
  await page.keyboard.press("Enter");
  await shows(main(), "you need permission to read $dead/mailer");
  await admin.grant("worker", ["read"], "$dead/mailer");
  await shows(page.locator(".letters"), '"to": "rui"');
  expect(await main().getByRole("button").count()).toBe(0);

  await button("Log out").click();
  await logIn(watcher);
  await shows(main(), "Only administrators see the text");
  expect(await main().textContent()).not.toMatch(/mailbox|rui|jobs\//);
  await visit("", other);
  await shows(row("mailer"), "active");
  // Wait until the list of delayed messages has loaded, because until then its search form shows a button.
  await shows(main(), "No message is waiting");
  expect(await main().getByRole("button").count()).toBe(0);
});
