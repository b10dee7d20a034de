/**
 * Tests the response when a node cannot open a stream yet. A browser's EventSource never retries after a status other
 * than 200 (WHATWG HTML, 9.2.3), so it gets an empty stream, which makes it reconnect. Clients that accept problem+json
 * get an error with the reason instead.
 */
import { EventSource } from "eventsource";
import { expect, it, onTestFinished } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { postMessage } from "../../support/http-calls.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { RawConnection } from "../../support/raw-http.ts";

const NOT_READY = { ready: false, reason: "the node is stopping", canRead: false } as const;

it("an EventSource keeps retrying until the node is ready", async () => {
  const host = await startHttpHost();
  host.broker.ready = NOT_READY;
  const source = new EventSource(`${host.url}/topics/a/stream?from=earliest`);
  onTestFinished(async () => {
    source.close();
    await host.close();
  });
  await new Promise((resolve) => source.addEventListener("error", resolve, { once: true }));
  expect(source.readyState).toBe(source.CONNECTING);
  host.broker.ready = { ready: true };
  const message = new Promise<string>((resolve) =>
    source.addEventListener("message", ({ data }) => resolve(String(data)), { once: true }),
  );
  await postMessage(host.url, "a", "hello");
  expect(await message).toBe("hello");
});

it.each([
  ["text/event-stream", /^$/],
  ["text/event-stream, application/problem+json", /^HTTP\/1\.1 503 .*"code":"not_ready"/s],
  ["*/*", /^HTTP\/1\.1 503 .*"code":"not_ready"/s],
])(
  "on a node that is not ready, a stream request that accepts %s gets the response %s",
  async (accept, answer) => {
    const host = await autoClose(startHttpHost());
    host.broker.ready = NOT_READY;
    const raw = await RawConnection.open(host.port);
    raw.sendHead("GET /topics/a/stream HTTP/1.1", "Host: x", `Accept: ${accept}`, "Connection: close");
    expect(await raw.closed()).toMatch(answer);
  },
);

it("on a node that is not ready, an EventSource gets an empty 200 stream with a retry field and CORS headers", async () => {
  const host = await autoClose(startHttpHost({ corsOrigins: ["http://app.example"] }));
  host.broker.ready = NOT_READY;
  const headers = { accept: "text/event-stream", "cache-control": "no-cache", pragma: "no-cache" };
  const answer = await fetch(`${host.url}/topics/a/stream`, {
    headers: { ...headers, origin: "http://app.example" },
  });
  expect([answer.status, answer.headers.get("content-type")]).toEqual([200, "text/event-stream"]);
  expect(answer.headers.get("access-control-allow-origin")).toBe("http://app.example");
  expect(await answer.text()).toBe("retry: 1000\n\n");
});
