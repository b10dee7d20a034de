/**
 * The commands of docs/home.md beside a real node, with an MQTT client in Home Assistant's place.
 * `npm run campaign home-assistant` runs them with Home Assistant itself.
 */
import { expect, it, onTestFinished, vi } from "vitest";
import { Page } from "../../../load/campaigns/home-assistant/page.js";
import { connectMqttJs } from "../../support/mqtt-js.js";
import { startTestNode } from "../../support/test-node.js";
import { commandsIn } from "./doc-commands.js";

const CONFIG = "homeassistant/sensor/porch/heat/config";

it("do what the page says", { timeout: 120_000 }, async () => {
  const { url, mqttPort, dataDir, close } = await startTestNode();
  onTestFinished(close);
  const logIn = (username = "", password = "") => connectMqttJs(mqttPort, { username, password });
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

  await page.type("Removing a device", dataDir);
  await vi.waitFor(() => expect(heard.get(CONFIG)).toBe(""), 10_000);
  expect(["npx jangada serve --host 0.0.0.0", ...page.typed]).toEqual(
    commandsIn(page.text).map(({ text }) => text),
  );
});
