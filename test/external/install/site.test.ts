/** Builds the manual with `npm run docs`, and tests the site in a real browser. Screenshots go to test-output/site. */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, expect, it } from "vitest";
import { readText } from "../../tidy/source.ts";
import { browserForSuite, newPage, pixelsTooWide } from "../browser/support.ts";

/** No server listens on this origin. Playwright intercepts the requests, and responds with the built files. */
const SITE = "http://localhost";
const BUILT = "site/dist";
const browser = browserForSuite();

beforeAll(async () => {
  await promisify(execFile)("npm", ["run", "docs"], { env: { ...process.env, NODE_ENV: undefined } });
  await browser().route("**", (route) => {
    const { origin, pathname } = new URL(route.request().url());
    const path = join(BUILT, pathname.replace(/\/$/, "/index.html"));
    return route.fulfill(origin === SITE && existsSync(path) ? { path } : { status: 404 });
  });
});

const QUESTIONS = [
  ["why is my device refused?", "troubleshooting.html#why-is-my-device-refused"],
  ["why are my old messages gone?", "troubleshooting.html#messages-are-missing|retention.html"],
  ["how do I replace a member?", "cluster.html#.*replacing"],
  ["I forgot my password", "troubleshooting.html#i-forgot"],
  ["why is my stream silent behind nginx?", "troubleshooting.html#my-event-stream|deploying.html#behind"],
  ["how do I take a backup?", "docs/storage/backup.html"],
  ["what happens when the disk is full?", "(troubleshooting|storage).html#.*(disk|space)"],
  ["how do I send private notifications in Express?", "frameworks.html"],
  ["how do I get an alarm when a sensor is silent?", "alarms.html"],
  ["how long are messages kept?", "retention.html"],
  ["how do I back up", "backup.html#(taking|backups)"],
  ["how to enable https", "docs/security/tls.html"],
  ["run in docker", "/docker/"],
  ["messages missing after reconnect", "troubleshooting.html#messages-are-missing-after"],
  ["persistent session", "docs/protocols/mqtt.html#.*persistent-session"],
  ["mTLS", "docs/security/tls.html"],
  ["compare-and-swap", "transactions.html"],
  ["high availability", "cluster.html"],
  ["rolling upgrade", "upgrades.html"],
  ["time series", "history.html"],
  ["last will", "docs/protocols/mqtt.html#.*last-will"],
  ["TTL", "docs/protocols/(mqtt|http).html#.*ttl"],
  ["deduplication", "docs/protocols/(http|guarantees).html#.*deduplication"],
  ["backpressure", "storage.html#.*backpressure"],
  ["throughput", "measuring.html|RESULTS.html|#throughput"],
  ["SSE", "docs/(web/live-pages|protocols/http).html"],
];

it("searching for a common question finds the expected page among the first three hits", async () => {
  const { page } = await newPage(browser());
  await page.goto(`${SITE}/docs/`, { waitUntil: "networkidle" });
  await page.getByRole("button", { name: "Search" }).click();
  const hits = (): Promise<string> =>
    page.evaluate(`[...document.querySelectorAll("a.result")].slice(0, 3).map((a) => a.href).join("\\n")`);
  for (const [question, answer] of QUESTIONS) {
    await page.locator("#localsearch-input").fill("");
    await expect.poll(hits).toBe("");
    await page.locator("#localsearch-input").fill(question!);
    await expect.poll(hits).not.toBe("");
    expect.soft(await hits(), question).toMatch(new RegExp(answer!));
  }
});

it.each([
  [390, "dark"],
  [1_280, "light"],
] as const)(
  "the pages fit a window of %i pixels, and follow the system's %s theme",
  async (width, colorScheme) => {
    const { page, said } = await newPage(browser());
    await page.setViewportSize({ width, height: 1_000 });
    await page.emulateMedia({ colorScheme });
    for (const path of [
      "index",
      "docs/start/concepts",
      "docs/devices/home",
      "docs/reference/errors",
      "docs/reference/limits",
    ]) {
      await page.goto(`${SITE}/${path}.html`, { waitUntil: "networkidle" });
      await page.screenshot({ path: `test-output/site/${path.split("/").at(-1)}-${width}.png` });
      expect(await pixelsTooWide(page), path).toBe(0);
    }
    expect(await page.locator("html.dark").count()).toBe(Number(colorScheme === "dark"));
    expect(said).toEqual([]);
  },
);

it("the site has every page that llms.txt lists or that a released version refers to", () => {
  const listed = readText(`${BUILT}/llms.txt`).match(/(?<=\]\()[^)]+/g) ?? [];
  expect(listed).toContain("/docs/reference/routes.md");
  const named = [
    "access adding-a-command backup configuration embedding errors fastify frameworks imported-readings install",
    "kubernetes logins monitoring operations recovery retention upgrades",
  ]
    .join(" ")
    .split(" ")
    .flatMap((name) => [`docs/${name}.md`, `docs/${name}.html`]);
  expect([...listed, ...named].filter((path) => !existsSync(join(BUILT, path)))).toEqual([]);
});

it("an address from an earlier release leads to the same heading in the page's folder", async () => {
  const { page } = await newPage(browser());
  await page.goto(`${SITE}/docs/backup.html#recovering`, { waitUntil: "commit" });
  await page.waitForURL(`${SITE}/docs/storage/backup.html#recovering`);
  expect(await page.locator("#recovering").count()).toBe(1);
});
