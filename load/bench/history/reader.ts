/** Reads the history that `fill` has stored. */
import { askOnce, HttpConnection, metricOf } from "../../lib/http-client.ts";
import type { Address, Server } from "../../lib/server.ts";
import { openSse } from "../../lib/sse-stream.ts";
import { delay } from "../../lib/support.ts";
import { topicOf } from "./fill.ts";

/** Flags that keep retention from removing any reading. */
export const KEEP_ALL = ["--retention-bytes", "100GiB", "--retention-age", "365d"];
/** This is longer than the interval between two compression rounds. */
const SETTLE_MS = 12_000;
const SEGMENT_BYTES = 64 * 2 ** 20;

/** Whether full segments are waiting for compression. Always false for an older build that lacks the metric. */
async function hasFullSegments(http: Address): Promise<boolean> {
  const bytes = await metricOf(http, "jangada_store_bytes");
  return bytes - (await metricOf(http, "jangada_store_packed_bytes")) > SEGMENT_BYTES;
}

/** Waits until the node has finished compressing and merging its segments. */
export async function settle({ http }: Pick<Server, "http">): Promise<void> {
  for (let before = -1; ; await delay(SETTLE_MS)) {
    const bytes = await metricOf(http, "jangada_store_bytes");
    if (Number.isNaN(bytes)) throw new Error("the node's metrics cannot be read; it may require a login");
    if (bytes === before && !(await hasFullSegments(http))) return;
    before = bytes;
  }
}

export class HistoryReader {
  readonly #devices: number;
  readonly #readings: number;
  #nextDevice = 0;

  constructor(devices: number, readings: number) {
    this.#devices = devices;
    this.#readings = readings;
  }

  /** Reads the histories of `count` scattered devices, and returns the mean time in milliseconds. */
  async readHistories({ http }: Server, count: number): Promise<number> {
    const connection = new HttpConnection(http);
    const [last, startMs] = [Math.min(1_000, this.#readings), performance.now()];
    for (let done = 0; done < count; done += 1) {
      this.#nextDevice = (this.#nextDevice + 7_919) % this.#devices;
      const { status, body } = await connection.ask(
        "GET",
        `/topic/messages?topic=${topicOf(this.#nextDevice)}&last=${last}`,
      );
      if (status !== 200 || JSON.parse(body).messages.length !== last)
        throw new Error(`a history was answered ${status} without ${last} messages`);
    }
    connection.close();
    return (performance.now() - startMs) / count;
  }

  /** Streams a twentieth of the history through the filter `#`, and returns the rate in messages per second. */
  async readAll({ http }: Server): Promise<number> {
    const { body } = await askOnce(http, "GET", `/topic/messages?topic=${topicOf(0)}&last=1000`);
    const { messages } = JSON.parse(body) as { messages: { id: string }[] };
    const count = Math.floor((this.#devices * messages.length) / 20);
    const startMs = performance.now();
    await new Promise<void>((resolve, reject) => {
      let left = count;
      const stream = openSse(http, "/stream?topic=%23", messages[0]?.id ?? null, {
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
    return (1000 * count) / (performance.now() - startMs);
  }
}
