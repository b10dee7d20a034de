/** Bodies on slow lines: what counts is that bytes keep coming, not how long all of them take. Time passes only as the tests have it. */
import { afterEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.js";
import { type HttpHost, startHttpHost } from "../../support/http-host.js";
import { ManualClock } from "../../support/manual-clock.js";
import { parsedResponse, RawConnection } from "../../support/raw-http.js";

const PATIENCE_MS = 5_000;
/** As much as has to come in that time. */
const PIECE = "x".repeat((limits.httpBodyBytesPerSecondMin * PATIENCE_MS) / 1_000);

let host: HttpHost;
let clock: ManualClock;
afterEach(() => host.close());

async function start(): Promise<void> {
  clock = new ManualClock();
  host = await startHttpHost({ clock, headersTimeoutMs: PATIENCE_MS, requestTimeoutMs: PATIENCE_MS });
}

/** So many pieces, each read before time goes on. */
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
  ["a setting", "POST /topics", "Content-Type: application/json\r\n", 400],
];

describe.each(ROUTES)("%s", (_name, line, headers, status) => {
  const head = (bytes: number): string =>
    `${line} HTTP/1.1\r\nHost: x\r\n${headers}Content-Length: ${bytes}\r\n\r\n`;

  it("that keeps coming arrives, however long it takes", async () => {
    await start();
    const raw = await RawConnection.open(host.port);
    raw.send(head(20 * PIECE.length));
    await sendSlowly(raw, 20);
    await raw.until((text) => text.includes("\r\n\r\n"));
    expect(parsedResponse(raw.text).status).toBe(status);
    raw.close();
  });

  it("that comes to a halt is told so, and closed", async () => {
    await start();
    const raw = await RawConnection.open(host.port);
    await sendSlowly(raw.send(head(20 * PIECE.length)), 3);
    await sendSlowly(raw, 4, "");
    expect(parsedResponse(await raw.closed()).status).toBe(408);
    expect(raw.text).toContain("the rest of the body did not come");
  });

  it("that trickles is no better", async () => {
    await start();
    const raw = await RawConnection.open(host.port);
    await sendSlowly(raw.send(head(20 * PIECE.length)), 5, "x");
    expect(parsedResponse(await raw.closed()).status).toBe(408);
  });
});

it("an idle connection outlives what proxies keep, so that it is they who close", async () => {
  await start();
  const raw = await RawConnection.open(host.port);
  raw.sendHead("GET /healthz HTTP/1.1", "Host: x");
  const keepAlive = /Keep-Alive: timeout=(\d+)/.exec(await raw.until((text) => text.endsWith("}")))?.[1];
  // Google's load balancer keeps a connection for ten minutes, Caddy for two, nginx for one.
  expect(Number(keepAlive)).toBeGreaterThan(600);
  raw.close();
});
