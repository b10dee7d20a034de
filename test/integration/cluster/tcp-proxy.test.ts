/** Tests the proxy faults that only campaigns use, because a campaign would still pass if they had no effect. */

import { once } from "node:events";
import { connect, createServer } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { ProxyNetwork } from "../../../load/lib/proxy-network.ts";
import type { Address } from "../../../load/lib/server.ts";
import { delay } from "../../../load/lib/support.ts";
import { TcpProxy } from "../../../load/lib/tcp-proxy.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { autoClose } from "../../support/cleanup.ts";
import { listening } from "../../support/endpoints.ts";
import { needsLinux } from "../../support/linux.ts";
import { until } from "../../support/until.ts";

const echoServer = (port = 0) =>
  listening(
    createServer((socket) => socket.pipe(socket)),
    port,
  );

function greet({ host, port }: Address, localAddress = host) {
  const socket = connect({ host, port, localAddress }).on("error", () => undefined);
  socket.resume().write("hello");
  return socket;
}

it("the proxy adds the round-trip delay, and a silenced connection never again forwards data or a close", async () => {
  const { port, sockets } = await echoServer();
  const proxy = await autoClose(TcpProxy.start({ host: "127.0.0.1", port }, 40));
  const startMs = performance.now();
  const client = greet(proxy.address);
  await once(client, "data");
  expect(performance.now() - startMs).toBeGreaterThan(30);
  expect(proxy.isInUse).toBe(true);
  proxy.set("silent");
  proxy.set("open");
  expect(proxy.isInUse).toBe(false);
  client.end("lost");
  await delay(100);
  expect(sockets).toMatchObject([{ bytesRead: 5, readableEnded: false }]);
  await once(greet(proxy.address), "data");
  expect(proxy.bytes).toEqual({ client: 10, server: 10 });
});

it("the proxy network identifies a member by its source address and drops connections from unknown addresses", async ({
  skip,
}) => {
  needsLinux({ skip }, "all addresses of 127.0.0.0/8");
  const network = new ProxyNetwork(new LoopbackTestbed("/nowhere"));
  onTestFinished(() => network.close());
  await network.place(1);
  const { peer, advertised } = await network.place(2);
  await echoServer(peer.port);
  await network.cut(1, "speaking");
  const [member, stranger] = [greet(advertised, "127.1.0.1"), greet(advertised)];
  await until(() => network.heldBytes === 5 && stranger.destroyed);
  expect([member.bytesRead, stranger.bytesRead]).toEqual([0, 0]);
  await network.heal();
  await until(() => member.bytesRead === 5);
});
