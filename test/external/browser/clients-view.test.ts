/** Tests the dashboard's Clients tab with connected and refused devices. Screenshots go to test-output/dashboard. */
import { join } from "node:path";
import mqtt, { type IClientOptions, type MqttClient } from "mqtt";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from "vitest";
import type { Trace } from "../../../clients/js/src/wire.ts";
import { type Account, Administrator, basic } from "../../../load/lib/accounts.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode } from "../../support/test-node.ts";
import {
  brokenRules,
  browserForSuite,
  DESK,
  newPage,
  PATIENCE,
  PHONE,
  pixelsTooWide,
  wrappedCells,
} from "./support.ts";

const PICTURES = join(repositoryRoot(), "test-output", "dashboard");
const HOSTILE = `<img src=x onerror="alert(1)">&search=#/`.padEnd(60, "plant_7/");

let server: Server;
const browser = browserForSuite();
let root: Administrator;
let sensors: Account;
let thermometer: MqttClient;
const devices: MqttClient[] = [];
/** The URL parameters of a trace. The event id is filled in before the tests. */
const lostCommand = { trace: "", topic: "house/door/set" };
const dataDir = temporaryDirectory("clients-data");

const home = (): string => `http://${server.http.host}:${server.http.port}/`;

async function device(clientId: string, options: IClientOptions = {}): Promise<MqttClient> {
  const all = {
    clientId,
    username: sensors.name,
    password: sensors.password,
    reconnectPeriod: 0,
    ...options,
  };
  const client = await mqtt.connectAsync(`mqtt://${server.mqtt.host}:${server.mqtt.port}`, all);
  devices.push(client);
  return client;
}

async function fillHouse(): Promise<void> {
  const will = { topic: "house/kitchen/thermometer/online", payload: Buffer.from("false"), retain: true };
  thermometer = await device("thermometer", { clean: false, reconnectPeriod: 100, will });
  await thermometer.subscribeAsync(["house/kitchen/thermometer/set", "house/time"], { qos: 1 });
  const valve = await device("garden-valve", { clean: false });
  await valve.subscribeAsync("house/garden/#", { qos: 1 });
  await valve.endAsync();
  const hub = await device("zigbee2mqtt");
  await hub.subscribeAsync("house/+/+/set");
  for (const minutes of ["5", "10", "0"]) await hub.publishAsync("house/garden/water", minutes, { qos: 1 });
  await (await device(HOSTILE)).publishAsync("<b>office</b>", "x", { qos: 1 });
  for (const _ of [1, 2]) await expect(device("porch-lamp", { password: "wrong" })).rejects.toThrow();
  await expect(device("shelly-plug-7C87CE", { username: "admin" })).rejects.toThrow();
  await loseCommands(hub);
}

/** Sends two commands to an offline device, which then discards them with a clean start. */
async function loseCommands(sender: MqttClient): Promise<void> {
  const session = { protocolVersion: 5, properties: { sessionExpiryInterval: 3_600 } } as const;
  const lock = await device("door-lock", { ...session, clean: false });
  await lock.subscribeAsync("house/door/set", { qos: 1 });
  await lock.endAsync(false, { reasonCode: 0x83, properties: { reasonString: "<b>battery</b> low" } });
  const get = async (path: string) =>
    (await fetch(home() + path, { headers: { authorization: basic(root.account) } })).json();
  await eventually(async () => expect(await get("sessions/door-lock")).toMatchObject({ connected: false }));
  for (const command of ["lock", "<b>unlock</b>"])
    await sender.publishAsync("house/door/set", command, { qos: 1 });
  await device("door-lock", session);
  lostCommand.trace = ((await get("trace?topic=house/door/set")) as Trace).message.id;
}

beforeAll(async () => {
  server = await startServer({ dataDir });
  root = await Administrator.first(server.http);
  sensors = await root.addUser("sensors");
  await root.grant("sensors", ["read", "write"], "house/#");
  await browser().setExtraHTTPHeaders({ authorization: basic(root.account) });
  await fillHouse();
});
afterAll(async () => {
  for (const client of devices) client.end(true);
  await server.child.stop("SIGKILL");
  removeDirectory(dataDir);
});

let said: readonly string[];
let page: Page;
beforeEach(async () => {
  ({ page, said } = await newPage(browser()));
});

const open = (query: Record<string, string> = {}) =>
  page.goto(`${home()}#/clients?${new URLSearchParams(query)}`);
const listed = (): Promise<string[]> => page.locator("td[data-name=Client]").allTextContents();
const shows = (selector: string, text: string) =>
  expect.poll(() => page.locator(selector).first().textContent(), PATIENCE).toContain(text);
const rowOf = (id: string) => page.getByRole("row").filter({ has: page.getByText(id, { exact: true }) });

async function confirm(within: Pick<Page, "getByRole">, name: string): Promise<void> {
  await within.getByRole("button", { name: new RegExp(`^${name}`) }).click();
  await page.getByRole("dialog").getByRole("button", { name }).click();
}

it("searching for part of a refused device's name finds it, and shows why it was refused", async () => {
  await open();
  await page.getByRole("searchbox").pressSequentially("Porch");
  await expect.poll(listed, PATIENCE).toEqual(["porch-lamp"]);
  await shows("tbody", "wrong password ×2");
  await page.getByRole("link", { name: "porch-lamp" }).click();
  await shows(".diagnosis", "It could not connect because its password is wrong.");
  await shows(".diagnosis code", "jangada user passwd");
  await page.reload();
  await page.getByRole("link", { name: "All clients" }).click();
  expect(await page.getByRole("searchbox").inputValue()).toBe("Porch");
});

it("a device that another node refused is listed with that node and the reason", async () => {
  const first = await autoClose(startTestNode({ peerPort: await freePort() }));
  const second = await startTestNode({ nodeId: "2", joinUrl: first.url, peerPort: await freePort() });
  onTestFinished(() => second.close());
  const admin = await Administrator.first({ host: "127.0.0.1", port: first.httpPort });
  const { name: username } = await admin.addUser("pumps");
  const headers = { authorization: basic(admin.account) };
  const usersAtSecond = async () => (await fetch(`${second.url}/access/users`, { headers })).text();
  await expect.poll(usersAtSecond, PATIENCE).toContain(username);
  const login = { clientId: "cellar-pump", username, password: "wrong", reconnectPeriod: 0 };
  await expect(mqtt.connectAsync(`mqtt://127.0.0.1:${second.mqttPort}`, login)).rejects.toThrow();

  await page.setExtraHTTPHeaders(headers);
  await page.goto(`${first.url}/#/clients`);
  await page.getByRole("searchbox").fill("cellar");
  await shows("tbody", "wrong password");
  await shows("td[data-name=Node]", "2");
  await page.getByRole("link", { name: "cellar-pump" }).click();
  await shows(".diagnosis", "It could not connect because its password is wrong.");
  await shows(".client-events small", "node 2");
});

it("the Refused filter lists only refused clients, and stays selected when the sort order changes", async () => {
  await open();
  await page.getByRole("link", { name: "Refused" }).click();
  await page.getByRole("link", { name: "Client", exact: true }).click();
  await expect.poll(listed, PATIENCE).toEqual([HOSTILE, "porch-lamp", "shelly-plug-7C87CE"]);
  expect(page.url()).toContain("search=is%3Arefused&sort=id");
});

it("searching for a client id that never connected leads to troubleshooting advice", async () => {
  await open({ search: "garage-door" });
  await page.getByRole("link", { name: "Why is garage-door not connecting?" }).click();
  await shows(".diagnosis", "Check the spelling of the id");
  await shows("[aria-labelledby=refused]", "porch-lamp");
});

it("markup in a client id and a topic is shown as text", async () => {
  await open();
  await page.getByRole("link", { name: HOSTILE }).click();
  await shows("h2", HOSTILE);
  await shows(".diagnosis", "The topic is <b>office</b>.");
  expect([await page.locator("main img, main b").count(), said]).toEqual([0, []]);
});

it("a message links to its trace, which lists the sessions and finds a client with a clean session", async () => {
  await page.goto(`${home()}#/topics?topic=house/garden/water`);
  await page.getByRole("link", { name: "Trace" }).first().click();
  await shows(".trace-facts", "house/garden/water");
  await shows(".trace-deliveries", "pendinggarden-valve");
  await page.getByRole("link", { name: "Previous message" }).click();
  await shows(".trace-facts [data-name=Payload]", "10");
  await page.getByRole("link", { name: "dropped" }).click();
  await shows(".empty", "No delivery is dropped.");
  await page.getByRole("searchbox", { name: "Client id" }).fill("zigbee2mqtt");
  await page.keyboard.press("Enter");
  await shows(".trace-deliveries", "unknownzigbee2mqtt");
  await page.getByRole("link", { name: "zigbee2mqtt" }).click();
  await shows(".diagnosis", "It is connected to node 1.");
});

it("a trace lists the clean sessions that are subscribed now", async () => {
  await (await device("switch")).publishAsync("house/hall/plug/set", "on", { qos: 1 });
  await page.goto(`${home()}#/topics?topic=house/hall/plug/set`);
  await page.getByRole("link", { name: "Trace" }).first().click();
  await shows("[aria-labelledby=deliveries] h3", "Subscribed now, with a clean session");
  await shows(".trace-deliveries", "unknownzigbee2mqtt");
});

it("a back end without $SYS/# traces a device that it names", async () => {
  const backend = await root.addUser("backend");
  for (const filter of ["house/garden/#", "$clients/garden-valve"])
    await root.grant("backend", ["read"], filter);
  await page.setExtraHTTPHeaders({ authorization: basic(backend) });
  await page.goto(`${home()}#/topics?topic=house/garden/water`);
  await page.getByRole("link", { name: "Trace" }).first().click();
  await shows("[aria-labelledby=deliveries] .hint", "Enter the id of a client");
  const name = async (id: string): Promise<void> => {
    await page.getByRole("searchbox", { name: "Client id" }).fill(id);
    await page.keyboard.press("Enter");
  };
  await name("garden-valve");
  await shows(".trace-deliveries", "pendinggarden-valve");
  await name("zigbee2mqtt");
  await shows(".failure", "$clients/zigbee2mqtt");
});

it("a client's page shows its discarded backlog and its own reason, and links to the trace", async () => {
  await open({ client: "door-lock" });
  await shows(".diagnosis", "The client has missed a message.");
  await shows(".client-messages", "Its session was discarded with a backlog of 2 messages.");
  await shows("[aria-labelledby=events]", 'the reason "<b>battery</b> low"');
  await shows("[aria-labelledby=events] .hint", "jangada presence clients on");
  await page.getByRole("link", { name: "2 messages on house/door/set" }).click();
  await shows(".trace-deliveries", "droppeddoor-lock");
  await shows(".trace-facts [data-name=Payload]", "<b>unlock</b>");
  expect([await page.locator("main b").count(), said]).toEqual([0, []]);
});

it.each([
  ["missed", { client: "door-lock" }, ".client-messages", "dropped"],
  ["trace", lostCommand, ".trace-deliveries", "dropped"],
  ["list", {}, "tbody", "garden-valve"],
  ["connected", { client: "thermometer" }, ".client-facts", "false to house/kitchen/thermometer/online"],
  ["refused", { client: "shelly-plug-7C87CE" }, ".diagnosis", "does not exist"],
  ["long", { client: HOSTILE }, ".client-events", "It connected."],
  ["unknown", { client: "garage-door" }, "tbody", "unknown user"],
])(
  "the %s view passes the accessibility checks, and fits a desktop and a phone window",
  async (name, query, selector, text) => {
    await open(query);
    await shows(selector, text);
    for (const [size, colorScheme] of [
      [DESK, "light"],
      [PHONE, "dark"],
    ] as const) {
      await page.setViewportSize(size);
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: join(PICTURES, `clients-${name}-${size.width}.png`), fullPage: true });
      expect([await brokenRules(page), await pixelsTooWide(page), await wrappedCells(page)]).toEqual([
        [],
        0,
        [],
      ]);
    }
    expect(said).toEqual([]);
  },
);

it("a reader of $SYS sees no action buttons, and only the topics that their grants allow", async () => {
  const watcher = await root.addUser("watcher");
  for (const filter of ["$SYS/#", "house/time"]) await root.grant("watcher", ["read"], filter);
  await page.setExtraHTTPHeaders({ authorization: basic(watcher) });
  await open({ client: "thermometer" });
  await shows(".client-filters", "house/time");
  expect(await page.locator("main").textContent()).not.toContain("kitchen");
  expect(await page.locator("main button").count()).toBe(0);
});

it("Disconnect closes a client's connection, and Forget deletes an offline session", async () => {
  const isBack = new Promise((resolve) => thermometer.once("connect", resolve));
  await open();
  await confirm(rowOf("thermometer"), "Disconnect");
  await isBack;
  await confirm(rowOf("garden-valve"), "Forget");
  await shows("[role=status]", "forgot garden-valve");
});

it("an MQTT client whose id is a dot segment or an SSE stream's id can be disconnected, and the stream stays open", async () => {
  const headers = { authorization: basic(root.account) };
  const stream = await fetch(`${home()}topics/none/stream`, { headers });
  onTestFinished(() => stream.body?.cancel());
  const streams = async (): Promise<string[]> => {
    const { clients } = (await (await fetch(`${home()}clients`, { headers })).json()) as {
      clients: { id: string; edge: string }[];
    };
    return clients.filter(({ edge }) => edge === "sse").map(({ id }) => id);
  };
  const [streamId = ""] = await streams();
  for (const [client, button] of [
    [streamId, "Disconnect"],
    ["..", "Disconnect"],
    [".", "Forget"],
  ] as const) {
    const connection = await device(client);
    await open({ client });
    await expect.poll(() => page.locator("h2").first().textContent(), PATIENCE).toBe(client);
    await confirm(page, button);
    await expect.poll(() => connection.connected, PATIENCE).toBe(false);
  }
  expect(await streams()).toEqual([streamId]);
  await open({ search: `is:connected ${streamId}` });
  await page.getByRole("link", { name: streamId }).click();
  await shows(".client-facts", "SSE over HTTP/1.1");
});
