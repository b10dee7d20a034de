/** A visit to a page that uses the JavaScript client. A test can hold the page's first write, leave, and come back. */
import { expect, onTestFinished } from "vitest";
import { TcpProxy } from "../../../load/lib/tcp-proxy.ts";
import { autoClose } from "../../support/cleanup.ts";
import type { Browser, Tab } from "./engines/browser.ts";
import { HoldingProxy, type Stage } from "./holding-proxy.ts";
import { PATIENCE } from "./support.ts";

const SLOW_ROUND_TRIP_MS = 1_500;

/** How the page reaches the node. The slow link also leads to another origin. */
export type Route = "on the same origin" | "across origins" | "on a slow link";

/**
 * The ways to leave a page. Only a link can put it into the back/forward cache, where Chromium lets its requests go
 * on. The other two destroy it, which cancels the requests without `keepalive`.
 */
export const EXITS = ["follows a link", "is replaced", "is closed"] as const;
export type Exit = (typeof EXITS)[number];

interface VisitOptions {
  readonly browser: Browser;
  readonly nodeUrl: string;
  readonly siteUrl: string;
  readonly route: Route;
  /** The global variables of the page's scripts, besides `Jangada` and `url`, which is the node's address. */
  readonly globals: object;
}

export class Visit {
  readonly #tab: Tab;
  readonly #proxy: HoldingProxy;
  readonly #url: string;
  #isClosed = false;

  private constructor(tab: Tab, proxy: HoldingProxy, url: string) {
    this.#tab = tab;
    this.#proxy = proxy;
    this.#url = url;
  }

  /** Opens the page for the running test. The node gets a new origin, for which no preflight is cached. */
  static async start({ browser, nodeUrl, siteUrl, route, globals }: VisitOptions): Promise<Visit> {
    const proxy = await autoClose(HoldingProxy.start(nodeUrl, siteUrl));
    const roundTripMs = route === "on a slow link" ? SLOW_ROUND_TRIP_MS : 0;
    const link = await autoClose(TcpProxy.start({ host: "127.0.0.1", port: proxy.port }, roundTripMs));
    const url = `http://${link.authority}`;
    const tab = await browser.open(route === "on the same origin" ? url : siteUrl);
    const visit = new Visit(tab, proxy, url);
    onTestFinished(() => visit.#close());
    await tab.add(`import { Jangada } from "@jangada/client";
      Object.assign(globalThis, ${JSON.stringify({ ...globals, url })}, { Jangada });`);
    await visit.poll("typeof Jangada").toBe("function");
    return visit;
  }

  /** Runs statements in the page. They may use `await`. */
  async run(script: string): Promise<void> {
    await this.#evaluate(`(async () => { ${script} })()`);
  }

  /** Runs statements in the page, and resolves once the first write that they start is held at this stage. */
  async runAndHold(stage: Stage, script: string): Promise<void> {
    await Promise.all([this.#proxy.hold(stage), this.run(script)]);
  }

  /** Lets the held write go on. */
  release(): void {
    this.#proxy.release();
  }

  /** Evaluates an expression in the page until its value passes the assertion that follows. */
  poll(expression: string): ReturnType<typeof expect.poll> {
    return expect.poll(() => this.#evaluate(expression), PATIENCE);
  }

  async leave(exit: Exit): Promise<void> {
    if (exit === "is closed") return this.#close();
    const method = exit === "follows a link" ? "assign" : "replace";
    await this.#navigate(`location.${method}(location.origin + "//next")`, "//next");
  }

  /** Goes back to the page, and returns whether the browser restored it from the back/forward cache. */
  async comeBack(): Promise<boolean> {
    await this.#navigate("history.back()", "/");
    return this.#evaluate("'Jangada' in globalThis");
  }

  /** Waits for the requests that are still on their way, so that a test sees any duplicates that they store. */
  async drain(): Promise<void> {
    // A round trip outlasts what the link is carrying, including the request that follows a preflight's response.
    await (await fetch(`${this.#url}/healthz`)).arrayBuffer();
    await this.#proxy.idle();
  }

  /** Evaluates in the page's own realm, because Firefox gives WebDriver scripts a separate global object. */
  #evaluate<Value>(expression: string): Promise<Value> {
    return this.#tab.run(`window.eval(${JSON.stringify(expression)})`);
  }

  async #navigate(script: string, path: string): Promise<void> {
    // The timer lets the WebDriver command finish first, because it fails if its page is unloaded.
    await this.run(`setTimeout(() => ${script});`);
    await this.poll("location.pathname").toBe(path);
  }

  async #close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.#tab.close();
  }
}
