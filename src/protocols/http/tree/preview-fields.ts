/** The fields of a JSON payload that its preview shows, with those that change first. */

import * as z from "zod";
import { byInterest, changingPaths, type Fields } from "../../../../common/changing-fields.js";
import { fieldsOf } from "../../../../common/fields.js";
import { systemScheduler } from "../../../../common/scheduler.js";
import { isCacheable } from "../../../base/topic-names/topic-name.js";
import type { TopicView } from "../../../replica/broker.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import { asBuffer } from "../message/envelope.js";

const PAYLOAD_BYTES_MAX = 4_096;
const FIELDS_MAX = 6;
const PATH_CHARACTERS_MAX = 80;
const VALUE_START = /^.{0,40}/su;
/** Read when a topic is first shown. After that, each message is compared with the one that was shown before. */
const EARLIER_MESSAGES = 8;
/** With a payload each, they take a few megabytes at most. */
const TOPICS_MAX = 1_000;

export const previewFieldsSchema = z
  .array(
    z.object({
      path: z.string(),
      value: z.string().describe("As JSON. A long one is cut, and ends in an ellipsis."),
      changes: z.boolean().describe("Whether it had another value in a recent message."),
    }),
  )
  .describe(
    `Up to ${FIELDS_MAX} fields of a JSON object of at most ${PAYLOAD_BYTES_MAX} bytes; readings that change come first.`,
  );

type Shown = z.output<typeof previewFieldsSchema>;

/** Up to `count` of a topic's messages before a position. */
export type ReadEarlier = (
  topic: TopicView,
  position: number,
  count: number,
) => Promise<readonly StoredMessage[]>;

/** "" unless the payload may be a small JSON object. */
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
  /** By the topic's id. */
  readonly #seen = new Map<
    number,
    { readonly position: number; readonly text: string; readonly shown: Shown }
  >();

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
    // Otherwise the fields would swap places whenever a reading repeats.
    for (const { path, changes } of seen?.shown ?? []) if (changes) changing.add(path);
    const paths = [...fields.keys()].filter(({ length }) => length <= PATH_CHARACTERS_MAX);
    const shown = byInterest(paths, changing)
      .slice(0, FIELDS_MAX)
      .map((path) => ({ path, value: shortened(fields.get(path) ?? ""), changes: changing.has(path) }));
    if (seen === undefined && this.#seen.size >= TOPICS_MAX) this.#seen.clear();
    if (isCacheable(topic)) this.#seen.set(topic.id, { position, text, shown });
    return shown;
  }

  async #earlierTexts(topic: TopicView, position: number): Promise<readonly string[]> {
    const count = Math.min(EARLIER_MESSAGES, topic.messages - 1);
    if (count < 1 || topic.bytes > topic.messages * PAYLOAD_BYTES_MAX) return [];
    return (await this.#readEarlier(topic, position, count)).map(objectTextOf);
  }

  async #parse(text: string): Promise<Fields> {
    if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    return fieldsOf(text, 4 * PAYLOAD_BYTES_MAX) ?? new Map();
  }
}
