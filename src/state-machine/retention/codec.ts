/**
 * Encodes the commands that set or remove a retention rule, or report the measured disk usage of its topics.
 * Each row lists the fields that follow a command's type code:
 *
 *     set       filter flags [ageMs] [bytes] [last]
 *     remove    filter
 *     measure   count [filter usedBytes addedBytes]...
 *
 * `flags` says which limits follow: maximum age, bytes, and messages per topic (`last`). In `measure`, the
 * group in brackets repeats `count` times, once per rule.
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import type {
  BudgetUse,
  MeasureBudgetsCommand,
  RemoveRetentionCommand,
  RetentionRule,
  SetRetentionCommand,
} from "./commands.ts";

const FIRST_BYTE = 0x48;

const AGE = 0x01;
const FOREVER = 0x02;
const BYTES = 0x04;
const LAST = 0x08;
const REFUSES = 0x10;
const FLAG_BITS = 0x1f;

export function writeRetentionRule(
  writer: ByteWriter,
  { filter, ageMs, bytes, last, whenFull }: RetentionRule,
): void {
  const isForever = ageMs === Number.POSITIVE_INFINITY;
  writer.text(filter);
  writer.byte(
    (ageMs === undefined ? 0 : isForever ? FOREVER : AGE) |
      (bytes === undefined ? 0 : BYTES) |
      (last === undefined ? 0 : LAST) |
      (whenFull === "refuse" ? REFUSES : 0),
  );
  for (const limit of [isForever ? undefined : ageMs, bytes, last])
    if (limit !== undefined) writer.varint(limit);
}

export function readRetentionRule(reader: ByteReader): RetentionRule {
  const filter = reader.text();
  const flags = reader.byte();
  const has = (flag: number): boolean => (flags & flag) !== 0;
  if (has(~FLAG_BITS) || (has(AGE) && has(FOREVER))) throw reader.malformed("bad flags of a retention rule");
  return {
    filter,
    ...(has(AGE) && { ageMs: reader.varint() }),
    ...(has(FOREVER) && { ageMs: Number.POSITIVE_INFINITY }),
    ...(has(BYTES) && { bytes: reader.varint() }),
    ...(has(LAST) && { last: reader.varint() }),
    whenFull: has(REFUSES) ? "refuse" : "drop",
  };
}

export const SET_RETENTION_CODEC: CommandCodec<SetRetentionCommand> = {
  code: [FIRST_BYTE, 1],
  write: (writer, { rule }) => writeRetentionRule(writer, rule),
  read: (reader) => ({ kind: "set-retention", rule: readRetentionRule(reader) }),
};

export const REMOVE_RETENTION_CODEC: CommandCodec<RemoveRetentionCommand> = {
  code: [FIRST_BYTE, 2],
  write: (writer, { filter }) => writer.text(filter),
  read: (reader) => ({ kind: "remove-retention", filter: reader.text() }),
};

export const MEASURE_BUDGETS_CODEC: CommandCodec<MeasureBudgetsCommand> = {
  code: [FIRST_BYTE, 3],
  write(writer, { uses }) {
    writer.varint(uses.length);
    for (const { filter, usedBytes, addedBytes } of uses) {
      writer.text(filter);
      writer.varint(usedBytes);
      writer.varint(addedBytes);
    }
  },
  read(reader) {
    const uses: BudgetUse[] = [];
    for (let left = reader.varint(); left > 0; left -= 1)
      uses.push({ filter: reader.text(), usedBytes: reader.varint(), addedBytes: reader.varint() });
    return { kind: "measure-budgets", uses };
  },
};
