/**
 * Runs the real Home Assistant against three nodes, which are set up with the commands and settings in
 * docs/devices/home.md. After each step, every entity in Home Assistant must show the true state of its device.
 *
 *   npm run campaign home-assistant -- [--python python3] [--devices 200] [--only restart,kill-leader,...]
 */
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { Options } from "../../lib/options.ts";
import { delay, keepDirectory, runMain, setDeadline } from "../../lib/support.ts";
import { installedIn } from "./assistant.ts";
import { House } from "./house.ts";

/** How long after a fault the campaign still watches for a late will or a duplicate message. */
const WATCH_MS = 3_000;
const INTEGRATIONS = ["button", "homeassistant", "mqtt", "sensor", "switch"];
/** How long the cluster stays without a majority. This is longer than Home Assistant waits between two attempts to connect. */
const NO_MAJORITY_MS = 15_000;
/** The warning that Home Assistant logs when its node dies. */
const EXPECTED_LOG = /Error returned from MQTT server: The connection was lost/;

async function connect(house: House): Promise<void> {
  const { assistant, front, page } = house;
  await house.type("Users");
  await house.openStatus();
  await assistant.start();
  const ownNode = house.cluster.node(1).mqtt.port;
  house.check("it can connect to another port than the balancer's", await assistant.canDial(ownNode), false);
  house.check("refusals that the driver reports", assistant.problems.splice(0).length, 1);
  const fields = { ...page.fields(), Port: String(front.port) };
  house.check("the form with a wrong password", await assistant.connect({ ...fields, Password: "wrong" }), [
    "cannot_connect",
  ]);
  house.check("the errors of the page's form", await assistant.connect(fields), []);
  await house.hears("online");
  const { level, keepAliveSeconds } = front.last ?? {};
  house.check("its protocol level and keep-alive", [level, keepAliveSeconds], [5, 15]);
}

async function followPage(house: House): Promise<void> {
  await house.type("Discovery");
  house.ofPage["sensor.porch"] = "21.5";
  await house.shows("the page's thermometer is discovered");
  await house.assistant.call("button.press", ["button.say_hello"]);
  house.ofPage["sensor.room_1"] = "hello";
  await house.shows("the page's button sets the page's sensor");
}

async function discover(house: House, count: number): Promise<void> {
  await house.addDevices(count);
  for (const device of house.devices) device.plugIn();
  await house.shows(`${count} devices are discovered and show their states`);
  house.check("devices in its registry", (await house.assistant.facts()).devices, count);
}

/** Switches each device on and off, and makes it publish a new temperature. */
async function useAll(house: House): Promise<void> {
  const { assistant, devices } = house;
  const switches = devices.map(({ switchId }) => switchId);
  for (const device of devices) device.commands = 0;
  for (const [before, action] of ["switch.turn_on", "switch.turn_off"].entries()) {
    await assistant.call(action, switches);
    const obeyed = (): number => devices.filter(({ commands }) => commands === before + 1).length;
    await house.reaches(`devices that got ${action} once`, obeyed, devices.length);
    for (const device of devices) device.measure();
    await house.shows("their switches and new temperatures show");
  }
}

/** Checks overlapping subscriptions, whose messages Home Assistant distinguishes by their Subscription Identifiers. */
async function overlap(house: House): Promise<void> {
  const { assistant, devices } = house;
  const filters = ["devices/#", "devices/+/heat"];
  await assistant.listen(filters);
  for (const device of devices) device.measure();
  await house.shows("new temperatures show beside two overlapping filters");
  await delay(WATCH_MS);
  const once = Object.fromEntries(filters.map((filter) => [filter, devices.length]));
  house.check("the messages of each filter", (await assistant.facts()).counts, once);
}

async function wills(house: House): Promise<void> {
  const unplugged = house.devices.filter((_, number) => number % 7 === 0);
  for (const device of unplugged) device.unplug();
  await house.shows(`${unplugged.length} unplugged devices are unavailable`);
  for (const device of unplugged) device.plugIn();
  await house.shows("they are back");
}

/** Restarts Home Assistant. It must learn what changed meanwhile from retained messages and the devices' responses to its birth message. */
async function restart(house: House, how: "stop" | "kill"): Promise<void> {
  const { assistant, devices } = house;
  await assistant[how]();
  await house.hears("offline");
  for (const device of devices) device.measure();
  devices[0]?.unplug();
  const startedMs = performance.now();
  await assistant.start();
  await house.hears("online");
  await house.shows("all entities are back, with what changed meanwhile", startedMs);
  devices[0]?.plugIn();
  await house.shows("a device that had left is back");
}

/** Restarts Home Assistant so that it connects to this node, unless it is already connected there. */
async function moveTo(house: House, node: ClusterNode): Promise<void> {
  if (house.front.last?.node === node) return;
  house.front.preferred = node;
  await restart(house, "stop");
  house.front.preferred = undefined;
  house.check("its node", house.front.last?.node.id, node.id);
}

async function loseNode(house: House, victim: ClusterNode, how: "kill" | "stop" | "pause"): Promise<void> {
  const { devices, front } = house;
  await moveTo(house, victim);
  const lostMs = performance.now();
  await victim[how]();
  // Unplug some devices. If a device was connected to the lost node, the other nodes have to publish its will.
  const unplugged = devices.filter((_, number) => number % 10 < 2);
  for (const device of unplugged) device.unplug();
  for (const device of devices) device.measure();
  await house.showsNothing();
  await house.reaches(`it has left node ${victim.id}`, () => front.last?.node !== victim, true);
  await house.shows(
    `all states are true again, and ${unplugged.length} devices that left are unavailable`,
    lostMs,
  );
  await house.hears("offline", "online");
  for (const device of unplugged) device.plugIn();
  await house.shows("those are back");
  await useAll(house);
  if (how === "pause") victim.resume();
  else await victim.start();
  house.check("differences between the nodes", await house.cluster.waitUntilEqual(30_000), null);
  await delay(WATCH_MS);
  await house.shows("the node's return has changed no state");
  await house.hears();
}

/** Checks an outage of the majority. A node must not report it as a failed login, because Home Assistant would then stop retrying. */
async function outage(house: House): Promise<void> {
  const { cluster, devices } = house;
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  await house.showsNothing();
  for (const device of devices) device.measure();
  const lateMs = (node: ClusterNode): number => (node.id === 1 ? 0 : NO_MAJORITY_MS);
  await Promise.all(cluster.nodes.map((node) => delay(lateMs(node)).then(() => node.start())));
  await house.shows("all states are true again since the majority returned");
  await house.hears("offline", "online");
  await useAll(house);
}

const STEPS = {
  commands: useAll,
  overlap,
  wills,
  restart: (house: House) => restart(house, "stop"),
  crash: (house: House) => restart(house, "kill"),
  "kill-follower": async (house: House) => loseNode(house, await house.cluster.follower(), "kill"),
  "kill-leader": async (house: House) => loseNode(house, await house.cluster.leader(), "kill"),
  freeze: async (house: House) => loseNode(house, await house.cluster.follower(), "pause"),
  "stop-leader": async (house: House) => loseNode(house, await house.cluster.leader(), "stop"),
  outage,
};
type Step = keyof typeof STEPS;

async function finish(house: House): Promise<void> {
  const { assistant } = house;
  await house.type("Removing a device");
  house.ofPage["sensor.porch"] = undefined;
  await house.shows("the page's thermometer is removed");
  const facts = await assistant.facts();
  house.check("repairs that it asks for", facts.repairs, []);
  house.check("its integrations", facts.integrations, INTEGRATIONS);
  await assistant.stop();
  house.check("refused sockets and integrations", assistant.problems, []);
  const unexpected = assistant.log.filter((line) => !EXPECTED_LOG.test(line));
  house.check("unexpected warnings in its log", unexpected, []);
}

async function run(python: string, devices: number, steps: readonly Step[]): Promise<boolean> {
  const house = await House.open(python);
  try {
    console.log("setting up");
    await connect(house);
    await followPage(house);
    await discover(house, devices);
    for (const step of steps) {
      console.log(step);
      await STEPS[step](house);
    }
    console.log("in the end");
    await finish(house);
    return true;
  } catch (error) {
    const { problems, log } = house.assistant;
    console.log(error instanceof Error ? error.message : String(error));
    console.log(["The end of Home Assistant's log:", ...problems, ...log.slice(-20)].join("\n"));
    keepDirectory(house.directory);
    console.log(`The nodes' logs are in ${house.directory}`);
    return false;
  } finally {
    await house.close();
  }
}

async function main(): Promise<number> {
  const given = new Options(["python", "devices", "only"]);
  const python = given.text("python", "python3");
  const devices = given.number("devices", 200);
  const steps = given.words("only", Object.keys(STEPS) as Step[]);
  const installed = installedIn(python);
  if ("lack" in installed) {
    console.error(`${python} cannot run Home Assistant: ${installed.lack}`);
    console.error("`.ci/release home-assistant` installs it.");
    return 2;
  }
  setDeadline(1_800_000, "home-assistant");
  console.log(`Home Assistant ${installed.version}, three nodes, ${devices} devices`);
  const isPassed = await run(python, devices, steps);
  console.log(isPassed ? "PASS" : "FAIL");
  return isPassed ? 0 : 1;
}

runMain(main);
