/** Runs the app and the commands of docs/web/live-pages.md and presence.md. guide-scripts.test.ts runs their shorter scripts. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { expect, it } from "vitest";
import { commandsIn, commandsOf } from "../../integration/docs/doc-commands.ts";
import { Shell } from "../../integration/docs/shell.ts";
import { readText } from "../../tidy/source.ts";
import { browserForTest, newPage, PATIENCE } from "./support.ts";

const GUIDE = readText("docs/web/live-pages.md");
const APP = "A page with notifications and presence";
const PRIVATE = "Adding authentication";

const firstBlock = (language: string): string =>
  new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, "ms").exec(GUIDE)?.[1] ?? "";
const online = (page: Page) =>
  expect.poll(async () => (await page.textContent("#online"))?.split(", ").sort(), PATIENCE);
const inbox = (page: Page) => expect.poll(() => page.locator("#inbox li").allTextContents(), PATIENCE);

it("the app shows who is online and each user's own notifications, with and without authentication", async () => {
  const shell = await Shell.open();
  writeFileSync(join(shell.folder, "server.mjs"), shell.localised(firstBlock("js")));
  writeFileSync(join(shell.folder, "index.html"), shell.localised(firstBlock("html")));
  const browser = await browserForTest();
  const [{ page: ana }, { page: bia }] = [await newPage(browser), await newPage(browser)];

  for (const [section, notification] of [
    [APP, "Your order has shipped"],
    [PRIVATE, "Only for you"],
  ] as const) {
    const commands = commandsOf(GUIDE, section);
    await shell.type(commands.slice(0, -1));
    await ana.goto(shell.localised("http://localhost:3000/?user=ana"));
    await bia.goto(shell.localised("http://localhost:3000/?user=bia"));
    for (const page of [ana, bia]) await online(page).toEqual(["ana", "bia"]);
    await shell.type(commands.slice(-1));
    await inbox(ana).toEqual([notification]);
    await inbox(bia).toEqual([]);
  }
  expect((await fetch(shell.localised("http://127.0.0.1:8080/messages?topic=inbox/ana"))).status).toBe(401);

  await bia.goto(shell.localised("http://localhost:3000/?user=%23"));
  await expect.poll(() => bia.textContent("body"), PATIENCE).toBe("Add ?user=ana to the address.");
  await online(ana).toEqual(["ana"]);
});

it("the commands of the live pages guide announce a user as online, and create a signed stream URL", async () => {
  const commands = [GUIDE, readText("docs/web/presence.md")].flatMap(commandsIn);
  const others = commands.filter(({ section }) => section !== APP && section !== PRIVATE);
  expect(others.map(({ section }) => section)).toEqual(["Creating a ticket", "Announcing presence"]);
  const [ticket = "", hold] = others.map(({ text }) => text);
  const shell = await Shell.open();
  const list = "npx jangada sub 'rooms/7/online/+' --retained --count 1";
  expect(await shell.type(["npx jangada serve", ticket])).toContain("/stream?ticket=");
  expect(await shell.type([`${hold} &`, list])).toContain('"info":"Ann"');
});
