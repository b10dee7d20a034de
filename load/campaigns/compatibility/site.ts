/** Runs the JavaScript client of a build in Chromium, on the pages of a site that is not the node's origin. */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { build } from "esbuild";
import type { Page } from "playwright-core";
import { launchBrowser, launchBrowserWithPageCache } from "../../lib/browser.ts";
import type { Stage } from "./stage.ts";

const FIRST_PAGE = '<script type="module" src="/client.js"></script><a href="/next">Next</a>';

/** Bundles `source`. The name `Jangada` in it refers to the JavaScript client of the build under test. */
export async function bundle(stage: Stage, source: string): Promise<string> {
  const contents = `import { Jangada } from ${JSON.stringify(stage.build.clientFile)};\n${source}`;
  const stdin = { contents, resolveDir: stage.directory };
  const { outputFiles } = await build({ stdin, bundle: true, format: "esm", write: false });
  return outputFiles.map(({ text }) => text).join("");
}

export interface Site {
  readonly origin: string;
  /** Opens a tab with a page that has the global `Jangada`, and a link to another page. */
  open(): Promise<Page>;
}

/** With `hasPageCache`, the browser keeps a page that is left in its back/forward cache, and its requests continue. */
export async function startSite(
  stage: Stage,
  { hasPageCache = false }: { hasPageCache?: boolean } = {},
): Promise<Site> {
  const script = await bundle(stage, "globalThis.Jangada = Jangada;");
  const server = createServer(({ url }, response) => {
    if (url === "/client.js") response.writeHead(200, { "content-type": "text/javascript" }).end(script);
    else response.writeHead(200, { "content-type": "text/html" }).end(url === "/" ? FIRST_PAGE : "Next page");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  stage.defer(() => server.close().closeAllConnections());
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const browser = hasPageCache
    ? await launchBrowserWithPageCache()
    : await launchBrowser(join(stage.directory, "profile"));
  stage.defer(() => browser.close());
  const open = async (): Promise<Page> => {
    const page = await browser.newPage();
    await page.goto(origin);
    return page;
  };
  return { origin, open };
}

/** Evaluates through the DevTools protocol, because Playwright loses track of a page that is restored. */
export async function evaluate(page: Page, expression: string): Promise<unknown> {
  const session = await page.context().newCDPSession(page);
  const { result } = await session.send("Runtime.evaluate", { expression, returnByValue: true });
  await session.detach();
  return result.value;
}
