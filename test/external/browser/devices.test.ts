/** Tests the dashboard's form that adds a device. */
import mqtt from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { adminPages } from "./admin-page.ts";

const DAY_MS = 86_400_000;
const start = adminPages();

it("a device added with the keyboard can connect with the settings shown, and no rule limits its readings", async () => {
  const ui = await start();
  const { page } = ui;
  const admin = await ui.logIn();
  await page.getByRole("link", { name: "Add a device" }).press("Enter");
  await page.getByRole("button", { name: "Add a device" }).press("Enter");
  await ui.dialog.waitFor();
  await page.keyboard.type("kettle ");
  for (const key of ["Tab", "ArrowDown", "Shift+Tab", "Enter"]) await page.keyboard.press(key);
  await ui.shows("dialog .warning", "127.0.0.1 works only on the node's machine");
  await ui.judge("device-settings");
  const [host, port, username = "", password = "", topic] = await page
    .locator(".device-settings code")
    .allTextContents();
  expect([host, Number(port)]).toEqual(["127.0.0.1", ui.node.mqttPort]);
  const device = await mqtt.connectAsync(`mqtt://${host}:${port}`, {
    username,
    password,
    protocolVersion: 5,
  });
  onTestFinished(() => device.endAsync(true));
  await device.publishAsync(`tele/${topic}/SENSOR`, "1", { qos: 1 });
  await expect(device.publishAsync("tele/other/SENSOR", "1", { qos: 1 })).rejects.toThrow("Not authorized");
  expect(await admin.ask("GET", "/retention")).toMatchObject({ rules: [], defaults: { ageMs: null } });
  expect(await page.locator(".device-retention").count()).toBe(0);
  await page.keyboard.press("Escape");
  await expect.poll(() => page.content()).not.toContain(password);
  await ui.shows("button:focus", "Add a device");
});

it("adding a device under a reserved, taken or invalid name changes nothing, and the form can be submitted again", async () => {
  const ui = await start({ mqttAdvertise: "pi.example:21883" });
  const admin = await ui.logIn();
  await admin.addUser("ana");
  const state = () => admin.ask("GET", "/access");
  const before = await state();
  await ui.visit("access");
  await ui.tap("Add a device");
  const reserved = { tasmotas: "Tasmota", DVES_1_fb: "Tasmota", command: "Shelly", announce: "Shelly" };
  for (const [Name, type] of Object.entries(reserved)) {
    await ui.choose("Type", type);
    await ui.fill({ Name });
    await ui.tap("Add");
    await ui.shows("dialog [role=alert]", `use the topics of ${Name}`);
  }
  await ui.choose("Type", "zigbee2mqtt");
  for (const [Name, error] of Object.entries({
    "living room": "letters",
    ana: "ana exists",
    "a/#": "letters",
  })) {
    await ui.fill({ Name });
    await ui.tap("Add");
    await ui.shows("dialog [role=alert]", error);
  }
  expect(await state()).toEqual(before);
  await ui.page.route("**/access/grants", (route) => route.abort(), { times: 1 });
  await ui.fill({ Name: "an" });
  await ui.tap("Add");
  await ui.shows("dialog [role=alert]", "does not respond");
  await ui.tap("Add");
  await ui.shows(".device-settings", 'server: "mqtt://pi.example:21883"');
  await ui.judge("device-yaml");
  expect(await admin.ask("GET", "/access/grants")).toMatchObject({ grants: Array(4).fill({ to: "an" }) });
});

it.each([
  ["3 d", { retentionAgeMs: 3 * DAY_MS }, {}],
  ["30 d", {}, { "#": { age: "30d", bytes: "2GiB" } }],
  ["the last 10", {}, { "devices/küche/#": { last: 10 } }],
])(
  "where a new device's retention is %s, its settings say so, and change it only on request",
  async (shown, config, rules) => {
    const ui = await start(config);
    const admin = await ui.logIn();
    for (const [filter, limits] of Object.entries(rules))
      await admin.ask("PUT", `/retention?filter=${encodeURIComponent(filter)}`, limits);
    const retention = () => admin.ask("GET", "/retention/why?topic=devices/küche/heat");
    await ui.visit("clients");
    await ui.tap("Add a device");
    await ui.fill({ Name: "küche" });
    await ui.tap("Add");
    await ui.shows(
      ".device-retention",
      `Retention of devices/küche/#: ${shown}. Older readings are removed.`,
    );
    expect(await admin.ask("GET", "/retention")).toMatchObject({
      rules: Object.keys(rules).map((filter) => ({ filter })),
    });
    if (shown === "3 d") await ui.judge("device-retention");
    await ui.tap("Change the retention of devices/küche/#");
    await ui.dialog.getByLabel("Last messages").fill("");
    await ui.fill({ Age: "forever" });
    await ui.tap("Save");
    await ui.shows(".device-retention strong", "forever");
    await ui.shows(".device-settings", "devices/küche");
    expect(await retention()).toMatchObject({
      ageMs: null,
      last: null,
      rule: { filter: "devices/küche/#", bytes: null },
    });
  },
);

it("adding a Shelly device grants access to RPC replies only if that box is ticked", async () => {
  const ui = await start();
  const admin = await ui.logIn();
  await ui.visit("clients");
  for (const hasRpc of [false, true]) {
    await ui.tap("Add a device");
    await ui.fill({ Name: `boiler-${hasRpc}` });
    await ui.choose("Type", "Shelly");
    await ui.dialog.getByRole("checkbox").setChecked(hasRpc);
    await ui.dialog.getByText("Its grants").tap();
    if (hasRpc) await ui.judge("device-form");
    await ui.tap("Add");
    await ui.tap("Done");
    expect(JSON.stringify(await admin.ask("GET", "/access/grants")).includes("+/rpc")).toBe(hasRpc);
  }
});

it("adding a device gives grants to that device alone, and leaves an existing user group's grants unchanged", async () => {
  const ui = await start();
  const admin = await ui.logIn();
  await admin.ask("POST", "/access/grants", { to: "@devices", rights: ["write"], filter: "devices/%u/#" });
  await ui.visit("clients");
  await ui.tap("Add a device");
  await ui.fill({ Name: "new" });
  await ui.tap("Add");
  await ui.tap("Done");
  expect(await admin.ask("GET", "/access/grants")).toMatchObject({
    grants: [{ to: "@devices", right: "write" }, ...Array(3).fill({ to: "new" })],
  });
});

it("on a node without users, adding a device first asks for an administrator to be created", async () => {
  const ui = await start();
  await ui.visit("clients");
  await ui.tap("Add a device");
  await ui.tap("Add an administrator");
  await ui.shows("main", "Add the administrator");
});
