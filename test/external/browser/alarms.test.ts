/** Tests alarms in the dashboard: creating a rule from a chart, threshold lines, raised alarms and the rule list. */
import type { Page } from "playwright-core";
import { beforeAll, beforeEach, expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { Admin } from "../../integration/clients/closed-node.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { brokenRules, browserForSuite, clippedParts, DESK, newPage, PHONE, PLOT_SPY } from "./support.ts";

const MARKUP = "shop/<img src=x onerror=alert(1)>&a=%2F?";
const WARM = { filter: "shop/+", when: "t > -15" };

const browser = browserForSuite();
let node: TestNode;
let client: Jangada;
let page: Page;
let said: readonly string[];

beforeAll(async () => {
  await browser().addInitScript(PLOT_SPY);
});
beforeEach(async () => {
  node = await startTestNode();
  onTestFinished(() => node.close());
  client = new Jangada(node.url);
  for (const t of [-19, -18]) await client.publish("shop/cold", { t });
  for (const t of [-18, -12]) await client.publish(MARKUP, { t });
  ({ page, said } = await newPage(browser()));
  await page.setViewportSize(DESK);
});

const text = (selector: string) =>
  expect.poll(async () => (await page.locator(selector).allInnerTexts()).join(" ").replace(/\s+/g, " "));
const press = (name: string | RegExp) => page.getByRole("button", { name, exact: true }).last().click();
const field = (label: string) => page.locator("dialog").getByLabel(label, { exact: true });
const open = (query: Record<string, string>) =>
  page.goto(`${node.url}/#/topics?${new URLSearchParams(query)}`);
const flaws = async () => [
  ...(await brokenRules(page)),
  ...(await clippedParts(page)),
  ...(await page.locator("main img").all()),
];

it("an alarm rule created from a chart is drawn on the chart, and its raised alarm is shown first on the home page", async () => {
  await open({ topic: MARKUP });
  await press(/^Pin /);
  await press(/^Tell me when/);
  expect([await field("Topic or filter").inputValue(), await field("Field").inputValue()]).toEqual([
    MARKUP,
    "t",
  ]);
  await field("Topic or filter").fill("shop/+");
  await field("Name of the rule").fill("warm");
  await field("Value").fill("hot");
  await press("Check");
  await text("dialog [role=alert]").toContain("needs a number after >");
  await field("Value").fill("-15");
  await field("Until it is below").fill("-21");
  await press("Check");
  await text(".findings").toBe(`2 topics match. 1 would be raised now: ${MARKUP}.`);
  expect([await flaws(), await client.alarms.list()]).toEqual([[], []]);
  await press("Save");
  await text("dialog .warning").toContain("No notification is set up");
  await press("Done");
  expect(await page.locator(":focus").textContent()).toBe("Tell me when");
  // The y axis extends to the lower threshold, although no reading is that low.
  const levels = (within: string) =>
    expect.poll(() =>
      page.evaluate(`plots.filter(({ root }) => root.closest("${within}"))
        .flatMap(({ data, scales }) => [...data.slice(4).map(([first]) => first), scales.y.min <= -21])`),
    );
  await levels(".topic-page").toEqual([-15, -21, true]);

  await open({});
  await levels(".board > .tiles").toEqual([-15, -21, true]);
  await text(".board > .tiles .thresholds").toBe("warm: above -15, until below -21");
  await text(".topic-pane > :first-child li").toMatch(
    /^warm: t on shop\/.+ is -12, which is above -15\. began .+ ago$/,
  );
  expect(await flaws()).toEqual([]);
  await page.locator(".raised li a").click();
  await text(".topic-page h2").toBe(MARKUP);
  await page.goBack();
  await text(".raised h2").toBe("1 alarm is raised");
  await client.publish(MARKUP, { t: -22 });
  await text(".raised").toBe("");
  expect(said).toEqual([expect.stringContaining("400")]);
});

it("replacing an alarm rule of the same name needs confirmation, even if that rule was created while the form was open", async () => {
  await open({ pin: "shop/+#t" });
  await press(/^Tell me when/);
  await page.getByRole("combobox", { name: "When" }).selectOption("silent");
  await field("Silent for").fill("1h");
  await press("Check");
  await text(".findings").toBe("2 topics match. None would be raised now.");
  await field("Silent for").fill("2h");
  await press("Check");
  await text("dialog [type=submit]").toBe("Save");
  await client.alarms.set("shop-silent", WARM);
  await press("Save");
  await text(".replace").toBe("Replace the rule of this name (shop/+: t > -15)");
  await press("Save");
  expect(await page.locator(".replace :invalid").count()).toBe(1);
  await page.setViewportSize(PHONE);
  await expect.poll(flaws).toEqual([]);
  expect(await client.alarms.get("shop-silent")).toMatchObject(WARM);
  await page.getByRole("checkbox").check();
  await press("Save");
  await text("dialog h2").toBe("Saved the rule shop-silent");
  expect(await client.alarms.get("shop-silent")).toMatchObject({
    filter: "shop/+",
    silent: "2h",
    when: null,
  });
});

it("an alarm rule for a missing value can be created with the keyboard", async () => {
  await open({ pin: "shop/+#t" });
  await press(/^Tell me when/);
  await page.getByRole("combobox", { name: "When" }).focus();
  for (const key of ["End", "ArrowUp", "ArrowUp"]) await page.keyboard.press(key);
  await field("Missing for").waitFor();
  for (const key of ["Tab", "1", "s", "Enter"]) await page.keyboard.press(key);
  await text(".findings").toBe("2 topics match. None would be raised now.");
  await page.setViewportSize(PHONE);
  await expect.poll(flaws).toEqual([]);
  await page.keyboard.press("Enter");
  await text("dialog h2").toBe("Saved the rule shop-t-missing");
  await client.publish("shop/cold", { t: null });
  await text(".raised li").toContain("shop-t-missing: t on shop/cold is missing.");
});

it.each<Record<string, string>>([{ topic: "cellar" }, { pin: "cellar#leak" }])(
  "for a boolean field opened as %j, the alarm rule form preselects equality and rejects a numeric comparison",
  async (view) => {
    await client.publish("cellar", { leak: false });
    await open(view);
    await text("figcaption").toContain("false");
    await press("Tell me when: cellar leak");
    const trigger = page.getByRole("combobox", { name: "When" });
    expect(await trigger.inputValue()).toBe("equal");
    await trigger.selectOption("above");
    await field("Value").fill("true");
    await press("Check");
    await text("dialog [role=alert]").toBe("true is not a number, so choose “a value is”.");
  },
);

it.each([
  ["above", "Value", "8"],
  ["missing", "Missing for", "1h"],
  ["silent", "Silent for", "1h"],
])(
  "an alarm rule with the trigger %s inherits the 'where' conditions of the chart that it was created from",
  async (trigger, label, value) => {
    await client.publish("radio", { id: 7, t: 4 });
    await open({ topic: "radio", field: "t", where: "id = 7 and t < 80" });
    await press(/^Tell me when/);
    await page.getByRole("combobox", { name: "When" }).selectOption(trigger);
    await field(label).fill(value);
    await press("Check");
    await press("Save");
    await expect.poll(() => client.alarms.list()).toMatchObject([{ where: ["id = 7", "t < 80"] }]);
  },
);

it("the form suggests an alarm rule's name from its filter and field, until the user types a name", async () => {
  await open({ topic: "shop/cold" });
  await press(/^Tell me when/);
  const name = field("Name of the rule");
  await field("Topic or filter").fill("shop/#");
  await field("Field").fill("rh");
  await expect.poll(() => name.inputValue()).toBe("shop-rh-high");
  await name.fill("damp");
  await field("Topic or filter").fill("house/+");
  expect(await name.inputValue()).toBe("damp");
});

it.each([10, 120])(
  "an old alarm stays visible when %i newer alarms are raised by each of three other rules",
  async (count) => {
    await client.alarms.set("water", { filter: "cellar", when: "leak = true" });
    await client.publish("cellar", { leak: true });
    for (const name of ["a", "b", "c"]) await client.alarms.set(name, WARM);
    await Promise.all(Array.from({ length: count }, (_, at) => client.publish(`shop/${at}`, { t: 0 })));
    await page.goto(node.url);
    await expect.poll(() => page.locator(".raised li:visible").count()).toBe(4);
    await text(".raised li:visible").toContain("water: leak on cellar is true.");
  },
);

it("in the list of alarm rules, a user can mute a rule, stop watching one of its topics, and remove the rule", async () => {
  await client.publish("shop/door", "open");
  await client.alarms.set("warm", WARM);
  await page.goto(node.url);
  await page.getByRole("link", { name: "Rules" }).click();
  await page.locator(".alarm-topics summary").click();
  const [rules, topics] = ['[aria-label="Alarm rules"] tbody', ".alarm-topics [data-name=State]"];
  await text(rules).toBe("warm 1 raised shop/+ t > -15 3 1 Edit Mute Remove");
  await text(topics).toBe("raised unreadable");
  expect(await flaws()).toEqual([]);
  await press("Mute warm");
  await press("Mute");
  await text(rules).toContain("muted for 8 h");
  await press("Unmute warm");
  await expect.poll(() => client.alarms.get("warm")).toMatchObject({ mutedUntil: null });
  await press(/^Forget: .*onerror/);
  await press("Forget");
  await text(topics).toBe("unreadable");
  await press(/^Remove: /);
  await press("Remove");
  await expect.poll(() => client.alarms.list()).toEqual([]);
  await page.getByText("There are none yet").waitFor();
  expect(said).toEqual([]);
});

it("with over 100 raised alarms, a phone shows only three of them above the topic tree", async () => {
  await client.alarms.set("warm", WARM);
  await Promise.all(Array.from({ length: 120 }, (_, at) => client.publish(`shop/${at}`, { t: 0 })));
  await page.setViewportSize(PHONE);
  await page.goto(node.url);
  await text(".raised h2").toBe("More than 100 alarms are raised");
  expect([
    await page.locator(".raised li").count(),
    await page.locator(".raised li:visible").count(),
  ]).toEqual([100, 3]);
  const [raised, tree] = [
    await page.locator(".raised").boundingBox(),
    await page.getByRole("tree").boundingBox(),
  ];
  expect([raised!.y < tree!.y, tree!.y < PHONE.height, await flaws()]).toEqual([true, true, []]);
  await page.getByRole("link", { name: "Follow all", exact: true }).click();
  await page.locator(".message").first().waitFor();
});

it("a non-administrator sees only the alarms that their grants allow, and no rules", async () => {
  await client.alarms.set("any", { filter: "shop/+", when: "t < 0" });
  const admin = await Admin.close(node.url);
  const ana = await admin.addUser("ana", "shop/#");
  const asked: string[] = [];
  page.on("request", (request) => asked.push(new URL(request.url()).pathname));
  await open({ pin: "shop/cold#t" });
  await page.getByLabel("User").fill(ana.user);
  await page.getByLabel("Password").fill(ana.password);
  await page.keyboard.press("Enter");
  await page.locator("canvas").waitFor();
  await admin.grant("ana", "$alarms/+/shop/cold");
  await text(".raised").toMatch(
    /^1 alarm is raised Raised .+ ago: “any: t on shop\/cold is -18, which is below 0\.”$/,
  );
  expect([await page.locator(".chart-foot").count(), said]).toEqual([0, []]);
  await admin.revoke("ana", "$alarms/+/shop/cold");
  await text(".raised").toBe("");
  await page.getByRole("link", { name: "Work" }).click();
  await page.getByRole("heading", { name: "Consumers" }).waitFor();
  expect(asked).not.toContain("/alarms");
});
