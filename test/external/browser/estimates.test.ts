/** Tests that charts show each amount at the time in which it happened, and mark what is only estimated. */
import { readFile } from "node:fs/promises";
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { type AdminPage, adminPages } from "./admin-page.ts";
import { PATIENCE, PLOT_SPY } from "./support.ts";

const HOUR_MS = 3_600_000;
const start = adminPages({ timezoneId: "UTC", locale: "en-GB" });

/** Opens a node on which each payload has been published to `meter` with its own time. */
async function pageWith(
  reports: readonly (readonly [timeMs: number, payload: string])[],
): Promise<AdminPage> {
  const ui = await start();
  for (const [timeMs, body] of reports)
    await fetch(`${ui.node.url}/topic/messages?topic=meter`, {
      method: "POST",
      body,
      headers: { "jangada-user-property": `jangada-time=${timeMs}` },
    });
  await ui.page.addInitScript(PLOT_SPY);
  return ui;
}

/** Expects the heights of the bars in a column of the plot. The last column has only the estimated ones. */
const barsIn = ({ page }: AdminPage, column: 1 | -1) =>
  expect.poll(
    () =>
      page.evaluate(`globalThis.plot?.data.at(${column}).filter((it) => it > 0).map((it) => Math.round(it))`),
    PATIENCE,
  );
const monthly = (hour: number) =>
  [5_000, 5_400, 5_700].map((kWh, month) => [Date.UTC(2025, month, 1, hour), `{"kWh":${kWh}}`] as const);
const hourly = (fromMs: number, hours: number, payloadOf: (hour: number) => string) =>
  Array.from({ length: hours }, (_, hour) => [fromMs + hour * HOUR_MS, payloadOf(hour)] as const);

it("a meter that is read monthly has its use in the month before, and its cost in cents", async () => {
  const ui = await pageWith(monthly(8));
  await ui.visit("topics?topic=meter&field=kWh&kind=counter&bars=month&range=2025");
  await barsIn(ui, 1).toEqual([396, 301, 4]);
  await barsIn(ui, -1).toEqual([396, 301, 4]);
  await ui.shows(".estimates", "Pale bars are estimated");
  await ui.judge("monthly-meter");
  const [download] = await Promise.all([ui.page.waitForEvent("download"), ui.tap(/^Download CSV/)]);
  expect(await readFile(await download.path(), "utf8")).toMatch(/estimated\r\n2025-01-01,395\.69\d+,yes\r\n/);
  await ui.visit("topics?topic=meter&field=kWh&kind=counter&range=2025-02&factor=0.3152&unit=€");
  await ui.shows("figcaption", "about 94.79 € in total");
  await ui.judge("price");
});

it("a last reading at midnight completes its month, and begins no empty bar", async () => {
  const ui = await pageWith(monthly(0));
  await ui.visit("topics?topic=meter&field=kWh&kind=counter&bars=month");
  await ui.shows("figcaption", "300 kWh in February 2025");
  await barsIn(ui, -1).toEqual([]);
});

it("a day on which a meter was unavailable has an estimated bar", async () => {
  const ui = await pageWith(
    hourly(Date.parse("2025-03-28T00:30Z"), 168, (hour) =>
      hour >= 72 && hour < 96 ? "unavailable" : `${900 + hour / 2}`,
    ),
  );
  await ui.visit("topics?topic=meter&kind=counter&bars=day&unit=kWh&range=2025-03-28..2025-04-03");
  await barsIn(ui, 1).toEqual(Array(7).fill(12));
  await barsIn(ui, -1).toEqual([12, 12, 12]);
  await ui.judge("unavailable-meter");
});

it("a plug's bare `unavailable` leaves a gap, in which no energy counts", async () => {
  const ui = await pageWith(
    hourly(Date.parse("2025-03-10"), 72, (hour) =>
      hour >= 24 && hour < 48 ? "unavailable" : '{"power":1000}',
    ),
  );
  await ui.visit("topics?topic=meter&field=power&kind=state&unit=W&range=2025-03-10..2025-03-12");
  await ui.shows("figcaption", "48 kWh");
  await ui.judge("unavailable-plug");
});

it("readings in W and kW are charted in one unit", async () => {
  const ui = await pageWith(
    hourly(Date.parse("2025-03-10T10:00Z"), 2, (hour) => (hour ? "1.2 kW" : "950 W")),
  );
  await ui.visit("topics?topic=meter&unit=W&range=2025-03-10");
  await ui.shows("figcaption", "2 values from 0.95 to 1.2 kW");
  await ui.shows(".warnings", "converted to kW (1)");
  await ui.judge("mixed-units");
});

it("on a phone, a tap at the foot of a bar shows that month, and does not move the plot", async () => {
  const ui = await start();
  const readings = Array.from({ length: 13 }, (_, month) => ({
    time: Date.UTC(2024, month),
    value: 5_000 + 412.125 * month,
  }));
  await new Jangada(ui.node.url).imports.add("meter", readings);
  await ui.page.setViewportSize({ width: 390, height: 800 });
  const chart = "kind=counter&bars=month&unit=kWh";
  for (const view of [`topic=meter&${chart}`, `pin=${encodeURIComponent(`meter#?${chart}`)}`]) {
    await ui.visit(`topics?${view}`);
    await ui.page.reload();
    await ui.shows("figcaption", "in December 2024");
    const plot = ui.page.locator(".u-over").first();
    await plot.scrollIntoViewIfNeeded();
    const box = (await plot.boundingBox())!;
    await ui.page.touchscreen.tap(box.x + 2, box.y + box.height - 3);
    await ui.shows("figcaption", "412.125 kWh in January 2024");
    expect(await plot.boundingBox()).toEqual(box);
  }
  await ui.judge("tapped-bar");
});
