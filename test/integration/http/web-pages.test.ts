/**
 * What a web page can do through a browser on this machine, when it is a stranger's: see nothing, change nothing. Programs are let
 * in as they are; there is no password yet.
 */
import { hostname } from "node:os";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { expectProblem } from "../../support/answers.js";
import { postMessage } from "../../support/http-calls.js";
import { type HttpHost, startHttpHost } from "../../support/http-host.js";
import { problemCodeIn, RawConnection } from "../../support/raw-http.js";
import { startTestNode } from "../../support/test-node.js";
import { answerTo, closeAll } from "../../support/websocket-host.js";

const LISTED = "https://app.example";
let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost({ corsOrigins: [LISTED], httpHosts: ["broker.example"] });
});
afterEach(closeAll);
afterAll(() => host.close());

/** The head of an answer is enough: streams have no end. */
async function opened(path: string, headers: Record<string, string>): Promise<Response> {
  const leaving = new AbortController();
  const response = await fetch(`${host.url}${path}`, { headers, signal: leaving.signal });
  if (response.ok) leaving.abort();
  return response;
}

it.each<[string, Record<string, string>]>([
  ["a program", {}],
  ["the node's own page", { "sec-fetch-site": "same-origin" }],
  ["a page on the list", { origin: LISTED, "sec-fetch-site": "cross-site" }],
  ["a page of another origin", { origin: "http://evil.example" }],
  ["an <img> of another site, which sends no origin", { "sec-fetch-site": "cross-site" }],
])("a stream of a topic that is not there is opened for %s, and makes nothing", async (_name, headers) => {
  for (const path of ["/topics/missing/stream", "/stream?topic=%23&topic=missing"]) {
    expect((await opened(path, headers)).status).toBe(200);
  }
  expect(host.broker.topics.get("missing")).toBeUndefined();
});

it("a stream of a topic that is there is opened for any page: its browser keeps the answer from it", async () => {
  await postMessage(host.url, "there", "x");
  const response = await opened("/topics/there/stream", { origin: "http://evil.example" });
  expect([response.status, response.headers.get("access-control-allow-origin")]).toEqual([200, null]);
});

describe("a name that a stranger has pointed at this machine (DNS rebinding)", () => {
  const evil = ["Host: evil.example:8080", "Origin: http://evil.example:8080"];

  /** The whole answer to a request that closes its connection. */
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
  ])("%s is not answered", async (line) => {
    await postMessage(host.url, "kept", "x");
    const before = host.broker.commands.length;
    const answer = await answered(`${line} HTTP/1.1`, ...evil);
    expect(answer).toMatch(/^HTTP\/1\.1 421 Misdirected Request\r\n/);
    expect([problemCodeIn(answer), host.broker.commands.length]).toEqual(["misdirected_request", before]);
  });

  it("says which setting lets a name in", async () => {
    expect(await answered("GET /topics HTTP/1.1", ...evil)).toContain("--http-hosts");
  });

  it("opens no WebSocket", async () => {
    const answer = await answerTo(host, { Host: "evil.example", Origin: "http://evil.example" });
    expect([answer.status, JSON.parse(answer.body).code]).toEqual([421, "misdirected_request"]);
    expect((await answerTo(host, { Host: "broker.example", Origin: "http://broker.example" })).status).toBe(
      101,
    );
  });

  it("names that the operator has given are answered, and who names none", async () => {
    expect(await answered("GET /healthz HTTP/1.1", "Host: broker.example:81")).toContain("200 OK");
    expect(await answered("GET /healthz HTTP/1.1", "Host: app.example")).toContain("200 OK");
    expect(await answered("GET /healthz HTTP/1.0")).toContain("200 OK");
    expect(await answered("GET /healthz HTTP/1.1", "Host:")).toContain("200 OK");
  });

  it("the machine's own name is answered", async () => {
    expect(await answered("GET /healthz HTTP/1.1", `Host: ${hostname()}:8080`)).toContain("200 OK");
  });

  it("is turned away by a node as it is started by default", async () => {
    const node = await startTestNode();
    const raw = await RawConnection.open(node.httpPort);
    const answer = await raw.sendHead("GET /topics HTTP/1.1", ...evil, "Connection: close").closed();
    expect(problemCodeIn(answer)).toBe("misdirected_request");
    expect((await fetch(`${node.url}/topics`)).status).toBe(200);
    await node.close();
  });
});

it.each(["/topics/%24share%2Fg%2F%23/stream", "/stream?topic=a&topic=%24share%2Fg%2Fa"])(
  "%s: a stream has no shares, and says so",
  async (path) => {
    const response = await opened(path, {});
    expect(await response.clone().text()).toContain("cannot join a shared subscription");
    await expectProblem(response, 400, "invalid_topic");
  },
);
