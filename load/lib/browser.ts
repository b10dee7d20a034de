/** Launches Chromium with Playwright, for the browser tests and the screenshots. */
import { existsSync } from "node:fs";
import { type Browser, type BrowserContext, chromium } from "playwright-core";
import { findProgram } from "./paths.ts";

/** The browser to launch. The headless shell comes first, because it needs half the CPU time of the full browser. */
const EXECUTABLE = process.env["CHROMIUM"] ?? findProgram("chromium-headless-shell") ?? "/usr/bin/chromium";
const LAUNCH_ARGS = [
  "--headless",
  "--no-sandbox",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

/** Starts Chromium. Throws when there is none. */
export async function launchBrowser(
  profileDir: string,
  env = process.env,
  moreArgs: readonly string[] = [],
): Promise<BrowserContext> {
  if (!existsSync(EXECUTABLE)) {
    throw new Error(`there is no Chromium at ${EXECUTABLE}: install it, or say where it is in CHROMIUM`);
  }
  return chromium.launchPersistentContext(profileDir, {
    executablePath: EXECUTABLE,
    args: [...LAUNCH_ARGS, ...moreArgs],
    headless: true,
    env,
  });
}

/** Starts the full Chromium with its back/forward cache, which the headless shell lacks and Playwright disables. */
export function launchBrowserWithPageCache(): Promise<Browser> {
  return chromium.launch({
    executablePath: process.env["CHROMIUM"] ?? "/usr/bin/chromium",
    args: LAUNCH_ARGS,
    ignoreDefaultArgs: ["--disable-back-forward-cache"],
  });
}

/** The window sizes at which every page has to be usable. */
export const PHONE = { width: 360, height: 740 };
export const DESK = { width: 1_280, height: 800 };
