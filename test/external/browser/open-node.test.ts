/** Tests in Chromium what a page of another site, and a page with a rebound name, can get from a node without users. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { BrowserContext, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { freePort, isReady } from "../../../load/lib/support.ts";
import { PROGRAM } from "../../integration/cli/support.ts";
import { commandsIn } from "../../integration/docs/doc-commands.ts";
import { Site } from "../../integration/mosquitto-import/support.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { composeVariables, imageVariables } from "../../support/docker-settings.ts";
import { readText } from "../../tidy/source.ts";
import { launchBrowser, newPage, PATIENCE, servePage } from "./support.ts";

const RESOLVER =
  "MAP rebound.example 127.0.0.1, MAP other.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1";

let browser: BrowserContext;
let pages: Awaited<ReturnType<typeof servePage>>;
beforeAll(async () => {
  browser = await launchBrowser("", process.env, ["--no-proxy-server", `--host-resolver-rules=${RESOLVER}`]);
  pages = await servePage();
});
afterAll(async () => {
  await browser?.close();
  pages?.server.close();
});

interface Setup {
  readonly flags?: readonly string[];
  readonly dataDir?: string;
  readonly env?: Readonly<Record<string, string>>;
}

function dockerRun(): Setup {
  const command = commandsIn(readText("README.md")).find(({ text }) => text.startsWith("docker run"));
  return { flags: command!.text.split(" serve ")[1]!.split(" "), env: imageVariables() };
}

async function imported(listeners: string): Promise<Setup> {
  const site = new Site({ "mosquitto.conf": `allow_anonymous true\n${listeners}` });
  expect((await site.import()).code).toBe(0);
  return { flags: ["--config", site.path("jangada.yaml")], dataDir: site.path("data") };
}

/** Starts the built program with a message in the topic `room`. */
async function serve(
  { flags = [], env = {}, dataDir = testDirectory("open") }: Setup,
  port: number,
): Promise<void> {
  const place = ["--http-port", `${port}`, "--mqtt-port", "0", "--data-dir", dataDir];
  const node = await Child.start(process.execPath, [PROGRAM, "serve", ...flags, ...place], { env });
  onTestFinished(async () => void (await node.stop("SIGKILL")));
  const url = `http://127.0.0.1:${port}`;
  await expect.poll(() => isReady(url), PATIENCE).toBe(true);
  await fetch(`${url}/topics/room/messages?retain=true`, { method: "POST", body: "private" });
}

/** Tries every way into the node at `host`. A response that the browser withholds from the page is "blocked". */
function tryEverything(page: Page, host: string): Promise<Record<string, unknown>> {
  return page.evaluate(`(async () => {
    const node = "http://${host}";
    const ask = (path, init) => fetch(node + path, init).then(({ status }) => status, () => "blocked");
    const json = { "content-type": "application/json" };
    const outcomeOf = (source, event) => new Promise((resolve) => {
      source.addEventListener(event, () => resolve("open"));
      source.onerror = () => resolve("blocked");
    }).finally(() => source.close());
    // The browser sends these two without a preflight, so only their effects show whether they were refused.
    await ask("/access/users", { method: "POST", mode: "no-cors", body: '{"name":"admin"}' });
    await ask("/topics/forged/messages", { method: "POST", mode: "no-cors", body: "x" });
    return {
      history: await ask("/topics/room/messages"),
      stream: await outcomeOf(new EventSource(node + "/topics/room/stream?retained=true"), "message"),
      mqtt: await outcomeOf(new WebSocket("ws://${host}/mqtt", "mqtt"), "open"),
      publish: await ask("/topics/forged/messages", { method: "POST", body: "x" }),
      rules: await ask("/access"),
      backup: await ask("/backup", { method: "POST" }),
      remove: await ask("/topics/room", { method: "DELETE" }),
      addUser: await ask("/access/users", { method: "POST", headers: json, body: '{"name":"admin"}' }),
    };
  })()`);
}

const all = (outcome: unknown, names: string) =>
  Object.fromEntries(names.split(" ").map((name) => [name, outcome]));
const MANAGEMENT = "rules backup remove addUser";
const NOTHING = all("blocked", `history stream mqtt publish ${MANAGEMENT}`);
const MISDIRECTED = { ...NOTHING, ...all(421, `history publish ${MANAGEMENT}`) };
const MESSAGES = { history: 200, stream: "open", mqtt: "open", publish: 201 };
const messagesAnd = (refusal: number) => ({ ...MESSAGES, ...all(refusal, MANAGEMENT) });
const topicsAfter = (outcome: object): string[] =>
  "publish" in outcome && outcome.publish === 201 ? ["forged", "room"] : ["room"];

/** Lists the topics without credentials, which also fails if a page has added a user. */
async function topicsAt(port: number): Promise<string[]> {
  const response = await fetch(`http://127.0.0.1:${port}/topics`);
  return ((await response.json()) as { topics: { name: string }[] }).topics.map(({ name }) => name);
}

describe.each<[string, () => Setup | Promise<Setup>, rebound: object, otherSite: object]>([
  ["npm start", () => ({}), MISDIRECTED, NOTHING],
  ["the README's docker run", dockerRun, MISDIRECTED, NOTHING],
  [
    "docker-compose.yml",
    () => ({ env: composeVariables("docker-compose.yml", "jangada") }),
    MISDIRECTED,
    NOTHING,
  ],
  ["the tutorial", () => ({ flags: ["--cors-origins", "*"] }), MISDIRECTED, messagesAnd(403)],
  ["an import from mosquitto", () => imported("listener 1883"), MISDIRECTED, NOTHING],
  // In mosquitto, too, every site could publish and subscribe over this listener.
  [
    "an import from mosquitto with WebSocket",
    () => imported("listener 1883\nlistener 9001\nprotocol websockets"),
    messagesAnd(401),
    messagesAnd(401),
  ],
])("with the settings of %s", (_name, setup, forRebound, forOtherSites) => {
  it("a page with a rebound name gets no more than any site, and the node's own page works", async () => {
    const port = await freePort();
    const { page } = await newPage(browser);
    // The page comes from its author's server, whose place the node then takes.
    const author = createServer((_, response) => response.end("a page")).listen(port, "127.0.0.1");
    await once(author, "listening");
    await page.goto(`http://rebound.example:${port}/`);
    author.close().closeAllConnections();
    await serve(await setup(), port);
    expect(await tryEverything(page, `rebound.example:${port}`)).toEqual(forRebound);
    expect(await topicsAt(port)).toEqual(topicsAfter(forRebound));
    await page.goto(`http://127.0.0.1:${port}/`);
    expect(await page.evaluate('fetch("/topics").then(({ status }) => status)')).toBe(200);
  });

  it("a page of another site cannot manage the node", async () => {
    const port = await freePort();
    await serve(await setup(), port);
    const { page } = await newPage(browser);
    await page.goto(pages.origin.replace("127.0.0.1", "other.example"));
    expect(await tryEverything(page, `127.0.0.1:${port}`)).toEqual(forOtherSites);
    expect(await topicsAt(port)).toEqual(topicsAfter(forOtherSites));
  });
});
