/** Tests the MQTT server's lifecycle and connection limits. */
import { type AddressInfo, createServer } from "node:net";
import { expect, it } from "vitest";
import { FatalError } from "../../../src/base/errors.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";
import { until } from "../../support/until.ts";
import { connectPacket, publishPacket, RawClient, subscribePacket } from "./support/raw-client.ts";
import { startMqtt } from "./support/server.ts";

it("starting the MQTT server on a port in use fails with an error that names the port and --mqtt-port", async () => {
  const holder = createServer();
  await new Promise<void>((resolve) => holder.listen(0, "127.0.0.1", resolve));
  const { port } = holder.address() as AddressInfo;
  const failure = await startMqtt({ port }).catch((error: unknown) => error);
  expect(failure).toBeInstanceOf(FatalError);
  expect(failure).toMatchObject({ code: "port_taken" });
  expect(String(failure)).toContain(`MQTT port ${port} on 127.0.0.1 is taken`);
  expect(String(failure)).toContain("--mqtt-port");
  await new Promise((resolve) => holder.close(resolve));
});

it("starting the MQTT server on an address of another machine fails with listen_failed", async () => {
  const failure = await startMqtt({ host: "192.0.2.1" }).catch((error: unknown) => error);
  expect(failure).toMatchObject({ code: "listen_failed" });
});

it("a server can be stopped twice", async () => {
  const server = await startMqtt();
  await server.close();
  await server.close();
});

it("after stopAccepting, new connections are refused and existing ones are served", async () => {
  const server = await startMqtt();
  const client = await RawClient.connected(server.port, "early");
  server.mqttServer.stopAccepting();
  await expect(RawClient.open(server.port)).rejects.toThrow(/ECONNREFUSED/);
  await client.publish("a", "x");
  await server.close();
  await client.expectClosed();
});

it("a stopping MQTT server acknowledges pending publishes once they commit, and reads no new ones", async () => {
  const server = await startMqtt();
  const client = await RawClient.connected(server.port, "busy");
  const idle = await RawClient.connected(server.port, "idle");
  const stranger = await RawClient.open(server.port);
  const commit = server.broker.holdCommits();
  client.send(publishPacket("a", "x", 7));
  await until(() => server.broker.publishes.length === 1);
  const stopped = server.mqttServer.stop();
  await idle.expectClosed();
  await stranger.expectClosed();
  client.send(publishPacket("a", "y", 8));
  commit();
  await client.expect("40 02 00 07");
  await client.expectClosed();
  await stopped;
  expect(server.broker.publishes.length).toBe(1);
});

it("the MQTT server stops despite a stuck commit and a client that does not read", async () => {
  const server = await startMqtt();
  const client = await RawClient.connected(server.port, "stuck");
  client.send(subscribePacket(1, 0, "big"));
  await client.expect("90 03 00 01 00");
  client.stall();
  const publisher = await RawClient.connected(server.port, "publisher");
  for (let i = 1; i <= 100; i += 1) publisher.send(publishPacket("big", Buffer.alloc(100_000), i));
  await publisher.take(400);
  server.broker.holdCommits();
  publisher.send(publishPacket("a", "x", 1));
  await until(() => server.broker.publishes.some(({ topic }) => topic === "a"));
  await server.close();
  expect(server.mqttServer.clients()).toEqual([]);
  client.drop();
});

it("a socket beyond the limit of pending handshakes is closed before CONNECT", async () => {
  const server = await startMqtt({ connectionsMax: 0 });
  const sockets = await Promise.all(
    Array.from({ length: limits.handshakesMax }, () => RawClient.open(server.port)),
  );
  const tooMany = await RawClient.open(server.port);
  await tooMany.expectClosed();
  sockets[0]?.send(connectPacket("a"));
  await sockets[0]?.expect("20 02 00 03");
  for (const socket of sockets) socket.drop();
  await server.close();
});

it("a socket is closed at once while the node is at its total socket limit, and accepted once another closes", async () => {
  const server = await startMqtt({ sockets: new SocketBudget(2) });
  const first = await RawClient.connected(server.port, "first");
  await RawClient.connected(server.port, "second");
  const tooMany = await RawClient.open(server.port);
  await tooMany.expectClosed();
  expect(server.metrics.of("refused too_many_connections")).toBe(1);
  first.drop();
  await until(() => server.mqttServer.clients().length === 1);
  await RawClient.connected(server.port, "third");
  await server.close();
});

it("each connection is counted in the metrics", async () => {
  const server = await startMqtt();
  await RawClient.connected(server.port, "a");
  await RawClient.connected(server.port, "b");
  expect(server.metrics.of("connections")).toBe(2);
  await server.close();
});
