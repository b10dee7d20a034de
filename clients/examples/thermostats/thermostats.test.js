import { Jangada } from "jangada";
import { startBroker } from "jangada/server";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { authenticate, passwordOf } from "./accounts.js";
import { Target } from "./model.js";
import { startService } from "./service.js";
import { Thermostat } from "./thermostat.js";

/** @type {import("jangada/server").Broker} */
let broker;
beforeEach(async () => {
  broker = await startBroker({ authenticate });
});
afterEach(() => broker.close());

/** @param {string} user */
function logIn(user) {
  const client = new Jangada(broker.url, { user, password: passwordOf(user) });
  onTestFinished(() => client.close());
  return client;
}

/** @param {string} name */
async function plugIn(name) {
  const thermostat = new Thermostat(broker.mqttUrl, name, passwordOf(name));
  onTestFinished(() => thermostat.unplug());
  await thermostat.plugIn();
  return thermostat;
}

test("a customer sees a thermostat come online", async () => {
  const statuses = await logIn("ana").subscribe("customers/bakery/shop/status");
  await plugIn("bakery/shop");
  expect((await statuses.next()).value?.text()).toBe("online");
});

test("two tabs raise the target at once, and the thermostat gets both steps", async () => {
  const thermostat = await plugIn("bakery/shop");
  const raise = ({ celsius } = { celsius: 20 }) => ({ celsius: celsius + 1 });
  const tabs = [logIn("ana"), logIn("ana")];
  await Promise.all(tabs.map((tab) => tab.update("customers/bakery/shop/target", raise, { schema: Target })));
  await expect.poll(() => thermostat.target).toBe(22);
});

test("a thermostat replies to a reboot request", async () => {
  await plugIn("bakery/shop");
  const reply = await logIn("ana").request("customers/bakery/shop/reboot");
  expect(reply.text()).toBe("Rebooting, back in 2 seconds.");
});

test("a customer cannot access another customer's topics, and a wrong password is rejected", async () => {
  await plugIn("hotel/spa");
  const ana = logIn("ana");
  const refused = { code: "not_authorized" };
  await expect(ana.subscribe("customers/hotel/#")).rejects.toMatchObject(refused);
  await expect(ana.series("customers/hotel/spa/reading")).rejects.toMatchObject(refused);
  await expect(ana.request("customers/hotel/spa/reboot")).rejects.toMatchObject(refused);
  const guess = new Jangada(broker.url, { user: "rui", password: passwordOf("ana") });
  await expect(guess.whoAmI()).rejects.toMatchObject({ code: "login_failed" });
});

test("an alarm is raised when a thermostat stays offline, and cleared when it reconnects", async () => {
  await startService(broker.client, { alarmAfter: "100ms" });
  const thermostat = await plugIn("bakery/shop");
  const alarms = await logIn("ana").subscribe("$alarms/#");
  thermostat.unplug();
  expect((await alarms.next()).value?.json()).toMatchObject({ state: "raised" });
  await thermostat.plugIn();
  expect((await alarms.next()).value?.json()).toMatchObject({ state: "cleared" });
});

test("a thermostat that reconnects in time raises no alarm", async () => {
  await startService(broker.client, { alarmAfter: "1h" });
  const thermostat = await plugIn("bakery/shop");
  const rule = () => broker.client.alarms.get("offline");
  thermostat.unplug();
  await expect.poll(rule).toMatchObject({ waiting: 1, raised: 0 });
  await thermostat.plugIn();
  await expect.poll(rule).toMatchObject({ waiting: 0, raised: 0 });
});

test("the nightly job reports the day's range", async () => {
  const { client } = broker;
  await startService(client);
  for (const celsius of [19, 23, 21])
    await client.publish("customers/hotel/spa/reading", { celsius }, { retain: true });
  const { value: schedule } = await client.delayed.list("jobs/nightly").next();
  expect(schedule?.cron).toBe("0 3 * * *");

  const reports = await logIn("rui").subscribe("customers/hotel/spa/report");
  await client.publish("jobs/nightly", "");
  expect((await reports.next()).value?.json()).toEqual({ min: 19, max: 23 });
});
