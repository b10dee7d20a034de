/**
 * Encodes the commands for shared subscriptions. `[x]` is present if the flag before it is set, and `count x...`
 * is a list preceded by its length.
 *
 *     set-share            name order levels
 *     put-group            share filter flags [count worker...] flag [after messages] [timeoutMs] [skipped]
 *     delete-group         group
 *     fill-group           group revision flag [count topicId...] after through hasGap count (step topicId kind)...
 *     fill-group-letters   group after through count (position topicId topic)...
 *     bury-group           group position letter   (dead-letters/letter-codec.ts)
 *     steer-group          group action target [position] [topicId topic after]
 *
 * `step` is the distance from the previous position, and `kind` is the QoS, or 3 for an expired message.
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import { readLetter, writeLetter } from "../dead-letters/letter-codec.ts";
import {
  type BuryGroupCommand,
  type DeleteGroupCommand,
  type FillGroupCommand,
  type FillLettersCommand,
  type FoundLetter,
  type FoundMessage,
  type PutGroupCommand,
  type SetShareCommand,
  SHARE_ORDERS,
  type ShareSettings,
  type SteerGroupCommand,
} from "./commands.ts";

const FIRST_BYTE = 0xa0;

/** The flags of `put-group`. */
const HAS_WORKERS = 1;
const HAS_TIMEOUT = 2;
const HAS_SKIPPED = 4;

/** The order of these lists is part of the binary format. */
const MESSAGE_KINDS = [0, 1, 2, "expired"] as const;
const ACTIONS = ["redrive", "discard"] as const;
const TARGETS = ["letters", "failing", "letter"] as const;

export const SET_SHARE_CODEC: CommandCodec<SetShareCommand> = {
  code: [FIRST_BYTE, 1],
  write: writeShareSettings,
  read: (reader) => ({ kind: "set-share", ...readShareSettings(reader) }),
};

export const PUT_GROUP_CODEC: CommandCodec<PutGroupCommand> = {
  code: [FIRST_BYTE, 2],
  write(writer, { share, filter, workers, seek, timeoutMs, skipped }) {
    writer.text(share);
    writer.text(filter);
    const flags = (timeoutMs === undefined ? 0 : HAS_TIMEOUT) | (skipped === undefined ? 0 : HAS_SKIPPED);
    writer.byte(flags | (workers === null ? 0 : HAS_WORKERS));
    if (workers !== null) writeList(writer, workers, (worker) => writer.text(worker));
    writer.byte(Number(seek !== null));
    if (seek !== null) for (const value of [seek.after, seek.messages]) writer.varint(value);
    for (const value of [timeoutMs, skipped]) if (value !== undefined) writer.varint(value);
  },
  read(reader) {
    const [share, filter, flags] = [reader.text(), reader.text(), reader.byte()];
    if (flags >= 2 * HAS_SKIPPED) throw reader.malformed("unknown flag");
    return {
      kind: "put-group",
      share,
      filter,
      workers: (flags & HAS_WORKERS) !== 0 ? reader.list(() => reader.text()) : null,
      seek: reader.flag() ? { after: reader.varint(), messages: reader.varint() } : null,
      ...((flags & HAS_TIMEOUT) !== 0 && { timeoutMs: reader.varint() }),
      ...((flags & HAS_SKIPPED) !== 0 && { skipped: reader.varint() }),
    };
  },
};

export const DELETE_GROUP_CODEC: CommandCodec<DeleteGroupCommand> = {
  code: [FIRST_BYTE, 3],
  write: (writer, { group }) => writer.varint(group),
  read: (reader) => ({ kind: "delete-group", group: reader.varint() }),
};

export const FILL_GROUP_CODEC: CommandCodec<FillGroupCommand> = {
  code: [FIRST_BYTE, 4],
  write(writer, { group, revision, topics, after, through, hasGap, messages }) {
    writer.varint(group);
    writer.varint(revision);
    writer.byte(Number(topics !== null));
    if (topics !== null) writeList(writer, topics, (topicId) => writer.varint(topicId));
    writer.varint(after);
    writer.varint(through);
    writer.byte(Number(hasGap));
    let before = after;
    writeList(writer, messages, ({ position, topicId, qos, isExpired }) => {
      writer.varint(position - before);
      writer.varint(topicId);
      writer.byte(MESSAGE_KINDS.indexOf(isExpired ? "expired" : qos));
      before = position;
    });
  },
  read(reader) {
    const group = reader.varint();
    const revision = reader.varint();
    const topics = reader.flag() ? reader.list(() => reader.varint()) : null;
    const after = reader.varint();
    const through = reader.varint();
    const hasGap = reader.flag();
    return {
      kind: "fill-group",
      group,
      revision,
      topics,
      after,
      through,
      hasGap,
      messages: readFound(reader, after),
    };
  },
};

export const FILL_LETTERS_CODEC: CommandCodec<FillLettersCommand> = {
  code: [FIRST_BYTE, 5],
  write(writer, { group, after, through, letters }) {
    for (const value of [group, after, through]) writer.varint(value);
    writeList(writer, letters, (letter) => writeFoundLetter(writer, letter));
  },
  read: (reader) => ({
    kind: "fill-group-letters",
    group: reader.varint(),
    after: reader.varint(),
    through: reader.varint(),
    letters: reader.list(readFoundLetter),
  }),
};

export const BURY_GROUP_CODEC: CommandCodec<BuryGroupCommand> = {
  code: [FIRST_BYTE, 6],
  write(writer, { group, position, letter }) {
    writer.varint(group);
    writer.varint(position);
    writeLetter(writer, letter);
  },
  read: (reader) => ({
    kind: "bury-group",
    group: reader.varint(),
    position: reader.varint(),
    letter: readLetter(reader),
  }),
};

export const STEER_GROUP_CODEC: CommandCodec<SteerGroupCommand> = {
  code: [FIRST_BYTE, 7],
  write(writer, { group, action, target }) {
    writer.varint(group);
    writer.byte(ACTIONS.indexOf(action));
    if (target === "letters") writer.byte(TARGETS.indexOf("letters"));
    else if (typeof target === "number") {
      writer.byte(TARGETS.indexOf("failing"));
      writer.varint(target);
    } else {
      writer.byte(TARGETS.indexOf("letter"));
      writeFoundLetter(writer, target);
      writer.varint(target.after);
    }
  },
  read: (reader) => ({
    kind: "steer-group",
    group: reader.varint(),
    action: reader.oneOf(ACTIONS),
    target: readTarget(reader),
  }),
};

export function writeShareSettings(writer: ByteWriter, { name, order, levels }: ShareSettings): void {
  writer.text(name);
  writer.byte(SHARE_ORDERS.indexOf(order));
  writer.varint(levels);
}

export function readShareSettings(reader: ByteReader): ShareSettings {
  return { name: reader.text(), order: reader.oneOf(SHARE_ORDERS), levels: reader.varint() };
}

function writeList<Item>(writer: ByteWriter, items: readonly Item[], write: (item: Item) => void): void {
  writer.varint(items.length);
  for (const item of items) write(item);
}

function readFound(reader: ByteReader, after: number): FoundMessage[] {
  let position = after;
  return reader.list(() => {
    const step = reader.varint();
    position += step;
    if (step === 0 || !Number.isSafeInteger(position)) throw reader.malformed("no position");
    const topicId = reader.varint();
    const kind = reader.oneOf(MESSAGE_KINDS);
    return { position, topicId, qos: kind === "expired" ? 0 : kind, isExpired: kind === "expired" };
  });
}

function writeFoundLetter(writer: ByteWriter, { position, topicId, topic }: FoundLetter): void {
  writer.varint(position);
  writer.varint(topicId);
  writer.text(topic);
}

function readFoundLetter(reader: ByteReader): FoundLetter {
  return { position: reader.varint(), topicId: reader.varint(), topic: reader.text() };
}

function readTarget(reader: ByteReader): SteerGroupCommand["target"] {
  const kind = reader.oneOf(TARGETS);
  if (kind === "letters") return kind;
  return kind === "failing" ? reader.varint() : { ...readFoundLetter(reader), after: reader.varint() };
}
