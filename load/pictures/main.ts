/**
 * Takes the README's screenshot of the dashboard, from a node that has `--days` days of readings from a sample house.
 * With `--all`, it instead writes screenshots of the dashboard's views to a directory.
 *
 *   npm run pictures [-- --all DIRECTORY --only VIEW,VIEW --days 21]
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Page } from "playwright-core";
import { DESK, launchBrowser } from "../lib/browser.ts";
import { Options } from "../lib/options.ts";
import { repositoryRoot } from "../lib/paths.ts";
import { delay, removeDirectory, runMain, temporaryDirectory } from "../lib/support.ts";
import { snapshotOf } from "./camera.ts";
import { HOUSE, House, LONG } from "./house.ts";
import { smallPng } from "./small-png.ts";
import { STEPS, viewsOf } from "./views.ts";

const COMMON_PHONE = { width: 390, height: 844 };
const README_SIZE = { width: 1_280, height: 830 };
/** The size limit for the picture, which is part of the repository and of the package. */
const README_BYTES_MAX = 130_000;
/** The time for a view to load, which takes several requests. */
const SETTLE_MS = 2_000;

async function open(page: Page, address: string): Promise<void> {
  // Load a new document, so that nothing stays expanded from the previous view.
  await page.goto("about:blank");
  await page.goto(address);
  await page.locator("main section").first().waitFor();
  await delay(SETTLE_MS);
  await page.getByText("…", { exact: true }).first().waitFor({ state: "hidden" });
  // In a screenshot, a row that is highlighted for an update looks like an error.
  await page.evaluate('document.styleSheets[0].insertRule(".tree-flash { display: none }")');
}

async function writeViews(
  page: Page,
  home: string,
  views: Record<string, string>,
  start: string,
): Promise<void> {
  for (const [name, address] of Object.entries(views)) {
    await open(page, `${home}/${address}`);
    await STEPS[name]?.(page);
    for (const size of [DESK, COMMON_PHONE]) {
      await page.setViewportSize(size);
      for (const colorScheme of ["light", "dark"] as const) {
        await page.emulateMedia({ colorScheme });
        // Charts are redrawn in a later animation frame.
        await delay(200);
        await page.screenshot({
          path: `${start}-${name}-${size.width}-${colorScheme}.png`,
          // A dialog is centred in the window, so it needs no full-page screenshot.
          fullPage: (await page.locator("dialog").count()) === 0,
        });
      }
    }
    await page.setViewportSize(DESK);
  }
}

async function inHouse(page: Page, days: number, visit: (house: House) => Promise<void>): Promise<void> {
  const directory = temporaryDirectory("house");
  const house = await House.start(directory, days);
  try {
    await house.logIn(page);
    if (days > 0) await house.fill(await snapshotOf(page));
    await visit(house);
  } finally {
    await house.close();
    removeDirectory(directory);
  }
}

async function writeAll(page: Page, directory: string, days: number, only: string): Promise<void> {
  mkdirSync(directory, { recursive: true });
  const write = ({ url }: House, views: Record<string, string>, start: string): Promise<void> => {
    const wanted = Object.entries(views).filter(([name]) => only === "" || only.split(",").includes(name));
    return writeViews(page, url, Object.fromEntries(wanted), join(directory, start));
  };
  const { topics = "", clients = "", work = "" } = viewsOf(HOUSE);
  await inHouse(page, 0, (house) => write(house, { topics, clients, work }, "empty"));
  await inHouse(page, days, async (house) => {
    await write(house, viewsOf(HOUSE), "house");
    await house.addLongNames();
    await write(house, viewsOf(LONG), "long");
  });
  console.log(`wrote the pictures to ${directory}`);
}

async function writeReadmePicture(page: Page, house: House): Promise<void> {
  await page.setViewportSize(README_SIZE);
  await open(page, `${house.url}/${viewsOf(HOUSE)["pins"]}`);
  await page.getByRole("button", { name: "Add to my pins" }).click();
  await page.getByRole("heading", { name: "Pinned charts" }).waitFor();
  await open(page, `${house.url}/#/topics?range=7d`);
  await page.locator("main canvas").nth(3).waitFor();
  const picture = await smallPng(page, await page.screenshot());
  if (picture.length > README_BYTES_MAX)
    throw new Error(`the picture has ${picture.length} bytes, and may have ${README_BYTES_MAX}`);
  writeFileSync(join(repositoryRoot(), "docs", "start", "dashboard.png"), picture);
  console.log(`wrote docs/start/dashboard.png, ${picture.length} bytes`);
}

runMain(async () => {
  const options = new Options(["all", "only", "days"]);
  const days = options.number("days", 21);
  const directory = temporaryDirectory("pictures");
  const browser = await launchBrowser(join(directory, "profile"));
  try {
    const page = await browser.newPage();
    if (options.has("all"))
      await writeAll(page, resolve(options.text("all", "")), days, options.text("only", ""));
    else await inHouse(page, days, (house) => writeReadmePicture(page, house));
    return 0;
  } finally {
    await browser.close();
    removeDirectory(directory);
  }
});
