/** Pages and apps that the operator has let in: whatever they ask for is allowed, also on a WebSocket, and to nobody else. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { postMessage } from "../../support/http-calls.js";
import { type HttpHost, startHttpHost } from "../../support/http-host.js";
import { answerTo, closeAll } from "../../support/websocket-host.js";

const LISTED = [
  "https://app.example",
  "capacitor://localhost",
  "chrome-extension://abcdefghijklmnop",
  "https://*.example.org",
  "http://localhost:*",
];

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost({ corsOrigins: LISTED, httpHosts: [] });
});
afterEach(closeAll);
afterAll(() => host.close());

const preflight = (origin: string, asked: Record<string, string> = {}): Promise<Response> =>
  fetch(`${host.url}/topics/a/messages`, {
    method: "OPTIONS",
    headers: { origin, "access-control-request-method": "POST", ...asked },
  });
const publish = (origin: string): Promise<Response> => postMessage(host.url, "a", "x", "", { origin });

describe.each([
  "https://app.example",
  "capacitor://localhost",
  "chrome-extension://abcdefghijklmnop",
  "https://shop.example.org",
  "https://a.b.example.org",
  "http://localhost:5173",
  "http://localhost",
])("%s", (origin) => {
  it("may publish, and reads the answer, with what a proxy in front knows of its user", async () => {
    const { status, headers } = await publish(origin);
    expect([status, headers.get("access-control-allow-origin"), headers.get("vary")]).toEqual([
      201,
      origin,
      "Origin",
    ]);
    expect(headers.get("access-control-allow-credentials")).toBe("true");
  });

  it("may send any header", async () => {
    const asked = "cache-control,traceparent,x-requested-with";
    const { status, headers } = await preflight(origin, { "access-control-request-headers": asked });
    expect([status, headers.get("access-control-allow-headers")]).toEqual([204, asked]);
    expect(headers.get("vary")).toContain("Access-Control-Request-Headers");
    expect(Number(headers.get("access-control-max-age"))).toBeGreaterThan(0);
  });

  it("may open a WebSocket", async () => {
    expect((await answerTo(host, { Host: `127.0.0.1:${host.port}`, Origin: origin })).status).toBe(101);
  });
});

it.each([
  "https://example.org",
  "https://evilexample.org",
  "http://shop.example.org",
  "https://shop.example.org.evil.example",
  "https://shop.example.org:8443",
  "https://evil.example/.example.org",
  "http://localhost.evil.example:80",
  "capacitor://elsewhere",
  "null",
])("%s is another origin", async (origin) => {
  const refused = await publish(origin);
  expect([refused.status, refused.headers.get("access-control-allow-origin")]).toEqual([403, null]);
  expect((await preflight(origin)).headers.get("access-control-allow-headers")).toBeNull();
  expect((await answerTo(host, { Host: `127.0.0.1:${host.port}`, Origin: origin })).status).toBe(403);
});

it("headers that are none are not sent back", async () => {
  const { headers } = await preflight("https://app.example", {
    "access-control-request-headers": "a;b, <x>",
  });
  expect(headers.get("access-control-allow-headers")).toContain("Idempotency-Key");
});

it("a page from the internet may call a node at home", async () => {
  const asked = { "access-control-request-private-network": "true" };
  const { headers } = await preflight("https://app.example", asked);
  expect(headers.get("access-control-allow-private-network")).toBe("true");
});

it("names of web origins are names of the node, those of apps are not", async () => {
  const statusOf = async (name: string): Promise<number> => (await answerTo(host, { Host: name })).status;
  expect(await statusOf("shop.example.org")).toBe(101);
  expect(await statusOf("abcdefghijklmnop")).toBe(421);
});

it("the node's own page may publish where a proxy has put another name into Host", async () => {
  const own = { origin: "https://broker.example", "sec-fetch-site": "same-origin" };
  const url = `${host.url}/topics/a/messages`;
  expect((await fetch(url, { method: "POST", body: "x", headers: own })).status).toBe(201);
});
