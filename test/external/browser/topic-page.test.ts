/** Tests the dashboard's page for a topic or filter, in a real browser. */
import { readFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { Admin } from "../../integration/clients/closed-node.ts";
import { startTestNode } from "../../support/test-node.ts";
import {
  brokenRules,
  browserForSuite,
  DESK,
  newPage,
  PATIENCE,
  PHONE,
  PLOT_SPY,
  pixelsTooWide,
} from "./support.ts";

const dataDir = temporaryDirectory("topic-page-data");
let server: Server;
const browser = browserForSuite();
let client: Jangada;
let page: Page;
let said: readonly string[];

const home = (): string => `http://${server.http.host}:${server.http.port}/`;

beforeAll(async () => {
  server = await startServer({ dataDir });
  client = new Jangada(home());
  await browser().addInitScript(PLOT_SPY);
});
afterAll(async () => {
  await server.child.stop("SIGKILL");
  removeDirectory(dataDir);
});
beforeEach(async () => {
  ({ page, said } = await newPage(browser()));
});

async function open(topic: string, more = "", tab = page, at = home()): Promise<void> {
  await tab.goto(`${at}#/topics?topic=${encodeURIComponent(topic)}${more}`);
  await tab.locator(".topic-page section").first().waitFor();
}

const texts = (selector: string, tab = page): Promise<string[]> =>
  tab.locator(`.topic-page ${selector}`).allTextContents();
const shows = (selector: string, text: string, tab = page): Promise<void> =>
  expect.poll(async () => (await texts(selector, tab)).join("\n"), PATIENCE).toContain(text);
const lists = (selector: string, all: readonly unknown[]): Promise<void> =>
  expect.poll(() => texts(selector), PATIENCE).toEqual(all);
const click = (name: string | RegExp): Promise<void> =>
  page.locator(".topic-page").getByRole("button", { name, exact: true }).last().click();
/** Waits until the chart shows these values. Close values may share a bucket, so it checks count, min and max. */
async function draws(values: readonly number[], tab = page): Promise<void> {
  const [min, max] = [Math.min(...values), Math.max(...values)];
  await shows(
    "figcaption",
    values.length === 1 ? "1 value" : `${values.length} values from ${min} to ${max}`,
    tab,
  );
  const extremes = `globalThis.plot && [Math.max, Math.min].map((of, at) => of(...plot.data[2 + at].filter(Number.isFinite)))`;
  await expect.poll(() => tab.evaluate(extremes), PATIENCE).toEqual([max, min]);
}
const countdown = (from: number, to: number): string[] =>
  Array.from({ length: from - to + 1 }, (_, at) => String(from - at));

const VALUE = ".value > .payload pre";
const LINES = ".tail .brief";

describe("the chart", () => {
  it("shows a sensor's stored history, and then adds live values", async () => {
    for (const reading of ["20.5", "21", "unavailable", '"19.25"'])
      await client.publish("hall/temp", reading);
    await open("hall/temp");
    await draws([20.5, 21, 19.25]);
    await client.publish("hall/temp", "22");
    await draws([20.5, 21, 19.25, 22]);
    const series = await fetch(`${home()}topic/series?topic=hall/temp`);
    const { points } = (await series.json()) as { points: { time: number; mean: number }[] };
    // The line has a break if the page took long to load, because the live value then follows a silence.
    const drawn =
      "plot.data.slice(0, 2).map((column) => [...column].filter((_, at) => plot.data[1][at] !== null))";
    expect(await page.evaluate(drawn)).toEqual([
      points.map(({ time }) => time / 1_000),
      points.map(({ mean }) => mean),
    ]);
    // The grid and the labels are grey, so a coloured pixel belongs to the line.
    const isPainted = `(() => {
      const [x, y] = [plot.valToPos(plot.data[0][1], "x", true), plot.valToPos(plot.data[1][1], "y", true)];
      const { data } = plot.ctx.getImageData(x - 3, y - 3, 7, 7);
      return data.some((red, at) => at % 4 === 0 && data[at + 1] - red > 50);
    })()`;
    await expect.poll(() => page.evaluate(isPainted), PATIENCE).toBe(true);
    await lists("figcaption strong", ["22"]);
    expect(said).toEqual([]);
  });

  it("can show any JSON field, and keeps the chosen field and range in the URL", async () => {
    for (const [watts, state] of [
      [5, "ON"],
      [0, "OFF"],
      [7, "ON"],
    ] as const) {
      await client.publish("plug", { volts: 230, state, phases: [{ "a&b": watts }] });
    }
    await open("plug");
    await draws([1, 0, 1]);
    await page.getByLabel("Field").selectOption("volts");
    await draws([230, 230, 230]);
    await page.getByLabel("Field").selectOption('phases[0]["a&b"]');
    await click("24 hours");
    const { page: other } = await newPage(browser());
    await other.goto(page.url());
    await draws([5, 0, 7], other);
    expect(await texts(".chart [aria-pressed=true]", other)).toEqual(["24 hours"]);
    await client.publish("other-plug", { amperes: 3 });
    await open("other-plug");
    await draws([3]);
    expect(said).toEqual([]);
  });
});

it("a raster image is detected from its bytes and displayed, but an SVG is shown as text", async () => {
  await open("camera");
  const drawn = (type: string, width: number): Promise<string> =>
    page.evaluate(
      `Object.assign(document.createElement("canvas"), { width: ${width} }).toDataURL("${type}")`,
    );
  const hasWidth = (width: number | undefined): Promise<void> =>
    expect
      .poll(() => page.evaluate('document.querySelector("main img")?.naturalWidth'), PATIENCE)
      .toBe(width);
  for (const [at, type] of ["image/png", "image/webp", "image/jpeg"].entries()) {
    const bytes = Buffer.from((await drawn(type, 10 + at)).split(",")[1]!, "base64");
    await client.publish("camera", bytes, { contentType: "text/html" });
    await hasWidth(10 + at);
  }
  await lists(LINES, ["JPEG image", "WEBP image", "PNG image"]);
  await click("hex");
  await shows(VALUE, "0000  ff d8 ff");
  await click("formatted");
  await client.publish("camera", new Uint8Array([0xff, 0xd8, 0xff, 0]));
  await shows(".value", "The browser cannot read this JPEG image.");
  await client.publish("camera", await drawn("image/png", 20));
  await hasWidth(20);
  const svg = '<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"/>';
  for (const payload of [svg, `data:image/svg+xml;base64,${btoa(svg)}`, `GIF89a${svg}`]) {
    await client.publish("camera", payload, { contentType: "image/svg+xml" });
    await lists(VALUE, [payload]);
    await hasWidth(undefined);
  }
  expect(said).toEqual([]);
});

it("a JSON value is shown without rounding, with its differences from the previous message", async () => {
  await client.publish("meter", '{"n":9007199254740992,"t":21.4,"same":1,"gone":true}');
  await client.publish("meter", '{"n":9007199254740993,"t":21.70,"same":1,"new":{"a":[]}}', {
    userProperties: [["unit", "°C"]],
  });
  await open("meter");
  await shows(VALUE, '{\n  "n": 9007199254740993,\n  "t": 21.70,');
  await lists(".value .properties div", ["unit °C"]);
  await expect
    .poll(async () => (await texts(".changed li")).map((text) => text.trim()), PATIENCE)
    .toEqual([
      "n 9007199254740992 → 9007199254740993",
      "t 21.4 → 21.70 +0.30",
      "new.a [] added",
      "gone true removed",
    ]);
  for (const text of ["one\ntwo", "one\n2"]) await client.publish("meter", text);
  await shows(".changed li", "line 2 two → 2");
  await page.locator(".opener").nth(2).click();
  await shows(".opened .changes", "21.4 → 21.70");
  await client.publish("meter", new Uint8Array([0x6f, 0xff]));
  await shows(VALUE, "0000  6f ff");
  await shows(".changed", "The first byte that differs is at offset 1.");
});

it("on a topic's page, a user can publish, clear the retained message, set the retention and delete the topic", async () => {
  await open("lamp");
  await shows(".absent", "This topic does not exist yet.");
  await page.getByLabel("Payload").fill("olá\n{}");
  await page.getByLabel("Retain", { exact: true }).check();
  await click("Publish");
  await lists(VALUE, ["olá\n{}"]);
  await lists(".value .badge", ["retained"]);
  expect(await page.getByRole("status").last().textContent()).toBe("published to lamp");
  await client.publish("lamp", "passing");
  await lists(".retained pre", ["olá\n{}"]);

  await click(/^Clear retained/);
  await click("Clear retained");
  await lists(".value .badge", ["retained message cleared"]);
  expect((await fetch(`${home()}topics/lamp/retained`)).status).toBe(404);

  await client.topics.retain("lamp", { ageMs: 7_200_000, bytes: 5_000_000_000 });
  await shows(".retention", "Retention: 2 h");
  await click("Retention of lamp");
  await page.getByRole("textbox", { name: "Age", exact: true }).fill("3");
  await click("Save");
  await shows("dialog .failure", "Give the age a unit, such as 3h, 3d or 3y.");
  await click("Cancel");
  await click("Retention of lamp");
  await page.getByRole("textbox", { name: "Size", exact: true }).fill("9000MiB");
  // The page re-renders on each update, which must not reset the text in the form.
  await client.publish("lamp", "meanwhile");
  await lists(VALUE, ["meanwhile"]);
  await page.keyboard.press("Enter");
  await shows(".retention", "Retention: 2 h, 8.8 GiB");
  expect((await client.topics.get("lamp")).retention).toEqual({
    ageMs: 7_200_000,
    bytes: 9_000 * 1024 * 1024,
  });

  await click("Retention of lamp");
  await page.getByRole("textbox", { name: "Age", exact: true }).fill("1ms");
  await click("Save");
  await shows("dialog .failure", "of 4 messages for good");
  await page.getByLabel("Go ahead all the same").waitFor();
  expect((await client.topics.get("lamp")).retention.ageMs).toBe(7_200_000);
  await click("Cancel");

  await click(/^Delete: Delete lamp/);
  await shows("dialog", "This removes 4 messages for good.");
  await click("Delete");
  await shows(".absent", "This topic was deleted.");
  await lists(LINES, []);
  await client.publish("lamp", "again");
  await lists(LINES, ["again"]);
  expect(said).toEqual([]);
});

it("a topic can be created, given a retention and deleted with the keyboard alone", async () => {
  await page.goto(home());
  await page.locator("main section").first().waitFor();
  const focus = async (name: string): Promise<void> => {
    const isThere = (): Promise<boolean> =>
      page.evaluate(
        `(document.activeElement.getAttribute("aria-label") ?? document.activeElement.closest("label")?.textContent ?? document.activeElement.textContent).startsWith(${JSON.stringify(name)})`,
      );
    for (let steps = 0; steps < 100 && !(await isThere()); steps += 1) await page.keyboard.press("Tab");
    expect(await isThere(), `Tab comes to ${name}`).toBe(true);
  };
  const openDialog = async (name: string): Promise<void> => {
    await focus(name);
    await page.keyboard.press("Enter");
    await page.getByRole("dialog").waitFor();
  };
  const told = (text: string): Promise<void> =>
    expect.poll(() => page.getByRole("status").last().textContent(), PATIENCE).toBe(text);
  await openDialog("New topic");
  await page.keyboard.type("typed/topic\n");
  await told("created typed/topic");
  await shows(".retention", "Retention: forever by the node's default, within the ");
  await openDialog("Retention of typed/topic");
  await focus("Age");
  await page.keyboard.type("10y\n");
  await shows(".retention", "Retention: 10 years");
  await openDialog("Delete: Delete typed/topic");
  await shows("dialog", "No stored message is removed.");
  await focus("Delete");
  await page.keyboard.press("Enter");
  await told("deleted typed/topic");
  await shows(".absent", "This topic was deleted.");
  expect(said).toEqual([]);
});

it("a topic's page shows its retained value even after its history was removed", async () => {
  await client.topics.create("door", { ageMs: 1 });
  await client.publish("door", "closed", { retain: true });
  // Fake an empty history, to avoid waiting up to ten seconds for retention to run.
  await page.route(/\/messages\?topic=door/, (route) =>
    route.fulfill({ json: { messages: [], next: null }, headers: { "jangada-position": "0-0-none" } }),
  );
  await open("door");
  await lists(VALUE, ["closed"]);
  await lists(".value .badge", ["retained"]);
});

it("the message list pages backwards and forwards, and shows only the newest 100 of a burst", async () => {
  for (const start of [0, 40, 80]) {
    await client.publishBatch("log", countdown(start + 39, start).reverse());
    await client.publishBatch("noise", countdown(500, 1));
  }
  await open("log");
  await lists(LINES, countdown(119, 70));
  await click("Older messages");
  await lists(LINES, countdown(119, 20));
  await click("Older messages");
  await lists(LINES, countdown(119, 0));
  await lists(".turn", []);
  await page.getByLabel("From").fill("earliest");
  await click("Follow");
  await lists(LINES, countdown(49, 0));
  await click("Newer messages");
  await lists(LINES, countdown(99, 0));

  await open("log/#", "&from=now");
  await shows(".tail", "No messages yet");
  await client.publishBatch("log/flood", countdown(999, 0).reverse());
  await lists(LINES, countdown(999, 900));
  await lists(".missing", ["Some messages were skipped here."]);
  expect(said).toEqual([]);
});

it("a filter's page starts from retained messages or an event id, can pause, and shows equivalent commands", async () => {
  const { id } = await client.publish("forms/a", '{"n":9007199254740993}', { retain: true });
  await client.publish("forms/a", "not retained");
  await page.goto(`${home()}#/topics?topic=forms/%2B&from=retained`);
  await lists(LINES, ['{"n":9007199254740993}']);
  await click("Pause");
  await client.publish("forms/b", new Uint8Array([0xff, 0x41]), { retain: true });
  await client.publish("elsewhere", "not here");
  await page.getByLabel("To", { exact: true }).fill("forms/c");
  await page.getByLabel("Payload").fill("<p>");
  await page.keyboard.press("Control+Enter");
  await expect
    .poll(() => page.getByRole("status").last().textContent(), PATIENCE)
    .toBe("published to forms/c");
  await shows(".state", "paused");
  expect(await texts(LINES)).toHaveLength(1);
  await click("Pause");
  await lists(LINES, ["<p>", "ff 41", '{"n":9007199254740993}']);
  await shows(".state", "live, 2 received");
  expect(await texts(".message:has(.badge) a")).toEqual(["forms/b", "forms/a"]);
  await click("hex");
  await shows(LINES, "3c 70 3e");
  await click("formatted");
  await page.getByLabel("From").fill(id);
  await click("Follow");
  await lists(LINES, ["<p>", "ff 41", "not retained"]);
  const stream = `${home()}topic/stream?topic=forms/%2B&from=${id}`;
  await lists("[aria-label=Messages] .commands code", [
    `curl -N '${stream}'`,
    `new EventSource("${stream}").onmessage = ({ data }) => console.log(data);`,
    `mosquitto_sub -p ${server.mqtt.port} -t forms/+ -v`,
  ]);
  await page.locator(".tail").getByRole("link", { name: "forms/c" }).click();
  await lists(VALUE, ["<p>"]);
  expect(said).toEqual([]);
  await open("forms/#/x");
  await shows(".state", "#");
  await page.locator(".topic-page .dot.lost").waitFor();
});

describe.each([
  ["on a desktop", DESK, "light"],
  ["on a phone", PHONE, "dark"],
] as const)("%s", (_, size, colorScheme) => {
  it("markup in topic names and payloads is shown as text, without breaking the layout or accessibility", async () => {
    const tag = "<img src=x onerror=alert(1)>";
    const topic = `${colorScheme}/${tag}/../a b%2F?&=/`.padEnd(90, "x");
    for (const n of [1, 2]) {
      const options = { retain: true, userProperties: [[tag, tag.repeat(9)]] } as const;
      await client.publish(topic, { [tag]: n, text: `</pre>${tag}`.repeat(4 * n) }, options);
    }
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    const judge = async (): Promise<void> => {
      await page.locator(".opener").first().click();
      await shows(".opened", `</pre>${tag}`);
      expect(await page.locator("main img").count()).toBe(0);
      expect(await brokenRules(page)).toEqual([]);
      expect(await pixelsTooWide(page)).toBe(0);
    };
    await open(`${colorScheme}/#`);
    await judge();
    await page.locator(".tail a").first().click();
    await draws([1, 2]);
    await lists("h2", [topic]);
    await lists(".chart .bar option", [`["${tag}"]`]);
    await judge();
    expect(said).toEqual([]);
  });
});

it("a large payload is rendered only in part, and Save downloads all of it", async () => {
  const payload = JSON.stringify(Array.from({ length: 140_000 }, (_, at) => at));
  for (let count = 0; count < 12; count += 1)
    await client.publish("large", payload.replace("0", String(count)));
  await open("large");
  await shows(VALUE, "[\n  11,\n  1,");
  await shows(".changed", "too large to compare");
  await shows(LINES, "[11,1,2");
  const drawn = async (): Promise<number> => (await texts("section")).join("").length;
  expect(await drawn()).toBeLessThan(20_000);
  await click("Show more");
  await expect.poll(drawn, PATIENCE).toBeGreaterThan(100_000);
  expect(await drawn()).toBeLessThan(300_000);
  const [download] = await Promise.all([page.waitForEvent("download"), click("Save")]);
  expect(readFileSync(await download.path(), "utf8") === payload.replace("0", "11")).toBe(true);
  expect(said).toEqual([]);
});

it("a user sees only the values and buttons that their grants allow, and a revocation hides the value", async () => {
  const node = await startTestNode();
  onTestFinished(() => node.stop());
  const admin = await Admin.close(node.url);
  const ana = await admin.addUser("ana", "own/#");
  await admin.grant("ana", "seen/#");
  await admin.grant("ana", "inbox", ["write"]);
  const root = new Jangada(node.url, admin.account);
  for (const topic of ["own/a", "seen/a", "inbox", "secret/a"])
    await root.publish(topic, `of ${topic}`, { retain: true });
  await page.goto(node.url);
  await page.getByLabel("User").fill(ana.user);
  await page.getByLabel("Password").fill(ana.password);
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "Topics" }).first().waitFor();
  const look = async (topic: string, text: string, buttons: readonly string[]): Promise<void> => {
    await open(topic, "", page, `${node.url}/`);
    await shows("section", text);
    await lists(":is(.actions button, .publish [type=submit])", buttons);
  };
  await look("own/a", "of own/a", ["Pause", "Clear retained", "Publish"]);
  await look("inbox", "You may not read this.", ["Publish"]);
  await look("secret/a", "You may not read this.", []);
  await look("#", "of own/a", ["Publish"]);
  await lists(LINES, ["of seen/a", "of own/a"]);
  await look("seen/a", "of seen/a", ["Pause"]);
  expect(said).toEqual([]);
  await admin.revoke("ana", "seen/#");
  await shows("section", "You may not read this.");
  expect((await texts("section")).join()).not.toContain("of seen/a");
});

it("ten visible tabs all get messages over HTTP/1.1, despite the browser's limit of six connections", async () => {
  const tabs = [page];
  while (tabs.length < 10) tabs.push((await newPage(browser())).page);
  await client.publish("tabs/a", "first");
  for (const [at, tab] of tabs.entries()) await open(at % 2 === 0 ? "tabs/a" : "tabs/#", "", tab);
  for (const tab of tabs) await shows(LINES, "first", tab);
  await client.publish("tabs/a", "second");
  for (const tab of tabs) {
    await shows(LINES, "second\nfirst", tab);
    expect(await tab.evaluate("document.visibilityState")).toBe("visible");
  }
}, 360_000);

it("when the node is killed and restarted, the page reconnects and shows new messages", async () => {
  await open("survivor");
  await client.publish("survivor", "before");
  await lists(LINES, ["before"]);
  await server.child.stop("SIGKILL");
  await shows(".state", "the node does not respond");
  server = await startServer({ dataDir, httpPort: server.http.port });
  await client.publish("survivor", "after");
  await lists(LINES, ["after", "before"]);
  await shows(".state", "live");
});

it("a reading that arrives late is not shown as the topic's current value", async () => {
  const sendLate = (count: number) =>
    fetch(`${home()}topic/messages?topic=late/freezer`, {
      method: "POST",
      body: "-20\n".repeat(count),
      headers: {
        "content-type": "application/x-ndjson",
        "jangada-user-property": `jangada-time=${Date.now() - 1_800_000}`,
      },
    });
  await client.publish("late/freezer", "77.5");
  await sendLate(3);
  await open("late/freezer");
  await shows(".now .value", "77.5");
  await shows("figcaption", "4 values");
  await shows("figcaption > :first-child", "77.5");
  // Send more old readings than the chart searches for its newest value. The chart must still show the newest one.
  await sendLate(150);
  await shows("figcaption", "154 values");
  await shows("figcaption > :first-child", "77.5");
  await shows(".now .value .age", "30");
});

it("a topic with only imported readings gets a chart for each field, but no current value", async () => {
  const monthly = (field: string, values: readonly number[]) =>
    values.map((value, month) => ({ time: Date.UTC(2021, month), value: { [field]: value } }));
  await client.imports.add("old/cellar", monthly("temperature", [8, 9, 11]));
  await client.imports.add("old/cellar", monthly("humidity", [60, 70]));
  await open("old/cellar");
  await page.getByLabel("Field", { exact: true }).selectOption("humidity");
  await draws([60, 70]);
  await page.getByLabel("Field", { exact: true }).selectOption("temperature");
  await draws([8, 9, 11]);
  await shows(".state", "5 imported");
  await shows(".absent", "no message at the moment");
});
