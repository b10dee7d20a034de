/** Collects the lines of `jangada topics export`, which are everything that deleting the topic removes. */

import { Imports } from "../../../clients/js/src/administration/imports.ts";
import { hasCode } from "../../../clients/js/src/base/errors.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { limits } from "../../base/limits/limits.ts";
import { DEAD_PREFIX } from "../../base/topic-names/topic-name.ts";
import { isErasedLetter, originsOfLetter } from "../../store/erased-dead-letters.ts";
import { note, oneLine } from "../base/output.ts";
import { call, rowsOf, sendTo } from "../remote/api.ts";
import { topicPath } from "../remote/http.ts";

/** A message, an imported reading as `jangada import export` prints it, or a dead letter. */
type ExportLine =
  | Wire.Envelope
  | { readonly topic: string; readonly time: Date; readonly value: unknown }
  | { readonly deadLetter: Wire.Envelope };

/**
 * Yields a topic's imported readings, then its messages, oldest first, and then the dead letters that were
 * made of its messages. Throws `JangadaError` if a request fails.
 */
export async function* exportOf(base: URL, topic: string): AsyncIterable<ExportLine> {
  let found: Wire.Topic;
  try {
    found = await call<Wire.Topic>(base, `GET ${topicPath(topic)}`);
  } catch (failure) {
    if (!hasCode(failure, "topic_not_found")) throw failure;
    // A topic that was removed automatically may have left dead letters, which a deletion erases too.
    let isEmpty = true;
    for await (const line of deadLettersOf(base, topic)) {
      isEmpty = false;
      yield line;
    }
    if (isEmpty) throw failure;
    return;
  }
  // The readings come first, because an import skips a value that the topic already has as a message.
  if (found.imported !== undefined)
    for await (const { time, value } of new Imports(sendTo(base)).read(topic))
      yield { topic, time: new Date(time), value };
  yield* withRetained(base, topic);
  yield* deadLettersOf(base, topic);
}

/** Yields a topic's stored messages, and its retained message if retention has removed that from them. */
async function* withRetained(base: URL, topic: string): AsyncIterable<Wire.Envelope> {
  const query = { topic };
  let [retained] = (await call<Wire.RetainedPage>(base, "GET retained", { messages: "array" }, { query }))
    .messages;
  for await (const message of messagesOf(base, topic)) {
    if (retained !== undefined && retained.offset <= message.offset) {
      if (retained.id !== message.id) yield retained;
      retained = undefined;
    }
    yield message;
  }
  if (retained !== undefined) yield retained;
}

async function* deadLettersOf(base: URL, topic: string): AsyncIterable<ExportLine> {
  const query = { prefix: DEAD_PREFIX };
  for await (const { name } of rowsOf<Wire.Topic>(base, { path: "topics", query }, { name: "string" })) {
    if (name === topic) continue;
    for await (const deadLetter of messagesOf(base, name)) {
      const properties = (deadLetter.userProperties ?? []).map(
        ([key = "", value = ""]) => [key, value] as const,
      );
      const isOfTopic = [...originsOfLetter(properties)].some(([origin]) => origin === topic);
      if (isOfTopic && !isErasedLetter(properties)) yield { deadLetter };
    }
  }
}

/** Yields a topic's stored messages, oldest first. Prints a note if retention removes some meanwhile. */
function messagesOf(base: URL, topic: string): AsyncIterable<Wire.Envelope> {
  const onGap = (gap: Wire.Gap): void =>
    note(`gap: retention removed messages before they could be exported: ${oneLine(JSON.stringify(gap))}`);
  const list = { field: "messages", cursorName: "after", limit: limits.historyLimitMax, onGap };
  return rowsOf<Wire.Envelope>(base, { path: topicPath(topic, "/messages"), ...list }, { id: "string" });
}
