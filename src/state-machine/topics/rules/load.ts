/**
 * Restores the topics from the state store, followed by the retained messages and idempotency keys that refer
 * to them.
 */
import { ownedCopy } from "../../../base/codec/owned-copy.ts";
import type { Loader, Loading } from "../../feature.ts";
import { COSTS, keyCost, publisherCost, retainedCost, retainedOutside } from "../../footprint.ts";
import { corruptStateError, recordNumberOf, type StateRecord } from "../../records/records.ts";
import type { State } from "../../state.ts";
import { NO_TOPIC_ID } from "../idempotency.ts";
import { KeyEntry } from "../key-lists.ts";
import { RetainedMessage } from "../retained-message.ts";
import { decodeIdempotency, decodeRetained, idempotencyRecordKey } from "../topic-records.ts";

/**
 * The memory is checked again after every so many retained messages, because each also adds its topic to the
 * tree that wildcard subscriptions search.
 */
const RETAINED_PER_CHECK = 64;

export function topicLoader(state: State, loading: Loading): Loader {
  const past: StateRecord[] = [];
  const retained: RetainedMessage[] = [];
  const idempotency: KeyEntry[] = [];
  return {
    take(record) {
      const { key, value } = record;
      if (key.startsWith("t/")) state.topics.load(record);
      else if (key.startsWith("e/")) past.push({ key, value: ownedCopy(value) });
      else if (key.startsWith("f/")) state.forgottenNames.load(record);
      else if (key.startsWith("r/")) {
        const id = recordNumberOf("r", key);
        const message = decodeRetained(value);
        retained.push(new RetainedMessage({ id, name: "" }, message, message.user));
        loading.waits(
          retainedCost(message) + publisherCost(message.publisher) + COSTS.leaf,
          retainedOutside(message),
        );
      } else if (key.startsWith("i/") || key.startsWith("u/")) {
        const entry = keyEntryOf(record);
        idempotency.push(entry);
        loading.waits(keyCost(entry));
      } else return false;
      return true;
    },
    finish(meta) {
      if (state.topics.nextId > meta.nextTopicId) throw corruptStateError("a topic is newer than the state");
      state.topics.nextId = meta.nextTopicId;
      state.idempotency.nextNumber = meta.nextIdempotencyNumber;
      past.sort((a, b) => (a.key < b.key ? -1 : 1));
      for (const record of past) state.pastTopics.load(record);
      loadRetained(state, retained, loading);
      loadIdempotency(state, idempotency);
    },
  };
}

function loadRetained(state: State, messages: RetainedMessage[], loading: Loading): void {
  messages.sort((a, b) => a.position - b.position);
  let count = 0;
  for (const message of messages) {
    const { id } = message.topic;
    const topic = state.topics.byId(id);
    if (topic === undefined)
      throw corruptStateError(`a retained message of topic ${id}, which does not exist`);
    if (message.position >= state.nextPosition)
      throw corruptStateError("a retained message is newer than the state");
    message.topic = topic.ref;
    state.retained.load(message);
    count += 1;
    if (count % RETAINED_PER_CHECK === 0 || count === messages.length) loading.checkMemory();
  }
}

function keyEntryOf({ key, value }: StateRecord): KeyEntry {
  const number = Number.parseInt(key.slice(key.lastIndexOf("/") + 1), 36);
  const entry = new KeyEntry(number, key.startsWith("u/"), decodeIdempotency(value));
  if (!Number.isSafeInteger(number) || key !== idempotencyRecordKey(entry))
    throw corruptStateError(`unknown key ${JSON.stringify(key)}`);
  return entry;
}

function loadIdempotency(state: State, entries: KeyEntry[]): void {
  entries.sort((a, b) => a.number - b.number);
  for (const entry of entries) {
    const { topicId, number } = entry;
    if (topicId !== NO_TOPIC_ID && state.topics.byId(topicId) === undefined) {
      throw corruptStateError(`an idempotency key of topic ${topicId}, which does not exist`);
    }
    if (number >= state.idempotency.nextNumber)
      throw corruptStateError("an idempotency key is newer than the state");
    state.idempotency.add(entry);
  }
}
