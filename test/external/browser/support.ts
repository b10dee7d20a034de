/**
 * Chromium in the hands of Playwright, and pages for it that each have an origin of their own: for tests that hear the console, play a phone, choose colours,
 * type key by key or change a page before it begins. Playwright does that with no Firefox and no WebKit that Debian has. The tests for every engine
 * are in `engines.test.ts`.
 */
import { readFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { createRequire } from "node:module";
import type { BrowserContext, Page } from "playwright-core";
import { onTestFinished } from "vitest";

export { DESK, launchBrowser, PHONE } from "../../../load/lib/browser.js";

/** For `expect.poll` on a busy machine. */
export const PATIENCE = { timeout: 20_000 } as const;

/** A new page that is closed when the test is over, and what it has said to the console, or thrown, since. */
export async function newPage(
  browser: BrowserContext,
): Promise<{ readonly page: Page; readonly said: readonly string[] }> {
  const said: string[] = [];
  const page = await browser.newPage();
  onTestFinished(() => page.close());
  page.on("console", (message) => said.push(message.text()));
  page.on("pageerror", (error) => said.push(error.message));
  return { page, said };
}

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/** The names of rules that axe finds broken, with the first place of each. */
export async function brokenRules(page: Page): Promise<readonly string[]> {
  if (await page.evaluate("globalThis.axe === undefined")) await page.evaluate(AXE);
  return page.evaluate(
    `axe.run().then(({ violations }) => violations.map(({ id, nodes }) => id + ": " + nodes[0].html))`,
  );
}

/** How many pixels of the page are beyond the window's right edge. */
export function pixelsTooWide(page: Page): Promise<number> {
  return page.evaluate("Math.max(0, document.documentElement.scrollWidth - innerWidth)");
}

/** A page on a port, so an origin, of its own. */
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

/** The text of each table cell that takes more than one line. */
export function wrappedCells(page: Page): Promise<readonly string[]> {
  return page.evaluate(`[...document.querySelectorAll("td[data-name]:not(:has(dialog))")].filter((cell) => {
    const range = new Range();
    range.selectNodeContents(cell);
    const boxes = [...range.getClientRects()];
    return boxes.some((one) => boxes.some((other) => one.top >= other.bottom));
  }).map((cell) => cell.textContent)`);
}
