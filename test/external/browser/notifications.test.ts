/** Tests setting up alarm notifications in the dashboard. They are sent to mocks of the services. */
import { expect, it } from "vitest";
import { PRESET_NAMES } from "../../../src/base/texts/notification-presets.ts";
import { receiver } from "../../support/endpoints.ts";
import { notificationService } from "../../support/notification-services.ts";
import { adminPages } from "./admin-page.ts";
import { PATIENCE } from "./support.ts";

const start = adminPages();

it.each(PRESET_NAMES)(
  "a notification for %s can be tested, added and edited, and its token stays hidden",
  async (preset) => {
    const service = await notificationService(preset);
    const ui = await start();
    const admin = await ui.logIn();
    await ui.page.getByRole("link", { name: "Alarms", exact: true }).tap();
    await ui.tap("Add a notification");
    await ui.choose("Service", preset);
    await ui.fill({
      Address: service.wrongAddress,
      ...(preset === "telegram" && { Chat: `${service.chat} ` }),
    });
    await ui.tap("Send a test");
    await ui.shows("output.failure", "the test failed");
    if (preset === "telegram") await ui.judge("notification-form");
    await ui.fill({ Address: ` ${service.address} ` });
    await expect.poll(() => ui.page.locator("output").textContent()).toBe("");
    await ui.tap("Add");
    await ui.tap("Edit phone");
    expect(await ui.dialog.getByLabel("Address").inputValue()).toContain("***");
    await ui.dialog.getByText("Topics and other options").tap();
    await ui.fill({ Topics: "$alarms/leak/#" });
    if (preset === "slack") await ui.judge("notification-edit");
    await ui.tap("Save");
    await ui.shows(".notifications td", "$alarms/leak/#");
    await ui.tap("Test phone");
    await ui.shows(".notice", "sent a test to phone");
    expect(service.texts).toHaveLength(1);
    expect(await admin.ask("GET", "/consumers/phone")).toMatchObject({ preset });
    expect(await ui.page.content()).not.toContain(service.token);
  },
);

it("saving an alarm rule offers to set up a notification, which then delivers the alarm", async () => {
  const service = await notificationService("ntfy");
  const ui = await start();
  const { page } = ui;
  const admin = await ui.logIn();
  const publish = (t: number) => admin.ask("POST", "/topic/messages?topic=fridge", { t });
  const saveRule = async (): Promise<void> => {
    await ui.visit("topics?topic=fridge");
    await ui.tap(/^Tell me when/);
    await ui.fill({ Value: "8" });
    await ui.tap("Check");
    await ui.tap("Save");
  };
  for (const t of [4, 5]) await publish(t);
  await saveRule();
  await ui.shows("dialog .warning", "No notification is set up");
  await ui.judge("rule-saved");
  await page.keyboard.press("Enter");
  await ui.shows("select:focus", "ntfy");
  await page.keyboard.press("Tab");
  await page.keyboard.insertText(service.address);
  for (const key of ["Tab", "Enter"]) await page.keyboard.press(key);
  await ui.shows("dialog output", "The test was sent");
  expect(await admin.ask("GET", "/consumers")).toMatchObject({ consumers: [] });
  await ui.judge("notification-tested");
  for (const key of ["Tab", "Enter"]) await page.keyboard.press(key);
  await ui.shows("dialog", "Its alarms are sent to phone.");
  await publish(12);
  await expect.poll(() => service.texts[1], PATIENCE).toContain("is 12, which is above 8");

  await page.getByRole("link", { name: "All notifications" }).press("Enter");
  await page.locator(".notifications").getByRole("button", { name: "Pause phone" }).tap();
  await ui.shows(".notifications", "paused");
  await ui.judge("notifications");
  await saveRule();
  await ui.shows("dialog .warning", "phone is paused");
  await ui.visit("alarms?consumer=phone");
  await ui.tap("Resume phone");
  await ui.shows(".consumer .badge", "active");
  await ui.judge("notification-page");
  await ui.tap(/^Remove: Remove phone/);
  await ui.tap("Remove");
  await ui.shows(".notifications", "not sent to anyone");
});

it("a notification to a plain webhook sends the alarm's text, and its custom header can be removed later", async () => {
  const { url, calls } = await receiver();
  const ui = await start();
  const admin = await ui.logIn();
  await ui.visit("alarms");
  await ui.tap("Add a notification");
  await ui.tap("Send a test");
  await ui.shows("output", "paste the address first");
  await ui.choose("Service", "Webhook");
  await ui.dialog.getByText("Topics and other options").tap();
  await ui.fill({ Address: url, Headers: "X-Key: sesame " });
  await ui.tap("Add");
  await ui.tap("Done");
  await admin.ask("PATCH", "/consumers/phone", { maxAttempts: 7 });
  await ui.tap("Edit phone");
  await ui.tap("Send a test");
  await ui.shows("output", "The test was sent");
  await ui.dialog.getByText("Topics and other options").tap();
  await ui.fill({ Headers: "" });
  await ui.tap("Save");
  await ui.shows(".notice", "saved phone");
  await admin.ask("PUT", "/alarms/warm", { filter: "fridge", when: "t > 8" });
  await admin.ask("POST", "/topic/messages?topic=fridge", { t: 9 });
  await expect
    .poll(() => calls.map(({ headers }) => headers["x-key"]), PATIENCE)
    .toEqual(["sesame", undefined]);
  expect(JSON.parse(String(calls[1]?.body)).text).toContain("above 8");
  expect(await admin.ask("GET", "/consumers/phone")).toMatchObject({ maxAttempts: 7 });
});

it("a notification can be switched to another service, and the form suggests an unused name for the next notification", async () => {
  const telegram = await notificationService("telegram");
  const { url } = await receiver();
  const ui = await start();
  const admin = await ui.logIn();
  const { address: to, chat } = telegram;
  await admin.ask("PUT", "/consumers/phone", { filters: ["$alarms/#"], preset: "telegram", to, chat });
  await ui.visit("alarms");
  await ui.tap("Edit phone");
  await ui.choose("Service", "Webhook");
  await ui.fill({ Address: url });
  await ui.tap("Save");
  await ui.shows("[data-name=Service]", "Webhook");
  expect(await admin.ask("GET", "/consumers/phone")).toMatchObject({ body: "payload" });
  await ui.tap("Add a notification");
  expect(await ui.dialog.getByLabel("Name").inputValue()).toBe("phone-2");
  // A pasted bot token selects its service. The form is not submitted.
  await ui.fill({ Address: "123:token" });
  await ui.dialog.getByLabel("Chat").waitFor();
});
