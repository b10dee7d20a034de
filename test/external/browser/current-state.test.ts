/** Tests that the home page and the Alarms tab show what is true now. */
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { notificationService } from "../../support/notification-services.ts";
import { type AdminPage, adminPages } from "./admin-page.ts";
import { PATIENCE } from "./support.ts";

const start = adminPages();
const FREEZER = { filter: "freezer", when: "t > -15" };

const report = ({ node }: AdminPage, topic: string, hoursAgo: number, body: string) =>
  fetch(`${node.url}/topic/messages?topic=${topic}`, {
    ...{ method: "POST", body },
    headers: { "jangada-user-property": `jangada-time=${Date.now() - hoursAgo * 3_600_000}` },
  });

it("a notification gets the alarm that is already raised, and the banner follows the value and the rule", async () => {
  const service = await notificationService("ntfy");
  const ui = await start();
  const admin = await ui.logIn();
  const publish = (body: unknown) => admin.ask("POST", "/topic/messages?topic=freezer", body as object);
  for (const t of [-18, -12]) await publish({ t });
  await ui.visit("topics?topic=freezer");
  await ui.tap(/^Tell me when/);
  await ui.fill({ Value: "-15", "Name of the rule": "warm" });
  for (const button of ["Check", "Save", "Add a notification"]) await ui.tap(button);
  await ui.fill({ Address: service.address, Name: "my phone" });
  await ui.tap("Add");
  await ui.shows("dialog [role=alert]", "a name has 1 to 128");
  await ui.judge("notification-name");
  await ui.fill({ Name: "phone" });
  await ui.tap("Add");
  await ui.shows("dialog", "Its alarms are sent to phone.");
  await expect
    .poll(() => service.texts, PATIENCE)
    .toEqual(["warm: t on freezer is -12, which is above -15."]);
  await ui.judge("notification-added");
  await ui.tap("Done");

  await ui.visit("alarms");
  await publish({ t: -3 });
  await admin.ask("PUT", "/alarms/warm", { ...FREEZER, when: "t > -10" });
  await ui.shows(".raised li", "warm: t on freezer is -3, which is above -10.");
  await ui.judge("banner");
  await publish({ t: null });
  await ui.shows(".raised li", "warm: t on freezer is unavailable.");
  expect(service.texts).toHaveLength(1);
});

it("a sensor that is unavailable has no current value, and its rule is not ok", async () => {
  const ui = await start();
  await new Jangada(ui.node.url).alarms.set("load", { filter: "plug", when: "power > 2000" });
  for (const hours of [23, 22, 21]) await report(ui, "plug", hours, '{"power":1500}');
  await ui.visit("alarms");
  await ui.shows("[data-name=State] .badge.alive", "ok");
  await report(ui, "plug", 20, "unavailable");
  await ui.shows("[data-name=State] .badge.warning", "1 unavailable");
  await ui.page.locator(".alarm-topics summary").tap();
  await ui.judge("rule-unavailable");
  await ui.visit(`topics?pin=${encodeURIComponent("plug#power#?unit=W")}&pin=plug%23power%23%3Fkind%3Dstate`);
  const values = () => ui.page.locator(".tile strong").allTextContents();
  await expect.poll(values, PATIENCE).toEqual(["Unavailable", "Unavailable"]);
  await ui.page.locator(".tile canvas").last().waitFor();
  await ui.judge("tile-unavailable");
  await ui.page.locator(".tile a").first().tap();
  await ui.shows(".topic-page figcaption strong", "Unavailable");
  await ui.judge("topic-unavailable");
  await report(ui, "plug", 0, '{"power":900}');
  await ui.shows(".topic-page figcaption strong", "900 W");
});

it("a legend shows no value for the sensor that is unavailable", async () => {
  const ui = await start();
  for (const topic of ["plugs/a", "plugs/b"])
    for (const hours of [23, 22, 21]) await report(ui, topic, hours, '{"power":1500}');
  await report(ui, "plugs/a", 20, "unavailable");
  await report(ui, "plugs/a", 19, '{"signal":3}');
  const pins = ["plugs/+#power#?unit=W", "plugs/+#power#?unit=W&kind=state", "plugs/a#power#?unit=W"];
  await ui.visit(`topics?${pins.map((pin) => `pin=${encodeURIComponent(pin)}`).join("&")}`);
  await expect
    .poll(() => ui.page.locator(".tile strong").allTextContents(), PATIENCE)
    .toEqual(["Unavailable", "1500 W", "Unavailable", "1500 W", "Unavailable"]);
  await ui.judge("legend-unavailable");
});

it("a bookmark of the home page shows the current pins, and a filter's tile opens its chart", async () => {
  const ui = await start();
  const { page } = ui;
  for (const hours of [3, 2, 1])
    for (const room of ["hall", "cellar"])
      await report(ui, `room/${room}`, hours, String(room.length + hours));
  await ui.visit("topics?topic=room/hall&lines=room/%2B");
  await ui.tap("Pin room/+");
  await ui.shows(".notice", "pinned");
  await ui.visit("topics");
  await ui.shows(".board h2", "Pinned charts");
  const bookmark = page.url();
  await ui.tap("Edit room/+");
  await ui.fill({ Title: "Rooms" });
  await ui.tap("Save");
  await ui.shows(".tile h3", "Rooms");
  await page.goto("about:blank");
  await page.goto(bookmark);
  await ui.shows(".tile h3", "Rooms");
  await ui.shows(".board h2", "Pinned charts");
  await ui.judge("bookmark");
  await page.getByRole("link", { name: "Rooms" }).tap();
  await ui.shows(".topic-page .legend", "cellar");
  await ui.judge("filter-chart");
});
