/**
 * Runs the commands of docs/devices/home.md against a real node, with an MQTT client in place of Home Assistant.
 * `npm run campaign home-assistant` runs them with Home Assistant itself.
 */
import { expect, it, onTestFinished, vi } from "vitest";
import { Page } from "../../../load/campaigns/home-assistant/page.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode } from "../../support/test-node.ts";
import { jangada } from "../cli/in-process.ts";
import { commandsIn } from "./doc-commands.ts";

const CONFIG = "homeassistant/sensor/porch/heat/config";

/** For each device firmware, the topics that it reads and writes, and some topics of other devices that it must not access. */
const DEVICES = {
  zigbee2mqtt: {
    reads: ["zigbee2mqtt/#", "homeassistant/#", "homeassistant/status"],
    writes: ["zigbee2mqtt/bridge/state", "zigbee2mqtt/hall", "homeassistant/sensor/0x01/battery/config"],
    foreign: ["cmnd/kettle/POWER"],
  },
  kettle: {
    reads: ["cmnd/kettle/#", "cmnd/tasmotas/#", "cmnd/id-of-kettle_fb/#"],
    // Tasmota publishes an empty command to itself when it connects.
    writes: [
      "tele/kettle/LWT",
      "stat/kettle/RESULT",
      "cmnd/kettle/POWER",
      "tasmota/discovery/A4CF12000001/config",
    ],
    foreign: ["cmnd/oven/POWER", "cmnd/tasmotas/POWER", "tele/oven/SENSOR"],
  },
  boiler: {
    reads: ["shellies/command", "shellies/boiler/relay/0/command", "shellies/boiler/rpc"],
    writes: [
      "shellies/announce",
      "shellies/boiler/online",
      "shellies/boiler/events/rpc",
      "homeassistant/rpc",
    ],
    foreign: ["shellies/command", "shellies/gate/rpc"],
  },
  // These are the topics of ESPHome 2026.6 with the guide's `mqtt` block.
  freezer: {
    reads: ["devices/freezer/switch/light/command"],
    writes: [
      "devices/freezer/status",
      "devices/freezer/debug",
      "devices/freezer/sensor/temperature/state",
      "homeassistant/sensor/freezer/temperature/config",
    ],
    foreign: ["devices/oven/switch/light/command", "homeassistant/sensor/oven/temperature/config"],
  },
};

it("the commands of docs/devices/home.md work as documented", { timeout: 240_000 }, async () => {
  const { url, mqttPort, dataDir, close } = await startTestNode();
  onTestFinished(close);
  const logIn = (username = "", password = "") =>
    connectMqttJs(mqttPort, { username, password, clientId: `id-of-${username}`, protocolVersion: 5 });
  const page = new Page();
  await page.type("Users", dataDir);
  await page.type("Discovery", dataDir);

  const { Username, Password } = page.fields();
  const assistant = await logIn(Username, Password);
  const heard = new Map<string, string>();
  assistant.on("message", (topic, payload) => heard.set(topic, payload.toString()));
  await assistant.subscribeAsync("homeassistant/sensor/+/+/config");
  await vi.waitFor(() => expect(heard.has(CONFIG)).toBe(true), 10_000);
  const { state_topic: stateTopic } = JSON.parse(heard.get(CONFIG) ?? "");
  await assistant.subscribeAsync(stateTopic);
  await vi.waitFor(() => expect(heard.get(stateTopic)).toBe("21.5"), 10_000);
  const authorization = `Basic ${btoa(`${Username}:${Password}`)}`;
  expect((await fetch(`${url}/access/users`, { headers: { authorization } })).status).toBe(403);

  const porch = await logIn("porch", page.variable("PORCH"));
  await porch.subscribeAsync("homeassistant/status");
  await porch.publishAsync("homeassistant/device/porch/config", "{}", { qos: 1 });
  for (const topic of [
    "homeassistant/status",
    "homeassistant/sensor/attic/heat/config",
    "devices/attic/heat",
  ])
    await expect(porch.publishAsync(topic, "x", { qos: 1 })).rejects.toThrow("Not authorized");
  await porch.endAsync();

  await page.type("Adding a chart and an alarm", dataDir);
  const headers = { authorization: `Basic ${btoa(`admin:${page.variable("ADMIN")}`)}` };
  const read = async (path: string): Promise<string> => (await fetch(url + path, { headers })).text();
  expect(await read(`/topic/series?topic=${stateTopic}`)).toMatch(/"max":21\.5.*"last":1\.5/);
  expect(await read(`/topic/messages?topic=$alarms/frost/${stateTopic}`)).toContain("raised");

  const realDevices = page.commands("Real devices");
  const passwords = new Map<string, string>();
  for (const command of realDevices) {
    const { out } = await jangada(command.replace("npx jangada ", ""), { JANGADA_DATA_DIR: dataDir });
    const user = /user add (\S+)/.exec(command)?.[1];
    if (user !== undefined) passwords.set(user, out.trim());
  }
  page.typed.push(...realDevices);
  for (const [user, { reads, writes, foreign }] of Object.entries(DEVICES)) {
    const device = await logIn(user, passwords.get(user));
    for (const filter of reads) expect(await device.subscribeAsync(filter)).toMatchObject([{ qos: 0 }]);
    for (const topic of writes) await device.publishAsync(topic, "x", { qos: 1 });
    for (const topic of foreign)
      await expect(device.publishAsync(topic, "x", { qos: 1 }), topic).rejects.toThrow("Not authorized");
  }

  await page.type("Removing a device", dataDir);
  await vi.waitFor(() => expect(heard.get(CONFIG)).toBe(""), 10_000);
  expect(["npx jangada serve --host 0.0.0.0", ...page.typed]).toEqual(
    commandsIn(page.text).map(({ text }) => text),
  );
});
