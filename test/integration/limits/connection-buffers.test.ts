/** Tests the memory limit that all connections' buffers share, with real MQTT connections, WebSockets and event streams. */

import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { connect, type Socket } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import WebSocket from "ws";
import { BufferPool } from "../../../src/base/limits/buffer-pool.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { buffersOf } from "../../support/buffers.ts";
import { autoClose } from "../../support/cleanup.ts";
import { HttpTestBroker, startHttpHost } from "../../support/http-host.ts";
import { until } from "../../support/until.ts";
import { publish } from "../../unit/state-machine/fleet-commands.ts";
import { connectPacket, publishPacket, RawClient, subscribePacket } from "../mqtt/support/raw-client.ts";
import { startMqtt } from "../mqtt/support/server.ts";

/** A message size that exceeds what the kernel buffers for a client that does not read. */
const LARGE_BYTES = 8e6;
const UPLOAD = publishPacket("camera", Buffer.alloc(1e6), 1);

async function servers(bytesMax: number) {
  const { buffers, transfers } = buffersOf(systemClock, new BufferPool(bytesMax));
  const broker = new HttpTestBroker();
  const mqtt = await autoClose(startMqtt({ buffers, transfers, broker }));
  const serveMqtt = mqtt.mqttServer.attach.bind(mqtt.mqttServer);
  const http = await autoClose(startHttpHost({ buffers, transfers, serveMqtt }, broker));
  const retain = (topic: string): Promise<unknown> =>
    broker.perform(publish(topic, { retain: true, payload: Buffer.alloc(LARGE_BYTES, "x") }));
  return {
    buffers,
    transfers,
    broker,
    mqtt,
    http,
    retain,
    evicted: () => mqtt.metrics.of("refused overloaded"),
  };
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

it.each(["TCP", "WebSocket"])(
  "large packets over %s wait for memory while a light client goes on, and all are stored",
  async (transport) => {
    const { buffers, transfers, broker, mqtt, http, evicted } = await servers(3.5e6);
    const sensor = await RawClient.connected(mqtt.port, "sensor");
    const finishers: (() => void)[] = [];
    for (let n = 1; n <= 10; n += 1) {
      const start = Buffer.concat([connectPacket(`camera-${n}`), UPLOAD.subarray(0, -1)]);
      if (transport === "TCP") {
        const socket = send(mqtt.port, start);
        finishers.push(() => socket.write(UPLOAD.subarray(-1)));
      } else {
        const socket = new WebSocket(`ws://127.0.0.1:${http.port}/mqtt`, "mqtt").on("error", () => undefined);
        onTestFinished(() => socket.terminate());
        await once(socket, "open");
        socket.send(start, { fin: false });
        finishers.push(() => socket.send(UPLOAD.subarray(-1)));
      }
    }
    await until(
      () => mqtt.mqttServer.clientCount === 11 && transfers.bytes.packet > 3e6 && buffers.bytes > 0,
    );
    await sensor.publish("temperature", "21.5");
    expect(transfers.bytes.packet).toBeLessThan(7.1e6);
    for (const finish of finishers) finish();
    await until(() => broker.publishes.length === 11);
    expect([evicted(), buffers.bytes, transfers.bytes.packet]).toEqual([0, 0, 0]);
    await sensor.leave();
  },
);

it("when small incomplete packets exceed the memory limit, some connections are closed and the rest can finish", async () => {
  const { buffers, broker, mqtt, evicted } = await servers(175_000);
  const packet = publishPacket("meter", Buffer.alloc(50_000), 1);
  const meters: Socket[] = [];
  for (let n = 1; n <= 6; n += 1) {
    const meter = send(mqtt.port, connectPacket(`meter-${n}`));
    await once(meter, "data");
    meter.write(packet.subarray(0, -1));
    meters.push(meter);
    await until(() => Math.floor(buffers.bytes / 50_000) + evicted() === n);
  }
  expect(evicted()).toBe(3);
  for (const meter of meters.slice(0, 3)) meter.write(packet.subarray(-1));
  await until(() => broker.publishes.length === 3 && buffers.bytes === 0);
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
