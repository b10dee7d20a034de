/**
 * A consumer as one record, since behaviour 6. A node of "" stands for no owner.
 *
 *     c/<number>  name createdAtMs settings revision isPaused owner downSinceMs lostAtMs hasError [message atMs] cursor newest trimmedThrough
 *                 redriveCursor redriveThrough done retried lost buried dead nextNumber count job... count pull... [bridge]
 *     bridge      received refused protocol [sinceMs]
 *     job         number flags position topicId lane bytes lease attempt dueMs [reason]
 *     pull        owner pull max untilMs
 *     owner       node [incarnation]
 */
import type { ByteReader } from "../../commands/codec/byte-reader.js";
import type { ByteWriter } from "../../commands/codec/byte-writer.js";
import {
  readFlag,
  readJobSource,
  readSettings,
  writeJobSource,
  writeSettings,
} from "../../commands/codec/consumer-values.js";
import type { SessionOwner } from "../effects.js";
import {
  numberOf,
  openUsersRecord,
  RECORD_VERSION,
  RECORD_VERSION_USERS,
  type StateRecord,
} from "../records/records.js";
import type { ConsumerState, WaitingPull } from "./consumer-state.js";
import { type Consumer, JOB_STATES } from "./consumer-view.js";
import type { JobState } from "./job-table.js";

const PLACES = ["cursor", "newest", "trimmedThrough", "redriveCursor", "redriveThrough"] as const;
const COUNTS = ["done", "retried", "lost", "buried", "dead"] as const;
/** The lower bits of a job's flags are its state. */
const REDRIVEN = 4;

export function encodeConsumer(writer: ByteWriter, consumer: ConsumerState): void {
  const { lastError, table, pulls } = consumer;
  writer.byte(consumer.settings.workers === undefined ? RECORD_VERSION : RECORD_VERSION_USERS);
  writer.text(consumer.name);
  writer.varint(consumer.createdAtMs);
  writeSettings(writer, consumer.settings);
  writer.varint(consumer.revision);
  writer.byte(Number(consumer.isPaused));
  writeOwner(writer, consumer.owner);
  writer.varint(consumer.downSinceMs);
  writer.varint(consumer.lostAtMs);
  writer.byte(Number(lastError !== null));
  if (lastError !== null) {
    writer.text(lastError.message);
    writer.varint(lastError.atMs);
  }
  for (const place of PLACES) writer.varint(consumer[place]);
  for (const name of COUNTS) writer.varint(consumer.counts[name]);
  writer.varint(table.nextNumber);
  writer.varint(table.size);
  for (const job of table.all()) writeJob(writer, job);
  writer.varint(pulls.length);
  for (const { owner, pull, max, untilMs } of pulls) {
    writeOwner(writer, owner);
    for (const value of [pull, max, untilMs]) writer.varint(value);
  }
  const { link, counts } = consumer;
  if (link === null && counts.received + counts.refused === 0) return;
  writer.varint(counts.received);
  writer.varint(counts.refused);
  writer.text(link?.protocol ?? "");
  if (link !== null) writer.varint(link.sinceMs);
}

/** Throws `FatalError` `store_corrupt` or `store_version`. */
export function decodeConsumer(
  { key, value }: StateRecord,
  create: (made: Pick<Consumer, "number" | "name" | "createdAtMs" | "settings">) => ConsumerState,
): ConsumerState {
  const reader = openUsersRecord(value);
  const number = numberOf("c", key);
  const made = { number, name: reader.text(), createdAtMs: reader.varint(), settings: readSettings(reader) };
  const consumer = create(made);
  consumer.revision = reader.varint();
  consumer.isPaused = readFlag(reader);
  consumer.owner = readOwner(reader);
  consumer.downSinceMs = reader.varint();
  consumer.lostAtMs = reader.varint();
  if (readFlag(reader)) consumer.note(reader.text(), reader.varint());
  for (const place of PLACES) consumer[place] = reader.varint();
  for (const name of COUNTS) consumer.counts[name] = reader.varint();
  const { table } = consumer;
  table.nextNumber = reader.varint();
  let last = 0;
  for (const job of reader.list(readJob)) {
    if (job.number <= last || job.number >= table.nextNumber) throw reader.malformed("jobs out of order");
    last = job.number;
    table.load(job);
    consumer.expect(job.dueMs);
  }
  consumer.pulls = reader.list(readPull);
  if (reader.remaining > 0) {
    consumer.counts.received = reader.varint();
    consumer.counts.refused = reader.varint();
    const protocol = reader.text();
    if (protocol !== "") consumer.link = { protocol, sinceMs: reader.varint() };
  }
  reader.end();
  return consumer;
}

function writeJob(writer: ByteWriter, job: JobState): void {
  writer.varint(job.number);
  writer.byte(JOB_STATES.indexOf(job.state) | (job.isRedriven ? REDRIVEN : 0));
  writeJobSource(writer, job);
  writer.varint(job.lease);
  writer.varint(job.attempt);
  writer.varint(job.dueMs);
  if (job.state === "dying") writer.text(job.reason);
}

function readJob(reader: ByteReader): JobState {
  const number = reader.varint();
  const flags = reader.byte();
  const state = JOB_STATES[flags & ~REDRIVEN];
  if (state === undefined) throw reader.malformed("unknown flag");
  const { position, topicId, lane, bytes } = readJobSource(reader);
  const isRedriven = (flags & REDRIVEN) !== 0;
  const [lease, attempt, dueMs] = [reader.varint(), reader.varint(), reader.varint()];
  const reason = state === "dying" ? reader.text() : "";
  return { number, position, topicId, lane, bytes, isRedriven, state, lease, attempt, reason, dueMs };
}

function readPull(reader: ByteReader): WaitingPull {
  const owner = readOwner(reader);
  if (owner === null) throw reader.malformed("a pull without a node");
  return { owner, pull: reader.varint(), max: reader.varint(), untilMs: reader.varint() };
}

function writeOwner(writer: ByteWriter, owner: SessionOwner | null): void {
  writer.text(owner?.node ?? "");
  if (owner !== null) writer.varint(owner.incarnation);
}

function readOwner(reader: ByteReader): SessionOwner | null {
  const node = reader.sharedText();
  return node === "" ? null : { node, incarnation: reader.varint() };
}
