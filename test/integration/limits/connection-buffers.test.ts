/** Tests the memory limit that all connections' buffers share, with real MQTT connections, WebSockets and event streams. */

import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { connect, type Socket } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import WebSocket from "ws";
import { BufferPool } from "../../../src/base/limits/buffer-pool.js";
import { systemClock } from "../../../src/base/runtime/clock.js";
import { BufferBudget } from "../../../src/protocols/buffer-budget.js";
import { autoClose } from "../../support/cleanup.js";
import { HttpTestBroker, startHttpHost } from "../../support/http-host.js";
import { until } from "../../support/until.js";
import { publish } from "../../unit/state-machine/fleet-commands.js";
import { connectPacket, publishPacket, RawClient, subscribePacket } from "../mqtt/support/raw-client.js";
import { startMqtt } from "../mqtt/support/server.js";

/** A message size that exceeds what the kernel buffers for a client that does not read. */
const LARGE_BYTES = 8e6;
const UPLOAD = publishPacket("camera", Buffer.alloc(1e6), 1);

async function servers(bytesMax: number) {
  const buffers = new BufferBudget(systemClock, new BufferPool(bytesMax));
  const broker = new HttpTestBroker();
  const mqtt = await autoClose(startMqtt({ buffers, broker }));
  const serveMqtt = mqtt.mqttServer.attach.bind(mqtt.mqttServer);
  const http = await autoClose(startHttpHost({ buffers, serveMqtt }, broker));
  const retain = (topic: string): Promise<unknown> =>
    broker.perform(publish(topic, { retain: true, payload: Buffer.alloc(LARGE_BYTES, "x") }));
  return { buffers, broker, mqtt, http, retain, evicted: () => mqtt.metrics.of("refused overloaded") };
}

function send(port: number, ...packets: Buffer[]): Socket {
  const socket = connect(port, "127.0.0.1").on("error", () => undefined);
  onTestFinished(() => void socket.destroy());
  socket.write(Buffer.concat(packets));
  return socket;
}

async function unreadStream(url: string, topic: string): Promise<IncomingMessage> {
  const request = get(`${url}/stream?topic=${topic}&retained=true`, { agent: false });
  onTestFinished(() => void request.destroy());
  const [response] = await once(request, "response");
  return response.on("error", () => undefined);
}

it("when incomplete packets exceed the memory limit shared by all connections, some connections are closed and the rest can finish", async () => {
  const { buffers, broker, mqtt, evicted } = await servers(3.5e6);
  const sensor = await RawClient.connected(mqtt.port, "sensor");
  const cameras: Socket[] = [];
  for (let n = 1; n <= 6; n += 1) {
    cameras.push(send(mqtt.port, connectPacket(`camera-${n}`), UPLOAD.subarray(0, -1)));
    await until(() => Math.floor(buffers.bytes / 1e6) + evicted() === n);
  }
  expect(evicted()).toBe(3);
  await sensor.publish("temperature", "21.5");
  for (const camera of cameras.slice(0, 3)) camera.write(UPLOAD.subarray(-1));
  await until(() => broker.publishes.length === 4 && buffers.bytes === 0);
  await sensor.leave();
});

it("the shared memory limit for connections counts incomplete WebSocket messages, but not complete ones or pings", async () => {
  const { buffers, broker, http, evicted } = await servers(2.8e6);
  const sockets: WebSocket[] = [];
  for (let n = 1; n <= 3; n += 1) {
    const socket = new WebSocket(`ws://127.0.0.1:${http.port}/mqtt`, "mqtt").on("error", () => undefined);
    onTestFinished(() => socket.terminate());
    sockets.push(socket);
    await once(socket, "open");
    socket.send(connectPacket(`camera-${n}`));
    await once(socket, "message");
    socket.send(UPLOAD.subarray(0, -1), { fin: false });
    await until(() => Math.floor(buffers.bytes / 1e6) + evicted() === n);
  }
  expect(evicted()).toBe(1);
  for (const socket of sockets.slice(0, 2)) socket.send(UPLOAD.subarray(-1));
  await until(() => broker.publishes.length === 2);
  for (const socket of sockets.slice(0, 2)) {
    socket.send(publishPacket("a", "b"));
    await until(() => broker.publishes.length === 3 + sockets.indexOf(socket));
    socket.ping();
    await once(socket, "pong");
  }
  expect(buffers.bytes).toBe(0);
});

it("the shared memory limit for connections counts a message once, even if it is sent to MQTT and SSE subscribers", async () => {
  const { buffers, mqtt, http, retain, evicted } = await servers(2.5 * LARGE_BYTES);
  const copies = (): number => Math.round(buffers.bytes / LARGE_BYTES);
  for (const topic of ["a", "b", "c"]) await retain(topic);
  const device = send(mqtt.port, connectPacket("first"), subscribePacket(1, 0, "a"));
  await until(() => copies() === 1);
  const readers = [await unreadStream(http.url, "b"), await unreadStream(http.url, "b")];
  expect(copies()).toBe(2);

  send(mqtt.port, connectPacket("second"), subscribePacket(1, 0, "c"));
  await until(() => evicted() === 1);
  send(http.port, Buffer.from("GET /stream?topic=c&retained=true HTTP/1.1\r\nHost: localhost\r\n\r\n"));
  await expect.poll(() => http.metrics()).toMatch(/overloaded.* 1/);
  expect([copies(), http.httpServer.clientCount, mqtt.mqttServer.clientCount]).toEqual([2, 2, 1]);

  let receivedBytes = 0;
  const count = (chunk: Buffer): void => {
    receivedBytes += chunk.length;
  };
  for (const reader of [device, ...readers]) reader.on("data", count);
  await until(() => receivedBytes > 3 * LARGE_BYTES && buffers.bytes === 0);
});
