/** Tests slow requests through the proxies. Mock nodes keep each request open until the test lets them respond. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, describe, expect, it, type TestContext } from "vitest";
import { findProgram } from "../../../load/lib/paths.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { readText } from "../../tidy/source.ts";
import { Front } from "./front.ts";
import { PROXIES, PROXY_NAMES } from "./proxies.ts";
import { uncontained } from "./recipe-text.ts";
import { Stage } from "./stage.ts";

const POLL = { timeout: 30_000, interval: 50 };
const HEALTH_CHECKS = ["/readyz", "/healthz", "/"];
const CHART = "GET /topics/a/series";
const BACKUP = "POST /backup";
const PULL = "POST /consumers/a/pull?wait=300";
const SLOW_REQUESTS = [CHART, "GET /topics/a/messages", BACKUP, PULL, "POST /topics/a/requests"];

const stage = new Stage();
afterAll(() => stage.clear());

interface MockNode {
  state: "ready" | "leaderless" | "frozen";
  /** The number of readiness checks that this mock node has answered with a 503. */
  refusals: number;
}

/** Starts three mock nodes. `held` has every request that they have received, except health checks. */
async function startMockNodes({ onTestFinished }: TestContext) {
  const held: { line: string; node: MockNode; response: ServerResponse }[] = [];
  const ports = [];
  for (let count = 0; count < 3; count++) {
    const node: MockNode = { state: "ready", refusals: 0 };
    const server = createServer(({ method, url = "" }, response) => {
      if (!HEALTH_CHECKS.includes(url)) held.push({ line: `${method} ${url}`, node, response });
      else if (node.state === "leaderless" && url === "/readyz") {
        node.refusals += 1;
        response.writeHead(503).end();
      } else if (node.state !== "frozen") response.end();
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => server.close().closeAllConnections());
    const { port } = server.address() as AddressInfo;
    ports.push({ http: port, mqtt: port });
  }
  return { held, ports };
}

const BALANCERS = { Compose: "docker/haproxy.cfg", recipe: "docs/recipes/haproxy.cfg" };

async function startBalancer(context: TestContext, file = BALANCERS.Compose) {
  const { held, ports } = await startMockNodes(context);
  const front = await Front.start(PROXIES.haproxy, {
    nodes: ports,
    directory: join(stage.directory, context.task.id),
    edit: () => uncontained(readText(file)),
  });
  context.onTestFinished(() => front.stop());
  return { held, front };
}

/** Resolves with the response's status and body, or with "failed" if the connection breaks. */
function send({ address }: Front, line: string, signal: AbortSignal | null = null): Promise<string> {
  const [method = "", path] = line.split(" ");
  return fetch(`http://${address}${path}`, { method, signal })
    .then(async (response) => `${response.status} ${await response.text()}`)
    .catch(() => "failed");
}

describe("the Compose load balancer", () => {
  it("sends requests that take 25 s to a node once, and returns their responses", async (context) => {
    const { held, front } = await startBalancer(context);
    const responses = Promise.all(SLOW_REQUESTS.map((line) => send(front, line)));
    await sleep(25_000);
    for (const { response } of held) response.end("done");
    expect(held.map(({ line }) => line).sort()).toEqual(SLOW_REQUESTS.toSorted());
    expect(await responses).toEqual(SLOW_REQUESTS.map(() => "200 done"));
  });

  it.for([CHART, BACKUP])("repeats %s at another node when its node freezes", async (line, context) => {
    const { held, front } = await startBalancer(context);
    const response = send(front, line);
    await expect.poll(() => held.length, POLL).toBe(1);
    held[0]!.node.state = "frozen";
    await expect.poll(() => held.length, POLL).toBe(2);
    expect(held[1]!.node).not.toBe(held[0]!.node);
    held[1]!.response.end("done");
    expect(await response).toBe("200 done");
  });

  it("fails a publish without repeating it when its node freezes", async (context) => {
    const { held, front } = await startBalancer(context);
    const response = send(front, "POST /topics/a/messages");
    await expect.poll(() => held.length, POLL).toBe(1);
    held[0]!.node.state = "frozen";
    expect(await response).toMatch(/^(failed|50\d)/);
    expect(held).toHaveLength(1);
  });

  it("lets a node that loses its leader finish a read, and sends new reads to the others", async (context) => {
    const { held, front } = await startBalancer(context);
    const responses = [send(front, CHART)];
    await expect.poll(() => held.length, POLL).toBe(1);
    const { node } = held[0]!;
    node.state = "leaderless";
    await expect.poll(() => node.refusals, POLL).toBeGreaterThan(10);
    for (let count = 0; count < 6; count++) responses.push(send(front, CHART));
    await expect.poll(() => held.length, POLL).toBe(7);
    expect(held.filter((request) => request.node === node)).toHaveLength(1);
    for (const { response } of held) response.end("done");
    expect(new Set(await Promise.all(responses))).toEqual(new Set(["200 done"]));
  });
});

it.for([
  ["Compose", CHART],
  ["Compose", PULL],
  ["recipe", PULL],
] as const)(
  "HAProxy (%s) cancels %s at the node when the client disconnects",
  async ([name, line], context) => {
    const version = execFileSync(findProgram("haproxy") ?? "haproxy", ["-v"], { encoding: "utf8" });
    if (version.includes("version 2.")) context.skip("HAProxy 2 may not notice the disconnection");
    const { held, front } = await startBalancer(context, BALANCERS[name]);
    const client = new AbortController();
    void send(front, line, client.signal);
    await expect.poll(() => held.length, POLL).toBe(1);
    client.abort();
    await expect.poll(() => held[0]!.response.closed, POLL).toBe(true);
    expect(held).toHaveLength(1);
  },
);

/** Divides the timeouts of 90 s and more by 30, so that the test need not wait for minutes. */
const SPEEDUP = 30;
function accelerated(recipe: string): string {
  return recipe.replace(
    /(?<=proxy_read_timeout |timeout server | timeout=)(\d+)(m|s|\b)/g,
    (_, count, unit) => `${Math.round((count * (unit === "m" ? 60 : 1)) / SPEEDUP)}${unit && "s"}`,
  );
}

it.concurrent.for(PROXY_NAMES)(
  "%s sends requests that take as long as the longest poll to a node once, and returns their responses",
  async (name, context) => {
    const { held, ports } = await startMockNodes(context);
    // On a busy machine the mock nodes can miss Caddy's health check, which then refuses the POST requests.
    const edit = (recipe: string) =>
      accelerated(recipe).replaceAll("health_timeout 1s", "health_timeout 30s");
    await stage.build(name, ports, edit, [name]);
    const front = stage.front(name, name, context);
    const responses = Promise.all(SLOW_REQUESTS.map((line) => send(front, line)));
    await expect.poll(() => held.length, POLL).toBeGreaterThanOrEqual(SLOW_REQUESTS.length);
    await sleep(limits.pullWaitMsMax / SPEEDUP);
    for (const { response } of held) response.end("done");
    expect(held.map(({ line }) => line).sort()).toEqual(SLOW_REQUESTS.toSorted());
    expect(await responses).toEqual(SLOW_REQUESTS.map(() => "200 done"));
  },
);
