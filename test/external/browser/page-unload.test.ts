import { afterAll, beforeAll, expect, it } from "vitest";
import { numbers, textsAt } from "../../integration/clients/controlled-network.js";
import { autoClose } from "../../support/cleanup.js";
import { startTestNode, type TestNode } from "../../support/test-node.js";
import { serveClientPage } from "./client-page.js";
import { browserForSuite, PATIENCE } from "./support.js";

let site: Awaited<ReturnType<typeof serveClientPage>>;
let node: TestNode;
const browser = browserForSuite();
let tests = 0;

beforeAll(async () => {
  site = await serveClientPage();
  node = await startTestNode({ corsOrigins: [site.origin] });
});
afterAll(async () => {
  await node?.close();
  site?.server.closeAllConnections();
  site?.server.close();
});

it.each([
  ["are published on pagehide", "const client = connect(); onpagehide = () => publishTwo(client);"],
  [
    "come from a listener that is older than the client",
    "onpagehide = () => publishTwo(client); const client = connect();",
  ],
  ["come from a client that is created on pagehide", "onpagehide = () => publishTwo(connect());"],
  [
    "have different tokens",
    "const client = connect({ token: () => crypto.randomUUID() }); onpagehide = () => publishTwo(client);",
  ],
  [
    "are waiting for an earlier request",
    "const client = connect(); client.publish(topic, 'stuck'); publishTwo(client);",
  ],
  [
    "use the default fetch",
    "const client = connect({ fetch: undefined }); onpagehide = () => publishTwo(client);",
  ],
  [
    "would exceed the keepalive limit as a batch",
    "const client = connect({ token: 'token' }); onpagehide = () => publishTwo(client, 30_000);",
  ],
])("when a page is left, two messages that %s are stored", async (_, script) => {
  tests += 1;
  const topic = `unload/${tests}`;
  const page = await autoClose(browser().newPage());
  await page.goto(site.origin);
  await page.evaluate(`(async () => {
    const { Jangada } = await import("@jangada/client");
    const topic = "${topic}";
    const send = (url, init) =>
      init.body.length === "stuck".length ? new Promise(() => {}) : fetch(url, { ...init, keepalive: true });
    const connect = (options) => new Jangada("${node.url}", { fetch: send, ...options });
    const publishTwo = (client, length = 1) => void [0, 1].map((n) => client.publish(topic, String(n).padEnd(length)));
    ${script}
  })()`);
  await page.goto(`${site.origin}//next`);
  await expect
    .poll(async () => (await textsAt(node.url, topic)).map((text) => text.trim()).sort(), PATIENCE)
    .toEqual(numbers(2));
});
