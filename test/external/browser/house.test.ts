import type { Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { snapshotOf } from "../../../load/pictures/camera.ts";
import { HOUSE, House, LONG } from "../../../load/pictures/house.ts";
import { STEPS, viewsOf } from "../../../load/pictures/views.ts";
import {
  brokenRules,
  browserForSuite,
  clippedParts,
  DESK,
  newPage,
  PHONE,
  PLOT_SPY,
  pixelsTooWide,
} from "./support.ts";

const directory = temporaryDirectory("house");
let house: House;
const browser = browserForSuite();
let page: Page;
let said: readonly string[];

beforeAll(async () => {
  house = await House.start(directory, 21);
  await browser().addInitScript(PLOT_SPY);
  const first = await browser().newPage();
  await house.logIn(first);
  await house.fill(await snapshotOf(first));
  await first.close();
}, 300_000);
afterAll(async () => {
  await house.close();
  removeDirectory(directory);
});
beforeEach(async () => {
  ({ page, said } = await newPage(browser()));
  await page.setViewportSize(DESK);
});

/** For each view without a table, a selector that matches once its data has loaded. */
const LOADED: Readonly<Record<string, string>> = {
  topics: ".tile:nth-child(4) canvas",
  pins: ".tile:nth-child(4) canvas",
  search: ".tree-row",
  camera: ".payload img",
  discovery: ".payload pre",
  sensor: "canvas",
  rule: "canvas",
  meter: "canvas",
  doors: "canvas",
  lamp: ".message",
  filter: ".message",
  client: ".client-events li",
  refused: ".client-events li",
  consumer: ".letters li",
  bridge: ".settings",
  cluster: "[data-name=Role]",
  limits: "td",
};

async function open(view: string, names = HOUSE): Promise<void> {
  await page.goto(`${house.url}/${viewsOf(names)[view]}`);
  await page
    .locator(`main ${LOADED[view] ?? "td[data-name]"}`)
    .first()
    .waitFor();
  await STEPS[view]?.(page);
}

const textOf = async (selector: string): Promise<string> =>
  (await page.locator(selector).allInnerTexts()).join(" ").replace(/\s+/g, " ");

it("the home page shows values and charts, and collapses the discovery topics into one row", async () => {
  await open("topics");
  expect(await textOf('[data-name^="homeassistant"]')).toBe("homeassistant 121 topics");
  expect(await textOf('[data-name="zigbee2mqtt/Bedroom climate"]')).toMatch(
    /^Bedroom climate temperature [\d.]+ humidity/,
  );
  expect(await textOf('[data-name="zigbee2mqtt/Bedroom door"]')).toMatch(/^Bedroom door contact/);
  expect(await textOf('[data-name^="frigate"]')).toContain("JPEG image");
  await expect.poll(() => textOf(".tile h3 .field")).toBe("temperature_C ENERGY.Power temperature");
  expect(await textOf("main")).not.toContain("curl");
  expect([await brokenRules(page), said]).toEqual([[], []]);
});

it("a sensor's page shows a three-week chart without scrolling, with a gap where the sensor sent nothing", async () => {
  await open("sensor");
  await expect.poll(() => page.getByLabel("Field").inputValue()).toBe("temperature");
  const days = "Math.round((plot.data[0].at(-2) - plot.data[0][1]) / 86400)";
  await expect.poll(() => page.evaluate(days)).toBe(21);
  expect(await page.evaluate("plot.data[1].slice(1, -1).filter((value) => value === null).length")).toBe(1);
  expect(await page.evaluate("plot.root.getBoundingClientRect().bottom")).toBeLessThan(DESK.height);
  await expect.poll(() => textOf(".brief")).toMatch(/^temperature: [-\d.]+, humidity: /);
  await page.getByRole("button", { name: "7 days" }).click();
  await expect.poll(() => page.evaluate(days)).toBe(7);
  expect(said).toEqual([]);
});

it("a door's chart starts at the beginning of the range, before the door's first change", async () => {
  await open("doors");
  await expect.poll(() => page.evaluate("plot.data[0][1] - plot.data[0][0]")).toBeLessThan(1);
});

it("a chart shows the last day by the node's clock, even if the browser's clock is a year ahead", async () => {
  await page.addInitScript("{ const now = Date.now; Date.now = () => now() + 365 * 86400000; }");
  await page.goto(`${house.url}/${viewsOf(HOUSE)["sensor"]}&range=24h`);
  await page.locator("canvas").waitFor();
  expect(await page.evaluate("plot.data[0].length")).toBeGreaterThan(40);
});

it("a topic's page names its retention rule, and the Retention tab shows each rule's usage and oldest data", async () => {
  await open("sensor");
  await expect
    .poll(() => textOf(".retention"))
    .toBe("Retention: 30 d by the rule zigbee2mqtt/#, within the 200 MiB of that rule.");
  await open("retention");
  await expect
    .poll(() => textOf('[aria-label="Retention rules"] tr:has-text("zigbee2mqtt")'))
    .toMatch(/30 d.* [\d.]+ [KM]iB of 200 MiB.* 2[01][.\d]* d/);
  expect([await brokenRules(page), said]).toEqual([[], []]);
});

it("retention rules can be added, edited and removed, and a change that deletes messages needs confirmation", async () => {
  await open("retention");
  const press = (name: string) => page.getByRole("button", { name, exact: true }).last().click();
  const row = () => textOf('[aria-label="Retention rules"] tr:has-text("Office lamp")');
  await press("Add a rule");
  await page.getByLabel("Topic or filter").fill("zigbee2mqtt/Office lamp");
  await page.getByLabel("Age", { exact: true }).fill("1M");
  await press("Save");
  await expect.poll(() => textOf("dialog [role=alert]")).toContain("Age: 1M");
  await page.getByLabel("Age", { exact: true }).fill("1d");
  await press("Save");
  await expect
    .poll(() => textOf("dialog [role=alert]"))
    .toMatch(/^Messages are kept for 1 day\. This removes \d+ of \d+ messages for good/);
  expect([await row(), await brokenRules(page)]).toEqual(["", []]);
  await page.getByLabel("Age", { exact: true }).fill("25d");
  await page.getByLabel("Budget", { exact: true }).fill("1536KiB");
  await press("Save");
  await expect.poll(row).toMatch(/25 d.* of 1.5 MiB/);
  await press("Edit the rule zigbee2mqtt/Office lamp");
  expect(await page.getByLabel("Budget", { exact: true }).inputValue()).toBe("1536KiB");
  await page.getByLabel("Last messages").fill("3");
  await press("Save");
  await page.getByLabel("Go ahead all the same").check();
  await press("Save");
  await expect.poll(row).toMatch(/25 d, the last 3.* of 1.5 MiB/);
  await press("Remove the rule zigbee2mqtt/Office lamp");
  await press("Remove");
  await expect.poll(row).toBe("");
});

it("the layout check (clippedParts) detects elements that scroll sideways, cut off their content or overflow", async () => {
  const wide = "x".repeat(40);
  await page.setContent(`<section style="width: 99px"><p style="overflow: auto">${wide}</p>
    <p style="overflow: hidden">${wide}</p><b>${wide}</b><p>fits</p></section>`);
  expect(await clippedParts(page)).toHaveLength(3);
});

describe.each([
  ["ordinary names", HOUSE],
  ["names of 60 characters", LONG],
])("with %s", (_, names) => {
  beforeAll(() => (names === LONG ? house.addLongNames() : undefined));

  it.each(Object.keys(viewsOf(names)))(
    "%s neither scrolls sideways nor is clipped, at either width",
    async (view) => {
      await open(view, names);
      for (const size of [DESK, PHONE]) {
        await page.setViewportSize(size);
        const isWhole = size === DESK && names === HOUSE;
        await expect
          .poll(async () => [size, await pixelsTooWide(page), await clippedParts(page, isWhole)])
          .toEqual([size, 0, []]);
      }
      expect(said).toEqual([]);
    },
  );
});
