/** Tests setting up retention and alarms on their own tabs, and the status line that reports the results. */
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { notificationService } from "../../support/notification-services.ts";
import { type AdminPage, adminPages } from "./admin-page.ts";
import { PATIENCE, pixelsTooWide } from "./support.ts";

const start = adminPages();
const TABS_MAX = 60;

/** Works the page by tapping or with the keyboard alone, and counts the controls that it uses. */
class User {
  clicks = 0;
  readonly #ui: AdminPage;
  readonly #hasKeyboardOnly: boolean;

  constructor(ui: AdminPage, hasKeyboardOnly: boolean) {
    this.#ui = ui;
    this.#hasKeyboardOnly = hasKeyboardOnly;
  }

  /** Activates a link or button, or types `text` into a field. A field that has the focus takes no click. */
  async use(role: "link" | "button" | "textbox" | "combobox", name: string, text?: string): Promise<void> {
    const { page, dialog } = this.#ui;
    const control = ((await dialog.count()) > 0 ? dialog : page).getByRole(role, { name, exact: true });
    const hasFocus = (): Promise<boolean> => control.and(page.locator(":focus")).isVisible();
    if (text === undefined || !(await hasFocus())) this.clicks += 1;
    if (!this.#hasKeyboardOnly) await this.#ui.tapOn(control);
    for (let tabs = 0; this.#hasKeyboardOnly && !(await hasFocus()); tabs += 1) {
      expect(tabs, name).toBeLessThan(TABS_MAX);
      await page.keyboard.press("Tab");
    }
    if (text !== undefined) await page.keyboard.insertText(text);
    else if (this.#hasKeyboardOnly) await page.keyboard.press("Enter");
  }
}

it.each([
  [390, false],
  [1280, true],
])(
  "at %i px (keyboard only: %s), ten years of a meter and a freezer alarm take 15 clicks",
  async (width, keys) => {
    const phone = await notificationService("ntfy");
    const ui = await start();
    await ui.page.setViewportSize({ width, height: 800 });
    const admin = await ui.logIn();
    const publish = (topic: string, payload: object) =>
      admin.ask("POST", `/topic/messages?topic=${topic}`, payload);
    await publish("home/meter", { wh: 1 });
    await publish("home/freezer", { temperature: -19, battery: 90 });
    const user = new User(ui, keys);

    await user.use("link", "Retention");
    await ui.shows(".default-retention", "kept forever");
    await user.use("button", "Add a rule");
    await ui.shows("dialog h2", "Add a rule");
    await ui.page.locator('datalist [value="home/meter"]').waitFor({ state: "attached" });
    await user.use("combobox", "Topic or filter", "home/meter");
    await user.use("textbox", "Age", "10y");
    await user.use("textbox", "Budget", "1GiB");
    await user.use("button", "Save");
    await ui.shows("td[data-name=Retention]", "10 years");

    await user.use("link", "Alarms");
    await ui.shows("#alarm-rules", "Alarm rules");
    await user.use("button", "Add a rule");
    await ui.shows("dialog h2", "Tell me when");
    await user.use("textbox", "Value", "-15");
    await user.use("combobox", "Topic or filter", "home/freezer");
    await ui.shows("dialog small", "The last message has temperature, battery");
    await user.use("textbox", "Field", "temperature");
    await user.use("button", "Check");
    await user.use("button", "Save");
    await ui.shows("dialog .warning", "nobody will be told");
    await user.use("button", "Add a notification");
    await user.use("textbox", "Address", phone.address);
    await user.use("button", "Add");
    await ui.shows("dialog [role=status]", "sent to phone");
    await ui.shows(".notifications td", "phone");
    expect(user.clicks).toBe(15);
    await ui.page.keyboard.press("Escape");

    await publish("home/freezer", { temperature: -5 });
    await expect.poll(() => phone.texts.join(), PATIENCE).toContain("is -5");
    await ui.shows(".raised h2", "1 alarm is raised");
    if (!keys) await ui.judge("alarms-tab");
  },
);

it("editing a rule keeps its other settings, its muting and its one notification", async () => {
  const phone = await notificationService("ntfy");
  const ui = await start();
  const admin = await ui.logIn();
  const settings = { filter: "shop/+", when: "t >= 8", until: "door = shut", for: "10m", where: ["id=7"] };
  await admin.ask("PUT", "/alarms/warm", settings);
  await admin.ask("POST", "/alarms/warm/mute", { for: "1h" });
  await admin.ask("PUT", "/consumers/phone", {
    filters: ["$alarms/warm/#"],
    to: phone.address,
    preset: "ntfy",
  });
  await ui.visit("alarms");
  await ui.tap("Edit the rule warm");
  await ui.fill({ Condition: "t >= 9" });
  await ui.tap("Check");
  await ui.judge("edit-rule");
  await ui.tap("Save");
  await ui.shows(".notice", "saved the rule warm");
  expect(await admin.ask("GET", "/alarms")).toMatchObject({
    alarms: [{ ...settings, name: "warm", when: "t >= 9", mutedUntil: expect.anything() }],
  });
  expect(await admin.ask("GET", "/consumers")).toMatchObject({ consumers: [{ name: "phone" }] });
});

it("the Retention tab says how much history the node has", async () => {
  const ui = await start();
  await new Jangada(ui.node.url).publish("home/meter", "1");
  await ui.visit("retention");
  const card = ui.page.getByRole("region", { name: "History on this node" });
  await expect
    .poll(() => card.textContent(), PATIENCE)
    .toMatch(
      /The history takes [1-9].* Topics without a rule use .* of [\d.,]+ [MGT]iB.* oldest message is /,
    );
  await ui.shows(".default-retention", "kept forever");
  await ui.judge("retention-history");
});

it("the Retention tab shows the node's own default, and offers a rule for the topic in its URL", async () => {
  const ui = await start({ retentionAgeMs: 3 * 86_400_000 });
  await new Jangada(ui.node.url).publish("home/meter", "1");
  await ui.visit("retention?topic=home/meter");
  await ui.shows(".default-retention", "kept for 3 d");
  await ui.tap("Change the retention of home/meter");
  await ui.fill({ Age: "10y", Budget: "1GiB" });
  await ui.tap("Save");
  await ui.shows(".retention", "10 years by the rule home/meter");
  await ui.judge("retention-tab");
});

it("every tab can be reached from a header of one row, at any width", async () => {
  const ui = await start();
  const { page } = ui;
  await ui.logIn();
  for (const width of [360, 390, 705, 900, 1220, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    expect([width, await pixelsTooWide(page), (await page.locator("main").boundingBox())!.y < 50]).toEqual([
      width,
      0,
      true,
    ]);
  }
  await page.setViewportSize({ width: 390, height: 800 });
  for (const name of ["Work", "Access"]) {
    await ui.tap("Menu");
    await page.getByRole("link", { name, exact: true }).tap();
    await expect.poll(() => page.title()).toBe(`${name} · Jangada`);
  }
});

it("the status line closes by itself, with its button and with Escape, and an error stays longer", async () => {
  const ui = await start();
  const { page } = ui;
  await new Jangada(ui.node.url).alarms.set("warm", { filter: "a", when: "> 1" });
  await page.clock.install();
  await ui.visit("alarms");
  const notice = (): Promise<string | null> => page.locator(".notice").textContent();
  const closesAfter = (ms: number): Promise<void> =>
    expect.poll(() => page.clock.fastForward(ms).then(notice), PATIENCE).toBe("");
  await ui.tap("Mute warm");
  await ui.dialog.getByRole("button", { name: "Mute" }).tap();
  await ui.shows(".notice", "muted warm");
  await closesAfter(7_000);

  await page.route("**/mute", (route) =>
    route.fulfill({ status: 503, json: { detail: "there is no leader" } }),
  );
  for (const close of [
    () => closesAfter(35_000),
    () => expect.poll(() => page.keyboard.press("Escape").then(notice)).toBe(""),
    () => ui.tap("Dismiss the message"),
  ]) {
    await ui.tap("Unmute warm");
    await ui.shows(".notice.failure", "there is no leader");
    await page.clock.fastForward(10_000);
    expect(await notice()).toBe("there is no leader");
    await close();
    await expect.poll(notice).toBe("");
  }
});
