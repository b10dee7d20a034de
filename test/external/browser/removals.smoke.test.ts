/** Tests that the dashboard says how many messages an action removes, and asks first. */
import { expect, it } from "vitest";
import { payloadsOf, putRule } from "../../integration/retention/support.ts";
import { publishMessage, sendJson } from "../../support/http-calls.ts";
import { adminPages } from "./admin-page.ts";
import { PATIENCE } from "./support.ts";

const open = adminPages();

it("the topic list counts the imported readings of a topic without messages before it deletes it", async () => {
  const ui = await open();
  const { url } = ui.node;
  const readings = Array.from({ length: 1_349 }, (_, nth) => ({ time: 1e12 + nth, value: nth }));
  const add = () => sendJson(url, "POST /topics/meter/imported", { readings });
  await expect.poll(async () => (await add()).status, PATIENCE).toBe(200);
  await ui.visit("topics");
  await ui.page.getByRole("link", { name: "List", exact: true }).tap();
  await ui.tap(/^Delete: Delete meter/);
  await ui.shows("dialog", "This removes 1,349 imported readings for good.");
  await ui.judge("delete-imported");
  await ui.tap("Delete");
  await expect.poll(async () => (await fetch(`${url}/topics/meter`)).status, PATIENCE).toBe(404);
});

it("a topic's Retention dialog spells the age out, takes months, and asks before it removes any message", async () => {
  const ui = await open();
  const { url } = ui.node;
  const retention = async (): Promise<unknown> =>
    ((await (await fetch(`${url}/topics/heat`)).json()) as { retention: object }).retention;
  for (let nth = 0; nth < 5; nth += 1) await publishMessage(url, "heat", `${nth}`.repeat(100));
  await ui.visit("topics?topic=heat");
  await ui.tap("Retention of heat");
  await ui.fill({ Age: "6m" });
  await ui.shows("dialog", "Messages are kept for 6 minutes.");
  await ui.fill({ Age: "6 months", Size: "300B" });
  await ui.tap("Save");
  await ui.shows(
    "dialog [role=alert]",
    "Messages are kept for 183 days. This removes 2 of 5 messages for good.",
  );
  await ui.judge("topic-retention");

  // The tick does not confirm another change than the one that was counted.
  await ui.dialog.getByLabel("Go ahead all the same").check();
  await ui.fill({ Size: "200B" });
  await ui.tap("Save");
  await ui.shows("dialog [role=alert]", "This removes 3 of 5 messages for good.");
  expect(await retention()).toEqual({});
  await ui.dialog.getByLabel("Go ahead all the same").check();
  await ui.tap("Save");
  await expect.poll(retention, PATIENCE).toEqual({ ageMs: 183 * 86_400_000, bytes: 200 });
});

it("editing or removing a webhook, and publishing an empty retained message, ask first", async () => {
  const ui = await open();
  const { url } = ui.node;
  await putRule(url, "orders", { last: 1 });
  // The webhook is paused before it has a message, so it never calls its address.
  await sendJson(url, "PUT /consumers/crm", { filters: ["orders"], to: `${url}/healthz` });
  await sendJson(url, "PATCH /consumers/crm", { paused: true });
  for (const order of ["a", "b", "c"]) await publishMessage(url, "orders", order, "?retain=true");
  await ui.visit("work");
  await ui.page.getByRole("link", { name: "crm", exact: true }).tap();
  await ui.tap("Edit crm");
  await ui.dialog.getByText("Topics and other options").tap();
  await ui.fill({ Topics: "invoices" });
  await ui.tap("Save");
  await ui.shows("dialog [role=alert]", "This removes 2 messages for good.");
  await ui.tap("Cancel");
  await ui.tap(/^Remove: Remove crm/);
  await ui.shows("dialog", "This removes 2 messages for good.");
  await ui.tap("Cancel");

  await ui.visit("topics?topic=orders");
  await ui.page.getByLabel("Retain", { exact: true }).check();
  await ui.tap("Publish");
  await ui.shows("dialog", "Clear the retained message of orders?");
  expect(await payloadsOf(url, "orders")).toEqual(["a", "b", "c"]);
  await ui.tap("Clear retained");
  await expect.poll(() => payloadsOf(url, "orders"), PATIENCE).toContain("");
});
