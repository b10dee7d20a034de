/** Tests a chart's bars, unit and factor, the editing of pins, and what charts and lists say about their data. */
import { readFile } from "node:fs/promises";
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { type AdminPage, adminPages } from "./admin-page.ts";
import { DESK, PATIENCE, PLOT_SPY } from "./support.ts";

const DAY_MS = 86_400_000;
const start = adminPages({ timezoneId: "America/Sao_Paulo", locale: "en-GB" });

/** Opens a node with 400 daily readings of a meter that counts 2,500 Wh a day, from midnight on 1 January 2023. */
async function meterPage(): Promise<AdminPage> {
  const ui = await start();
  const readings = Array.from({ length: 400 }, (_, day) => ({
    time: Date.parse("2023-01-01T00:00-03:00") + day * DAY_MS,
    value: { energy_Wh: 1_000_000 + 2_500 * day },
  }));
  await new Jangada(ui.node.url).imports.add("meter", readings);
  await ui.page.addInitScript(PLOT_SPY);
  return ui;
}

const barsOf = ({ page }: AdminPage): Promise<number[]> =>
  page.evaluate("globalThis.plot?.data[1].filter((value) => value > 0)");
const textsOf = ({ page }: AdminPage, selector: string) =>
  expect.poll(() => page.locator(selector).allTextContents(), PATIENCE);
const MONTHLY_KWH = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31, 31, 3].map((days) => 2.5 * days);

it.each([390, 1280])(
  "at %i px, a user pins monthly kWh from readings in Wh, and renames the pin",
  async (width) => {
    const ui = await meterPage();
    const { page } = ui;
    await page.setViewportSize({ ...DESK, width });
    await ui.visit("topics");
    await page.getByRole("treeitem", { name: "meter" }).tap();
    await page.getByLabel("Kind of value").selectOption("as a meter");
    await page.getByLabel("Bars").selectOption("by month");
    await page.getByLabel("Conversion").selectOption("Wh to kWh");
    await expect.poll(() => barsOf(ui), PATIENCE).toEqual(MONTHLY_KWH);
    await ui.shows("figcaption", "7.5 kWh in February 2024");
    await ui.shows("figcaption", "997.5 kWh counted, in bars of 1 month since 1 Jan 2023");
    expect(await page.evaluate("Math.max(...plot.axes[1]._values)")).toBeLessThan(100);
    await ui.tap(/^Pin /);
    await page.getByRole("link", { name: "Topics", exact: true }).tap();
    await ui.tap("Edit meter energy_Wh");
    await ui.fill({ Title: "<b>Electricity</b>" });
    await ui.tap("Save");
    await textsOf(ui, ".tile h3 a").toEqual(["<b>Electricity</b>"]);
    await ui.shows(".tile figcaption", "7.5 kWh in February 2024");
    await ui.shows(".tile h3", "energy_Wh · shown in kWh");
    const [download] = await Promise.all([page.waitForEvent("download"), ui.tap(/^Download CSV/)]);
    const rows = (await readFile(await download.path(), "utf8")).trim().split("\r\n");
    expect([rows.length, rows[0], rows[2]]).toEqual([
      15,
      "date,meter energy_Wh increase (kWh)",
      "2023-02-01,70",
    ]);
    if (width === 390) return;
    await ui.judge("monthly-tile");
    await ui.tap(/^Edit /);
    await ui.judge("monthly-edit");
    await ui.tap("Cancel");
    await page.locator(".tile h3 a").tap();
    await ui.shows(".topic-page figcaption", "7.5 kWh in February 2024");
    await page.getByRole("button", { name: /^Unpin / }).waitFor();
    await ui.judge("monthly-page");
  },
);

it("a chart is set up, pinned and edited with the keyboard alone, and the pin keeps its place and the focus", async () => {
  const ui = await meterPage();
  const { keyboard } = ui.page;
  const tabTo = async (name: string): Promise<void> => {
    const target = ui.page.locator(`[aria-label^="${name}"], dialog [name="${name}"]`).first();
    await target.waitFor();
    for (let tabs = 0; (await target.and(ui.page.locator(":focus")).count()) === 0; tabs += 1) {
      expect(tabs, name).toBeLessThan(80);
      await keyboard.press("Tab");
    }
  };
  await ui.visit("topics?topic=meter");
  for (const [name, presses] of [
    ["Kind of value", 1],
    ["Bars", 3],
    ["Conversion", 1],
  ] as const) {
    await tabTo(name);
    for (let count = 0; count < presses; count += 1) await keyboard.press("ArrowDown");
  }
  await expect.poll(() => barsOf(ui), PATIENCE).toEqual([912.5, 85]);
  await tabTo("Pin meter");
  await keyboard.press("Enter");
  await ui.page.getByRole("button", { name: /^Unpin / }).waitFor();
  await ui.visit("topics?topic=meter");
  await tabTo("Pin meter");
  await keyboard.press("Enter");
  await ui.page.getByRole("button", { name: /^Unpin / }).waitFor();
  await ui.visit("topics");
  await tabTo("Edit meter");
  await keyboard.press("Enter");
  await keyboard.type("Cost");
  await tabTo("unit");
  await keyboard.type("€");
  await tabTo("factor");
  await keyboard.type("1,000\n");
  await ui.shows("dialog .failure", "such as 0.001, 1000 or 1/60");
  await keyboard.press("ControlOrMeta+a");
  await keyboard.type("0,4/1000\n");
  await textsOf(ui, ".tile h3 a").toEqual(["Cost", "meter"]);
  await ui.shows(".tile figcaption", "34.00 € in 2024");
  expect(await ui.page.locator(":focus").getAttribute("aria-label")).toBe("Edit Cost");
});

it("a bar that a period includes only in part is drawn, and named by that part", async () => {
  const ui = await meterPage();
  await ui.visit("topics?topic=meter&kind=counter&bars=year&factor=0.001&unit=kWh&range=2023-12");
  await ui.shows("figcaption", "77.5 kWh in total");
  await expect.poll(() => barsOf(ui), PATIENCE).toEqual([77.5]);
  await ui.page.locator(".u-over").hover({ position: { x: 20, y: 50 } });
  await ui.shows("figcaption", "77.5 kWh in December 2023");
});

it("the factor applies to a live value that has its own unit, and not to a new alarm rule", async () => {
  const ui = await start();
  const client = new Jangada(ui.node.url);
  await client.publish("heater", "1500 W");
  await ui.visit("topics?topic=heater&factor=0.001&unit=kW");
  await textsOf(ui, "figcaption strong").toEqual(["1.5 kW"]);
  await client.publish("heater", "2100 W");
  await textsOf(ui, "figcaption strong").toEqual(["2.1 kW"]);
  await ui.tap(/^Tell me when/);
  await ui.shows("dialog .warning", "without the chart's factor of 0.001");
});

it("constant values, ids and times are not suggested as charts", async () => {
  const ui = await start();
  const client = new Jangada(ui.node.url);
  for (const nth of [1, 2, 3]) {
    await client.publish("a-constant", "230");
    await client.publish("b-button", { msgId: nth, sent: 1_700_000_000 + nth });
    await client.publish("c/uptime/state", String(nth));
    await client.publish("d-level", String(nth));
  }
  await ui.visit("topics");
  await textsOf(ui, ".suggested h3 a").toEqual(["d-level"]);
  await client.publish("a-constant", "231");
  await textsOf(ui, ".suggested h3 a").toEqual(["d-level", "a-constant"]);
});

it("a chart, a tile and a message list that end because of retention link to the setting", async () => {
  const ui = await start();
  const client = new Jangada(ui.node.url);
  await client.retention.set("short/#", { last: 2 });
  for (const topic of ["short/a", "whole/a"]) for (const value of "2345") await client.publish(topic, value);
  const note = expect.stringMatching(/^Retention has removed .*\. Change how long messages are kept$/);
  for (const [query, notes] of [
    ["topic=short/a", [note, note]],
    ["topic=short/%23", [note]],
    ["pin=short/a&pin=whole/a", [note]],
  ] as const) {
    await expect.poll(async () => (await client.topics.get("short/a")).messages, PATIENCE).toBe(2);
    await ui.visit(`topics?${query}`);
    await ui.page.reload();
    await textsOf(ui, ".retention-note").toEqual(notes);
  }
  await ui.judge("retention-note");
  await ui.page.getByRole("link", { name: "Change how long messages are kept" }).tap();
  await ui.page
    .getByRole("heading", { name: /^Retention/ })
    .first()
    .waitFor();
  await ui.shows("main", "short/#");
});

it("ESPHome's log lines appear as their words in the tree, the value, the changes and the history", async () => {
  const ui = await start();
  const client = new Jangada(ui.node.url);
  const words = ["[D][sensor:093]: <b>Power</b>: 12 W", "[W][wifi:123]: lost"];
  for (const line of words) await client.publish("debug", `\u001b[0;36m${line}\u001b[0m`);
  await ui.visit("topics?topic=debug");
  for (const selector of [".tree-value", ".value pre", ".changes ins"])
    await textsOf(ui, selector).toEqual([words[1]]);
  await textsOf(ui, ".brief").toEqual(words.toReversed());
});

it("the axes of the node's charts label each tick with its own value", async () => {
  const ui = await start();
  await ui.page.addInitScript(PLOT_SPY);
  await ui.visit("cluster");
  const ticks = (): Promise<[number, string][]> =>
    ui.page.evaluate(
      "plots.at(-1)?.axes[1]._splits?.map((tick, at) => [tick, plots.at(-1).axes[1]._values[at]]) ?? []",
    );
  await expect.poll(async () => (await ticks()).length, PATIENCE).toBeGreaterThan(1);
  for (const [tick, label] of await ticks()) expect(Number(label)).toBe(tick);
});
