/** Tests that the dashboard says only what the node has confirmed, in its own words, and that a double click acts once. */
import type { Locator, Page } from "playwright-core";
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import type { Consumer, FailedJobPage } from "../../../clients/js/src/wire.ts";
import { receiver } from "../../support/endpoints.ts";
import { type AdminPage, adminPages } from "./admin-page.ts";
import { PATIENCE } from "./support.ts";

const start = adminPages();

async function ask<Answer>(
  { node }: AdminPage,
  method: string,
  path: string,
  body?: object,
): Promise<Answer> {
  const json = body && { headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const response = await fetch(node.url + path, { method, ...json });
  expect(response.ok, `${method} ${path}`).toBe(true);
  return JSON.parse((await response.text()) || "null");
}

/** Clicks twice at one place, and lets the page handle the first click in between, as with a fast node. */
async function doubleClick(page: Page, target: Locator, between: () => Promise<unknown>): Promise<void> {
  await target.click();
  await between();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
}

it("a failing webhook shows how often it has tried and when it gives up, and is no longer active once removed", async () => {
  const ui = await start();
  const endpoint = await receiver(() => 500);
  await ask(ui, "PUT", "/consumers/crm", { filters: ["orders/#"], to: endpoint.url });
  await new Jangada(ui.node.url).publish("orders/17", "paid");
  const held = async () =>
    (await ask<FailedJobPage>(ui, "GET", "/consumers/crm/failing")).jobs.find(
      ({ state }) => state === "held",
    );
  // Retrying by hand saves the waits between the attempts.
  await expect
    .poll(async () => {
      const job = await held();
      if (job && endpoint.calls.length < 9) await ask(ui, "POST", `/consumers/crm/jobs/${job.id}/redrive`);
      return endpoint.calls.length;
    })
    .toBeGreaterThanOrEqual(9);
  await ui.visit("work?consumer=crm");
  const isRight = async () =>
    (await ui.page.locator(".letter-head small").textContent())?.startsWith(
      `${endpoint.calls.length} attempts`,
    );
  await expect.poll(isRight, PATIENCE).toBe(true);
  await ui.shows(".letters", "becomes a dead letter in 3 d at the earliest");
  await ui.judge("webhook-attempts");

  await ask(ui, "DELETE", "/consumers/crm");
  await ui.shows(".consumer .failure", "it may have been removed");
  expect(await ui.page.locator(".consumer :is(.badge, button, .facts), main.outdated").count()).toBe(0);
  await ui.judge("webhook-removed");
});

it("a webhook's form sets its retries, leaves the defaults alone, and asks about a list of filters on one line", async () => {
  const ui = await start();
  const saved = (): Promise<Consumer> => ask(ui, "GET", "/consumers/crm");
  await ui.visit("work");
  await ui.tap("Add a webhook");
  await ui.fill({ Address: (await receiver()).url, Name: "crm", Topics: "a/b, c/d" });
  await ui.tap("Add");
  await ui.shows("dialog .failure", '"a/b, c/d" is one filter');
  await ui.judge("webhook-comma");
  await ui.dialog.getByRole("checkbox").check();
  await ui.tap("Add");
  await ui.tap("Done");
  await ui.shows("[data-name=Topics]", '"a/b, c/d"');

  await ui.visit("work?consumer=crm");
  const edit = async (fields: Record<string, string>): Promise<void> => {
    await ui.tap("Edit crm");
    await ui.dialog.getByText("Topics and other options").tap();
    await ui.fill(fields);
    await ui.tap("Save");
  };
  await edit({ "Give up after": "6h" });
  await ui.shows(".settings", "Gives up after6 h");
  expect(await saved()).toMatchObject({ ownRetries: false, giveUpSeconds: 21_600 });
  await edit({ "Attempts (optional)": "0", "Retry delays": "10s, 2m" });
  await ui.shows("dialog .failure", "Attempts: must be a whole number from 1");
  expect(await ui.dialog.locator(".failure").textContent()).toMatch(/^Attempts: /);
  await ui.judge("webhook-form");
  await ui.fill({ "Attempts (optional)": "3" });
  await ui.tap("Save");
  await expect
    .poll(saved)
    .toMatchObject({ maxAttempts: 3, backoffSeconds: [10, 120], giveUpSeconds: 21_600 });
});

it("a double click on Redrive sends one dead letter, although the next one moves under the pointer", async () => {
  const ui = await start();
  let status = 500;
  const endpoint = await receiver(() => status);
  await ask(ui, "PUT", "/consumers/crm", { filters: ["orders/#"], to: endpoint.url, maxAttempts: 1 });
  for (const order of ["1", "2", "3"]) await new Jangada(ui.node.url).publish("orders/new", order);
  await ui.visit("work?consumer=crm");
  const letters = () => ui.page.locator(".letters pre").allTextContents();
  await expect.poll(letters, PATIENCE).toEqual(["1", "2", "3"]);
  status = 204;
  const redrive = ui.page.getByRole("button", { name: /^Redrive: / });
  const before = await redrive.first().boundingBox();
  const requests: string[] = [];
  ui.page.on("request", (request) => request.method() === "POST" && requests.push(request.url()));
  await doubleClick(ui.page, redrive.first(), async () => {
    await expect.poll(letters, PATIENCE).toEqual(["2", "3"]);
    await expect.poll(() => redrive.first().boundingBox(), PATIENCE).toEqual(before);
  });
  await ui.judge("redrive-once");
  expect(requests).toHaveLength(1);
  await redrive.first().click();
  await expect.poll(letters, PATIENCE).toEqual(["3"]);
});

it("a double click on Publish stores one message, and publishing to another topic opens it", async () => {
  const ui = await start();
  const { page } = ui;
  await ui.visit("topics?topic=first");
  await page.getByLabel("To", { exact: true }).fill("second");
  await page.getByLabel("Payload").fill("on");
  const publish = page.getByRole("button", { name: "Publish", exact: true });
  await publish.click();
  await ui.shows(".topic-page h2", "second");
  await ui.shows(".state", "1 message stored");
  await page.getByLabel("Payload").fill("off");
  let sent = 0;
  page.on("request", (request) => request.method() === "POST" && sent++);
  await publish.dblclick();
  await ui.shows(".value", "off");
  await ui.judge("publish-once");
  await ui.shows(".state", "2 messages stored");
  expect(sent).toBe(1);
});

it("the rule for imported readings offers only its budget, and a rule's errors name the form's fields", async () => {
  const ui = await start({ retentionBytes: 2 ** 30, retentionAgeMs: 86_400_000 });
  await new Jangada(ui.node.url).imports.add("meter", [{ time: Date.UTC(2024, 0, 1), value: 7 }]);
  await ui.visit("retention");
  await ui.shows("[data-name=Messages]", "1");
  expect(await ui.page.locator("[data-name=Actions] button").allTextContents()).toEqual(["Edit"]);
  await ui.tap("Edit the rule $imported/#");
  await ui.dialog.waitFor();
  expect(await ui.dialog.getByRole("textbox").count()).toBe(1);
  await ui.judge("imported-rule");
  await ui.fill({ Budget: "1GiB" });
  await ui.tap("Save");
  await ui.shows("[data-name=Use]", "of 1 GiB");

  await ui.tap("Add a rule");
  await ui.dialog.getByLabel("Topic or filter").fill("logs/");
  await ui.dialog.getByLabel("Last messages").fill("0");
  await ui.tap("Save");
  await ui.shows("dialog .failure", "Last messages: must be at least 1");
  await ui.dialog.getByLabel("Last messages").fill("");
  await ui.fill({ Age: "1y" });
  await ui.tap("Save");
  await ui.shows("dialog .failure", "add a #. The rule has no budget");
  expect(await ui.dialog.textContent()).not.toContain("%23");
  await ui.judge("rule-errors");
});

it("a new issuer whose JWKS URL fails is not said to work", async () => {
  const ui = await start();
  const provider = await receiver(() => 500);
  await ui.logIn();
  await ui.visit("access?part=issuers");
  await ui.tap("New issuer");
  await ui.fill({ Issuer: "shop", Audience: "jangada", "JWKS URL": provider.url });
  await ui.tap("Save");
  await ui.shows("main .failure", "The JWKS URL of shop fails: status 500. Its tokens are refused.");
  expect(await ui.page.locator(".notice").textContent()).toBe("saved the issuer shop");
  await ui.judge("issuer-keys");
});

it("Why trims a topic, removing a user mentions its deny rules, and Chat is offered only to those who can use it", async () => {
  const ui = await start();
  const { page } = ui;
  const admin = await ui.logIn();
  const { password } = await admin.addUser("plug", "home/#");
  await admin.ask("POST", "/access/deny", { to: "plug", rights: ["read"], filter: "home/door" });
  await ui.visit("access?part=why");
  await page.getByRole("textbox", { name: "User" }).fill("plug");
  await page.getByRole("textbox", { name: "Topic" }).fill("home/door ");
  await ui.tap("Explain");
  await ui.shows(".decision h3", "Refused");
  await ui.judge("why-trims");

  await ui.visit("access");
  await ui.tap(/^Remove: Remove plug/);
  await ui.shows("dialog", "deny rules for this name stay");
  await ui.judge("remove-device");
  await ui.tap("Cancel");

  const chat = page.getByRole("link", { name: "Chat" });
  await chat.waitFor();
  await ui.tap("Log out");
  await ui.shows("main", "You have been logged out");
  await page.getByLabel("User").fill("plug");
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
  await ui.shows(".account", "plug");
  expect(await chat.count()).toBe(0);
  await ui.judge("no-chat");
  await admin.grant("plug", "chat/#", ["read", "write"]);
  await chat.waitFor();
});
