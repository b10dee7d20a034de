/** Tests that a client that sends bytes slowly and never completes its request is disconnected, while others are still served. */
import { afterEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { parsedResponse, RawConnection } from "../../support/raw-http.ts";
import { until } from "../../support/until.ts";
import { clientFrame, Opcode } from "../../support/websocket-frames.ts";
import { closeAll, sendOpening } from "../../support/websocket-host.ts";
import { binary, startWebSocketMqtt } from "../../support/websocket-mqtt.ts";

const DRIP_MS = 20;

const drips: NodeJS.Timeout[] = [];
const hosts: HttpHost[] = [];
afterEach(async () => {
  for (const drip of drips.splice(0)) clearInterval(drip);
  await closeAll();
  for (const host of hosts.splice(0)) await host.close();
});

async function impatientHost(): Promise<HttpHost> {
  // The headers timeout runs in real time, and also applies to the valid requests of these tests.
  const host = await startHttpHost({ headersTimeoutMs: 1_500, requestTimeoutMs: 400 });
  hosts.push(host);
  return host;
}

/** Sends the same bytes at intervals until the connection closes, and resolves with what it received. */
function dripped(raw: RawConnection, bytes: string | Uint8Array): Promise<string> {
  drips.push(setInterval(() => raw.send(bytes), DRIP_MS));
  return raw.closed();
}

describe("over HTTP", () => {
  it.each<[string, string, string]>([
    [
      "a WebSocket handshake whose headers never end",
      "GET /mqtt HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nX: ",
      "a",
    ],
    [
      "a body that trickles in byte by byte",
      "POST /topics/a/messages HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n",
      "a",
    ],
    [
      "an endless body of one-byte chunks",
      "POST /topics/a/messages HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n",
      "1\r\na\r\n",
    ],
    [
      "a trickling body on a Fastify route",
      "POST /topics HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 60000\r\n\r\n",
      " ",
    ],
  ])("%s gets a 408 and is closed", async (_name, start, drop) => {
    const host = await impatientHost();
    const raw = await RawConnection.open(host.port);
    expect(parsedResponse(await dripped(raw.send(start), drop)).status).toBe(408);
    expect((await fetch(`${host.url}/healthz`)).status).toBe(200);
    expect(host.httpServer.connectionsOpen).toBeLessThanOrEqual(1);
  });

  it("the headers timeout also applies to the second request on a keep-alive connection", async () => {
    const host = await impatientHost();
    const raw = await RawConnection.open(host.port);
    raw.sendHead("GET /healthz HTTP/1.1", "Host: x");
    await raw.until((text) => text.endsWith('{"status":"ok"}'));
    raw.clear();
    expect(parsedResponse(await dripped(raw.send("GET /healthz HTTP/1.1\r\nX: "), "a")).status).toBe(408);
  });

  it("300 stalled requests all get a 408, and a normal request is served meanwhile", async () => {
    const host = await impatientHost();
    const strangers = await Promise.all(Array.from({ length: 300 }, () => RawConnection.open(host.port)));
    for (const raw of strangers) raw.send("GET /healthz HTTP/1.1\r\nX: ");
    expect((await fetch(`${host.url}/healthz`)).status).toBe(200);
    const statuses = await Promise.all(
      strangers.map(async (raw) => parsedResponse(await raw.closed()).status),
    );
    expect(new Set(statuses)).toEqual(new Set([408]));
    await until(() => host.httpServer.connectionsOpen <= 1);
  });
});

describe("on a WebSocket", () => {
  it.each<[string, (step: number) => Uint8Array]>([
    ["nothing", () => new Uint8Array(0)],
    ["pings", () => clientFrame(Opcode.Ping, "alive")],
    ["empty messages", () => binary(new Uint8Array(0))],
    [
      "fragments of one message",
      (step) => clientFrame(step === 0 ? Opcode.Binary : Opcode.Continuation, "", { fin: false }),
    ],
  ])("a client that sends %s instead of CONNECT is closed at the connect timeout", async (_name, said) => {
    const clock = new ManualClock();
    const server = await startWebSocketMqtt({ clock });
    const raw = await server.open();
    await until(() => clock.nextTimerMs !== null);
    for (let step = 0; step < 10; step += 1) {
      raw.send(said(step));
      clock.advance(limits.connectTimeoutMs / 11);
    }
    expect(server.mqtt.metrics.of("refused connect_timeout")).toBe(0);
    clock.advance(limits.connectTimeoutMs / 10);
    expect(server.mqtt.metrics.of("refused connect_timeout")).toBe(1);
    // The server closes the socket even if the client never completes the closing handshake.
    clock.advance(limits.closeLingerMs);
    await raw.closed();
    await server.close();
  });

  it("an upgraded connection is removed from the connection count when it closes", async () => {
    const host = await startHttpHost({ serveMqtt: (stream) => stream.on("error", () => undefined) });
    hosts.push(host);
    const raw = await RawConnection.open(host.port);
    sendOpening(raw);
    await raw.until((text) => text.includes(" 101 "));
    expect(host.httpServer.connectionsOpen).toBe(1);
    raw.close();
    await until(() => host.httpServer.connectionsOpen === 0);
  });
});
