/** Tests the totals that a chart shows, the settings that correct a meter's total, and the tree beside it. */
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { type AdminPage, adminPages } from "./admin-page.ts";
import { PATIENCE } from "./support.ts";

const HOUR_MS = 3_600_000;
const START_MS = Date.parse("2024-03-05T01:00Z");

const start = adminPages({ timezoneId: "UTC", locale: "en-GB" });

/** Starts a node with hourly imported readings, and a page that shows their day with the given settings. */
async function chartOf(
  values: readonly (number | Record<string, number>)[],
  settings: string,
): Promise<AdminPage> {
  const ui = await start();
  const readings = values.map((value, hour) => ({ time: START_MS + hour * HOUR_MS, value }));
  await new Jangada(ui.node.url).imports.add("meter", readings);
  await ui.visit(`topics?topic=meter&range=2024-03-05&${settings}`);
  return ui;
}

it("the settings that a meter's warnings name correct its total, and are saved in its pin", async () => {
  const ui = await chartOf([800, 801, 802, 790, 791, 792, 4_000, 4_001, 4_002], "kind=counter&unit=kWh");
  await ui.shows("figcaption", "3202 kWh in total");
  await ui.shows(".warnings", "under Customize, choose “Only rises”");
  await ui.shows(".warnings", "under Customize, set “Largest increase”");
  await ui.tap("Customize");
  await ui.choose("Meter type", "Only rises");
  await ui.fill({ "Largest increase": "1,500" });
  await ui.tap("Apply");
  await ui.shows("dialog", "such as 1500 or 2.5");
  await ui.fill({ "Largest increase": "2,5" });
  await ui.judge("meter-settings");
  await ui.tap("Apply");
  await ui.shows("figcaption", "6 kWh in total");
  await ui.shows(".warnings", "changes of more than 2.5 are not counted (1)");

  await ui.tap(/^Pin /);
  await ui.page.getByRole("button", { name: /^Unpin / }).waitFor();
  await ui.visit("topics?range=2024-03-05");
  await ui.shows(".tile figcaption", "6 kWh in total");
  await ui.page.locator(".tile h3 a").tap();
  await ui.shows(".topic-page figcaption", "6 kWh in total");
  await ui.page.getByLabel("Kind of value").selectOption("as readings");
  await ui.shows(".topic-page figcaption", "9 values from 790");
});

it("a chart of two tariffs shows their sum, in a plot that is at least 300 pixels high on a desktop", async () => {
  const tariffs = [0, 1, 2, 3].map((hour) => ({ day_kWh: 500 + 2.1 * hour, night_kWh: 900 + 0.7 * hour }));
  const ui = await chartOf(tariffs, "kind=counter&field=day_kWh&also=night_kWh");
  await ui.shows(".legend", "6.3 kWh");
  await ui.shows(".legend-time", "8.4 kWh in total");
  await ui.judge("tariffs");
  const heightOf = async () => (await ui.page.locator(".u-over").boundingBox())?.height;
  await expect.poll(heightOf, PATIENCE).toBeGreaterThan(300);
});

it("a chart of power as a state shows watt-hours, also without a unit and for several lines", async () => {
  const power = [40, 25, 0].map((watts) => ({ Power: watts, Heater: 30 * watts }));
  const ui = await chartOf(power, "kind=state&field=Power");
  await ui.shows("figcaption", "65 Wh if in watts");
  await ui.visit("topics?topic=meter&range=2024-03-05&kind=state&field=Power&also=Heater&unit=W");
  await ui.shows(".legend", "(65 Wh)");
  await ui.shows(".legend", "(1.95 kWh)");
  await ui.shows(".legend-time", "2.015 kWh in total");
  await ui.judge("energy");
});

it("the tree counts a topic's imported readings, and shows the topics of pins only in a search for them", async () => {
  const ui = await chartOf([1, 2, 3], "");
  await ui.tap(/^Pin /);
  await ui.page.getByRole("button", { name: /^Unpin / }).waitFor();
  await ui.visit("topics?search=$pins");
  await ui.shows(".tree-row", "$pins/@everyone");
  await ui.visit("topics?range=2024-03-05");
  await ui.shows(".tree-row", "3 imported readings");
  expect(await ui.page.locator(".tree-label").allTextContents()).toEqual(["meter"]);
  await ui.judge("board");
});
