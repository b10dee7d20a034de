/** Tests a node that waits for its peers: over HTTP it is healthy but not ready, and later it serves on the same port. */
import { join } from "node:path";
import { afterEach, expect, it } from "vitest";
import type { Child } from "../../../load/lib/children.ts";
import { spawnServer } from "../../../load/lib/server.ts";
import {
  freePort,
  isReady,
  removeDirectory,
  temporaryDirectory,
  waitUntil,
} from "../../../load/lib/support.ts";
import { PATIENCE_MS } from "../../support/until.ts";

const root = temporaryDirectory("starting");
const nodes: Child[] = [];
afterEach(async () => {
  await Promise.all(nodes.splice(0).map((node) => node.stop("SIGKILL")));
  removeDirectory(root);
});

it("a node that waits for its peers returns 503 not_ready until they start", async () => {
  const peers = [await freePort(), await freePort(), await freePort()];
  const members = peers.map((port, at) => `${at + 1}=127.0.0.1:${port}`).join(",");
  const start = async (id: number): Promise<string> => {
    const httpPort = await freePort();
    const flags = ["--node-id", String(id), "--initial-cluster", members];
    nodes.push(await spawnServer({ dataDir: join(root, String(id)), httpPort, flags }));
    return `http://127.0.0.1:${httpPort}`;
  };
  const first = await start(1);
  const lives = async (): Promise<boolean> =>
    (await fetch(`${first}/healthz`).catch(() => null))?.ok === true;
  expect(await waitUntil(lives, PATIENCE_MS)).toBe(true);

  const publish = { method: "POST", body: "x", headers: { "content-type": "text/plain" } };
  for (const [path, options] of [["/readyz"], ["/"], ["/topics/a/messages", publish]] as const) {
    const refused = await fetch(first + path, options);
    expect([path, refused.status, refused.headers.get("retry-after")]).toEqual([path, 503, "1"]);
    expect(await refused.json()).toMatchObject({
      code: "not_ready",
      // The CLI retries a request whose error begins with these words.
      detail: expect.stringMatching(/^the node is starting: .*majority/),
    });
  }

  // A new cluster waits for all of its initial members before its first write.
  await Promise.all([start(2), start(3)]);
  expect(await waitUntil(() => isReady(first), PATIENCE_MS)).toBe(true);
  expect((await fetch(`${first}/topics/a/messages`, publish)).status).toBe(201);
});

it("a node that waits for its peers exits with 0 when it is stopped", async () => {
  const httpPort = await freePort();
  const members = `1=127.0.0.1:${await freePort()},2=127.0.0.1:${await freePort()}`;
  const flags = ["--node-id", "1", "--initial-cluster", members];
  const node = await spawnServer({ dataDir: join(root, "alone"), httpPort, flags });
  nodes.push(node);
  const asked = async (): Promise<boolean> =>
    (await fetch(`http://127.0.0.1:${httpPort}/readyz`).catch(() => null))?.status === 503;
  expect(await waitUntil(asked, PATIENCE_MS)).toBe(true);
  expect(await node.stop()).toBe(0);
});
