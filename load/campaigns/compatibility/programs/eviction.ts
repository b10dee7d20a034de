/** Compatibility programs that exceed the size limit of a retention rule or of the node. Payloads are random, so they do not compress. */

import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import type { Jangada } from "../../../../clients/js/src/index.ts";
import { delay, inParallel, seededRandom } from "../../../lib/support.ts";
import { until } from "../../harness/campaign.ts";
import { stored, times } from "../counting.ts";
import { type Program, RETENTION_PASS_MS, type Stage } from "../stage.ts";
import { bad, type Count, good } from "../verdict.ts";

export const EVICTION: Readonly<Record<string, Program>> = {
  "plug-and-pictures": plugAndPictures,
  "camera-and-thermometer": cameraAndThermometer,
  "busy-room": busyRoom,
  "zipf-topics": zipfTopics,
};

/** The counts may vary by 15%, because what a node keeps depends on its file boundaries and on the progress of compression. */
const ROUGHLY = { tolerance: 0.15 };

/** A smart plug and a camera fill the store. The plug's topic is the largest before compression, and the smallest after it. */
async function plugAndPictures(stage: Stage): Promise<Count[]> {
  const client = stage.client((await stage.node()).http);
  await client.retention.set("house/#", { bytes: "100MiB" });
  for (let round = 0; round < 50; round++) {
    await client.publishBatch(
      "house/plug",
      times(3_000, (index) => plugReading(round * 3_000 + index)),
    );
    await Promise.all(times(20, (camera) => client.publish(`house/camera/${camera}`, randomBytes(110_000))));
  }
  await untilEvicted(client, 151_000);
  return [good("readings kept, of 150,000", await stored(client, "house/plug"), ROUGHLY)];
}

/** One camera sends one and a half times what the store can hold. */
async function cameraAndThermometer(stage: Stage): Promise<Count[]> {
  const flags = ["--retention-bytes", "100MiB", "--message-segment-bytes", "17MiB"];
  const client = stage.client((await stage.node({ flags })).http);
  for (let round = 0; round < 200; round++) {
    await client.publish("house/thermometer", { celsius: 20 + (round % 5) });
    await client.publish("house/camera", randomBytes(750_000));
  }
  await untilFits(client, "house/camera", (100 * 2 ** 20) / 750_000);
  return [
    good("readings kept, of 200", await stored(client, "house/thermometer")),
    good("pictures kept, of 200", await stored(client, "house/camera"), ROUGHLY),
  ];
}

/** Inactive chat rooms fill a retention rule's size limit. One active room then grows larger than any of them. */
async function busyRoom(stage: Stage): Promise<Count[]> {
  const { http, mqtt } = await stage.node();
  const client = stage.client(http);
  const device = await stage.device(mqtt);
  await client.retention.set("rooms/#", { bytes: "100MiB" });
  await inParallel(5_300, 50, async (room) => {
    await device.publishAsync(`rooms/finished/${room}`, randomBytes(20_000), { qos: 1 });
  });
  await client.publishBatch(
    "rooms/busy",
    times(2_000, () => randomBytes(150).toString("base64")),
  );
  await untilEvicted(client, 7_300);
  return [
    good("new messages kept, of 2,000", await stored(client, "rooms/busy")),
    good("finished rooms kept, of 5,300", await stored(client, "rooms/finished/"), ROUGHLY),
  ];
}

/** A full store keeps receiving messages for 2,000 topics, whose rates follow Zipf's law. */
async function zipfTopics(stage: Stage): Promise<Count[]> {
  const flags = ["--retention-bytes", "272MiB", "--message-segment-bytes", "17MiB"];
  const { http, mqtt, child } = await stage.node({ flags });
  const device = await stage.device(mqtt);
  const random = seededRandom(1);
  const publishMib = (mib: number): Promise<void> =>
    inParallel(mib * 64, 100, async () => {
      await device.publishAsync(`fleet/${Math.floor(2_001 ** random())}`, randomBytes(16_384), { qos: 1 });
    });
  const writtenMib = (): number =>
    Number(/^wchar: (\d+)/m.exec(readFileSync(`/proc/${child.pid}/io`, "utf8"))?.[1]) / 2 ** 20;
  await publishMib(272);
  const whenFull = writtenMib();
  for (let pass = 0; pass < 3; pass++) {
    await publishMib(34);
    await delay(RETENTION_PASS_MS);
  }
  const client = stage.client(http);
  await untilFits(client, "fleet/", 272 * 64);
  return [
    // The same build writes from 2.0 to 2.7 bytes in different runs.
    bad("bytes written per byte published", (writtenMib() - whenFull) / (3 * 34), { tolerance: 0.5 }),
    good("messages kept", await stored(client, "fleet/"), ROUGHLY),
  ];
}

function plugReading(index: number): object {
  const Time = new Date(Date.UTC(2026, 0, 1) + index * 10_000).toISOString();
  return { Time, ENERGY: { Total: index / 1_000, Power: 40 + (index % 7), Voltage: 228 + (index % 5) } };
}

/** Waits until retention has seen all `published` messages, and has removed some. */
async function untilEvicted(client: Jangada, published: number): Promise<void> {
  await delay(RETENTION_PASS_MS);
  await until("messages are evicted", async () => (await stored(client, "")) < published);
}

/** Waits until about as many messages are left as the store has room for. A busy node needs several passes. */
function untilFits(client: Jangada, prefix: string, capacity: number): Promise<void> {
  return until("the store fits its limit", async () => (await stored(client, prefix)) <= 1.05 * capacity);
}
