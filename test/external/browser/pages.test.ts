/**
 * Tests the chat page and the API reference (Swagger UI) in a desktop and a phone window. Screenshots go to
 * test-output/pages.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { brokenRules, browserForSuite, DESK, newPage, PHONE, pixelsTooWide } from "./support.ts";

const PICTURES = join(repositoryRoot(), "test-output", "pages");
const dataDir = temporaryDirectory("pages-data");

let server: Server;
const browser = browserForSuite();
beforeAll(async () => {
  mkdirSync(PICTURES, { recursive: true });
  server = await startServer({ dataDir });
});
afterAll(async () => {
  await server.child.stop("SIGKILL");
  removeDirectory(dataDir);
});

const addressOf = (path: string): string => `http://${server.http.host}:${server.http.port}${path}`;

let said: readonly string[];
let page: Page;
beforeEach(async () => {
  ({ page, said } = await newPage(browser()));
});

describe.each([
  ["on a desktop", DESK, "light"],
  ["on a phone", PHONE, "dark"],
] as const)("%s", (where, size, colorScheme) => {
  beforeEach(async () => {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
  });

  it("the chat page passes the accessibility checks and fits the window, before and after joining", async () => {
    await page.goto(addressOf("/chat#sala"));
    // Clear the stored name, because a returning user skips the form.
    await page.evaluate("localStorage.clear()");
    await page.reload();
    await page.getByLabel("Who are you?").waitFor();
    expect(await brokenRules(page)).toEqual([]);
    await page.getByLabel("Who are you?").fill("bia");
    await page.getByRole("button", { name: "Come in" }).click();
    await page.getByLabel("Say").fill(`oi, ${where}`);
    await page.getByLabel("Say").press("Enter");
    await expect.poll(() => page.getByRole("log").textContent()).toContain(`oi, ${where}`);
    expect(await brokenRules(page)).toEqual([]);
    expect(await pixelsTooWide(page)).toBe(0);
    await page.screenshot({ path: join(PICTURES, `chat ${where}.png`) });
    expect(said).toEqual([]);
  });

  it("the API reference lists /healthz, and Try it out gets a 200", async () => {
    // Swagger UI renders only the visible part of a long list, so go to the route with a deep link.
    await page.goto(addressOf("/docs#/operations/healthz"));
    const health = page.locator(".opblock", { hasText: "/healthz" });
    await health.getByRole("button", { name: "Try it out" }).click();
    await health.getByRole("button", { name: "Execute" }).click();
    await expect.poll(() => health.locator(".live-responses-table").textContent()).toContain("200");
    expect(await pixelsTooWide(page)).toBe(0);
    await page.screenshot({ path: join(PICTURES, `reference ${where}.png`) });
    expect(said).toEqual([]);
  });
});
