/**
 * The binary encoding of a transaction in the Raft log. A transaction has a list of preconditions, a list of
 * publishes (`writes`), and a list of work-queue jobs to acknowledge (`done`).
 *
 * The table gives the fields after the command's type code. `[]` marks optional fields, and `|` separates
 * alternatives. Each list starts with its length.
 *
 *     transaction   clientId hasKey [key digest] conditions writes done
 *     condition     0 job | 1 topic isNegated hasVersions [(position tag)...]
 *     job           tag consumer job lease
 *     write         delayed publish command | publish command, expiry, patchedBytesMax
 *
 * `key` is the idempotency key. A condition of type 0 requires that a worker still has its lease on a job.
 * Type 1 tests the version of a topic's retained message. The commands in `write` include their own type code
 * and topic. `expiry` is the message's lifetime in seconds plus 1, or 0 for none.
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec, EnvelopeSoFar } from "../../base/codec/command-codec.ts";
import { DELAY_CODEC } from "../delays/codec.ts";
import { PUBLISH_CODEC } from "../topics/codec.ts";
import {
  type HeldJob,
  immediateWrite,
  type TransactionCommand,
  type TransactionCondition,
  type Write,
} from "./commands.ts";

export const TRANSACTION_CODEC: CommandCodec<TransactionCommand> = {
  code: [0x50, 0x01],
  write(writer, { clientId, idempotency, conditions, writes, done }, { hasDeadline }) {
    writer.text(clientId);
    writer.byte(Number(idempotency !== null));
    if (idempotency !== null) {
      writer.text(idempotency.key);
      writer.text(idempotency.digest);
    }
    writer.varint(conditions.length);
    for (const condition of conditions) encodeCondition(writer, condition);
    writer.varint(writes.length);
    for (const write of writes) encodeWrite(writer, write, { lastTopic: null, hasDeadline });
    writer.varint(done.length);
    for (const job of done) encodeJob(writer, job);
  },
  read: (reader) => ({
    kind: "transaction",
    clientId: reader.sharedText(),
    idempotency: reader.flag() ? { key: reader.text(), digest: reader.text() } : null,
    conditions: reader.list(decodeCondition),
    writes: reader.list(decodeWrite),
    done: reader.list(decodeJob),
  }),
};

function encodeCondition(writer: ByteWriter, condition: TransactionCondition): void {
  writer.byte(Number("topic" in condition));
  if (!("topic" in condition)) {
    encodeJob(writer, condition);
    return;
  }
  const { topic, isNegated, versions } = condition;
  writer.text(topic);
  writer.byte(Number(isNegated));
  writer.byte(Number(versions !== null));
  if (versions === null) return;
  writer.varint(versions.length);
  for (const { position, tag } of versions) {
    writer.varint(position);
    writer.text(tag);
  }
}

function decodeCondition(reader: ByteReader): TransactionCondition {
  if (!reader.flag()) return decodeJob(reader);
  return {
    topic: reader.sharedText(),
    isNegated: reader.flag(),
    versions: reader.flag()
      ? reader.list(() => ({ position: reader.varint(), tag: reader.sharedText() }))
      : null,
  };
}

function encodeJob(writer: ByteWriter, { tag, consumer, job, lease }: HeldJob): void {
  writer.text(tag);
  writer.varint(consumer);
  writer.varint(job);
  writer.varint(lease);
}

function decodeJob(reader: ByteReader): HeldJob {
  return {
    tag: reader.sharedText(),
    consumer: reader.varint(),
    job: reader.varint(),
    lease: reader.varint(),
  };
}

function encodeWrite(writer: ByteWriter, write: Write, envelope: EnvelopeSoFar): void {
  if (write.kind === "delay") {
    writer.byte(DELAY_CODEC.code[0]);
    DELAY_CODEC.write(writer, write, envelope);
    return;
  }
  writer.byte(PUBLISH_CODEC.code[0]);
  PUBLISH_CODEC.write(writer, write, envelope);
  writer.varint(write.expirySeconds === null ? 0 : write.expirySeconds + 1);
  writer.varint(write.patchedBytesMax);
}

function decodeWrite(reader: ByteReader): Write {
  const first = reader.byte();
  if (matchesCode(first, DELAY_CODEC)) return DELAY_CODEC.read(reader, first, null);
  if (!matchesCode(first, PUBLISH_CODEC)) throw reader.malformed("no such write");
  const publish = PUBLISH_CODEC.read(reader, first, null);
  const expiry = reader.varint();
  return immediateWrite(publish, expiry === 0 ? null : expiry - 1, reader.varint());
}

function matchesCode(
  first: number,
  { code, flagBits = 0 }: Pick<CommandCodec<never>, "code" | "flagBits">,
): boolean {
  return (first & ~flagBits) === code[0];
}
