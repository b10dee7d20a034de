/** Tests the Access tab. The tests run in order, and take one node from no users to 10,000. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import mqtt from "mqtt";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { type Account, Admin, KEY, tokenOf } from "../../integration/clients/closed-node.ts";
import {
  brokenRules,
  browserForSuite,
  DESK,
  PATIENCE,
  PHONE,
  pixelsTooWide,
  wrappedCells,
} from "./support.ts";

const LONG = "<b>&é".padEnd(60, "thermometer");
const directory = temporaryDirectory("access");
const thrown: string[] = [];
let server: Server;
const browser = browserForSuite();
let page: Page;
let admin: Admin;
let device: Account;

beforeAll(async () => {
  server = await startServer({ dataDir: join(directory, "data") });
  admin = new Admin(`http://127.0.0.1:${server.http.port}`);
  page = await browser().newPage();
  page.setDefaultTimeout(PATIENCE.timeout);
  page.on("pageerror", ({ message }) => thrown.push(message));
});
afterAll(async () => {
  await server.child.stop("SIGKILL");
  removeDirectory(directory);
  expect(thrown).toEqual([]);
});

const open = (path: string): Promise<unknown> => page.goto(`${admin.url}/${path}`);
const shows = (selector: string, text: string): Promise<void> =>
  expect.poll(() => page.locator(selector).first().textContent(), PATIENCE).toContain(text);
const told = (text: string): Promise<void> => shows("[role=status]", text);
const click = (name: string): Promise<void> => page.getByRole("button", { name }).first().click();
const press = (name: string): Promise<void> =>
  page.getByRole("dialog").getByRole("button", { name, exact: true }).click();

async function fill(fields: Readonly<Record<string, string>>): Promise<void> {
  for (const [label, text] of Object.entries(fields))
    await page.getByLabel(label, { exact: true }).fill(text);
}

async function logIn({ user, password }: Account): Promise<void> {
  await fill({ User: user, Password: password });
  await page.keyboard.press("Enter");
}

async function judge(name: string): Promise<void> {
  for (const [size, colorScheme] of [
    [PHONE, "dark"],
    [DESK, "light"],
  ] as const) {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    expect(await brokenRules(page), name).toEqual([]);
    expect(await pixelsTooWide(page), name).toBe(0);
    expect(await wrappedCells(page), name).toEqual([]);
  }
}

it("the dashboard of a node without users says that it is open to all, and adding the first user logs that user in", async () => {
  await open("");
  await page.getByRole("link", { name: "open, no users" }).click();
  await fill({ Name: "root", Password: "first pássword", "Repeat it": "another" });
  await click("Add the administrator");
  await shows("[role=alert]", "differ");
  await judge("open");
  await fill({ "Repeat it": "first pássword" });
  await click("Add the administrator");
  await shows("tbody", "@admins");
  expect((await fetch(`${admin.url}/topics`)).status).toBe(401);
});

it("an administrator who changes their own password stays logged in", async () => {
  admin.account = { user: "root", password: "second password" };
  await click("Password of root");
  await fill({ Password: "second password", "Repeat it": "second password" });
  await press("Change");
  await told("changed the password of root");
  expect(await admin.ask("GET", "/login")).toMatchObject({ admin: true });
});

it("the only administrator is asked before leaving @admins or blocking their own name", async () => {
  for (const [button, fields, action] of [
    ["Groups of root", { Groups: "" }, "Save"],
    ["Block a name", { Name: "root" }, "Block"],
  ] as const) {
    await click(button);
    await fill(fields);
    await press(action);
    await shows("dialog [role=alert]", "you would be locked out");
    await shows("dialog", "Go ahead all the same");
    await press("Cancel");
  }
  expect(await admin.ask("GET", "/login")).toMatchObject({ admin: true });
});

it("an administrator can add a user with a generated password, and then edit and block that user", async () => {
  await click("New user");
  await fill({ Name: "root" });
  await press("Add");
  await shows("[role=alert]", "exists");
  await fill({ Name: LONG });
  await press("Add");
  device = { user: LONG, password: (await page.textContent(".whole"))! };
  await judge("password");
  await press("Done");
  await click(`Groups of ${LONG}`);
  await fill({ Groups: `devices, @${LONG}` });
  await press("Save");
  await click(`Block ${LONG}`);
  await press("Block");
  await shows("tbody", "blocked");
  const client = new Jangada(admin.url, device);
  await expect(client.whoAmI()).rejects.toMatchObject({ status: 401 });
  await judge("users");
  await click("Unblock");
  await told("unblocked");
  expect((await client.whoAmI()).groups).toContain("@devices");
});

it("an administrator adds and revokes grants, and Explain shows whether a publish is allowed", async () => {
  await open("#/access?part=grants");
  for (const [to, filter] of [
    ["@devices", "devices/%u/#"],
    [LONG, "a b/+"],
  ] as const) {
    await click("New grant");
    await fill({ "User or group": to, "Topic or filter": filter });
    await page.getByRole("combobox").selectOption("read and write");
    await press("Grant");
    await shows("tbody", filter);
  }
  await click("Revoke write on a b/+");
  await press("Revoke");
  await told("revoked");
  await judge("grants");
  await open("#/access?part=why");
  await page.getByLabel("Permission").selectOption("write");
  for (const [Topic, outcome] of [
    ["a b/1", "Refused"],
    [`devices/${LONG}/x`, "Allowed"],
  ] as const) {
    await fill({ User: LONG, Topic });
    await click("Explain");
    await shows(".decision", outcome);
  }
  await judge("why");
  await open("#/access");
  await click(`Grants of ${LONG}`);
  await shows("dialog[open]", "devices/%u/#");
  await press("Done");
});

it("the Access tab warns about a grant with an unknown placeholder until the grant is revoked", async () => {
  const filter = `%g/${LONG}`;
  await open("#/access?part=grants");
  await click("New grant");
  await fill({ "User or group": "@guests", "Topic or filter": filter });
  await press("Grant");
  await shows(".warning", `"${filter}": %g is no placeholder`);
  await judge("grants");
  await click(`Revoke read on ${filter}`);
  await press("Revoke");
  await expect.poll(() => page.locator(".warning").count(), PATIENCE).toBe(0);
});

it("an administrator adds and removes a deny rule, and sees it wherever grants are shown", async () => {
  const filter = "devices/%u/<i>key";
  await open("#/access?part=grants");
  await click("New deny rule");
  await fill({ "User or group": "@devices", "Topic or filter": filter });
  await page.getByRole("combobox").selectOption("write");
  await press("Deny");
  await shows("table[aria-label='Deny rules (1)']", filter);
  await judge("deny rules");
  await open("#/access?part=why");
  await page.getByLabel("Permission").selectOption("write");
  await fill({ User: LONG, Topic: `devices/${LONG}/<i>key` });
  await click("Explain");
  await shows(".decision table[aria-label='Deny rules (1)']", filter);
  await judge("why with a deny rule");
  await open("#/access");
  await click(`Grants of ${LONG}`);
  await shows("dialog[open] table[aria-label='Deny rules (1)']", filter);
  await press("Done");
  await admin.ask("POST", "/access/deny", { to: LONG, rights: ["read", "write"], filter: "a b/lock" });
  await open("#/access?part=grants");
  await click("Remove the deny rule for @devices");
  await press("Remove");
  await told("removed the deny rule");
  expect(await admin.ask("GET", "/access/deny?to=@devices")).toEqual({ deny: [] });
});

it("an administrator can set a user's limits, and see each user's usage", async () => {
  await open("#/access?part=limits");
  await click("New limits");
  await fill({ "User or group": "@devices", Connections: "5", "Bytes a second": "2048" });
  await press("Save");
  await shows("tbody", "@devices5--2 KiB");
  const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${server.mqtt.port}`, {
    username: LONG,
    password: device.password,
  });
  onTestFinished(() => client.endAsync());
  await click("Change the limits");
  await fill({ "Bytes a second": "" });
  await press("Save");
  await shows("tbody", "@devices5---");
  await shows("main", "1 of 5");
  await judge("limits");
  await page.getByRole("link", { name: "Clients" }).click();
  await shows("[aria-labelledby=clients] tbody", LONG);
});

it("adding a token issuer makes its tokens valid, and removing it makes them invalid", async () => {
  await open("#/access?part=issuers");
  await click("New issuer");
  await fill({
    Issuer: "shop",
    Audience: "jangada",
    Algorithms: "HS256",
    "Or the keys, as JWK or JWKS": JSON.stringify(KEY),
    "Groups claim": "groups",
    "Admin group": "ops",
    Revoker: "@backends",
  });
  await page.getByLabel("Delayed messages and schedules").selectOption("forbidden");
  await judge("issuer");
  await press("Save");
  await shows("tbody", "HS256");
  await shows("tbody", "@ops");
  await shows("tbody", "@backends");
  await shows("tbody", "forbidden");
  await click("Delays of shop");
  await page.getByLabel("Delayed messages and schedules").selectOption("also after the token expires");
  await press("Save");
  await shows("tbody", "also after the token expires");
  const client = new Jangada(admin.url, { token: await tokenOf("eva") });
  expect(await client.whoAmI()).toMatchObject({ user: "eva" });
  await click("Log out");
  await logIn({ user: "", password: await tokenOf("ada", 600, { groups: ["ops"] }) });
  await shows(".account", "ada");
  await shows("tbody", "@ops");
  await click("Log out");
  await logIn(admin.account);
  await click("Remove shop");
  await press("Remove");
  await told("removed shop");
  await expect(client.whoAmI()).rejects.toMatchObject({ status: 401 });
});

it("with 10,000 users, an administrator can page through the list, find one user and remove that user", async () => {
  const rules = await admin.ask<{ users: object[]; grants: object[] }>("GET", "/access");
  for (let number = 10_000; number < 20_000; number += 1) {
    rules.users.push({ name: `dev-${number}`, groups: [], blocked: false });
    rules.grants.push({ to: `dev-${number}`, right: "read", filter: `to/${number}` });
  }
  await admin.ask("PUT", "/access", rules);
  for (const [part, search] of [
    ["grants", "Find a user, group or filter"],
    ["users", "Begins with"],
  ] as const) {
    await open(`#/access?part=${part}`);
    await page.getByLabel(search).waitFor();
    await click("Next");
    await shows("tbody", "dev-10030");
    expect(await page.locator("tbody").first().locator("tr").count()).toBe(25);
    await fill({ [search]: "dev-19999" });
    await shows("tbody", "dev-19999");
  }
  await click("Remove dev-19999");
  await press("Remove");
  await shows("tbody", "No user was found");
});

it("the API reference sends its trial requests as the logged-in user", async () => {
  // Swagger UI renders only the visible part of a long list, so go to the route with a deep link.
  await open("docs#/access/listLimits");
  await shows("#login", "as root");
  const route = page.locator(".opblock-get", { hasText: "/access/limits" });
  for (const name of ["Try it out", "Execute"]) await route.getByRole("button", { name }).click();
  await shows(".live-responses-table", "@devices");
});

it("a non-administrator sees only the permitted tabs, and is logged out when their password changes", async () => {
  await open("#/cluster");
  await click("Log out");
  await logIn({ ...device, password: "wrong" });
  await shows("[role=alert]", "password");
  await judge("login");
  await logIn(device);
  await shows("main", "This view is for administrators");
  expect(await page.locator("nav a").allInnerTexts()).toEqual(["Topics", "Work", "Access"]);
  await open("#/access");
  await shows(".rights", "a b/+");
  await shows(".rights dt:text('Denied: write') + dd", "a b/lock");
  await judge("own rights");
  await open("#/topics?topic=a%20b%2Flock");
  await shows("main", "You may not read this. A deny rule applies.");
  await open("");
  await page.getByRole("link", { name: "Follow all messages" }).click();
  await shows(".state", "live");
  await click("Publish");
  await shows(".tail", `devices/${LONG}/test`);
  expect(await page.locator(".commands").first().textContent()).toContain(`curl -u '${LONG}'`);
  await admin.ask("PATCH", `/access/users?name=${encodeURIComponent(LONG)}`, { generatePassword: true });
  await shows("main", "You have been logged out");
});

it("an anonymous visitor can follow a public topic, and a reader of $SYS sees clients without action buttons", async () => {
  await admin.grant("@everyone", "prices");
  await page.reload();
  await shows(".state", "live");
  await new Jangada(admin.url, admin.account).publish("prices", "cheap");
  await shows(".tail", "cheap");
  await shows("main", "Log in to publish");
  const watcher = await admin.addUser("watcher");
  await admin.grant("watcher", "$SYS/#");
  await click("Log in");
  await logIn(watcher);
  await page.getByRole("link", { name: "Clients" }).click();
  await shows("thead", "User");
  expect(await page.locator("thead").textContent()).not.toContain("Actions");
});

it("chat.py reports a wrong password, and with the correct one its messages reach the chat page", async () => {
  const { password } = await admin.addUser("py");
  await admin.grant("@users", "chat/sala/#", ["read", "write"]);
  await open("chat#sala");
  const python = (JANGADA_PASSWORD: string) => {
    const args = [
      join(repositoryRoot(), "clients/chat/chat.py"),
      "sala",
      "py",
      `127.0.0.1:${server.mqtt.port}`,
    ];
    const running = promisify(execFile)("python3", args, { env: { ...process.env, JANGADA_PASSWORD } });
    onTestFinished(() => void running.child.kill());
    return running;
  };
  await expect(python("wrong")).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringContaining("JANGADA_PASSWORD"),
  });
  const talking = python(password);
  await shows(".state", "here: py, watcher");
  talking.child.stdin?.end("oi\n");
  await talking;
  await shows("[role=log]", "py: oi");
  await click("Log out");
  await shows("main", "Log in");
  const root = new Jangada(admin.url, admin.account);
  await expect.poll(() => root.retained("chat/sala/here/watcher"), { timeout: 15_000 }).toBeUndefined();
});

it.each([
  ["may only read and write messages", "connected", ["chat/narrow/said"]],
  [
    "may also read the presence list, but not write to it",
    "here: lamp",
    ["chat/narrow/said", "chat/narrow/here/+"],
  ],
])("the chat works for a user who %s", async (_, state, readable) => {
  const account = await admin.addUser(`guest${readable.length}`, "chat/narrow/said");
  for (const filter of readable) await admin.grant(account.user, filter);
  await new Jangada(admin.url, admin.account).publish("chat/narrow/here/lamp", "here", { retain: true });
  await open("chat#narrow");
  await logIn(account);
  await fill({ Say: "hello" });
  await page.keyboard.press("Enter");
  await shows("[role=log]", `${account.user}: hello`);
  await expect.poll(() => page.locator(".state").textContent(), PATIENCE).toBe(state);
  await click("Log out");
  await shows("main", "Log in");
});
