/** Tests how the server detects a slow reader, even when the kernel's send buffer still accepts writes. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { Http2Probe, TcpProbe } from "../../../src/base/runtime/link-probe.ts";
import { needsLinux } from "../../support/linux.ts";

it("the TCP probe detects bytes that the kernel has accepted but the peer has not read", async (context) => {
  needsLinux(context, "the table of TCP sockets");
  const server = createServer({ pauseOnConnect: true }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
  const [peer] = (await once(server, "connection")) as [Socket];
  onTestFinished(() => {
    socket.destroy();
    peer.destroy();
    server.close();
  });
  const probe = new TcpProbe(socket);
  await new Promise((resolve) => socket.write(Buffer.alloc(30_000), resolve));
  probe.wrote(30_000);
  expect(probe.isDrained()).toBe(true);
  await expect.poll(() => probe.isDrained()).toBe(false);
  peer.resume();
  await expect.poll(() => probe.isDrained()).toBe(true);

  // After a large write, even a new probe reports undelivered data until it has checked the socket.
  const fresh = new TcpProbe(socket);
  fresh.wrote(100_000);
  expect(fresh.isDrained()).toBe(false);
  await expect.poll(() => fresh.isDrained()).toBe(true);
});

it("all streams of an HTTP/2 connection share one PING", async () => {
  const pings: unknown[] = [];
  const session = { destroyed: false, ping: (callback: unknown) => pings.push(callback) > 0 };
  const probes = Array.from({ length: 20 }, () => new Http2Probe(session));
  for (const probe of probes) probe.wrote(30_000);
  await expect.poll(() => pings.length).toBe(1);
  expect(probes.some((probe) => probe.isDrained())).toBe(false);
  await expect
    .poll(() => {
      (pings.at(-1) as () => void)();
      return probes.every((probe) => probe.isDrained());
    })
    .toBe(true);
  expect(pings.length).toBeLessThanOrEqual(2);
});
