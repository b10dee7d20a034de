/** Follows a user from adding a meter in Berlin to downloading last March's consumption, with only the dashboard. */
import { readFile } from "node:fs/promises";
import mqtt from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { notificationService } from "../../support/notification-services.ts";
import { adminPages } from "./admin-page.ts";

const HOUR_MS = 3_600_000;
const YEAR = new Date().getFullYear() - 1;
const MARCH_MS = Date.parse(`${YEAR}-03-01T00:00+01:00`);
/** March loses an hour to daylight saving time. */
const MARCH_HOURS = 31 * 24 - 1;
const FALSE_ZERO_HOUR = 300;

const start = adminPages({ timezoneId: "Europe/Berlin", locale: "en-GB" });

it("a user can go from adding a meter to downloading last March's consumption with only the dashboard", async () => {
  const phone = await notificationService("ntfy");
  const ui = await start();
  const { page } = ui;
  const follow = (name: string): Promise<void> => page.getByRole("link", { name, exact: true }).tap();
  await ui.logIn();

  await follow("Add a device");
  await ui.tap("Add a device");
  await ui.fill({ Name: "meter" });
  await ui.tap("Add");
  await ui.shows("dialog h2", "Settings for meter");
  const [host, port, username = "", password = "", prefix] = await page
    .locator(".device-settings code")
    .allTextContents();
  await ui.tap("Done");
  const meter = await mqtt.connectAsync(`mqtt://${host}:${port}`, { username, password, protocolVersion: 5 });
  onTestFinished(() => meter.endAsync(true));
  const report = (atMs: number, litres: number, leak: boolean): Promise<unknown> =>
    meter.publishAsync(`${prefix}/water`, JSON.stringify({ litres, leak }), {
      qos: 1,
      properties: { userProperties: { "jangada-time": String(atMs) } },
    });
  // The house uses one litre an hour.
  for (let hour = -5; hour < MARCH_HOURS + 5; hour += 1)
    await report(MARCH_MS + hour * HOUR_MS, hour === FALSE_ZERO_HOUR ? 0 : 50_000 + hour, false);

  await follow("Alarms");
  await ui.tap("Add a notification");
  await ui.fill({ Address: phone.address });
  await ui.tap("Send a test");
  await ui.shows("dialog output", "The test was sent");
  await ui.tap("Add");

  await follow("Topics");
  await page.getByRole("treeitem", { name: "water" }).tap();
  await ui.shows(".retention strong", "forever");
  await page.getByRole("combobox", { name: "Field" }).selectOption("leak");
  await ui.tap(/^Tell me when.* leak$/);
  await ui.fill({ Value: "true" });
  await ui.tap("Check");
  await ui.tap("Save");
  await ui.shows("dialog", "Its alarms are sent to phone.");
  await ui.tap("Done");
  await report(Date.now(), 51_000, true);
  await expect
    .poll(() => phone.texts)
    .toEqual([
      expect.stringContaining("test notification"),
      expect.stringContaining("leak on devices/meter/water is true"),
    ]);

  await page.getByRole("combobox", { name: "Field" }).selectOption("litres");
  await page.getByLabel("Kind of value").selectOption("as a meter");
  await ui.tap("Pick dates");
  const shownYear = await ui.dialog.getByRole("button", { name: /^All of/ }).textContent();
  if (!shownYear?.includes(String(YEAR))) await ui.tap("Earlier year");
  await ui.tap(`March ${YEAR}`);
  await ui.shows("figcaption", `${MARCH_HOURS} in total`);
  await ui.shows(".warnings", "are not counted (1)");
  const [download] = await Promise.all([page.waitForEvent("download"), ui.tap(/^Download CSV/)]);
  const days = (await readFile(await download.path(), "utf8")).trim().split(/\r?\n/).slice(1);
  expect([days.length, days[0]]).toEqual([31, `${YEAR}-03-01,24`]);
  expect(days.reduce((total, day) => total + Number(day.split(",")[1]), 0)).toBe(MARCH_HOURS);
});

it.each<[string, (date: Date) => string | number]>([
  ["local time", (date) => date.toLocaleString("sv", { timeZone: "Europe/Berlin" }).replace(" ", "T")],
  ["seconds", (date) => date.getTime() / 1_000],
  ["milliseconds", (date) => date.getTime()],
])(
  "readings that arrive late are charted at the time in their payload, given in %s",
  async (format, timestampOf) => {
    const ui = await start();
    const client = new Jangada(ui.node.url);
    for (const [index, kWh] of [9_000, 9_001, 9_003, 9_007].entries())
      await client.publish("meter", { Time: timestampOf(new Date(MARCH_MS + (index - 1) * HOUR_MS)), kWh });
    await ui.visit(`topics?topic=meter&field=kWh&kind=counter&range=${YEAR}-03`);
    await ui.shows(".warnings", "choose their time field under Customize");
    await ui.tap("Customize");
    await ui.choose("Time field", "Time");
    if (format === "local time") await ui.judge("time-field");
    await ui.tap("Apply");
    await ui.shows("figcaption", "6 kWh in total");
    await ui.tap(/^Pin /);
    await ui.page.getByRole("button", { name: /^Unpin / }).waitFor();
    await ui.visit(`topics?range=${YEAR}-03`);
    await ui.shows(".tile figcaption", "6 kWh in total");
    await ui.visit("topics?topic=meter&field=kWh&time=Time&range=all");
    await ui.shows("figcaption", `1 Mar ${YEAR} 02:00`);
  },
);

it("the 'no values to download' notice disappears when another period is chosen", async () => {
  const ui = await start();
  await new Jangada(ui.node.url).publish("meter", "7");
  await ui.visit(`topics?topic=meter&range=${YEAR}-03`);
  await ui.tap(/^Download CSV/);
  await ui.shows(".notice", "no values to download");
  await ui.tap("All");
  await expect.poll(() => ui.page.locator(".notice").textContent()).toBe("");
});
