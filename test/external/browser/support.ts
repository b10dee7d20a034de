/**
 * Helpers for the tests that drive Chromium with Playwright, which can read the console, emulate a phone and inject
 * scripts. Playwright cannot drive Debian's Firefox or WebKit, so `engines/` uses WebDriver for those.
 */
import { readFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { createRequire } from "node:module";
import type { BrowserContext, Page } from "playwright-core";
import { afterAll, beforeAll } from "vitest";
import { launchBrowser } from "../../../load/lib/browser.ts";
import { autoClose } from "../../support/cleanup.ts";
import { PATIENCE_MS } from "../../support/until.ts";

export { DESK, launchBrowser, PHONE } from "../../../load/lib/browser.ts";

/** Options for `expect.poll`, with a timeout that allows for a busy machine. */
export const PATIENCE = { timeout: PATIENCE_MS } as const;

/** Given an empty path, Playwright creates a temporary profile, and removes it when the browser closes. */
const TEMPORARY_PROFILE = "";

/** Starts Chromium with a new profile, and closes it when the running test ends. */
export function browserForTest(env = process.env): Promise<BrowserContext> {
  return autoClose(launchBrowser(TEMPORARY_PROFILE, env));
}

/** Runs one Chromium for all tests of a file or `describe` block. Hooks and tests get it from the returned function. */
export function browserForSuite(env = process.env): () => BrowserContext {
  let browser: BrowserContext;
  beforeAll(async () => {
    browser = await launchBrowser(TEMPORARY_PROFILE, env);
  });
  afterAll(() => browser?.close());
  return () => browser;
}

/** Opens a page that closes when the test ends. `said` collects its console messages and uncaught errors. */
export async function newPage(
  browser: BrowserContext,
): Promise<{ readonly page: Page; readonly said: readonly string[] }> {
  const said: string[] = [];
  const page = await autoClose(browser.newPage());
  page.setDefaultTimeout(PATIENCE_MS);
  page.on("console", (message) => said.push(message.text()));
  page.on("pageerror", (error) => said.push(error.message));
  return { page, said };
}

/** An init script that exposes the page's uPlot charts as `plots`, and the newest one as `plot`. */
export const PLOT_SPY = `{
  let wrapped;
  globalThis.plots = [];
  Object.defineProperty(globalThis, "uPlot", {
    get: () => wrapped,
    set(real) {
      wrapped = new Proxy(real, { construct: (_, given) => (plots[plots.length] = globalThis.plot = new real(...given)) });
    },
  });
}`;

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/** Returns the accessibility rules that axe finds violated, each with the first offending element. */
export async function brokenRules(page: Page): Promise<readonly string[]> {
  if (await page.evaluate("globalThis.axe === undefined")) await page.evaluate(AXE);
  // A page learns of a new window size only in its next frame, and its tables change their layout in the one after.
  await page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))");
  // A long name is shown in two boxes, which axe reads as two words. Its label is right if it is their text.
  return page.evaluate(`axe.run({ elementRef: true }).then(({ violations }) => violations.flatMap(({ id, nodes }) => {
    const isWholeName = ({ element }) => id === "label-content-name-mismatch" && element.ariaLabel === element.textContent;
    return nodes.filter((node) => !isWholeName(node)).slice(0, 1).map(({ html }) => id + ": " + html);
  }))`);
}

/** How many pixels of the page are beyond the window's right edge. */
export function pixelsTooWide(page: Page): Promise<number> {
  return page.evaluate("Math.max(0, document.documentElement.scrollWidth - innerWidth)");
}

/**
 * Returns the elements that scroll sideways, cut off their content or stick out of their card. Names and one-line
 * previews may end in an ellipsis, because a click shows them in full. With `isWhole`, only previews may.
 */
export function clippedParts(page: Page, isWhole = false): Promise<readonly string[]> {
  const shortened = isWhole ? ".brief" : ".brief, .name, .tree-label, .tree-value, .account";
  return page.evaluate(`[...document.querySelectorAll("body *:not(option, .uplot *)")].filter((element) => {
    const [box, style] = [element.getBoundingClientRect(), getComputedStyle(element)];
    if (box.width <= 1 || !element.checkVisibility() || style.clipPath !== "none") return false;
    if (element.closest("${shortened}") !== null) return false;
    // A row of the topic tree deliberately hides the fields that do not fit.
    if (box.top >= element.closest(".tree-fields")?.getBoundingClientRect().bottom - 1) return false;
    // A dialog only has to fit the window, not the card that opened it.
    const card = element.matches("dialog") ? null : element.parentElement.closest(".tile, dialog, section");
    const frame = (card ?? document.body).getBoundingClientRect();
    const isCut = style.overflowX !== "visible" && element.scrollWidth > element.clientWidth + 1;
    return (isCut && !element.matches("input, select")) || box.right > frame.right + 1 || box.left < frame.left - 1;
  }).map((element) => element.outerHTML.slice(0, 160))`);
}

/** Serves an empty page on a free port, which gives it its own origin. */
export async function servePage(): Promise<{ readonly server: Server; readonly origin: string }> {
  const server = createServer((_, response) => {
    response.writeHead(200, { "content-type": "text/html; charset=utf-8" });
    response.end("<!doctype html><title>jangada</title>");
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  const port = typeof address === "object" ? address?.port : undefined;
  return { server, origin: `http://127.0.0.1:${port}` };
}

/** The text of each table cell that takes more than one line, and is not a sentence or a list. */
export function wrappedCells(page: Page): Promise<readonly string[]> {
  return page.evaluate(`[...document.querySelectorAll("td[data-name]:not(:has(dialog, .wrapping))")].filter((cell) => {
    const range = new Range();
    range.selectNodeContents(cell);
    const boxes = [...range.getClientRects()];
    return boxes.some((one) => boxes.some((other) => one.top >= other.bottom));
  }).map((cell) => cell.textContent)`);
}
