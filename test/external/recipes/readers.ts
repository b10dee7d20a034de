/** Subscribers that use a plain EventSource, and rely on its automatic reconnection. */
import { EventSource } from "eventsource";
import type { BrowserContext, Page } from "playwright-core";

export interface ReaderState {
  readonly texts: readonly string[];
  /** The number of lost connections and failed connection attempts. */
  readonly breaks: number;
  /** Whether the `EventSource` has stopped reconnecting, as the standard requires after any status but 200. */
  readonly isOver: boolean;
}

export interface Reader {
  state(): Promise<ReaderState>;
  close(): Promise<void>;
}

/** Subscribes in Node, with the `eventsource` package. */
export function readInNode(url: string): Reader {
  const texts: string[] = [];
  let breaks = 0;
  const source = new EventSource(url);
  source.onmessage = ({ data }) => texts.push(data);
  source.onerror = () => {
    breaks += 1;
  };
  return {
    state: async () => ({ texts, breaks, isOver: source.readyState === source.CLOSED }),
    close: async () => source.close(),
  };
}

/** Opens a page that accepts self-signed certificates. */
async function openPage(browser: BrowserContext, url: string): Promise<Page> {
  const page = await browser.newPage();
  const devTools = await browser.newCDPSession(page);
  await devTools.send("Security.setIgnoreCertificateErrors", { ignore: true });
  await page.goto(url);
  return page;
}

/** Subscribes in a browser, from a page of the given site. */
export async function readInBrowser(browser: BrowserContext, site: string, url: string): Promise<Reader> {
  const page = await openPage(browser, site);
  await page.evaluate(`
    globalThis.texts = [];
    globalThis.breaks = 0;
    globalThis.source = new EventSource(${JSON.stringify(url)});
    source.onmessage = ({ data }) => texts.push(data);
    source.onerror = () => { breaks += 1; };
  `);
  return {
    state: () => page.evaluate("({ texts, breaks, isOver: source.readyState === EventSource.CLOSED })"),
    close: () => page.close(),
  };
}

/** Subscribes in a browser, with a script that logs the messages of `room/1`. Resolves once its stream has an event id to resume from. */
export async function readWithScript(browser: BrowserContext, site: string, script: string): Promise<Reader> {
  const page = await openPage(browser, `${site}/healthz`);
  const texts: string[] = [];
  page.on("console", (said) => {
    if (said.type() === "log") texts.push(said.text());
  });
  await page.addScriptTag({ type: "module", content: `${script}\nglobalThis.stream = stream;` });
  await page.waitForFunction("globalThis.stream?.lastEventId");
  return {
    state: async () => ({ texts, breaks: 0, isOver: false }),
    close: () => page.close(),
  };
}
