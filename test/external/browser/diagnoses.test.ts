/** Tests in Chromium that the client names the cause of failures that a browser hides from a page. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { tokenOf } from "../../integration/clients/closed-node.ts";
import { urlOf } from "../../support/http-calls.ts";
import { serveClientPage } from "./client-page.ts";
import { browserForSuite, newPage } from "./support.ts";

type Site = Awaited<ReturnType<typeof serveClientPage>>;

const browser = browserForSuite();
const dataDir = temporaryDirectory("diagnoses-data");
let node: Server;
let allowed: Site;
let foreign: Site;

beforeAll(async () => {
  [allowed, foreign] = await Promise.all([serveClientPage(), serveClientPage()]);
  node = await startServer({ dataDir, flags: ["--cors-origins", allowed.origin] });
});
afterAll(async () => {
  await node.child.stop("SIGKILL");
  for (const { server } of [allowed, foreign]) {
    server.closeAllConnections();
    server.close();
  }
  removeDirectory(dataDir);
});

/** Opens a page. `run` evaluates an async function's body, which can use `Jangada`, `followStream` and `node`. */
async function openPage({ origin }: Site) {
  const { page, said } = await newPage(browser());
  await page.goto(origin);
  const run = (body: string): Promise<string> =>
    page.evaluate(`(async () => {
      const node = "${urlOf(node)}";
      const { Jangada } = await import("@jangada/client");
      const { followStream } = await import("/client/follow-stream.js");
      ${body}
    })().catch(({ code, message }) => code + ": " + message)`);
  return { run, warnings: () => said.filter((line) => line.startsWith("Jangada:")) };
}

/** Each client has its own `fetch`, because clients with the same credentials and `fetch` share one connection. */
const subscribeTo = (count: number): string => `globalThis.streams = await Promise.all(
  Array.from({ length: ${count} }, (_, nth) =>
    new Jangada(node, { fetch: (...args) => fetch(...args) }).subscribe("t/" + nth, { isShared: false })));`;

it.each([
  ["a publish", `new Jangada(node).publish("t", "x")`],
  ["a seventh subscription", `new Jangada(node).subscribe("u").then(() => undefined)`],
])("with six streams open, %s warns of the limit, and proceeds when one closes", async (_, call) => {
  const { run, warnings } = await openPage(allowed);
  await run(subscribeTo(6));
  expect(warnings()).toEqual([]);
  await run(`globalThis.waiting = ${call};`);
  await expect.poll(warnings).toEqual([expect.stringMatching(/six HTTP\/1.1 connections.*one token/)]);
  expect(await run(`await streams[0].close(); await waiting; return "done";`)).toBe("done");
});

it("closed streams do not count towards the limit", async () => {
  const { run, warnings } = await openPage(allowed);
  await run(`${subscribeTo(5)} for (const stream of streams) await stream.close();`);
  expect(await run(`${subscribeTo(5)} return (await new Jangada(node).publish("t", "x")).topic;`)).toBe("t");
  expect(warnings()).toEqual([]);
});

it("when another tab uses all six connections, the timeout names the limit", async () => {
  await (await openPage(allowed)).run(subscribeTo(6));
  const { run, warnings } = await openPage(allowed);
  const failure = await run(`await new Jangada(node).publish("t", "x", { timeoutMs: 0 });`);
  expect(failure).toMatch(/^no_answer: .*six HTTP\/1.1 connections to a server, for all tabs together/);
  expect(warnings()).toHaveLength(1);
});

it.each([
  ["a publish", `await new Jangada(node).publish("t", "x", { timeoutMs: 0 });`],
  [
    "a subscription",
    `return new Promise((resolve) =>
      new Jangada(node).subscribe("t", { onConnection: ({ reason }) => resolve(reason) }).next());`,
  ],
  [
    "followStream",
    `return new Promise((resolve) =>
      followStream(node + "/stream?topic=t", { onConnection: ({ reason }) => resolve(reason) }));`,
  ],
])("from an origin that is not allowed, %s names the CORS setting", async (_, body) => {
  const { run, warnings } = await openPage(foreign);
  const advice = `add ${foreign.origin} to the nodes' --cors-origins`;
  expect(await run(body)).toContain(advice);
  await expect.poll(warnings).toContainEqual(expect.stringContaining(advice));
});

it("a stopped node is not blamed on CORS", async () => {
  const { run, warnings } = await openPage(foreign);
  const stopped = `http://127.0.0.1:${await freePort()}`;
  const failure = await run(`await new Jangada("${stopped}").publish("t", "x", { timeoutMs: 0 });`);
  expect(failure).toBe(`unreachable: there is no connection to ${stopped}`);
  expect(warnings()).toEqual([]);
});

it("a token with 320 groups gets an error that names its size", async () => {
  const groups = Array.from({ length: 320 }, (_, nth) => String(nth).padStart(36, "0"));
  const token = await tokenOf("ana", 600, { groups });
  const size = `the Authorization header has ${`Bearer ${token}`.length} bytes`;
  const { run } = await openPage(allowed);
  const refused = await run(`await new Jangada(node, { token: "${token}" }).subscribe("t");`);
  expect(refused).toMatch(new RegExp(`^invalid_request: .*${size}`));
  const headers = `{ Authorization: "Bearer ${token}" }`;
  expect(
    await run(`await new Promise((_, onError) =>
      followStream(node + "/stream?topic=t", { headers: ${headers}, onError }));`),
  ).toContain(size);
  // With cookies, a browser hides the node's response, because that does not name the page's origin.
  const hidden = await run(`await new Jangada(node, { token: "${token}", withCredentials: true })
    .publish("t", "x", { timeoutMs: 0 });`);
  expect(hidden).toMatch(new RegExp(`^unreachable: .*${size}`));
});
