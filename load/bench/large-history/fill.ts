/**
 * Fills a node with a mix of small readings and large pictures. Every message file gets readings of every device, so its
 * index is as large as in a real fleet. The pictures are random bytes, because readings alone compress so well that
 * 20 GiB of them would take days to publish.
 */
import { randomBytes } from "node:crypto";
import { metricOf } from "../../lib/http-client.ts";
import { openBatchPublisher } from "../../lib/mqtt-socket.ts";
import type { Server } from "../../lib/server.ts";
import { readingsOf, topicOf } from "../history/fill.ts";

const DEVICES = 3_000;
const CAMERAS = 16;
const PICTURE_BYTES = 128 * 1024;
/** Each round has one reading of every device, and 4 MiB of pictures. */
const PICTURES_PER_ROUND = 32;
const ROUNDS_PER_CHECK = 8;
const UNANSWERED_MAX = 200;

export const storedBytes = ({ http }: Pick<Server, "http">): Promise<number> =>
  metricOf(http, "jangada_store_bytes");

/** Publishes whole rounds while `goOn` resolves to true. */
export async function fillWhile(node: Pick<Server, "mqtt">, goOn: () => Promise<boolean>): Promise<void> {
  const publisher = await openBatchPublisher(node.mqtt, "large-history");
  const readingOf = readingsOf();
  for (let round = 0; round % ROUNDS_PER_CHECK !== 0 || (await goOn()); round += 1) {
    for (let device = 0; device < DEVICES; device += 1)
      publisher.add(topicOf(device), Buffer.from(JSON.stringify(readingOf(device, round / 1_440))));
    for (let picture = 0; picture < PICTURES_PER_ROUND; picture += 1)
      publisher.add(`cameras/${picture % CAMERAS}`, randomBytes(PICTURE_BYTES));
    await publisher.flush(UNANSWERED_MAX);
  }
  await publisher.flush();
  publisher.close();
}
