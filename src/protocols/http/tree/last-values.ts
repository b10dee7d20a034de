/** The last value of a topic, as a short preview: its newest kept message, or else its retained one. */
import { isUtf8 } from "node:buffer";
import * as z from "zod";
import type { Broker, TopicView } from "../../../broker.js";
import { JangadaError } from "../../../errors.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import { FilterSet } from "../../../topics/filter-set.js";
import { asBuffer, eventId, timestamp } from "../message/envelope.js";

const TEXT_BYTES_MAX = 160;
const HEX_BYTES_MAX = 16;
/** The rows of many open dashboards, in about a megabyte. */
const KEPT_MAX = 2_000;
const CONTROL = /[^\P{Cc}\t\n\r]/u;

export const previewSchema = z
  .object({
    id: eventId,
    timestamp,
    bytes: z.int().min(0).describe("The size of the whole payload."),
    text: z
      .string()
      .optional()
      .describe(`The payload's first ${TEXT_BYTES_MAX} bytes at most, if they are text.`),
    hex: z.string().optional().describe(`Otherwise its first ${HEX_BYTES_MAX} bytes at most.`),
    truncated: z.boolean(),
  })
  .meta({ id: "Preview" });

type Preview = z.output<typeof previewSchema>;

export interface LastValue {
  /** Whether the topic has a retained message, which may be older than the value. */
  readonly retained: boolean;
  readonly value: Preview | null;
}

export const NO_VALUE: LastValue = { retained: false, value: null };

type Reads = Pick<Broker, "topic" | "retained" | "history" | "eventId" | "nowMs">;

export class LastValues {
  readonly #broker: Reads;
  /** By position, so that a quiet topic's message is not read from the disk again each second. */
  readonly #kept = new Map<number, { readonly preview: Preview; readonly expiresAtMs: number }>();

  constructor(broker: Reads) {
    this.#broker = broker;
  }

  async of(name: string): Promise<LastValue> {
    const topic = this.#broker.topic(name);
    if (topic === undefined) return NO_VALUE;
    const [retained] = this.#broker.retained(new FilterSet([{ filter: name, qos: 0 }]));
    const newest = retained?.position === topic.newestPosition ? null : await this.#newest(topic);
    if (retained === undefined) return { retained: false, value: newest };
    return { retained: true, value: newest ?? this.#previewOf(retained) };
  }

  /** `null` when it was trimmed or has expired. */
  async #newest(topic: TopicView): Promise<Preview | null> {
    const { messages, newestPosition } = topic;
    if (messages === 0) return null;
    const kept = this.#kept.get(newestPosition);
    if (kept !== undefined)
      return kept.expiresAtMs === 0 || kept.expiresAtMs > this.#broker.nowMs() ? kept.preview : null;
    const message = await this.#read(topic);
    if (message === undefined) return null;
    const preview = this.#previewOf(message);
    if (this.#kept.size >= KEPT_MAX) this.#kept.clear();
    this.#kept.set(newestPosition, { preview, expiresAtMs: message.expiresAtMs });
    return preview;
  }

  async #read(topic: TopicView): Promise<StoredMessage | undefined> {
    try {
      return (await this.#broker.history(topic, topic.newestPosition - 1, 1, topic.newestPosition))
        .messages[0];
    } catch (error) {
      // A node that is paused by a full disk reads no history. Its operator needs the tree then, to find what to delete.
      if (error instanceof JangadaError && error.code === "not_ready") return undefined;
      throw error;
    }
  }

  #previewOf(message: StoredMessage): Preview {
    const payload = asBuffer(message.payload);
    const bytes = payload.length;
    const about = { id: this.#broker.eventId(message.position), timestamp: message.timestampMs, bytes };
    let end = Math.min(bytes, TEXT_BYTES_MAX);
    // A character has up to three bytes after its first, each of the form 10xxxxxx.
    while (end > TEXT_BYTES_MAX - 3 && ((payload[end] ?? 0) & 0xc0) === 0x80) end -= 1;
    const start = payload.subarray(0, end);
    const text = isUtf8(start) ? start.toString() : null;
    if (text !== null && !CONTROL.test(text)) return { ...about, text, truncated: end < bytes };
    return { ...about, hex: payload.toString("hex", 0, HEX_BYTES_MAX), truncated: bytes > HEX_BYTES_MAX };
  }
}
