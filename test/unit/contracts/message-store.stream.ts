/** Generates messages as the state machine does: contiguous positions and offsets, and increasing timestamps. */

import type { StoredMessage, TopicRef } from "../../../src/state-machine/message.ts";
import {
  BROKER_PUBLISHER,
  bridgePublisher,
  clientPublisher,
  type Publisher,
} from "../../../src/state-machine/publisher.ts";
import type { MemberStore } from "../../../src/store/member-store.ts";
import type { MessageStore, ReadPage, ReadQuery, StoreMark } from "../../../src/store/message-store.ts";
import type { RetentionPolicy, RewritePolicy } from "../../../src/store/retention-store.ts";

export const EMPTY_MARK: StoreMark = { segment: 0, bytes: 0, position: 0 };

export const topicOf = (id: number): TopicRef => ({ id, name: `topic/${id}` });

/** A publisher for each form of the encoding. The last needs lengths of two bytes. */
export const PUBLISHERS: readonly (Publisher | null)[] = [
  null,
  clientPublisher("ana", "phone-1"),
  clientPublisher("sensor-7", "sensor-7"),
  clientPublisher("zoë", ""),
  clientPublisher("", "guest"),
  clientPublisher("", ""),
  bridgePublisher("plant"),
  BROKER_PUBLISHER,
  clientPublisher("語".repeat(85), "c".repeat(256)),
];

export interface Detail {
  readonly payload?: string | Uint8Array;
  readonly contentType?: string;
  readonly properties?: Uint8Array;
  readonly sessionNumber?: number;
  readonly publisher?: Publisher | null;
  readonly qos?: 0 | 1 | 2;
  readonly retain?: boolean;
  readonly expiresAtMs?: number;
}

export class Stream {
  /** Every message ever made, in order. */
  readonly all: StoredMessage[] = [];
  readonly #topics = new Map<number, TopicRef>();
  readonly #offsets = new Map<number, number>();
  timeMs = 1_700_000_000_000;

  /** Creates one message for a topic. Each message is a millisecond later than the last, unless `timeMs` is set. */
  message(topicId: number, detail: Detail = {}): StoredMessage {
    const offset = this.#offsets.get(topicId) ?? 0;
    this.#offsets.set(topicId, offset + 1);
    const topic = this.#topics.getOrInsertComputed(topicId, () => topicOf(topicId));
    const position = this.all.length + 1;
    const payload = detail.payload ?? `payload ${position}`;
    const message: StoredMessage = {
      position,
      offset,
      topic,
      timestampMs: this.timeMs,
      payload: typeof payload === "string" ? Buffer.from(payload) : payload,
      contentType: detail.contentType ?? "",
      qos: detail.qos ?? 1,
      retain: detail.retain ?? false,
      expiresAtMs: detail.expiresAtMs ?? 0,
      properties: detail.properties ?? new Uint8Array(0),
      sessionNumber: detail.sessionNumber ?? 0,
      publisher: detail.publisher ?? null,
    };
    this.timeMs += 1;
    this.all.push(message);
    return message;
  }

  batch(...topicIds: number[]): StoredMessage[] {
    return topicIds.map((id) => this.message(id));
  }

  /** Returns the messages after a position, as a node would append them again when it replays its log from a checkpoint. */
  from(position: number): StoredMessage[] {
    return this.all.slice(position);
  }
}

/** A message as text, with every field that a reader can see. */
export function show(message: StoredMessage): string {
  const { position, offset, topic, timestampMs, payload, contentType, qos, retain, expiresAtMs } = message;
  const more = [
    Buffer.from(message.properties).toString("latin1"),
    message.sessionNumber,
    JSON.stringify(message.publisher),
  ];
  const rest = [
    timestampMs,
    Buffer.from(payload).toString("latin1"),
    contentType,
    qos,
    retain,
    expiresAtMs,
    ...more,
  ];
  return `${position} ${topic.id}=${topic.name}#${offset} ${rest.join("|")}`;
}

export const positions = (page: Pick<ReadPage, "messages">): number[] =>
  page.messages.map(({ position }) => position);

export const query = (parts: Partial<ReadQuery> = {}): ReadQuery => ({
  topics: { accepts: () => true },
  after: 0,
  through: Number.MAX_SAFE_INTEGER,
  messagesMax: 1_000_000,
  bytesMax: 1_000_000_000,
  ...parts,
});

export const FOREVER = { ageMs: 1e12, bytes: 1e12 };

/** A retention policy that removes nothing, unless `parts` say otherwise. */
export const policy = ({
  nowMs = 0,
  ...parts
}: Partial<RetentionPolicy> & { nowMs?: number }): RetentionPolicy => ({
  cutoffOf: (ageMs) => nowMs - ageMs,
  bytesMax: 1e12,
  topic: () => FOREVER,
  ...parts,
});

/** Compacts the store until no more space can be freed, and returns the bytes written. `commit` is called at each checkpoint. */
export async function rewriteAll(
  store: MemberStore,
  commit: (mark: StoreMark) => void = () => undefined,
  limits: Partial<RewritePolicy> = {},
): Promise<number> {
  const atCheckpoint: RewritePolicy["atCheckpoint"] = async (work) => {
    const mark = await store.sync();
    commit(mark);
    return work(mark);
  };
  for (let total = 0; ;) {
    const { writtenBytes } = await store.rewrite({
      freeSpaceBytes: 1e12,
      bytesMax: 0,
      atCheckpoint,
      mayCompress: false,
      ...limits,
    });
    total += writtenBytes;
    if (writtenBytes === 0 || !store.wantsRound) return total;
  }
}

/** Reads every message from `after` to the newest, page by page, and collects the reported gaps. */
export async function readAll(
  store: MessageStore,
  parts: Partial<ReadQuery> = {},
): Promise<{ readonly messages: StoredMessage[]; readonly gaps: number[] }> {
  const messages: StoredMessage[] = [];
  const gaps: number[] = [];
  const through = Math.min(parts.through ?? store.lastPosition, store.lastPosition);
  for (let after = parts.after ?? 0; after < through;) {
    const page = await store.read(query({ ...parts, after, through }));
    if (page.next <= after) throw new Error(`the page after ${after} does not go on`);
    if (page.trimmedThrough > 0) gaps.push(page.trimmedThrough);
    messages.push(...page.messages);
    after = page.next;
  }
  return { messages, gaps };
}

/** Appends eight 10-byte messages, a second apart, to topics 1 and 2 in turn. Each is synced alone so it can be removed alone. */
export async function fillInTurns(store: MemberStore): Promise<Stream> {
  const stream = new Stream();
  stream.timeMs = 1_000;
  for (const id of [1, 2, 1, 2, 1, 2, 1, 2]) {
    store.append([stream.message(id, { payload: "p".repeat(10) })]);
    stream.timeMs += 999;
    await store.sync();
  }
  return stream;
}
