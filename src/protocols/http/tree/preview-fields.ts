/** Chooses the fields of a JSON payload to show in its preview. Fields whose values change come first. */

import { LRUCache } from "lru-cache";
import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { changingPaths, type FieldsByPath, sortByInterest } from "../../../base/readings/changing-fields.ts";
import { flattenJsonFields } from "../../../base/readings/fields.ts";
import { isCacheable } from "../../../base/topic-names/topic-name.ts";
import type { TopicView } from "../../../replica/broker.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { asBuffer } from "../message/envelope.ts";

const PAYLOAD_BYTES_MAX = 4_096;
const FIELDS_MAX = 6;
const PATH_CHARACTERS_MAX = 80;
const VALUE_START = /^.{0,40}/su;
/**
 * The preview of a JSON payload shows first the fields whose values change. To find them, a topic's first
 * preview reads this many earlier messages. Later previews compare only with the message that was previewed
 * last.
 */
const EARLIER_MESSAGES = 8;
/**
 * The maximum number of topics whose last previewed payload is cached, to detect which JSON fields change.
 * The cache thus takes a few megabytes at most.
 */
const TOPICS_MAX = 1_000;

export const previewFieldsSchema = z
  .array(
    z.object({
      path: z.string(),
      value: z
        .string()
        .describe("The field's value as JSON. A long value is truncated and ends with an ellipsis."),
      changes: z.boolean().describe("Whether the field had a different value in a recent message."),
    }),
  )
  .describe(
    `Up to ${FIELDS_MAX} fields of the payload, if it is a JSON object of at most ${PAYLOAD_BYTES_MAX} bytes. Fields whose values change come first.`,
  );

type Shown = z.output<typeof previewFieldsSchema>;

/** A function that reads up to `count` of a topic's messages before `position`. */
export type ReadEarlier = (
  topic: TopicView,
  position: number,
  count: number,
) => Promise<readonly StoredMessage[]>;

/** Returns the payload as text if it looks like a small JSON object, and an empty string otherwise. */
function objectTextOf({ payload }: StoredMessage): string {
  const text = payload.length > PAYLOAD_BYTES_MAX ? "" : asBuffer(payload).toString();
  return /^\s*\{/.test(text) ? text : "";
}

function shortened(value: string): string {
  const [start = ""] = VALUE_START.exec(value) ?? [];
  return start === value ? value : `${start}…`;
}

export class PreviewFields {
  readonly #readEarlier: ReadEarlier;
  /**
   * The message that was last previewed for each topic, keyed by topic id. The topic's next preview is
   * compared with it, to find the JSON fields whose values change.
   */
  readonly #seen = new LRUCache<
    number,
    { readonly position: number; readonly text: string; readonly shown: Shown }
  >({ max: TOPICS_MAX });

  constructor(readEarlier: ReadEarlier) {
    this.#readEarlier = readEarlier;
  }

  async of(topic: TopicView, message: StoredMessage): Promise<Shown> {
    const { position } = message;
    const seen = this.#seen.get(topic.id);
    if (seen?.position === position) return seen.shown;
    const text = objectTextOf(message);
    const fields = await this.#parse(text);
    if (fields.size === 0) return [];
    const payloads = [fields];
    for (const earlier of seen === undefined ? await this.#earlierTexts(topic, position) : [seen.text])
      payloads.push(await this.#parse(earlier));
    const changing = changingPaths(payloads);
    // A payload's preview lists its changing JSON fields first. Once a field has changed, keep treating it as
    // changing, or the order would jump whenever a value repeats.
    for (const { path, changes } of seen?.shown ?? []) if (changes) changing.add(path);
    const paths = [...fields.keys()].filter(({ length }) => length <= PATH_CHARACTERS_MAX);
    const shown = sortByInterest(paths, changing)
      .slice(0, FIELDS_MAX)
      .map((path) => ({ path, value: shortened(fields.get(path) ?? ""), changes: changing.has(path) }));
    if (isCacheable(topic)) this.#seen.set(topic.id, { position, text, shown });
    return shown;
  }

  async #earlierTexts(topic: TopicView, position: number): Promise<readonly string[]> {
    const count = Math.min(EARLIER_MESSAGES, topic.messages - 1);
    if (count < 1 || topic.bytes > topic.messages * PAYLOAD_BYTES_MAX) return [];
    return (await this.#readEarlier(topic, position, count)).map(objectTextOf);
  }

  async #parse(text: string): Promise<FieldsByPath> {
    if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    return flattenJsonFields(text, 4 * PAYLOAD_BYTES_MAX) ?? new Map();
  }
}
