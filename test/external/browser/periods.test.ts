/** Tests charts of any period in a real browser: the period picker, zooming, a chart's settings and the CSV download. */
import { readFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { brokenRules, browserForSuite, clippedParts, DESK, newPage, PHONE, PLOT_SPY } from "./support.ts";

const HOUR_MS = 3_600_000;
const METER = "topic=meter&field=kWh&kind=counter";
const browser = browserForSuite({ ...process.env, TZ: "Europe/Berlin", LC_ALL: "en_US.UTF-8" });
let node: TestNode;
let client: Jangada;
let page: Page;
let said: readonly string[];

beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
  // The meter counts 1 kWh in each hour, and March has 743 hours in Berlin.
  const hourly = Array.from({ length: 40 * 24 }, (_, hour) => ({
    time: Date.UTC(2024, 1, 25, hour),
    value: { kWh: 5_000 + hour, used: 1 },
  }));
  await client.imports.add("meter", hourly);
  await client.imports.add("gas/house", [
    { time: Date.parse("2024-02-01T00:00+01:00"), value: 9_000 },
    { time: Date.parse("2024-03-01T00:00+01:00"), value: 9_080 },
    { time: Date.parse("2024-04-01T00:00+02:00"), value: 9_140 },
  ]);
});
afterAll(async () => {
  await client.close();
  await node.close();
});
beforeEach(async () => {
  ({ page, said } = await newPage(browser()));
  await page.addInitScript(PLOT_SPY);
  await page.setViewportSize(DESK);
});

const open = (query: string) => page.goto(`${node.url}/#/topics?${query}`);
const button = (name: string) => page.getByRole("button", { name, exact: true });
const picker = () => page.locator(".period [aria-haspopup]");
const rangeInUrl = () => new URLSearchParams(page.url().split("?")[1]).get("range");
const hasRange = (range: string | null) => expect.poll(rangeInUrl).toBe(range);
const lists = (selector: string, all: readonly unknown[]) =>
  expect.poll(() => page.locator(selector).allTextContents()).toEqual(all);
const hasValues = (...values: string[]) => lists("figcaption strong:not(.suggested *)", values);

async function download(chart: string): Promise<{ name: string; rows: string[] }> {
  const [file] = await Promise.all([
    page.waitForEvent("download"),
    button(`Download CSV of ${chart}`).click(),
  ]);
  return {
    name: file.suggestedFilename(),
    rows: readFileSync(await file.path(), "utf8")
      .trim()
      .split("\r\n"),
  };
}

/** Returns the window coordinates of the start of a day in a chart of March. */
async function positionOf(day: number): Promise<{ x: number; y: number }> {
  const { x, y, width, height } = (await page.locator(".u-over").first().boundingBox())!;
  return { x: x + (width * (day - 1)) / 31, y: y + height / 2 };
}

it("a user can pick March with the keyboard, and download its consumption per local day", async () => {
  await open("topic=meter&field=kWh");
  await page.getByLabel("Kind of value").selectOption("as a meter");
  await picker().press("Enter");
  await button("Earlier year").waitFor();
  while (!(await button("All of 2024").isVisible())) await page.keyboard.press("Enter");
  for (let tabs = 0; tabs < 5; tabs += 1) await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await hasValues("743 kWh");
  await lists(":focus", ["March 2024"]);
  expect(await page.evaluate("plot.axes[0]._values[0]")).toMatch(/Mar\n2024$/);
  const { name, rows } = await download("meter kWh");
  expect([name, rows.length]).toEqual(["meter-2024-03.csv", 32]);
  expect([rows[0], rows[1], rows[31]]).toEqual([
    "date,meter kWh increase (kWh)",
    "2024-03-01,24",
    "2024-03-31,23",
  ]);
  const { x, y } = await positionOf(31.7);
  await page.mouse.move(x, y);
  await page.getByText("23 kWh on 31 Mar 2024").waitFor();
  expect(said).toEqual([]);
});

it("the period picker accepts dates and times, steps by day, month and year, and supports the Back button", async () => {
  await open(METER);
  await picker().click();
  await page.getByLabel("First day").fill("2024-04-01");
  await page.getByLabel("Last day").fill("2024-03-01");
  await button("Show").click();
  await page.getByText("must end after it starts").waitFor();
  await page.getByLabel("Last day").clear();
  await button("Show").click();
  await lists(".period .chosen", ["1 Apr 2024"]);
  await button("Previous day").click();
  await hasValues("23 kWh");
  await page.getByLabel("Step").selectOption("month");
  await button("Previous month").click();
  await hasRange("2024-02-29");
  await page.getByLabel("Step").selectOption("year");
  await button("Next year").click();
  await lists(".no-plot", ["There are no readings in this period."]);
  await button("Download CSV of meter kWh").click();
  await page.getByText("no values to download").waitFor();
  await page.goBack();
  await page.goBack();
  await hasValues("23 kWh");
  await picker().click();
  await page.getByLabel("Start time").fill("01:00");
  await page.getByLabel("End time").fill("06:00");
  await button("Show").press("Enter");
  await hasValues("4 kWh");
  await page.reload();
  await lists(".period .chosen", ["31 Mar 2024 01:00 – 06:00"]);
  expect(said).toEqual([]);
});

it("pinned charts total imported readings, and dragging across one zooms all of them", async () => {
  const pins = ["meter#kWh#?kind=counter", "meter#used#?kind=sum", "gas/+#?kind=counter"];
  await open(pins.map((pin) => `pin=${encodeURIComponent(pin)}`).join("&"));
  await hasValues("5959 kWh", "960", "9140");
  await page.goto(`${page.url()}&range=2024-03`);
  await hasValues("743 kWh", "743", "about 60");
  const { rows } = await download("gas/+");
  expect([rows.length, ...rows.slice(0, 2)]).toEqual([
    32,
    "date,gas/house increase,gas/house estimated",
    "2024-03-01,1.9380888291,yes",
  ]);
  const from = await positionOf(20);
  await page.mouse.click(from.x, from.y);
  await page.mouse.down();
  await page.mouse.move((await positionOf(10)).x, 5, { steps: 3 });
  await page.mouse.up();
  await hasRange("2024-03-10..2024-03-19");
  await hasValues("240 kWh", "240", "about 19.38");
  await page.goBack();
  await hasValues("743 kWh", "743", "about 60");
  expect([await brokenRules(page), said]).toEqual([[], []]);
});

it("a horizontal swipe zooms a chart, and a vertical swipe scrolls the page", async () => {
  await page.setViewportSize(PHONE);
  const device = await browser().newCDPSession(page);
  await device.send("Emulation.setTouchEmulationEnabled", { enabled: true });
  const swipe = async (fromDay: number, toDay: number, up: number): Promise<void> => {
    const { x, y } = await positionOf(fromDay);
    const right = (await positionOf(toDay)).x - x;
    await device.send("Input.dispatchTouchEvent", { type: "touchStart", touchPoints: [{ x, y }] });
    for (const part of [0.25, 0.5, 0.75, 1])
      await device.send("Input.dispatchTouchEvent", {
        type: "touchMove",
        touchPoints: [{ x: x + part * right, y: y - part * up }],
      });
    await device.send("Input.dispatchTouchEvent", { type: "touchEnd", touchPoints: [] });
  };
  await open(`${METER}&range=2024-03`);
  // Suppress mouseleave events. Unlike a phone, this browser has a mouse, which would hide the tooltip that a tap opens.
  await page.evaluate(`addEventListener("mouseleave", (event) => event.stopPropagation(), true)`);
  await swipe(5.5, 5.5, 0);
  await page.getByText("24 kWh on 5 Mar 2024").waitFor();
  await swipe(10, 20, 5);
  await hasRange("2024-03-10..2024-03-19");
  await page.getByText("240 kWh in total").waitFor();
  await swipe(10, 13, 150);
  await expect.poll(() => page.evaluate("scrollY")).toBeGreaterThan(0);
  expect([rangeInUrl(), said]).toEqual(["2024-03-10..2024-03-19", []]);
});

it.each([
  ["past", "range=2024-03"],
  ["filtered", "where=id%3D7"],
])("a %s chart is not reloaded when live messages arrive", async (topic, query) => {
  await client.imports.add(topic, [{ time: Date.UTC(2024, 2, 5), value: { id: 7, t: 20 } }]);
  const requests: string[] = [];
  page.on("request", (request) => requests.push(request.url()));
  await open(`topic=${topic}&field=t&${query}`);
  await hasValues("20");
  for (const t of [771, 772, 773]) {
    await client.publish(topic, { id: 8, t });
    await page.locator(".value pre", { hasText: String(t) }).waitFor();
  }
  await hasValues("20");
  expect(requests.filter((url) => url.includes("/series?"))).toHaveLength(1);
});

it("a chart can be pinned with a title, two fields and conditions", async () => {
  for (const [id, t] of [
    [7, 21],
    [7, 99],
    [8, 5],
  ])
    await client.publish("radio", { id, t, humidity: 2 * t! });
  await open("topic=radio&field=t");
  await button("Customize").press("Enter");
  await page.getByLabel("Title").fill("<b>Garden</b>");
  await page.getByRole("checkbox", { name: "humidity" }).press("Space");
  await page.getByLabel("Only messages where").fill("id 7");
  await page.keyboard.press("Enter");
  await page.getByText("The condition is malformed").waitFor();
  await page.getByLabel("Only messages where").fill("id = 7 and t < 80");
  await page.keyboard.press("Enter");
  await lists(".legend li", ["t 21 ", "humidity 42 "]);
  await button("Pin radio t").click();
  await button("Unpin radio t").waitFor();
  await open("");
  await lists(".board > .tiles h3", ["<b>Garden</b> radio · t, humidity · where id = 7 and t < 80"]);
  await button("Previous day").click();
  await hasValues();
  await page.goBack();
  await hasValues("21", "42");
  await page.getByRole("link", { name: "<b>Garden</b>" }).click();
  await lists(".topic-page .chart h3", ["<b>Garden</b>"]);
  await button("Unpin radio t").click();
});

it("a counter's chart warns of jumps, glitches and resets in the readings, also when it is pinned", async () => {
  const values = [9_000, 9_001, 0, 9_002, 9_003, 250, 251, 252];
  await client.imports.add(
    "odd",
    values.map((value, at) => ({ time: Date.UTC(2024, 2, 5) + at * HOUR_MS, value })),
  );
  const warnings = [
    /total may be wrong/,
    /jump and come back.* at 5 Mar 2024 03:00:00:/,
    /reset \(1\).* 9003 to 250 at 5 Mar 2024/,
  ].map((text) => expect.stringMatching(text));
  await open("topic=odd&kind=counter&range=2024-03");
  await lists(".warnings:visible", warnings);
  await open(`pin=${encodeURIComponent("odd#?kind=counter")}&range=2024-03`);
  await page.getByText("3 warnings").press("Enter");
  await lists(".warnings:visible", warnings);
});

it.each([
  ["light", PHONE],
  ["dark", DESK],
] as const)(
  "the page with a period's chart passes the accessibility checks and fits the window, in the %s theme at %j",
  async (colorScheme, size) => {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    await open(`${METER}&title=${"W".repeat(60)}&where=used>0&range=2024-03-01T10:00Z..2024-03-02T10:00Z`);
    await hasValues("24 kWh");
    for (const opener of [null, picker(), button("Customize")]) {
      await opener?.click();
      expect([await brokenRules(page), await clippedParts(page)]).toEqual([[], []]);
      await page.keyboard.press("Escape");
    }
  },
);
