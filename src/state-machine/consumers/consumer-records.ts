/**
 * Encodes and decodes the key-value records in which consumers (work queues over topics) are saved. Fields
 * are listed in stored order, and most are described in `ConsumerState` and `JobState`. `[x]` is optional,
 * and `count x...` is a list preceded by its length.
 *
 * Each consumer has one main record, with its settings, read positions and counters:
 *
 *     c/<number>         name createdAtMs settings revision status [jobsThrough lettersThrough] owner
 *                        downSinceMs lostAtMs hasError [message atMs] cursor newest
 *                        trimmedThrough redriveCursor redriveThrough done retried lost buried dead nextNumber
 *                        (jobs | aside) count pull... [bridge]
 *
 * `jobs` are the messages that the consumer has read but not finished. At cluster version 6 they are in the
 * main record. From cluster version 7 they are split over separate page records:
 *
 *     j/<number>/<page>  jobs
 *     jobs               count (number flags position topicId lane bytes lease attempt dueMs [reason]
 *                        [blamedFrom])...
 *
 * The main record then has format version 8, and holds the state of failure handling (`aside`) instead. Its
 * first list has the dead letters already handled, and its second those of jobs that timed out:
 *
 *     aside              failingSinceMs probeAtMs leaderlessSinceMs isDoomed count (after through)... count
 *                        (job lease after through)...
 *
 * Format version 10 adds `history` (queue-history.ts) after `aside`. `status` has the flags `PAUSED` and, from
 * cluster version 12, `FULL`. Format version 12 adds `permissions` (consumer-permissions.ts) after `history`, and
 * `denied` to each pull. Format version 13 adds the count `skipped` after `dead`. From cluster version 13, the
 * flag `KEEPS` says that two positions follow `status`.
 *
 * `bridge` is the status of an MQTT bridge, and `pull` is a worker's waiting request for jobs. `owner` names
 * the broker process that pushes the jobs or holds that request; an empty `node` means none:
 *
 *     bridge             received refused protocol [sinceMs]
 *     pull               owner pull max untilMs [count denied...]
 *     owner              node [incarnation]
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { PositionRange } from "../dead-letters/dead-letters.ts";
import type { SessionOwner } from "../effects.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import {
  corruptStateError,
  openRecord,
  openUsersRecord,
  RECORD_VERSION,
  RECORD_VERSION_DROPS,
  RECORD_VERSION_PAGED,
  recordKey,
  recordNumberOf,
  type StateRecord,
} from "../records/records.ts";
import { NO_FILTERS } from "./consumer-permissions.ts";
import type { ConsumerState, WaitingPull } from "./consumer-state.ts";
import {
  readConsumerSettings,
  readJobSource,
  writeConsumerSettings,
  writeJobSource,
} from "./consumer-values.ts";
import { type Consumer, JOB_STATES } from "./consumer-view.ts";
import { JobState, type JobTable, PAGE_JOBS } from "./job-table.ts";

const RECORD_VERSION_WITHHELD = 12;
const RECORD_VERSION_SKIPPED = 13;
const PLACES = ["cursor", "newest", "trimmedThrough"] as const;
const COUNTS = ["done", "retried", "lost", "buried", "dead"] as const;
const TIMES = ["failingSinceMs", "probeAtMs", "leaderlessSinceMs"] as const;
/**
 * The flag bits of a consumer's job as saved on disk. The job's state is stored as an index into
 * `JOB_STATES`. `STATE_BITS` can hold only 0 to 3, so `LATER_STATE` serves as the index's third bit.
 */
const STATE_BITS = 0x03;
const REDRIVEN = 0x04;
const LATER_STATE = 0x08;
const ALONE = 0x10;
const IN_BATCH = 0x20;
const HAS_FAILED = 0x40;
/** This flag was added in cluster version 12. */
const WITHHELD = 0x80;

/** The flag bits of a consumer's `status`. */
const PAUSED = 0x01;
const FULL = 0x02;
const KEEPS = 0x04;

export const JOB_PAGE_PREFIX = "j/";

/**
 * Writes a consumer's changed state records to `out`, or deletes its record if it no longer `exists`. Returns
 * false if `out` filled up before all records were written.
 */
export function writeChangesOf(out: RecordBatch, consumer: ConsumerState, exists: boolean): boolean {
  const { number, table } = consumer;
  if (out.isDropped) {
    table.changedPages = null;
    return true;
  }
  if (consumer.setsAside) table.changedPages ??= pagesOf(table);
  for (const page of table.changedPages ?? []) {
    if (out.isFull) return false;
    writePage(out, consumer, page);
    table.changedPages?.delete(page);
  }
  if (out.isFull) return false;
  if (exists) writeConsumer(out, consumer);
  else out.remove(recordKey("c", number));
  return true;
}

export function writeAllOf(out: RecordBatch, consumer: ConsumerState): void {
  if (consumer.setsAside) for (const page of pagesOf(consumer.table)) writePage(out, consumer, page);
  writeConsumer(out, consumer);
}

function pagesOf(table: JobTable): Set<number> {
  const pages = new Set<number>();
  for (const { number } of table.all()) pages.add(Math.floor(number / PAGE_JOBS));
  return pages;
}

function pageKey(consumer: number, page: number): string {
  return `${JOB_PAGE_PREFIX}${consumer}/${page}`;
}

function writePage(out: RecordBatch, { number, table }: ConsumerState, page: number): void {
  const jobs: JobState[] = [];
  for (let at = 0; at < PAGE_JOBS; at += 1) {
    const job = table.get(page * PAGE_JOBS + at);
    if (job !== undefined) jobs.push(job);
  }
  if (jobs.length === 0) {
    out.remove(pageKey(number, page));
    return;
  }
  out.writer.byte(RECORD_VERSION);
  out.writer.varint(jobs.length);
  for (const job of jobs) writeJob(out.writer, job, true);
  out.put(pageKey(number, page));
}

/**
 * Decodes a record with one page of a consumer's jobs. Throws `FatalError` `store_corrupt` or
 * `store_version`.
 */
export function decodeJobPage({ key, value }: StateRecord): { consumer: number; jobs: JobState[] } {
  const [consumer = 0, page = 0] = key.slice(JOB_PAGE_PREFIX.length).split("/").map(Number);
  const reader = openRecord(value);
  const jobs = reader.list(readJob);
  reader.end();
  const isInPage = jobs.every(({ number }) => Math.floor(number / PAGE_JOBS) === page);
  if (key !== pageKey(consumer, page) || !isInPage)
    throw corruptStateError(`unknown key ${JSON.stringify(key)}`);
  return { consumer, jobs };
}

/**
 * Adds decoded jobs to a consumer's table. Throws `FatalError` `store_corrupt` if their numbers are out of
 * order.
 */
export function loadJobs(consumer: ConsumerState, jobs: readonly JobState[]): void {
  const { table } = consumer;
  let last = 0;
  for (const job of jobs) {
    if (job.number <= last || job.number >= table.nextNumber) throw corruptStateError("jobs out of order");
    last = job.number;
    table.load(job);
    if (job.state !== "held") consumer.expect(job.dueMs);
  }
}

function writeConsumer(out: RecordBatch, consumer: ConsumerState): void {
  encodeConsumer(out.writer, consumer);
  out.put(recordKey("c", consumer.number));
}

function encodeConsumer(writer: ByteWriter, consumer: ConsumerState): void {
  const { lastError, table, pulls, letters, setsAside, history, permissions, kept } = consumer;
  const hasSkipped = consumer.counts.skipped > 0;
  const hasPermissions = hasSkipped || !permissions.isEmpty || pulls.some(({ denied }) => denied.length > 0);
  if (hasSkipped) writer.byte(RECORD_VERSION_SKIPPED);
  else if (hasPermissions) writer.byte(RECORD_VERSION_WITHHELD);
  else writer.byte(setsAside ? RECORD_VERSION_DROPS : RECORD_VERSION);
  writer.text(consumer.name);
  writer.varint(consumer.createdAtMs);
  writeConsumerSettings(writer, consumer.settings);
  writer.varint(consumer.revision);
  writer.byte((consumer.isPaused ? PAUSED : 0) | (consumer.isFull ? FULL : 0) | (kept === null ? 0 : KEEPS));
  if (kept !== null) for (const position of [kept.jobsThrough, kept.lettersThrough]) writer.varint(position);
  writeOwner(writer, consumer.owner);
  writer.varint(consumer.downSinceMs);
  writer.varint(consumer.lostAtMs);
  writer.byte(Number(lastError !== null));
  if (lastError !== null) {
    writer.text(lastError.message);
    writer.varint(lastError.atMs);
  }
  for (const place of PLACES) writer.varint(consumer[place]);
  writer.varint(letters.cursor);
  writer.varint(letters.redrivenThrough);
  for (const name of COUNTS) writer.varint(consumer.counts[name]);
  if (hasSkipped) writer.varint(consumer.counts.skipped);
  writer.varint(table.nextNumber);
  if (setsAside) {
    writeAside(writer, consumer);
    history.write(writer);
  } else {
    // A member that has replayed its log at cluster version 6 may be started with release 1.3.0 next. That release
    // would move the jobs back into this record without deleting their pages, and then fail to load its state.

    writer.varint(table.size);
    for (const job of table.all()) writeJob(writer, job, false);
  }
  if (hasPermissions) permissions.write(writer);
  writer.varint(pulls.length);
  for (const { owner, pull, max, untilMs, denied } of pulls) {
    writeOwner(writer, owner);
    for (const value of [pull, max, untilMs]) writer.varint(value);
    if (hasPermissions) writer.texts(denied);
  }
  const { link, counts } = consumer;
  if (link === null && counts.received + counts.refused === 0) return;
  writer.varint(counts.received);
  writer.varint(counts.refused);
  writer.text(link?.protocol ?? "");
  if (link !== null) writer.varint(link.sinceMs);
}

/** Decodes a consumer's main record. Throws `FatalError` `store_corrupt` or `store_version`. */
export function decodeConsumer(
  { key, value }: StateRecord,
  create: (made: Pick<Consumer, "number" | "name" | "createdAtMs" | "settings">) => ConsumerState,
): ConsumerState {
  const isPaged = (value[0] ?? 0) >= RECORD_VERSION_PAGED;
  const hasHistory = (value[0] ?? 0) >= RECORD_VERSION_DROPS;
  const hasPermissions = (value[0] ?? 0) >= RECORD_VERSION_WITHHELD;
  const older = hasHistory ? RECORD_VERSION_DROPS : RECORD_VERSION_PAGED;
  const newest = hasPermissions ? RECORD_VERSION_SKIPPED : older;
  const reader = isPaged ? openRecord(value, newest) : openUsersRecord(value);
  const number = recordNumberOf("c", key);
  const made = {
    number,
    name: reader.text(),
    createdAtMs: reader.varint(),
    settings: readConsumerSettings(reader),
  };
  const consumer = create(made);
  consumer.revision = reader.varint();
  const status = reader.byte();
  if (status >= 2 * KEEPS) throw reader.malformed("unknown flag");
  consumer.isPaused = (status & PAUSED) !== 0;
  consumer.isFull = (status & FULL) !== 0;
  if ((status & KEEPS) !== 0)
    consumer.kept = { jobsThrough: reader.varint(), lettersThrough: reader.varint() };
  consumer.owner = readOwner(reader);
  consumer.downSinceMs = reader.varint();
  consumer.lostAtMs = reader.varint();
  if (reader.flag()) consumer.note(reader.text(), reader.varint());
  for (const place of PLACES) consumer[place] = reader.varint();
  consumer.letters.cursor = reader.varint();
  consumer.letters.redrivenThrough = reader.varint();
  for (const name of COUNTS) consumer.counts[name] = reader.varint();
  if (value[0] === RECORD_VERSION_SKIPPED) consumer.counts.skipped = reader.varint();
  consumer.table.nextNumber = reader.varint();
  if (isPaged) readAside(reader, consumer);
  else loadJobs(consumer, reader.list(readJob));
  if (hasHistory) consumer.history.read(reader);
  if (hasPermissions) consumer.permissions.read(reader);
  consumer.pulls = reader.list(() => ({
    ...readPull(reader),
    denied: hasPermissions ? reader.texts() : NO_FILTERS,
  }));
  if (reader.remaining > 0) {
    consumer.counts.received = reader.varint();
    consumer.counts.refused = reader.varint();
    const protocol = reader.text();
    if (protocol !== "") consumer.link = { protocol, sinceMs: reader.varint() };
  }
  reader.end();
  return consumer;
}

function writeAside(writer: ByteWriter, consumer: ConsumerState): void {
  const { isDoomed, settled, late } = consumer.letters;
  for (const time of TIMES) writer.varint(consumer[time]);
  writer.byte(Number(isDoomed));
  writer.varint(settled.length);
  for (const { after, through } of settled) for (const value of [after, through]) writer.varint(value);
  writer.varint(late.size);
  for (const [job, { lease, after, through }] of late)
    for (const value of [job, lease, after, through]) writer.varint(value);
}

function readAside(reader: ByteReader, consumer: ConsumerState): void {
  const { letters, table } = consumer;
  const readRange = (): PositionRange => ({ after: reader.varint(), through: reader.varint() });
  for (const time of TIMES) consumer[time] = reader.varint();
  letters.isDoomed = reader.flag();
  for (const range of reader.list(readRange)) letters.settled.push(range);
  reader.list(() => letters.late.set(reader.varint(), { lease: reader.varint(), ...readRange() }));
  consumer.expect(consumer.probeAtMs);
  consumer.expect(consumer.leaderlessSinceMs);
  table.changedPages = new Set();
}

/**
 * Encodes a consumer's job for saving to disk. `isInPage` selects the current format, which saves the failure
 * reason of every failed job. The older format saves it only for a job about to become a dead letter.
 */
function writeJob(writer: ByteWriter, job: JobState, isInPage: boolean): void {
  const state = JOB_STATES.indexOf(job.state);
  const hasFailed = isInPage && job.reason !== "";
  let flags = (state & STATE_BITS) | (state > STATE_BITS ? LATER_STATE : 0);
  if (job.isRedriven) flags |= REDRIVEN;
  if (job.isAlone) flags |= ALONE;
  if (job.isInBatch) flags |= IN_BATCH;
  if (hasFailed) flags |= HAS_FAILED;
  if (job.isWithheld) flags |= WITHHELD;
  writer.varint(job.number);
  writer.byte(flags);
  writeJobSource(writer, job);
  writer.varint(job.lease);
  writer.varint(job.attempt);
  writer.varint(job.dueMs);
  if (hasFailed || job.state === "dying") writer.text(job.reason);
  if (hasFailed) writer.varint(job.blamedFrom);
}

function readJob(reader: ByteReader): JobState {
  const number = reader.varint();
  const flags = reader.byte();
  const has = (flag: number): boolean => (flags & flag) !== 0;
  const state = JOB_STATES[(flags & STATE_BITS) + (has(LATER_STATE) ? STATE_BITS + 1 : 0)];
  if (state === undefined) throw reader.malformed("unknown flag");
  const job = new JobState(number, readJobSource(reader), has(REDRIVEN));
  job.state = state;
  job.isAlone = has(ALONE);
  job.isInBatch = has(IN_BATCH);
  job.isWithheld = has(WITHHELD);
  job.lease = reader.varint();
  job.attempt = reader.varint();
  job.dueMs = reader.varint();
  if (has(HAS_FAILED) || state === "dying") job.reason = reader.sharedText();
  if (has(HAS_FAILED)) job.blamedFrom = reader.varint();
  return job;
}

function readPull(reader: ByteReader): Omit<WaitingPull, "denied"> {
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
