/** Opens the dashboard of a new node on a touch screen, for the tests of an administrator's forms. */

import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { BrowserContextOptions, Locator, Page } from "playwright-core";
import { expect, onTestFinished } from "vitest";
import type { ServeConfig } from "../../../src/config/config.ts";
import { Admin } from "../../integration/clients/closed-node.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import {
  brokenRules,
  browserForSuite,
  clippedParts,
  DESK,
  newPage,
  PATIENCE,
  pixelsTooWide,
} from "./support.ts";

/** Chromium takes two taps within 400 ms for a double tap. */
const DOUBLE_TAP_MS = 450;

export class AdminPage {
  #doubleTapOver = Promise.resolve();
  readonly node: TestNode;
  readonly page: Page;

  constructor(node: TestNode, page: Page) {
    this.node = node;
    this.page = page;
  }

  /** The topmost dialog. */
  get dialog(): Locator {
    return this.page.getByRole("dialog").last();
  }

  /** Adds the first user, and logs in at `url`. */
  async logIn(url = this.node.url): Promise<Admin> {
    const admin = await Admin.close(this.node.url);
    await this.page.goto(url);
    await this.page.getByLabel("User").fill(admin.account.user);
    await this.page.getByLabel("Password").fill(admin.account.password);
    await this.page.keyboard.press("Enter");
    await this.page.getByRole("navigation", { name: "Views" }).waitFor();
    return admin;
  }

  async visit(view: string): Promise<void> {
    await this.page.goto(`${this.node.url}/#/${view}`);
  }

  tap(name: string | RegExp): Promise<void> {
    return this.tapOn(this.page.getByRole("button", { name, exact: true }).first());
  }

  /** Taps a control once. It waits after the previous tap, because the dashboard lets a double tap act only once. */
  async tapOn(control: Locator): Promise<void> {
    await this.#doubleTapOver;
    await control.tap();
    this.#doubleTapOver = delay(DOUBLE_TAP_MS);
  }

  async fill(fields: Readonly<Record<string, string>>): Promise<void> {
    for (const [name, text] of Object.entries(fields))
      await this.dialog.getByRole("textbox", { name }).fill(text);
  }

  async choose(name: string, option: string): Promise<void> {
    await this.dialog.getByRole("combobox", { name }).selectOption(option);
  }

  shows(selector: string, text: string): Promise<void> {
    const shown = async (): Promise<string> => (await this.page.locator(selector).allTextContents()).join();
    return expect.poll(shown, PATIENCE).toContain(text);
  }

  /** Checks accessibility and layout in both themes and sizes. Saves pictures in `$SCREENSHOTS`, if set. */
  async judge(name: string): Promise<void> {
    const { page } = this;
    const directory = process.env["SCREENSHOTS"];
    for (const size of [{ width: 390, height: 800 }, DESK]) {
      await page.setViewportSize(size);
      await expect.poll(async () => [await pixelsTooWide(page), await clippedParts(page)]).toEqual([0, []]);
      for (const colorScheme of ["dark", "light"] as const) {
        await page.emulateMedia({ colorScheme });
        if (directory)
          await page.screenshot({ path: join(directory, `${name}-${size.width}-${colorScheme}.png`) });
        expect(await brokenRules(page), name).toEqual([]);
      }
    }
  }
}

/** Starts Chromium for a test file, and returns a function that starts a node and a page for one test. */
export function adminPages(
  browserOptions: BrowserContextOptions = {},
): (config?: Partial<ServeConfig>, isProxied?: boolean) => Promise<AdminPage> {
  const chromium = browserForSuite();
  return async (config, isProxied = false) => {
    const node = await startTestNode(config);
    onTestFinished(() => node.close());
    // With the node as the browser's proxy, a test can open it under any host name.
    const options = {
      ...browserOptions,
      hasTouch: true,
      viewport: DESK,
      ...(isProxied && { proxy: { server: node.url } }),
    };
    const { page } = await newPage(await autoClose(chromium().browser()!.newContext(options)));
    return new AdminPage(node, page);
  };
}
