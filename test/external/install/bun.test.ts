/** Tests `jangada/streams` on Bun and with h3, which are installed outside the checkout. */
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { accepts, freePort } from "../../../load/lib/support.ts";
import { read, seenUpTo, streamsAt } from "../../integration/embed/fastify-app.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { emptyFolder, sh } from "./support.ts";

/** Nuxt still uses version 1 of h3. */
const HOSTS = { bun: "1.5.0", h3: "2.1.2", "h3-v1": "npm:h3@1.15.11", hono: "5.0.10" };
const COMMON = `
import { Jangada } from "jangada";
import { sendStream, streamResponse } from "jangada/streams";
const client = new Jangada(process.env.NODE_URL);
const port = Number(process.env.PORT);
`;
const HONO = `
import { Hono } from "hono";
const app = new Hono();
app.get("/", (c) => streamResponse(client, c.req.raw, "news"));
app.get("/dated", (c) => streamResponse(client, c.req.raw, [{ topic: "news", since: new Date() }]));
app.get("/bad", (c) => streamResponse(client, c.req.raw, "a/#/b"));
app.post("/", async (c) => c.json(await client.publish("news", await c.req.text())));
export default { hostname: "127.0.0.1", port, fetch: app.fetch };
`;
const H3 = `
import { H3, serve } from "h3";
serve(new H3().get("/", (event) => streamResponse(client, event.req, "news")), { hostname: "127.0.0.1", port });
`;
const H3_V1 = `
import { createServer } from "node:http";
import { createApp, eventHandler, toNodeListener } from "h3-v1";
const app = createApp().use(eventHandler((event) => sendStream(client, event.node.req, event.node.res, "news")));
createServer(toNodeListener(app)).listen(port, "127.0.0.1");
`;

const project = emptyFolder();

beforeAll(async () => {
  writeFileSync(join(project, "package.json"), JSON.stringify({ dependencies: HOSTS }));
  await sh(project, "npm install");
  symlinkSync(repositoryRoot(), join(project, "node_modules", "jangada"));
});

async function start(runtime: string, code: string): Promise<{ app: string; node: string }> {
  const { url } = await autoClose(startTestNode());
  const port = await freePort();
  writeFileSync(join(project, "app.mjs"), COMMON + code);
  const env = { NODE_URL: url, PORT: String(port), DO_NOT_TRACK: "1" };
  const child = await Child.start(runtime, ["app.mjs"], { cwd: project, env });
  onTestFinished(async () => void (await child.stop("SIGKILL")));
  await expect.poll(async () => (await accepts(port)) || child.tail).toBe(true);
  return { app: `http://127.0.0.1:${port}`, node: url };
}

it("Hono on Bun keeps 300 quiet streams open, and can still publish", async () => {
  const { app, node } = await start(join(project, "node_modules", ".bin", "bun"), HONO);
  expect(await (await fetch(`${app}/bad`)).json()).toEqual({ status: 400, code: "invalid_filter" });
  const readers = [await read(`${app}/dated`)];
  while (readers.length < 300) readers.push(await read(app));
  // Four heartbeats take longer than Bun's idle timeout.
  await readers[0]!.until(({ text }) => text.split(": heartbeat").length > 4);
  const body = "é".repeat(50_000);
  await fetch(app, { method: "POST", body });
  for (const reader of readers) expect(await seenUpTo(reader, body)).toHaveLength(1);
  for (const reader of readers) reader.close();
  await expect.poll(() => streamsAt(node)).toEqual([]);
});

it.each([
  ["streamResponse in h3", H3],
  ["sendStream in version 1 of h3", H3_V1],
])("%s unsubscribes when its reader leaves", async (_, code) => {
  const { app, node } = await start(process.execPath, code);
  const reader = await read(app);
  expect(await streamsAt(node)).toHaveLength(1);
  reader.close();
  await expect.poll(() => streamsAt(node)).toEqual([]);
});
