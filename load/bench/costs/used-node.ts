/** Fills a server with the state on which the rows are measured. */
import { BATCH_BODY } from "../../lib/consumer-api.ts";
import { HttpConnection } from "../../lib/http-client.ts";
import { connectMqtt, openBatchPublisher } from "../../lib/mqtt-socket.ts";
import { bodyOf } from "../../lib/retained-api.ts";
import type { Address } from "../../lib/server.ts";
import { inParallel } from "../../lib/support.ts";
import { Inputs } from "./inputs.ts";

/** What a node of the usual size holds. The larger node holds ten times as much, but the same number of alarms. */
export const USED = {
  /** Each device has an offline session on `cmd/ID/#`, and a retained topic `tele/ID/SENSOR` for each sensor. */
  devices: 1_000,
  sensors: ["state", "power", "energy", "voltage", "current", "heat", "signal", "uptime", "battery", "link"],
  /** The number of devices that also have the retained topic `tele/ID/alarm`. */
  alarms: 100,
  /** The number of messages in the topic `meter`. */
  readings: 10_000,
  /** The number of messages in the topic `camera`. */
  pictures: 110,
  pictureBytes: 100_000,
} as const;

export const ALARMS = "tele/+/alarm";
const WINDOW = 1_000;

export type Message = readonly [topic: string, payload: string | Buffer];

/** Publishes at QoS 1 with many messages in flight, and resolves once all are acknowledged. */
export async function publishAll(mqtt: Address, messages: readonly Message[], retain = false): Promise<void> {
  const publisher = await openBatchPublisher({ ...mqtt, retain }, "filler");
  try {
    for (const [topic, payload] of messages)
      if (publisher.add(topic, Buffer.from(payload)) >= WINDOW) await publisher.flush(WINDOW);
    await publisher.flush();
  } finally {
    publisher.close();
  }
}

async function addHistory(http: Address, scale: number, inputs: Inputs): Promise<void> {
  const connection = new HttpConnection(http);
  for (let sent = 0; sent < scale * USED.readings; sent += WINDOW) {
    const lines = inputs.readings(WINDOW).join("\n");
    bodyOf(await connection.ask("POST", "/topics/meter/messages", lines, BATCH_BODY), 201);
  }
  for (let sent = 0; sent < scale * USED.pictures; sent += 1)
    bodyOf(await connection.ask("POST", "/topics/camera/messages", inputs.bytes(USED.pictureBytes)), 201);
  connection.close();
}

/** Fills a server, and returns the ids of its devices. A server without HTTP gets no history. */
export async function fill(
  { mqtt, http }: { readonly mqtt: Address; readonly http?: Address },
  scale: number,
  seed: number,
): Promise<string[]> {
  const inputs = new Inputs(seed, "used node");
  const devices = Array.from({ length: scale * USED.devices }, () => inputs.id());
  const topics = devices.flatMap((id, nth) =>
    [...USED.sensors, ...(nth < USED.alarms ? ["alarm"] : [])].map((sensor) => `tele/${id}/${sensor}`),
  );
  await publishAll(
    mqtt,
    topics.map((topic) => [topic, inputs.reading()]),
    true,
  );
  await inParallel(devices.length, 50, async (nth) => {
    const clientId = `${devices[nth]}`;
    const device = await connectMqtt({ ...mqtt, clientId, isClean: false, onClose: () => undefined });
    await device.subscribe(`cmd/${clientId}/#`, 1);
    device.socket.destroy();
  });
  if (http !== undefined) await addHistory(http, scale, inputs);
  return devices;
}
