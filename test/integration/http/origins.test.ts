/** Tests --cors-origins: listed origins may send any request and open WebSockets, and other origins may not. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { postMessage } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { answerTo, closeAll } from "../../support/websocket-host.ts";

const LISTED = [
  "https://app.example",
  "capacitor://localhost",
  "chrome-extension://abcdefghijklmnop",
  "app://bundle.example",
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
  it("may publish and read the response, also with credentials", async () => {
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
])("the unlisted origin %s can neither publish nor open a WebSocket", async (origin) => {
  const refused = await publish(origin);
  expect([refused.status, refused.headers.get("access-control-allow-origin")]).toEqual([403, null]);
  expect((await preflight(origin)).headers.get("access-control-allow-headers")).toBeNull();
  expect((await answerTo(host, { Host: `127.0.0.1:${host.port}`, Origin: origin })).status).toBe(403);
});

it("malformed header names in a preflight are not echoed", async () => {
  const { headers } = await preflight("https://app.example", {
    "access-control-request-headers": "a;b, <x>",
  });
  expect(headers.get("access-control-allow-headers")).toContain("Idempotency-Key");
});

it("a preflight for private network access is allowed", async () => {
  const asked = { "access-control-request-private-network": "true" };
  const { headers } = await preflight("https://app.example", asked);
  expect(headers.get("access-control-allow-private-network")).toBe("true");
});

it("the Host header may name a listed web origin, but not the listed origin of an app or browser extension", async () => {
  const statusOf = async (name: string): Promise<number> => (await answerTo(host, { Host: name })).status;
  expect(await statusOf("shop.example.org")).toBe(101);
  expect(await statusOf("bundle.example")).toBe(421);
});

it("a same-origin page may publish when a proxy has rewritten Host", async () => {
  const own = { origin: "https://broker.example", "sec-fetch-site": "same-origin" };
  const url = `${host.url}/topics/a/messages`;
  expect((await fetch(url, { method: "POST", body: "x", headers: own })).status).toBe(201);
});
