/** Tests the dashboard's form that adds a device. */
import mqtt from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { adminPages } from "./admin-page.js";

const FIVE_YEARS_MS = 1_827 * 86_400_000;
const start = adminPages();

it("a device added with the keyboard can connect with the settings shown, and its readings are kept for five years", async () => {
  const ui = await start();
  const { page } = ui;
  const admin = await ui.logIn();
  await page.getByRole("link", { name: "Add a device" }).press("Enter");
  await page.getByRole("button", { name: "Add a device" }).press("Enter");
  await ui.dialog.waitFor();
  await page.keyboard.type("kettle ");
  for (const key of ["Tab", "ArrowDown", "Shift+Tab", "Enter"]) await page.keyboard.press(key);
  await ui.shows("dialog", "tele/kettle/# keeps its readings for at least 5 years");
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
  expect(await admin.ask("GET", "/retention/why?topic=tele/kettle/SENSOR")).toMatchObject({
    ageMs: FIVE_YEARS_MS,
    rule: { bytes: 500 * 2 ** 20 },
  });
  expect(await admin.ask("GET", "/retention/why?topic=stat/kettle/POWER")).toMatchObject({
    ageMs: FIVE_YEARS_MS,
    rule: { bytes: 50 * 2 ** 20 },
  });
  await page.keyboard.press("Escape");
  await expect.poll(() => page.content()).not.toContain(password);
  await ui.shows("button:focus", "Add a device");
});

it("adding a device under a reserved, taken or invalid name changes nothing, and the form can be submitted again", async () => {
  const ui = await start({ mqttAdvertise: "pi.example:21883" });
  const admin = await ui.logIn();
  await admin.addUser("ana");
  const state = () => Promise.all(["/access", "/retention"].map((path) => admin.ask("GET", path)));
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
  ["#", { age: "30d", bytes: "2GiB" }, FIVE_YEARS_MS, "devices/küche/#"],
  ["#", { last: 10 }, FIVE_YEARS_MS, "devices/küche/#"],
  ["devices/+/heat", { age: "forever" }, null, "devices/küche/#"],
  ["#", { age: "forever", bytes: "2GiB" }, null, "#"],
])(
  "with a retention rule for %s of %j, adding a device extends its retention and never shortens it",
  async (existing, limits, ageMs, filter) => {
    const ui = await start();
    const admin = await ui.logIn();
    await admin.ask("PUT", `/retention?filter=${encodeURIComponent(existing)}`, limits);
    await ui.visit("clients");
    await ui.tap("Add a device");
    await ui.fill({ Name: "küche" });
    await ui.tap("Add");
    await ui.tap("Done");
    const retention = await admin.ask("GET", "/retention/why?topic=devices/küche/heat");
    expect(retention).toMatchObject({ ageMs, last: null, rule: { filter, bytes: expect.any(Number) } });
  },
);

it("adding a Shelly device grants access to RPC replies only if that box is ticked, and can leave retention unchanged", async () => {
  const ui = await start();
  const admin = await ui.logIn();
  await ui.visit("clients");
  for (const hasRpc of [false, true]) {
    await ui.tap("Add a device");
    await ui.fill({ Name: `boiler-${hasRpc}` });
    await ui.choose("Type", "Shelly");
    await ui.choose("Keep", "Leave the retention unchanged");
    await ui.dialog.getByRole("checkbox").setChecked(hasRpc);
    await ui.dialog.getByText("Its grants").tap();
    if (hasRpc) await ui.judge("device-form");
    await ui.tap("Add");
    await ui.tap("Done");
    expect(JSON.stringify(await admin.ask("GET", "/access/grants")).includes("+/rpc")).toBe(hasRpc);
  }
  expect(await admin.ask("GET", "/retention")).toMatchObject({ rules: [] });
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
  await ui.shows("main", "Add the first user");
});
