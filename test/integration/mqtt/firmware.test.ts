/** Tests sending one large message, such as a firmware image, to many slow devices. */
import { Duplex } from "node:stream";
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { publish } from "../../unit/state-machine/fleet-commands.ts";
import { connectPacket, subscribePacket } from "./support/raw-client.ts";
import { startMqtt } from "./support/server.ts";

/** A device that accepts small writes, and never finishes a large one. */
class SlowDevice extends Duplex {
  isSubscribed = false;
  unsent: Buffer | null = null;

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    this.isSubscribed ||= chunk.includes(0x90);
    if (chunk.length < 1_000) done();
    else this.unsent = chunk;
  }
}

it.each(["retained", "live"])(
  "600 devices with different filters share one buffer for a %s firmware message",
  async (kind) => {
    const { broker, mqttServer } = await autoClose(startMqtt());
    const firmware = publish("firmware", { retain: true, payload: new Uint8Array(900_000) });
    if (kind === "retained") await broker.perform(firmware);
    const devices = Array.from({ length: 600 }, () => new SlowDevice());
    for (const [n, device] of devices.entries()) {
      mqttServer.attach(device, `127.0.0.1:${n}`);
      device.push(
        Buffer.concat([connectPacket(`d${n}`), subscribePacket(1, 1, "firmware", `commands/${n}`)]),
      );
    }
    await until(() => devices.every(({ isSubscribed }) => isSubscribed));
    if (kind === "live") await broker.perform(firmware);
    await until(() => devices.every(({ unsent }) => unsent !== null));
    for (const device of devices) device.destroy();
    expect(new Set(devices.map(({ unsent }) => unsent?.buffer)).size).toBe(1);
  },
);

it.each(["mqtt", "ws"])("a default node delivers 1.2 MB over MQTT 3.1.1 at %s://", async (scheme) => {
  const { mqttPort, httpPort } = await autoClose(startTestNode());
  const url = `${scheme}://127.0.0.1:${scheme === "ws" ? httpPort : mqttPort}`;
  const client = await connectMqttJs(url, { protocolVersion: 4 });
  const first = new Promise<Buffer>((resolve) => client.once("message", (_, payload) => resolve(payload)));
  const firmware = Buffer.alloc(1_200_000, "ESP32");
  await client.subscribeAsync("firmware", { qos: 1 });
  for (const payload of [firmware, "end"]) await client.publishAsync("firmware", payload, { qos: 1 });
  expect((await first).equals(firmware)).toBe(true);
});
