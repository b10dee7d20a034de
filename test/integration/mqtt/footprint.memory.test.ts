/** Measures the heap that an idle MQTT client and its session use, without the socket. */
import { Duplex } from "node:stream";
import { expect, it, onTestFinished } from "vitest";
import { FANOUT_LIMITS } from "../../support/array-broker.ts";
import { FakeBroker } from "../../support/fake-broker.ts";
import { heapBytes } from "../../support/garbage.ts";
import { bytes, connectPacket, publishPacket, subscribePacket } from "./support/raw-client.ts";
import { startMqtt } from "./support/server.ts";

const CLIENTS = 3_000;
const CONNECT_FLAGS_AT = 9;
const PUBLISH_QOS_1 = 0x32;

/** A fake client that acknowledges messages. It needs empty payloads, because it reads the packet id from the last two bytes. */
class Device extends Duplex {
  writes = 0;

  override _read(): void {}

  override _write(packet: Buffer, _encoding: string, done: () => void): void {
    this.writes += 1;
    if (packet[0] === PUBLISH_QOS_1) {
      const puback = Buffer.concat([bytes("40 02"), packet.subarray(-2)]);
      setImmediate(() => this.push(puback));
    }
    done();
  }
}

it.each([
  { session: "persistent", flags: 0, bytesMax: 5_000 },
  { session: "clean", flags: 2, bytesMax: 5_000 },
])(
  "an idle MQTT client with a $session session uses less than $bytesMax bytes of heap",
  async ({ flags, bytesMax }) => {
    // The cache of recent messages is off. It belongs to no client, and how much it holds depends on timing.
    const fanout = { ...FANOUT_LIMITS, recentBatchBytesMax: 0 };
    const broker = new FakeBroker(undefined, undefined, fanout);
    const { mqttServer, close } = await startMqtt({ broker, connectionsMax: 2 * CLIENTS });
    const devices = Array.from({ length: 2 * CLIENTS }, () => new Device());
    onTestFinished(async () => {
      for (const device of devices) device.destroy();
      await close();
    });
    const heapWith = async (from: number): Promise<number> => {
      const some = devices.slice(from, from + CLIENTS);
      const send = async (packetOf: (name: string) => Buffer, writes: number): Promise<void> => {
        for (const [nth, device] of some.entries()) device.push(packetOf(`d${from + nth}`));
        await expect.poll(() => some.every((device) => device.writes === writes)).toBe(true);
      };
      for (const device of some) mqttServer.attach(device, "127.0.0.1:1");
      await send((name) => connectPacket(name, 600).fill(flags, CONNECT_FLAGS_AT, CONNECT_FLAGS_AT + 1), 1);
      await send((name) => subscribePacket(1, 1, name), 2);
      await send((name) => publishPacket(name, "", 2), 4);
      const isAcknowledged = (nth: number): boolean =>
        flags !== 0 || (broker.state.sessions.byClientId(`d${from + nth}`)?.live.through ?? 0) > from + nth;
      await expect.poll(() => some.every((_, nth) => isAcknowledged(nth))).toBe(true);
      broker.commands.length = 0;
      return heapBytes();
    };
    // The first batch of clients is a warm-up, because its heap includes compiled code.
    const before = await heapWith(0);
    expect(((await heapWith(CLIENTS)) - before) / CLIENTS).toBeLessThan(bytesMax);
  },
);
