/**
 * Builds a short preview of a topic's last value: its newest stored message, or else its retained message.
 * Late readings are skipped.
 */

import { isUtf8 } from "node:buffer";
import { LRUCache } from "lru-cache";
import * as z from "zod";
import { JangadaError } from "../../../base/errors.ts";
import { withoutColours } from "../../../base/readings/ansi.ts";
import { RASTER_FORMATS, rasterOf } from "../../../base/readings/raster.ts";
import { takenAtMs } from "../../../base/readings/reading-order.ts";
import { isCacheable } from "../../../base/topic-names/topic-name.ts";
import type { NodeBroker, TopicView } from "../../../replica/broker.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { readingTimesOf } from "../../../state-machine/reading-times.ts";
import type { ReadPage } from "../../../store/message-store.ts";
import { FilterSet } from "../../../topics/filter-set.ts";
import { currentReading } from "../message/current-reading.ts";
import { asBuffer, eventId, timestamp } from "../message/envelope.ts";
import { PreviewFields, previewFieldsSchema } from "./preview-fields.ts";

const TEXT_BYTES_MAX = 160;
const HEX_BYTES_MAX = 16;
/**
 * The maximum number of cached message previews, the short excerpts that the dashboard shows next to each
 * topic. This is enough for many open dashboards, and takes a few megabytes.
 */
const CACHED_MAX = 2_000;
const CONTROL = /[^\P{Cc}\t\n\r]/u;

export const previewSchema = z
  .object({
    id: eventId,
    timestamp,
    takenAt: timestamp.optional().describe("The `jangada-time` of a reading that was sent with a delay."),
    bytes: z.int().min(0).describe("The size of the whole payload in bytes."),
    text: z
      .string()
      .optional()
      .describe(
        `Up to the first ${TEXT_BYTES_MAX} bytes of the payload, if they are text. ANSI colour codes are removed.`,
      ),
    hex: z
      .string()
      .optional()
      .describe(`Up to the first ${HEX_BYTES_MAX} bytes of the payload in hexadecimal, if it is not text.`),
    truncated: z.boolean(),
    fields: previewFieldsSchema.optional(),
    image: z
      .enum(RASTER_FORMATS)
      .optional()
      .describe("The image format, if the payload is a raster image (binary or base64)."),
  })
  .meta({ id: "Preview" });

type Preview = z.output<typeof previewSchema>;

export interface LastValue {
  /**
   * Whether the topic has an MQTT retained message. That message may be older than the one previewed in
   * `value`.
   */
  readonly retained: boolean;
  readonly value: Preview | null;
}

export const NO_VALUE: LastValue = { retained: false, value: null };

type Reads = Pick<NodeBroker, "topics" | "messages" | "eventId" | "nowMs" | "state">;

const only = (name: string): FilterSet => new FilterSet([{ filter: name, qos: 0 }]);

async function messagesOf(
  read: () => Promise<Pick<ReadPage, "messages">>,
): Promise<readonly StoredMessage[]> {
  try {
    return (await read()).messages;
  } catch (error) {
    // Return no messages instead of failing. A node that is paused by a full disk cannot read history, but
    // its operator needs the topic tree to find what to delete.
    if (error instanceof JangadaError && error.code === "not_ready") return [];
    throw error;
  }
}

export class LastValues {
  readonly #broker: Reads;
  /**
   * The previews of topics' last values, which the dashboard asks for every second. The key is a topic's
   * newest position and its message count, which changes if retention removes the previewed message.
   */
  readonly #cache = new LRUCache<string, { readonly preview: Preview; readonly expiresAtMs: number }>({
    max: CACHED_MAX,
  });
  readonly #fields = new PreviewFields((...wanted) => messagesOf(() => this.#readEarlier(...wanted)));

  constructor(broker: Reads) {
    this.#broker = broker;
  }

  async of(name: string): Promise<LastValue> {
    const topic = this.#broker.topics.get(name);
    if (topic === undefined) return NO_VALUE;
    const [retained] = this.#broker.messages.retained(only(name));
    const isCurrent = retained?.position === topic.newestPosition && this.#takenAt(retained) === undefined;
    const newest = isCurrent ? null : await this.#newest(topic);
    if (retained === undefined) return { retained: false, value: newest };
    return { retained: true, value: newest ?? (await this.#previewOf(topic, retained)) };
  }

  /** Returns the preview of a topic's newest message, or `null` if retention removed it or it has expired. */
  async #newest(topic: TopicView): Promise<Preview | null> {
    const { messages, newestPosition } = topic;
    if (messages === 0) return null;
    const key = `${newestPosition} ${messages}`;
    const cached = this.#cache.get(key);
    if (cached !== undefined)
      return cached.expiresAtMs === 0 || cached.expiresAtMs > this.#broker.nowMs() ? cached.preview : null;
    const [message] = await messagesOf(async () => {
      const page = await this.#broker.messages.history(topic, newestPosition - 1, 1, newestPosition);
      const [last] = page.messages;
      return last === undefined ? page : { messages: [await currentReading(this.#broker, topic, last)] };
    });
    if (message === undefined) return null;
    const preview = await this.#previewOf(topic, message);
    if (isCacheable(topic)) this.#cache.set(key, { preview, expiresAtMs: message.expiresAtMs });
    return preview;
  }

  async #readEarlier(topic: TopicView, position: number, last: number): Promise<ReadPage> {
    const through = position - 1;
    const after = await this.#broker.messages.startOfHistory(only(topic.name), { last, sinceMs: 0, through });
    return this.#broker.messages.history(topic, after, last, through);
  }

  async #previewOf(topic: TopicView, message: StoredMessage): Promise<Preview> {
    const fields = await this.#fields.of(topic, message);
    const image = rasterOf(message.payload)?.format;
    return { ...this.#startOf(message), ...(fields.length > 0 && { fields }), ...(image && { image }) };
  }

  /** Returns the timestamp of a reading that was sent with a delay, or `undefined` for any other message. */
  #takenAt(message: StoredMessage): number | undefined {
    const times = readingTimesOf(message, this.#broker.state.calendar);
    return takenAtMs(times) < times.storedMs ? takenAtMs(times) : undefined;
  }

  #startOf(message: StoredMessage): Preview {
    const payload = asBuffer(message.payload);
    const bytes = payload.length;
    const takenAt = this.#takenAt(message);
    const about = {
      id: this.#broker.eventId(message.position),
      timestamp: this.#broker.state.calendar.dateOf(message.timestampMs),
      ...(takenAt !== undefined && { takenAt }),
      bytes,
    };
    let end = Math.min(bytes, TEXT_BYTES_MAX);
    // Move back to a character boundary. A UTF-8 character has up to three continuation bytes (10xxxxxx).
    while (end > TEXT_BYTES_MAX - 3 && ((payload[end] ?? 0) & 0xc0) === 0x80) end -= 1;
    const start = payload.subarray(0, end);
    const text = isUtf8(start) ? withoutColours(start.toString(), end < bytes) : null;
    if (text !== null && !CONTROL.test(text)) return { ...about, text, truncated: end < bytes };
    return { ...about, hex: payload.toString("hex", 0, HEX_BYTES_MAX), truncated: bytes > HEX_BYTES_MAX };
  }
}
