/**
 * `npm run bench dashboard -- [--topics 200000] [--rate 5000] [--seconds 10] [--rounds 3] [--only nested,flat]`: how long the
 * dashboard's tree takes in Chromium on a node with many topics and a flood, and what an open dashboard costs that node.
 */
import { join } from "node:path";
import type { BrowserContext, Page } from "playwright-core";
import { DESK, launchBrowser } from "../../lib/browser.js";
import { Loader } from "../../lib/loader.js";
import { cpuSeconds, describeMachine } from "../../lib/machine.js";
import { Options } from "../../lib/options.js";
import { type Server, startServer } from "../../lib/server.js";
import { median } from "../../lib/statistics.js";
import { delay, removeDirectory, runMain, temporaryDirectory } from "../../lib/support.js";
import { formatNumber, renderText } from "../../lib/table.js";
import type { Latencies } from "./publisher.js";
import { SHAPES, type ShapeName } from "./shapes.js";

const FILL_MS_MAX = 600_000;
const STEP_MS_MAX = 60_000;
/** For the node to write the new topics to its disk. */
const SETTLE_MS = 3_000;

interface Settings {
  readonly shape: ShapeName;
  readonly topics: number;
  readonly rate: number;
  readonly seconds: number;
  readonly rounds: number;
}

interface Stage extends Settings {
  readonly server: Server;
  readonly publisher: Loader;
  readonly browser: BrowserContext;
}

/** The figures of all rounds, by the name of their row. */
class Figures {
  readonly #values = new Map<string, number[]>();

  add(name: string, value: number): void {
    this.#values.set(name, [...(this.#values.get(name) ?? []), value]);
  }

  get rows(): string[][] {
    const shown = (value: number): string => value.toFixed(value < 100 ? 1 : 0);
    return [...this.#values].map(([name, values]) => [
      name,
      shown(median(values)),
      values.map(shown).join(", "),
    ]);
  }
}

const rowOf = (name: string): string => `[role=treeitem][data-name="${name}"]`;

/** The milliseconds from the start of `act` until the page has an element. */
async function timed(page: Page, act: () => Promise<unknown>, selector: string): Promise<number> {
  const startMs = performance.now();
  await act();
  // Playwright's own waits do not fit: a locator pauses up to 500 ms between its looks, and the page's policy forbids the eval of waitForFunction.
  const isThere = await page.evaluate(`(async () => {
    for (const end = performance.now() + ${STEP_MS_MAX}; performance.now() < end; await new Promise(requestAnimationFrame))
      if (document.querySelector(${JSON.stringify(selector)}) !== null) return true;
  })()`);
  if (!isThere) throw new Error(`the page did not show ${selector} within ${STEP_MS_MAX} ms`);
  return performance.now() - startMs;
}

/** Leaves the tree unfolded, with values in sight. */
async function walk({ server, shape, topics }: Stage, page: Page, figures: Figures): Promise<void> {
  const { branches, nameOf } = SHAPES[shape];
  const home = `http://${server.http.host}:${server.http.port}/`;
  figures.add(
    "open the tree, ms",
    await timed(page, () => page.goto(home, { waitUntil: "commit" }), "[role=treeitem]"),
  );
  for (const branch of branches) {
    const arrow = page.locator(`${rowOf(branch)} .tree-arrow`);
    // A branch that is alone at the top is unfolded from the start.
    if ((await page.locator(rowOf(branch)).getAttribute("aria-expanded")) === "true")
      await timed(page, () => arrow.click(), `${rowOf(branch)}[aria-expanded=false]`);
    figures.add(`unfold ${branch}, ms`, await timed(page, () => arrow.click(), `[data-name^="${branch}/"]`));
  }
  const scroll = (share: number) => () =>
    page.evaluate(
      `{ const tree = document.querySelector("[role=tree]"); tree.scrollTop = ${share} * tree.scrollHeight; }`,
    );
  const isLong = await page.evaluate('document.querySelector("[role=tree]").scrollHeight > 10_000');
  if (isLong) {
    const far = `[role=tree]:not(:has(${rowOf(branches[0])})) [role=treeitem]`;
    figures.add("scroll to the middle, ms", await timed(page, scroll(0.5), far));
  }
  const search = page.getByLabel("Search topics");
  const name = nameOf(topics - 1);
  figures.add("search, ms", await timed(page, () => search.fill(name.slice(2)), `${rowOf(name)} mark`));
  await timed(page, () => search.fill(""), rowOf(branches[0]));
}

async function measure({ server, publisher, seconds }: Stage, what: string, figures: Figures): Promise<void> {
  await publisher.ask("take");
  const [startMs, cpuBefore] = [performance.now(), cpuSeconds(server.child.pid)];
  await delay(seconds * 1_000);
  const { count, p50, p99, longest } = await publisher.ask<Latencies>("take");
  const passed = (performance.now() - startMs) / 1_000;
  figures.add(
    `${what}: node's processor time, % of a core`,
    (100 * (cpuSeconds(server.child.pid) - cpuBefore)) / passed,
  );
  figures.add(`${what}: publishes a second`, count / passed);
  figures.add(`${what}: publish p50, ms`, p50);
  figures.add(`${what}: publish p99, ms`, p99);
  figures.add(`${what}: longest publish, ms`, longest);
}

async function round(stage: Stage, figures: Figures): Promise<void> {
  await measure(stage, "no dashboard", figures);
  const page = await stage.browser.newPage();
  await page.setViewportSize(DESK);
  await walk(stage, page, figures);
  figures.add(
    "longest publish during these steps, ms",
    (await stage.publisher.ask<Latencies>("take")).longest,
  );
  await measure(stage, "open dashboard", figures);
  await page.locator(".tree-flash").first().waitFor({ state: "attached" });
  await page.close();
}

async function run(settings: Settings, directory: string, browser: BrowserContext): Promise<void> {
  const { shape, topics, rate, seconds, rounds } = settings;
  const server = await startServer({ dataDir: join(directory, shape) });
  const publisher = await Loader.start("load/bench/dashboard/publisher.js");
  try {
    await publisher.ask("fill", { mqtt: server.mqtt, shape, topics }, FILL_MS_MAX);
    await publisher.ask("flood", { shape, topics, rate });
    await delay(SETTLE_MS);
    const figures = new Figures();
    for (let done = 0; done < rounds; done += 1)
      await round({ ...settings, server, publisher, browser }, figures);
    const title = `${formatNumber(topics)} topics, ${shape}, and ${formatNumber(rate)} messages a second`;
    const notes = [
      `Publishes have QoS 1 and go to random topics, a few of them new. Each round measures ${seconds} s without and with a dashboard.`,
      `The browser shares the machine with the node: ${describeMachine()}`,
    ];
    console.log(renderText({ title, columns: ["", "median", "rounds"], rows: figures.rows, notes }));
  } finally {
    await publisher.stop();
    await server.child.stop("SIGKILL");
  }
}

runMain(async () => {
  const options = new Options(["topics", "rate", "seconds", "rounds", "only"]);
  const sizes = {
    topics: options.number("topics", 200_000, 1_000),
    rate: options.number("rate", 5_000),
    seconds: options.number("seconds", 10),
    rounds: options.number("rounds", 3),
  };
  const shapes = options.text("only", Object.keys(SHAPES).join(",")).split(",");
  if (!shapes.every((shape): shape is ShapeName => Object.hasOwn(SHAPES, shape)))
    throw new Error(`--only takes ${Object.keys(SHAPES).join(", ")}`);
  const directory = temporaryDirectory("dashboard");
  const browser = await launchBrowser(join(directory, "profile"));
  try {
    for (const shape of shapes) await run({ ...sizes, shape }, directory, browser);
    return 0;
  } finally {
    await browser.close();
    removeDirectory(directory);
  }
});
