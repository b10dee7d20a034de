/**
 * Tests that an untrusted web page in a browser on this machine can neither read nor change anything. The node has no
 * users yet, so clients that are not browsers need no credentials.
 */
import { hostname } from "node:os";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { expectProblem } from "../../support/answers.ts";
import { postMessage } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { problemCodeIn, RawConnection } from "../../support/raw-http.ts";
import { startTestNode } from "../../support/test-node.ts";
import { answerTo, closeAll } from "../../support/websocket-host.ts";

const LISTED = "https://app.example";
let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost({ corsOrigins: [LISTED], httpHosts: ["broker.example"] });
});
afterEach(closeAll);
afterAll(() => host.close());

/** Returns after the response headers, because a stream never ends. */
async function opened(path: string, headers: Record<string, string>): Promise<Response> {
  const leaving = new AbortController();
  const response = await fetch(`${host.url}${path}`, { headers, signal: leaving.signal });
  if (response.ok) leaving.abort();
  return response;
}

it.each<[string, Record<string, string>]>([
  ["a client that is not a browser", {}],
  ["the node's own page", { "sec-fetch-site": "same-origin" }],
  ["an allowed origin", { origin: LISTED, "sec-fetch-site": "cross-site" }],
  ["a page of another origin", { origin: "http://evil.example" }],
  ["an <img> of another site, which sends no origin", { "sec-fetch-site": "cross-site" }],
])("a stream of an unknown topic opens for %s, and does not create the topic", async (_name, headers) => {
  for (const path of ["/topics/missing/stream", "/stream?topic=%23&topic=missing"]) {
    expect((await opened(path, headers)).status).toBe(200);
  }
  expect(host.broker.topics.get("missing")).toBeUndefined();
});

it("a stream opens for a foreign origin, but without the CORS header that lets the page read it", async () => {
  await postMessage(host.url, "there", "x");
  const response = await opened("/topics/there/stream", { origin: "http://evil.example" });
  expect([response.status, response.headers.get("access-control-allow-origin")]).toEqual([200, null]);
});

describe("a request with an unknown Host (DNS rebinding)", () => {
  const evil = ["Host: evil.example:8080", "Origin: http://evil.example:8080"];

  /** Sends a request with Connection: close, and returns the whole response. */
  async function answered(line: string, ...headers: readonly string[]): Promise<string> {
    const raw = await RawConnection.open(host.port);
    return raw.sendHead(line, ...headers, "Connection: close").closed();
  }

  it.each([
    "GET /topics",
    "GET /topics/kept/stream",
    "GET /healthz",
    "GET /nowhere",
    "OPTIONS /topics",
    "POST /topics/kept/messages",
    "DELETE /topics/kept",
  ])("%s gets a 421", async (line) => {
    await postMessage(host.url, "kept", "x");
    const before = host.broker.commands.length;
    const answer = await answered(`${line} HTTP/1.1`, ...evil);
    expect(answer).toMatch(/^HTTP\/1\.1 421 Misdirected Request\r\n/);
    expect([problemCodeIn(answer), host.broker.commands.length]).toEqual(["misdirected_request", before]);
  });

  it("gets an error that names --http-hosts", async () => {
    expect(await answered("GET /topics HTTP/1.1", ...evil)).toContain("--http-hosts");
  });

  it("cannot open a WebSocket", async () => {
    const answer = await answerTo(host, { Host: "evil.example", Origin: "http://evil.example" });
    expect([answer.status, JSON.parse(answer.body).code]).toEqual([421, "misdirected_request"]);
    expect((await answerTo(host, { Host: "broker.example", Origin: "http://broker.example" })).status).toBe(
      101,
    );
  });

  it("is accepted if the host is configured, or if Host is empty or absent", async () => {
    expect(await answered("GET /healthz HTTP/1.1", "Host: broker.example:81")).toContain("200 OK");
    expect(await answered("GET /healthz HTTP/1.1", "Host: app.example")).toContain("200 OK");
    expect(await answered("GET /healthz HTTP/1.0")).toContain("200 OK");
    expect(await answered("GET /healthz HTTP/1.1", "Host:")).toContain("200 OK");
  });

  it("is accepted if the host is the machine's own name", async () => {
    expect(await answered("GET /healthz HTTP/1.1", `Host: ${hostname()}:8080`)).toContain("200 OK");
  });

  it("is rejected by a node with default settings", async () => {
    const node = await startTestNode();
    const raw = await RawConnection.open(node.httpPort);
    const answer = await raw.sendHead("GET /topics HTTP/1.1", ...evil, "Connection: close").closed();
    expect(problemCodeIn(answer)).toBe("misdirected_request");
    expect((await fetch(`${node.url}/topics`)).status).toBe(200);
    await node.close();
  });
});

it.each(["/topics/%24share%2Fg%2F%23/stream", "/stream?topic=a&topic=%24share%2Fg%2Fa"])(
  "%s is rejected, because a stream cannot join a shared subscription",
  async (path) => {
    const response = await opened(path, {});
    expect(await response.clone().text()).toContain("cannot join a shared subscription");
    await expectProblem(response, 400, "invalid_topic");
  },
);
