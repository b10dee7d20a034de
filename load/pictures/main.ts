/**
 * `npm run pictures [-- --all DIRECTORY --seconds 60]`: writes the README's picture of the dashboard, from a node with
 * `--seconds` of a house's traffic. With `--all` it writes every view into a directory instead, to be looked through.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Page } from "playwright-core";
import { DESK, launchBrowser, PHONE } from "../lib/browser.js";
import { Options } from "../lib/options.js";
import { repositoryRoot } from "../lib/paths.js";
import { delay, removeDirectory, runMain, temporaryDirectory } from "../lib/support.js";
import { HOUSE, House, LONG, type Names } from "./house.js";

const README_SIZE = { width: 1_200, height: 600 };
/** The picture is in the repository and in the package. */
const README_BYTES_MAX = 130_000;
/** A view fills in over several requests. */
const SETTLE_MS = 2_000;

const addressOf = (view: string, open: Record<string, string> = {}): string =>
  `#/${view}?${new URLSearchParams(open)}`;

function viewsOf({ sensor, lamp, client, refused, consumer, bridge }: Names): Record<string, string> {
  return {
    topics: addressOf("topics"),
    search: addressOf("topics", { search: "lamp" }),
    sensor: addressOf("topics", { topic: sensor }),
    lamp: addressOf("topics", { topic: lamp }),
    filter: addressOf("topics", { topic: "#" }),
    clients: addressOf("clients"),
    client: addressOf("clients", { client }),
    refused: addressOf("clients", { client: refused }),
    work: addressOf("work"),
    consumer: addressOf("work", { consumer }),
    bridge: addressOf("work", { consumer: bridge }),
    cluster: addressOf("cluster"),
    users: addressOf("access"),
    grants: addressOf("access", { part: "grants" }),
  };
}

async function open(page: Page, address: string): Promise<void> {
  // A new document, so that no view keeps what the one before had unfolded.
  await page.goto("about:blank");
  await page.goto(address);
  await page.locator("main section").first().waitFor();
  await delay(SETTLE_MS);
}

async function writeViews(
  page: Page,
  home: string,
  views: Record<string, string>,
  start: string,
): Promise<void> {
  for (const [name, address] of Object.entries(views)) {
    await open(page, `${home}/${address}`);
    for (const size of [DESK, PHONE]) {
      await page.setViewportSize(size);
      for (const colorScheme of ["light", "dark"] as const) {
        await page.emulateMedia({ colorScheme });
        // Charts are drawn anew in a later frame.
        await delay(200);
        await page.screenshot({ path: `${start}-${name}-${size.width}-${colorScheme}.png`, fullPage: true });
      }
    }
    await page.setViewportSize(DESK);
  }
}

async function writeAll(page: Page, house: House, directory: string, seconds: number): Promise<void> {
  mkdirSync(directory, { recursive: true });
  const { topics = "", clients = "", work = "" } = viewsOf(HOUSE);
  await writeViews(page, house.url, { topics, clients, work }, join(directory, "empty"));
  await house.fill(seconds);
  await writeViews(page, house.url, viewsOf(HOUSE), join(directory, "house"));
  await house.addLongNames();
  await writeViews(page, house.url, viewsOf(LONG), join(directory, "long"));
  console.log(`wrote the pictures to ${directory}`);
}

async function writeReadmePicture(page: Page, house: House, seconds: number): Promise<void> {
  await house.fill(seconds);
  await page.setViewportSize(README_SIZE);
  await open(page, `${house.url}/${addressOf("topics", { topic: HOUSE.sensor })}`);
  await page.locator("main canvas").first().waitFor();
  // Otherwise the tree begins with half a row.
  await page.evaluate(`{
    const [tree, row] = [document.querySelector(".tree"), document.querySelector(".tree-row")];
    tree.scrollTop += row.offsetHeight - (tree.scrollTop % row.offsetHeight);
  }`);
  // In a still picture, a row that lights up looks like an error.
  const picture = await page.screenshot({ animations: "disabled" });
  if (picture.length > README_BYTES_MAX)
    throw new Error(`the picture has ${picture.length} bytes, and may have ${README_BYTES_MAX}`);
  writeFileSync(join(repositoryRoot(), "docs", "dashboard.png"), picture);
  console.log(`wrote docs/dashboard.png, ${picture.length} bytes`);
}

runMain(async () => {
  const options = new Options(["all", "seconds"]);
  const seconds = options.number("seconds", 60);
  const directory = temporaryDirectory("pictures");
  const browser = await launchBrowser(join(directory, "profile"));
  const house = await House.start(directory);
  try {
    const page = await browser.newPage();
    await page.goto(house.url);
    await page.getByLabel("User").fill(house.account.name);
    await page.getByLabel("Password").fill(house.account.password);
    await page.keyboard.press("Enter");
    await page.getByRole("navigation", { name: "Views" }).waitFor();
    if (options.has("all")) await writeAll(page, house, resolve(options.text("all", "")), seconds);
    else await writeReadmePicture(page, house, seconds);
    return 0;
  } finally {
    await browser.close();
    await house.close();
    removeDirectory(directory);
  }
});
