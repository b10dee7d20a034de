/** Tests that a chart draws and says nothing about a time for which it has no readings. */
import { readFile } from "node:fs/promises";
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { type AdminPage, adminPages } from "./admin-page.ts";
import { PATIENCE, PLOT_SPY } from "./support.ts";

const HOUR_MS = 3_600_000;
const start = adminPages({ timezoneId: "UTC", locale: "en-GB" });

/** Opens the topic `power`, whose device has sent these payloads, each with the time of its reading. */
async function chartOf(readings: readonly (readonly [number, string])[], query: string): Promise<AdminPage> {
  const ui = await start();
  const client = new Jangada(ui.node.url);
  for (const [atMs, payload] of readings)
    await client.publish("power", payload, {
      userProperties: [["jangada-time", new Date(atMs).toISOString()]],
    });
  await ui.page.addInitScript(PLOT_SPY);
  await ui.visit(`topics?topic=power&${query}`);
  await ui.page.locator(".u-over").waitFor();
  return ui;
}

/** Counts the pixels in the row of `value` that have a colour, unlike the grey grid. */
const colouredAt = ({ page }: AdminPage, value: number): Promise<number> =>
  page.evaluate(`{
    const { data } = plot.ctx.getImageData(0, Math.round(plot.valToPos(${value}, "y", true)), plot.ctx.canvas.width, 1);
    data.filter((red, at) => at % 4 === 0 && data[at + 3] > 8 && data[at + 1] - red > 40).length;
  }`);

it.each(["", "kind=state"])(
  "no line crosses the days in which a heater was unavailable (%s)",
  async (kind) => {
    const ago = (hours: number): number => Date.now() - hours * HOUR_MS;
    const ui = await chartOf(
      [
        [ago(53), "2000"],
        [ago(52.5), "unavailable"],
        [ago(5), "0"],
      ],
      `range=all&${kind}`,
    );
    await ui.shows("figcaption", "2 values from 0 to 2000");
    await expect.poll(() => colouredAt(ui, 2_000), PATIENCE).toBeGreaterThan(0);
    expect(await colouredAt(ui, 900)).toBe(0);
  },
);

it("readings that all fall within one step have their band", async () => {
  const atMs = Date.parse("2023-03-10T12:00:01Z");
  const ui = await chartOf(
    [
      [atMs, "-19"],
      [atMs + 1, "-18"],
      [atMs + 2, "-9"],
    ],
    "range=2023-03",
  );
  await expect.poll(() => colouredAt(ui, -11.5), PATIENCE).toBeGreaterThan(0);
});

it("a value that is only held has the time of its reading, or none", async () => {
  const ui = await chartOf([[Date.parse("2023-03-10T11:30Z"), "0"]], "kind=state&unit=W&range=1h");
  await ui.shows("figcaption", "0 W at 10 Mar 2023 11:30:00held from an earlier reading");
  await ui.visit("topics?topic=power&kind=state&unit=W&range=2023-04");
  await ui.shows("figcaption", "0 W held from an earlier reading");
});

it.each([
  ["2022-12-01T00:00Z", "2023-01-01T00:00Z", "1 Dec 2022", ["2022-12-01,5"]],
  [
    "2022-12-01T00:00Z",
    "2023-01-15T00:00Z",
    "1 Dec 2022",
    ["2022-12-01,3.44444444444,yes", "2023-01-01,1.55555555556,yes"],
  ],
  [
    "2022-11-15T00:00Z",
    "2023-01-01T00:00Z",
    "1 Nov 2022",
    ["2022-11-01,1.70212765957,yes", "2022-12-01,3.29787234043,yes"],
  ],
])("a meter read at %s and %s has bars since %s", async (first, second, since, rows) => {
  const ui = await chartOf(
    [
      [Date.parse(first), "100"],
      [Date.parse(second), "105"],
    ],
    "kind=counter&bars=month",
  );
  await ui.shows("figcaption", `5 counted, in bars of 1 month since ${since}`);
  expect(await ui.page.evaluate("new Date(1_000 * plot.axes[0]._splits[0]).getDate()")).toBeGreaterThan(11);
  const [download] = await Promise.all([ui.page.waitForEvent("download"), ui.tap(/^Download CSV/)]);
  expect((await readFile(await download.path(), "utf8")).trim().split("\r\n").slice(1)).toEqual(rows);
});
