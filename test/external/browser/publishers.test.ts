/** Tests in a real browser that the dashboard shows publishers to administrators, and grants the permission. */
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { adminPages } from "./admin-page.ts";

const start = adminPages();

it("an administrator sees who published a message or a dead letter, as text, and can grant that to others", async () => {
  const dashboard = await start();
  const admin = await dashboard.logIn();
  const account = await admin.addUser("<img src=x>", "room/#");
  await admin.ask("PUT", "/consumers/jobs", { filters: ["room/#"] });
  const client = new Jangada(dashboard.node.url, account);
  await client.publish("room/1", "hello");
  await client.close();
  const pulled = await admin.ask<{ messages: { receipt: string }[] }>("POST", "/consumers/jobs/pull?wait=30");
  await admin.ask("POST", "/consumers/jobs/ack", { dead: pulled.messages.map(({ receipt }) => receipt) });
  const published = 'published by user "<img src=x>"';

  await dashboard.visit("topics?topic=room/1");
  await dashboard.shows(".value .about", published);
  await dashboard.visit("topics?topic=room/%23");
  await dashboard.page.locator(".tail .opener").tap();
  await dashboard.shows(".tail .about", published);
  await dashboard.judge("publisher");
  await dashboard.visit("work?consumer=jobs");
  await dashboard.shows(".letters", published);

  await dashboard.visit("access?part=grants");
  await dashboard.tap("New grant");
  await dashboard.fill({ "User or group": "@users", "Topic or filter": "room/#" });
  await dashboard.choose("Permission", "publisher");
  await dashboard.tap("Grant");
  await dashboard.shows("table", "publisher");
  expect(await dashboard.page.locator("img[src=x]").count()).toBe(0);
});
