/** Finds a consumer's failing jobs and dead letters for an operator. The state says which they are, and the store has their messages. */

import { JangadaError } from "../../base/errors.js";
import type { Broker } from "../../replica/broker.js";
import type { SteerJobCommand } from "../../state-machine/command.js";
import { type Consumer, deadTopicOf, type Job } from "../../state-machine/consumers/consumer-view.js";
import { bodyBytes, type StoredMessage } from "../../state-machine/effects.js";
import { readMessageProperties } from "../../state-machine/message-properties.js";
import { FilterSet } from "../../topics/filter-set.js";
import { type Original, originalOf } from "./dead-letter.js";

export interface Search {
  readonly broker: Pick<Broker, "topics" | "messages" | "eventId" | "positionOf" | "state">;
  /** A getter, because the state changes between reads. Throws when the consumer is gone. */
  readonly consumer: () => Consumer;
  /** See `Scheduler.isDue`. */
  readonly isDue: () => boolean;
  /** Awaited between reads, so that other work goes on. Rejects when nobody waits for the result any more. */
  readonly nextTurn: () => Promise<void>;
}

/** `job` is `null` for a dead letter. `letter` is the letter that it is, or that it was redriven from. */
export type FailedJob = Original & { readonly attempts: number; readonly reason: string } & (
    | { readonly job: Job; readonly letter: StoredMessage | null }
    | { readonly job: null; readonly letter: StoredMessage }
  );

export interface FailedPage<Row> {
  readonly rows: readonly Row[];
  /** The `after` of the next page; `null` on the last. */
  readonly next: number | null;
}

/** `rowOf` keeps what it needs of a message, so that a page does not hold a thousand payloads. */
export interface PageQuery<Row> {
  readonly after: number;
  readonly limit: number;
  readonly rowOf: (found: FailedJob) => Row;
}

const LETTERS_AT_ONCE = 1_000;
/** A page ends early after so many reads, since the letters between two dead ones may all have been discarded. */
const READS_MAX = 50;

function ofLetter({ broker }: Search, letter: StoredMessage): FailedJob {
  // The node's properties come last, so a publisher's own of the same name cannot pass for them.
  const origin = new Map(readMessageProperties(letter.properties).userProperties);
  const attempts = Number(origin.get("jangada-attempts"));
  const reason = origin.get("jangada-reason") ?? "";
  return { ...originalOf(letter, broker.state.calendar), job: null, letter, attempts, reason };
}

function ofJob({ broker }: Search, job: Job, message: StoredMessage): FailedJob {
  const { attempt: attempts, reason } = job;
  return job.isRedriven
    ? { ...originalOf(message, broker.state.calendar), job, letter: message, attempts, reason }
    : { message, id: broker.eventId(message.position), job, letter: null, attempts, reason };
}

/** The first failing jobs that pass the test. A million may have to be walked. */
async function failingJobs(search: Search, count: number, test: (job: Job) => boolean): Promise<Job[]> {
  const found: Job[] = [];
  for (const job of search.consumer().failing()) {
    if (test(job) && found.push(job) === count) break;
    if (search.isDue()) await search.nextTurn();
  }
  return found;
}

/** By the jobs' numbers. One whose message retention has removed is left out: it ends as lost at its next attempt. */
export async function failingPage<Row>(
  search: Search,
  { after, limit, rowOf }: PageQuery<Row>,
): Promise<FailedPage<Row>> {
  const jobs = await failingJobs(search, limit + 1, ({ number }) => number > after);
  const rows: Row[] = [];
  for (const { number, topicId, position } of jobs.slice(0, limit)) {
    const message = await search.broker.messages.at(topicId, position);
    const job = search.consumer().job(number);
    if (message !== null && job !== undefined) rows.push(rowOf(ofJob(search, job, message)));
    await search.nextTurn();
  }
  return { rows, next: jobs.length > limit ? (jobs[limit - 1]?.number ?? null) : null };
}

/** The letters above a position, dead or not, a read at a time. */
async function* lettersAfter(
  { broker, consumer, nextTurn }: Search,
  after: number,
  atOnce: number,
): AsyncGenerator<{ readonly letters: readonly StoredMessage[]; readonly next: number | null }> {
  const topic = broker.topics.get(deadTopicOf(consumer().name));
  if (topic === undefined) return;
  const through = topic.newestPosition;
  for (let at = after, count = atOnce; at < through; count = Math.min(2 * count, LETTERS_AT_ONCE)) {
    const { messages, next } = await broker.messages.history(topic, at, count, through);
    yield { letters: messages, next: next < through ? next : null };
    at = next;
    await nextTurn();
  }
}

/** By the letters' positions. */
export async function deadPage<Row>(
  search: Search,
  { after, limit, rowOf }: PageQuery<Row>,
): Promise<FailedPage<Row>> {
  const rows: Row[] = [];
  let reads = 0;
  let last = after;
  const start = Math.max(after, search.consumer().lettersAfter);
  for await (const { letters, next } of lettersAfter(search, start, limit + 1)) {
    const consumer = search.consumer();
    for (const letter of letters.filter(({ position }) => consumer.isDead(position))) {
      if (rows.length === limit) return { rows, next: last };
      rows.push(rowOf(ofLetter(search, letter)));
      last = letter.position;
    }
    reads += 1;
    if (reads === READS_MAX) return { rows, next };
  }
  return { rows, next: null };
}

async function jobAt(search: Search, position: number): Promise<Job | undefined> {
  const isIt = (job: Job): boolean => job.position === position;
  return [...search.consumer().open].find(isIt) ?? (await failingJobs(search, 1, isIt))[0];
}

/** What has become of a letter, if it is dead still, or is open or failing after a redrive. */
async function fateOf(search: Search, letter: StoredMessage): Promise<FailedJob | null> {
  if (search.consumer().isDead(letter.position)) return ofLetter(search, letter);
  const job = await jobAt(search, letter.position);
  return job === undefined ? null : ofJob(search, job, letter);
}

function positionOf({ broker }: Search, id: string): number {
  try {
    return broker.positionOf(id);
  } catch (error) {
    if (!(error instanceof JangadaError && error.code === "invalid_cursor")) throw error;
    throw new JangadaError(
      "job_not_found",
      "that is not the event id of a message of this cluster; `jangada consumer dead` lists the ids",
    );
  }
}

/** The job or dead letter of a message's id, or of a letter's own. Rejects with `job_not_found`. */
export async function findJob(search: Search, id: string): Promise<FailedJob> {
  const { broker } = search;
  const position = positionOf(search, id);
  // After a restore, the id of a message that was lost names the position of another one.
  const isExact = broker.eventId(position) === id;
  const job = isExact ? await jobAt(search, position) : undefined;
  const message = job === undefined ? null : await broker.messages.at(job.topicId, position);
  if (job !== undefined && message !== null) return ofJob(search, job, message);

  // A letter is written after its message, so this finds it by either id.
  const text = Buffer.from(id);
  const isOfId = (letter: StoredMessage): boolean =>
    Buffer.from(letter.properties).includes(text) &&
    originalOf(letter, search.broker.state.calendar).id === id;
  for await (const { letters } of lettersAfter(search, Math.max(0, position - 1), 1))
    for (const letter of letters) {
      const isOwn = isExact && letter.position === position;
      const found = isOwn || isOfId(letter) ? await fateOf(search, letter) : null;
      if (found !== null) return found;
      if (isOwn) throw new JangadaError("job_not_found");
    }
  throw new JangadaError("job_not_found");
}

/** A letter's target names the letter before it, so that the state can keep neighbours that were settled as one range. */
export async function targetOf({ broker }: Search, found: FailedJob): Promise<SteerJobCommand["target"]> {
  if (found.job !== null) return found.job.number;
  const { position, topic } = found.letter;
  const through = position - 1;
  const start = await broker.messages.startOfPast(new FilterSet([{ filter: topic.name, qos: 0 }]), {
    last: 1,
    sinceMs: 0,
    through,
  });
  const [before] = start < through ? (await broker.messages.history(topic, start, 1, through)).messages : [];
  const lane = (broker.topics.get(found.message.topic.name) ?? topic).id;
  return { position, topicId: topic.id, lane, bytes: bodyBytes(found.letter), after: before?.position ?? 0 };
}
