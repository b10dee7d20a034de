/** Tests a Cloudflare Worker whose requests share one client, on the real runtime (workerd). */
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { builtFile } from "../../../load/lib/paths.ts";
import { freePort } from "../../../load/lib/support.ts";
import { installWorkerd, startWorker } from "../../../load/lib/workerd.ts";
import { numbers, textsAt } from "../../integration/clients/controlled-network.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { emptyFolder } from "./support.ts";

const sourceOf = (url: string, options: string): string => `
import { Jangada } from "jangada";
const client = new Jangada("${url}", ${options});
const routes = {
  publish: (text) => client.publish("room", text),
  batch: (text) => client.publishBatch("room", [text]),
  update: (text) => client.update("room", () => Number(text)),
  async forget(text) {
    client.publish("room", text);
    await scheduler.wait(50);
  },
  async stream(prefix) {
    const calls = [];
    for (let n = 0; n < 50; n += 1) {
      calls.push(client.publish("room", prefix + n));
      await scheduler.wait(1);
    }
    await Promise.all(calls);
  },
  background: (prefix, context) => context.waitUntil(routes.stream(prefix)),
};
export default {
  async fetch(request, env, context) {
    const [, route, text] = new URL(request.url).pathname.split("/");
    await routes[route](text, context);
    return new Response("ok");
  },
};`;

const project = emptyFolder();
beforeAll(() => installWorkerd(project));

/** Starts a proxy that delays every third request, and never forwards the payload "stuck". */
async function startProxy(origin: string): Promise<{ url: string; stuck: number }> {
  const port = await freePort();
  const proxy = { url: `http://127.0.0.1:${port}`, stuck: 0 };
  let requests = 0;
  const server = createServer(async (request, response) => {
    const body = await buffer(request);
    if (String(body) === "stuck") {
      proxy.stuck += 1;
      return;
    }
    await sleep(requests++ % 3 === 0 ? 30 : 0);
    const init = { method: request.method ?? "GET", headers: request.headers as Record<string, string> };
    const reply = await fetch(origin + request.url, { ...init, ...(body.length > 0 && { body }) });
    response.writeHead(reply.status).end(await reply.text());
  });
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  onTestFinished(() => server.close().closeAllConnections());
  return proxy;
}

// An old compatibility date is included, because before 2024-10-14 a promise's callbacks ran in the request that resolved it.
describe.each([
  ["2026-12-01", "{}"],
  ["2026-12-01", "{ token: async () => 'token' }"],
  ["2024-01-01", "{}"],
])("with compatibility date %s and options %s", (compatibilityDate, options) => {
  async function start() {
    const node = await autoClose(startTestNode());
    const proxy = await startProxy(node.url);
    const client = builtFile("client", "index.js");
    const worker = await autoClose(
      startWorker(project, { source: sourceOf(proxy.url, options), client, compatibilityDate }),
    );
    const call = (path: string, signal = AbortSignal.timeout(10_000)): Promise<string> =>
      fetch(`${worker.url}/${path}`, { signal }).then((response) => response.text(), String);
    return { call, proxy, worker, texts: () => textsAt(node.url, "room") };
  }

  it("forty overlapping requests and a later one each store their message", async () => {
    const { call, worker, texts } = await start();
    expect(await Promise.all(numbers(40).map((n) => call(`publish/${n}`)))).toEqual(Array(40).fill("ok"));
    expect(await call("publish/40")).toBe("ok");
    expect((await texts()).sort()).toEqual(numbers(41).sort());
    expect(worker.log()).not.toContain("different request");
  });

  it("requests that end or are cancelled during a publish do not block others", async () => {
    const { call, proxy, texts } = await start();
    const cancel = new AbortController();
    void call("publish/stuck", cancel.signal);
    await until(() => proxy.stuck === 1);
    expect(await call("publish/0")).toBe("ok");
    cancel.abort();
    for (const path of ["forget/stuck", "publish/1", "batch/2", "update/3"])
      expect(await call(path)).toBe("ok");
    expect(await texts()).toEqual(numbers(4));
  });

  it("each request's unawaited publishes keep their order, also after its response", async () => {
    const { call, texts } = await start();
    await Promise.all(["background/a", "stream/b", "stream/c"].map((path) => call(path)));
    await expect.poll(texts).toHaveLength(150);
    const stored = await texts();
    for (const prefix of ["a", "b", "c"])
      expect(stored.filter((text) => text.startsWith(prefix))).toEqual(numbers(50).map((n) => prefix + n));
  });
});
