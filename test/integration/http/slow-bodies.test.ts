/** Tests slow request bodies: the timeout applies to progress, not to the total duration. The tests use a manual clock. */
import { afterEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { parsedResponse, RawConnection } from "../../support/raw-http.ts";

const PATIENCE_MS = 5_000;
/** The smallest amount of body data that must arrive within one timeout period. */
const PIECE = "x".repeat((limits.httpBodyBytesPerSecondMin * PATIENCE_MS) / 1_000);

let host: HttpHost;
let clock: ManualClock;
afterEach(() => host.close());

async function start(): Promise<void> {
  clock = new ManualClock();
  host = await startHttpHost({ clock, headersTimeoutMs: PATIENCE_MS, requestTimeoutMs: PATIENCE_MS });
}

/** Sends a body in parts, and lets the server read each part before the clock advances. */
async function sendSlowly(raw: RawConnection, pieces: number, piece = PIECE): Promise<void> {
  for (let sent = 0; sent < pieces; sent += 1) {
    raw.send(piece);
    for (let i = 0; i < 3; i += 1) await fetch(`${host.url}/healthz`);
    clock.advance(PATIENCE_MS / 2);
  }
}

const ROUTES: readonly (readonly [string, string, string, number])[] = [
  ["a message", "POST /topics/a/messages", "", 201],
  ["a batch", "POST /topics/a/messages", "Content-Type: application/x-ndjson\r\n", 201],
  ["a request that is refused", "POST /topics/%23/messages", "", 400],
  ["a management request", "POST /topics", "Content-Type: application/json\r\n", 400],
];

describe.each(ROUTES)("%s", (_name, line, headers, status) => {
  const head = (bytes: number): string =>
    `${line} HTTP/1.1\r\nHost: x\r\n${headers}Content-Length: ${bytes}\r\n\r\n`;

  it("whose body keeps arriving is not timed out, however long it takes", async () => {
    await start();
    const raw = await RawConnection.open(host.port);
    raw.send(head(20 * PIECE.length));
    await sendSlowly(raw, 20);
    await raw.until((text) => text.includes("\r\n\r\n"));
    expect(parsedResponse(raw.text).status).toBe(status);
    raw.close();
  });

  it("whose body stalls gets a 408 and a closed connection", async () => {
    await start();
    const raw = await RawConnection.open(host.port);
    await sendSlowly(raw.send(head(20 * PIECE.length)), 3);
    await sendSlowly(raw, 4, "");
    expect(parsedResponse(await raw.closed()).status).toBe(408);
    expect(raw.text).toContain("the rest of the body did not come");
  });

  it("whose body trickles below the minimum rate gets a 408", async () => {
    await start();
    const raw = await RawConnection.open(host.port);
    await sendSlowly(raw.send(head(20 * PIECE.length)), 5, "x");
    expect(parsedResponse(await raw.closed()).status).toBe(408);
  });
});

it("the keep-alive timeout is longer than that of common proxies, so that the proxy closes first", async () => {
  await start();
  const raw = await RawConnection.open(host.port);
  raw.sendHead("GET /healthz HTTP/1.1", "Host: x");
  const keepAlive = /Keep-Alive: timeout=(\d+)/.exec(await raw.until((text) => text.endsWith("}")))?.[1];
  // The timeout must exceed that of proxies: Google's load balancer keeps an idle connection for ten minutes, Caddy for two.
  expect(Number(keepAlive)).toBeGreaterThan(600);
  raw.close();
});
