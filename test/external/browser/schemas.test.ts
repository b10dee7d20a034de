/** Tests the dashboard's Schemas tab. */
import { connectAsync } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { publishMessage } from "../../support/http-calls.ts";
import { adminPages } from "./admin-page.ts";

const open = adminPages();

it("an administrator adds a schema, finds the device and the field that break it, and removes it", async () => {
  const ui = await open();
  const { page, node } = ui;
  const writes: string[] = [];
  page.on("request", (request) => {
    if (/PUT|DELETE/.test(request.method())) writes.push(request.method());
  });
  await publishMessage(node.url, "trucks/7/position", "{}");
  await page.route("**/schemas?*", (route) => route.abort());
  await ui.visit("schemas");
  await ui.shows("main", "The schemas could not be loaded");
  expect(await page.locator("main").textContent()).not.toContain("There are no schemas");
  await page.unrouteAll();

  await ui.tap("Add a schema");
  await ui.fill({ "JSON Schema": '{ "type": object }' });
  await ui.dialog.getByLabel("Topic or filter").fill("trucks/+/position");
  await ui.tap("Save");
  await ui.shows("dialog [role=alert]", "The schema is not valid JSON: unexpected o at line 1, column 11");
  await ui.fill({ "JSON Schema": '{ "properties": { "lat": { "type": "number" } }, "required": ["lat"] }' });
  await ui.tap("Check stored messages");
  await ui.shows("dialog", "Checked 1 message: 1 is invalid.");
  await ui.judge("schema-form");
  await ui.dialog.getByRole("button", { name: "Save" }).dblclick();
  await ui.shows("tbody", "trucks/+/position");

  const device = await connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, { clientId: "truck-7" });
  onTestFinished(() => device.endAsync());
  for (const lat of ["a", "b"])
    await device.publishAsync("trucks/7/position", JSON.stringify({ lat }), { qos: 1 });
  await page.reload();
  await ui.shows("td[data-name=Reason]", "lat");
  await ui.judge("schemas");
  await page.getByRole("link", { name: "truck-7", exact: true }).tap();
  await ui.shows(".client-events", "2 times");
  await ui.shows(".client-events", "lat");

  await ui.visit("topics?topic=trucks/7/position");
  await ui.shows(".schema-line", "trucks/+/position");
  await page.getByRole("textbox", { name: "Payload" }).fill("{}");
  await ui.tap("Publish");
  await ui.shows(".notice.failure", "the topic's schema refuses the payload");
  await ui.shows(".notice.failure", "lat");

  await ui.visit("schemas");
  await ui.tap(/^Check the schema/);
  await ui.shows("dialog", '"lat" is missing');
  await ui.tap("Done");
  await ui.tap(/^Edit the schema/);
  expect(await ui.dialog.getByRole("textbox").inputValue()).toContain('"required"');
  await ui.fill({ "JSON Schema": '{ "requird": ["lat"] }' });
  await ui.tap("Save");
  await ui.shows("dialog [role=alert]", 'did you mean "required"?');
  await ui.fill({ "JSON Schema": '{ "required": ["lat"], "unit": "deg" }' });
  await ui.tap("Save");
  await ui.shows("dialog [role=alert]", "unit");
  await ui.dialog.getByLabel("Go ahead all the same").check();
  await ui.tap("Save");
  await ui.shows("td[data-name=Refused]", "0");
  await ui.tap(/^Remove: /);
  await ui.dialog.getByRole("button", { name: "Remove" }).dblclick();
  await ui.shows("main", "There are no schemas");
  expect(writes).toEqual(["PUT", "PUT", "DELETE"]);
});

it("an administrator redrives one refused publish on the Work tab, and discards the others", async () => {
  const ui = await open();
  const { page, node } = ui;
  const setSchema = (schema: object) =>
    fetch(`${node.url}/schemas?filter=room`, {
      method: "PUT",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(schema),
    });
  await setSchema({ type: "number", maximum: 30 });
  const device = await connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, { clientId: "thermometer" });
  onTestFinished(() => device.endAsync());
  for (const topic of ["room", "$aws/things/pump"]) await device.publishAsync(topic, "31.5", { qos: 1 });
  await ui.visit("work");
  await ui.shows(".letters", "must be <= 30");
  await ui.judge("refused-publishes");
  await ui.tap("Redrive all");
  await ui.shows(".notice.failure", "nothing was redriven");
  await setSchema({ type: "number" });
  await ui.tapOn(page.getByRole("button", { name: /^Redrive: / }).first());
  await expect.poll(() => page.locator(".letters li").count()).toBe(1);
  await ui.tap(/^Discard all: /);
  await ui.tapOn(ui.dialog.getByRole("button", { name: "Discard all" }));
  await expect.poll(() => page.locator("main").textContent()).not.toContain("Refused publishes");
  await ui.visit("topics?topic=room");
  await ui.shows("main", "31.5");
});
