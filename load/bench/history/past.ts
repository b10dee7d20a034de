/** Reading the past that `fill` has given a node. */
import { askOnce, HttpConnection, metricOf } from "../../lib/http-client.js";
import type { Server } from "../../lib/server.js";
import { openSse } from "../../lib/sse-stream.js";
import { delay } from "../../lib/support.js";
import { topicOf } from "./fill.js";

/** The flags of a node that removes no reading. */
export const KEEP_ALL = ["--retention-bytes", "100GiB", "--retention-age", "365d"];
/** Longer than the time between two rounds of packing. */
const SETTLE_MS = 12_000;
const SEGMENT_BYTES = 64 * 2 ** 20;

/** Whether full segments wait to be packed; never for an older build, which has no such metric. */
export async function hasFullSegments({ http }: Server): Promise<boolean> {
  const bytes = await metricOf(http, "jangada_store_bytes");
  return bytes - (await metricOf(http, "jangada_store_packed_bytes")) > SEGMENT_BYTES;
}

/** Waits for the packing, and then for the merges. */
export async function settle(node: Server): Promise<void> {
  for (let before = -1; ; await delay(SETTLE_MS)) {
    const bytes = await metricOf(node.http, "jangada_store_bytes");
    if (bytes === before && !(await hasFullSegments(node))) return;
    before = bytes;
  }
}

export class Past {
  readonly #devices: number;
  readonly #readings: number;
  #nextDevice = 0;

  constructor(devices: number, readings: number) {
    this.#devices = devices;
    this.#readings = readings;
  }

  /** Asks for the histories of devices that are far apart, and gives the milliseconds for one. */
  async readHistories({ http }: Server, goesOn: (done: number) => boolean): Promise<number> {
    const connection = new HttpConnection(http);
    const [last, startMs] = [Math.min(1_000, this.#readings), performance.now()];
    let done = 0;
    for (; goesOn(done); done += 1) {
      this.#nextDevice = (this.#nextDevice + 7_919) % this.#devices;
      const { status, body } = await connection.ask(
        "GET",
        `/topic/messages?topic=${topicOf(this.#nextDevice)}&last=${last}`,
      );
      if (status !== 200 || JSON.parse(body).messages.length !== last)
        throw new Error(`a history was answered ${status} without ${last} messages`);
    }
    connection.close();
    return (performance.now() - startMs) / done;
  }

  /** Streams of `#` begin at so many places. Gives the thousands of messages that they get in a second. */
  async readAll({ http }: Server, places: number): Promise<number> {
    const { body } = await askOnce(http, "GET", `/topic/messages?topic=${topicOf(0)}&last=1000`);
    const { messages } = JSON.parse(body) as { messages: { id: string }[] };
    const each = Math.floor((this.#devices * messages.length) / 20 / places);
    const read = (place: number): Promise<void> =>
      new Promise((resolve, reject) => {
        let left = each;
        const id = messages[Math.floor((place * messages.length) / (places + 1))]?.id ?? null;
        const stream = openSse(http, "/stream?topic=%23", id, {
          onEvent() {
            left -= 1;
            if (left !== 0) return;
            resolve();
            void stream.then((open) => open.close());
          },
          onClose: () => reject(new Error("a stream ended early")),
        });
        stream.catch(reject);
      });
    const startMs = performance.now();
    await Promise.all(Array.from({ length: places }, (_, place) => read(place)));
    return (each * places) / (performance.now() - startMs);
  }
}
