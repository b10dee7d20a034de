/**
 * Lets operators look up the messages that a consumer or a shared subscription has failed to process: those
 * still being retried, and the dead letters. The replicated state says which they are, and their contents are
 * read from the message store.
 */

import { JangadaError } from "../../base/errors.ts";
import { DEAD_TOPIC_OF_SCHEMAS } from "../../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import { type Original, originalOf } from "../../state-machine/dead-letters/letter-format.ts";
import type { LetterPlace } from "../../state-machine/dead-letters/steering.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { readMessageProperties } from "../../state-machine/message-properties.ts";
import { FilterSet } from "../../topics/filter-set.ts";
import { messageAt } from "../find-message.ts";
import type { JobQueue, PushHistory, QueuedJob } from "./job-queue.ts";

export interface FailedJobSearch {
  readonly broker: Pick<NodeBroker, "topics" | "messages" | "eventId" | "positionOf" | "state" | "nowMs">;
  /** Returns the current queue, or throws if it was deleted. A function, because the state changes between reads. */
  readonly queue: () => JobQueue;
  /** Returns whether the search should yield to the event loop now. See `Scheduler.isDue`. */
  readonly isDue: () => boolean;
  /** Yields between reads so that other work can run. Rejects if the caller no longer needs the result. */
  readonly nextTurn: () => Promise<void>;
}

/**
 * A message that a queue has failed to process. While it is still being retried, `job` is its delivery
 * state. Once it has become a dead letter, `job` is `null` and `letter` is set. Both are set for a dead
 * letter that was sent back for another try. Until such a letter has a job, `isRedriven` marks it.
 */
export type FailedJob = Original & {
  readonly attempts: number;
  readonly reason: string;
  readonly pushes?: PushHistory | undefined;
} & (
    | { readonly job: QueuedJob; readonly letter: StoredMessage | null }
    | { readonly job: null; readonly letter: StoredMessage; readonly isRedriven: boolean }
  );

export interface FailedPage<Row> {
  readonly rows: readonly Row[];
  /** The `after` value that fetches the next page, or `null` on the last page. */
  readonly next: number | null;
}

/**
 * A query for one page of the messages that a queue has failed to process. `rowOf` extracts what the
 * caller needs from each message, so that a page does not hold a thousand payloads in memory.
 */
export interface FailedJobPageQuery<Row> {
  readonly after: number;
  readonly limit: number;
  readonly rowOf: (found: FailedJob) => Row;
}

const LETTERS_AT_ONCE = 1_000;
/**
 * The maximum number of store reads for listing one page of dead letters. Discarded dead letters may still
 * be stored, and must be skipped, so filling a page could take many reads. At this limit, a shorter page is
 * returned.
 */
const READS_MAX = 50;

function ofLetter({ broker }: FailedJobSearch, letter: StoredMessage, isRedriven = false): FailedJob {
  // Let the last value of each property win. The node appends its properties last, so a publisher cannot
  // spoof them.
  const origin = new Map(readMessageProperties(letter.properties).userProperties);
  const attempts = Number(origin.get("jangada-attempts"));
  const reason = origin.get("jangada-reason") ?? "";
  const { message, id } = originalOf(letter, broker.state.calendar);
  // A refused message was never stored, so it has no event id but that of its letter.
  const ownId = letter.topic.name === DEAD_TOPIC_OF_SCHEMAS ? broker.eventId(letter.position) : id;
  return { message, id: ownId, job: null, letter, isRedriven, attempts, reason };
}

function ofJob({ broker, queue }: FailedJobSearch, job: QueuedJob, message: StoredMessage): FailedJob {
  const { attempt: attempts, reason } = job;
  const pushes = queue().pushesOf?.(job.number);
  return job.isRedriven
    ? { ...originalOf(message, broker.state.calendar), job, letter: message, attempts, reason, pushes }
    : { message, id: broker.eventId(message.position), job, letter: null, attempts, reason, pushes };
}

/**
 * Returns the first `count` messages that the queue is retrying after a failure and that satisfy `test`.
 * It yields to the event loop regularly, since there may be a million to scan.
 */
async function failingJobs(
  search: FailedJobSearch,
  count: number,
  test: (job: QueuedJob) => boolean,
): Promise<QueuedJob[]> {
  const found: QueuedJob[] = [];
  for (const job of search.queue().failing()) {
    if (test(job) && found.push(job) === count) break;
    if (search.isDue()) await search.nextTurn();
  }
  return found;
}

/**
 * Returns a page of the messages that a queue has failed to process and is still retrying, in the order in
 * which they were queued. Messages that retention has removed are omitted.
 */
export async function failingPage<Row>(
  search: FailedJobSearch,
  { after, limit, rowOf }: FailedJobPageQuery<Row>,
): Promise<FailedPage<Row>> {
  const jobs = await failingJobs(search, limit + 1, ({ number }) => number > after);
  const rows: Row[] = [];
  for (const { number, topicId, position } of jobs.slice(0, limit)) {
    const message = await search.broker.messages.at(topicId, position);
    const job = search.queue().job(number);
    if (message !== null && job !== undefined) rows.push(rowOf(ofJob(search, job, message)));
    await search.nextTurn();
  }
  return { rows, next: jobs.length > limit ? (jobs[limit - 1]?.number ?? null) : null };
}

/**
 * Yields the queue's dead letters after sequence number `after`, in batches that start at `atOnce`
 * messages and grow. It includes those that an operator has already retried or discarded, as long as they
 * are stored.
 */
async function* lettersAfter(
  { broker, queue, nextTurn }: FailedJobSearch,
  after: number,
  atOnce: number,
): AsyncGenerator<{ readonly letters: readonly StoredMessage[]; readonly next: number | null }> {
  const topic = broker.topics.get(queue().deadTopic);
  if (topic === undefined) return;
  const through = topic.newestPosition;
  for (let at = after, count = atOnce; at < through; count = Math.min(2 * count, LETTERS_AT_ONCE)) {
    const { messages, next } = await broker.messages.history(topic, at, count, through);
    yield { letters: messages, next: next < through ? next : null };
    at = next;
    await nextTurn();
  }
}

/** Yields the dead letters that have been neither redriven nor discarded, in batches. */
export async function* unhandledLetters(search: FailedJobSearch): AsyncGenerator<readonly StoredMessage[]> {
  for await (const { letters } of lettersAfter(search, search.queue().lettersAfter, LETTERS_AT_ONCE)) {
    const queue = search.queue();
    yield letters.filter(({ position }) => queue.isDead(position));
  }
}

/** Returns a page of the queue's dead letters, ordered by position. */
export async function deadPage<Row>(
  search: FailedJobSearch,
  { after, limit, rowOf }: FailedJobPageQuery<Row>,
): Promise<FailedPage<Row>> {
  const rows: Row[] = [];
  let reads = 0;
  let last = after;
  const start = Math.max(after, search.queue().lettersAfter);
  for await (const { letters, next } of lettersAfter(search, start, limit + 1)) {
    const queue = search.queue();
    for (const letter of letters.filter(({ position }) => queue.isDead(position))) {
      if (rows.length === limit) return { rows, next: last };
      rows.push(rowOf(ofLetter(search, letter)));
      last = letter.position;
    }
    reads += 1;
    if (reads === READS_MAX) return { rows, next };
  }
  return { rows, next: null };
}

/** What a redrive of all dead letters would achieve. */
export interface RedriveForecast {
  /** The number of dead letters that the queue can deliver. */
  readonly deliverable: number;
  /** The number of those that it cannot deliver. `obstacle` says why, for the oldest of them. */
  readonly undeliverable: number;
  readonly obstacle: string | null;
  /** The number of dead letters that the queue still counts, although retention has removed them. */
  readonly removed: number;
}

/** Reads all of a queue's dead letters, to find out which of them a redrive would deliver. */
export async function forecastRedrive(search: FailedJobSearch): Promise<RedriveForecast> {
  const { broker } = search;
  const buriedBefore = search.queue().counts?.buried ?? 0;
  let deliverable = 0;
  let undeliverable = 0;
  let obstacle: string | null = null;
  for await (const letters of unhandledLetters(search)) {
    const queue = search.queue();
    for (const letter of letters) {
      const { message } = originalOf(letter, broker.state.calendar);
      const found = queue.obstacleTo(message, true, broker.nowMs());
      if (found === null) deliverable += 1;
      else undeliverable += 1;
      obstacle ??= found;
    }
  }
  // The dead letters that were written during the search have not been read, and are not missing either.
  const { dead = 0, buried = 0 } = search.queue().counts ?? {};
  const removed = Math.max(0, dead - (buried - buriedBefore) - deliverable - undeliverable);
  return { deliverable, undeliverable, obstacle, removed };
}

/** Returns whether the message with event id `id` waits in the queue or its backlog. */
export async function isQueued(search: FailedJobSearch, id: string): Promise<boolean> {
  const position = positionOf(search, id);
  const isExact = search.broker.eventId(position) === id;
  const message = isExact ? await messageAt(search.broker, position) : undefined;
  return message !== undefined && search.queue().isWaiting(message);
}

async function jobAt(search: FailedJobSearch, position: number): Promise<QueuedJob | undefined> {
  const isIt = (job: QueuedJob): boolean => job.position === position;
  return search.queue().openAt(position) ?? (await failingJobs(search, 1, isIt))[0];
}

/**
 * Returns the current status of a stored dead letter, which stays in the store for a while after an operator has
 * retried or discarded it.
 *
 * - If it has been neither retried nor discarded, the result is the dead letter.
 * - If its retry is unfinished, the result also has that delivery's state.
 * - Otherwise the result is `null`.
 */
function fateOf(search: FailedJobSearch, letter: StoredMessage): FailedJob | null {
  const queue = search.queue();
  if (queue.isDead(letter.position)) return ofLetter(search, letter);
  if (queue.awaitsRedrive(letter.position)) return ofLetter(search, letter, true);
  const job = queue.jobAt(letter.position);
  return job === undefined ? null : ofJob(search, job, letter);
}

function positionOf({ broker, queue }: FailedJobSearch, id: string): number {
  try {
    return broker.positionOf(id);
  } catch (error) {
    if (!(error instanceof JangadaError && error.code === "invalid_cursor")) throw error;
    throw new JangadaError(
      "job_not_found",
      `that is not the event id of a message of this cluster; \`jangada ${queue().command} dead\` lists the ids`,
    );
  }
}

function jobNotFound({ queue }: FailedJobSearch): JangadaError {
  const { command } = queue();
  return new JangadaError(
    "job_not_found",
    `there is no failing job and no dead letter with that id; \`jangada ${command} failing\` and \`jangada ${command} dead\` list them`,
  );
}

/**
 * Finds a message in a queue or among its dead letters. A dead letter is a copy of a
 * failed message, and `id` may be the event id of either. Rejects with `job_not_found` if there is no match.
 */
export async function findJob(search: FailedJobSearch, id: string): Promise<FailedJob> {
  const { broker } = search;
  const position = positionOf(search, id);
  // Check that the message at `position` really has this event id. Restoring a backup loses the messages
  // published after it was taken, and the id of such a message resolves to another message's position.
  const isExact = broker.eventId(position) === id;
  const job = isExact ? await jobAt(search, position) : undefined;
  const message = job === undefined ? null : await broker.messages.at(job.topicId, position);
  if (job !== undefined && message !== null) return ofJob(search, job, message);

  // `id` may identify a dead letter or the original message that failed. A dead letter is always stored after
  // its original, so in both cases it is enough to scan the dead letters from `position` onward.
  const text = Buffer.from(id);
  const isOfId = (letter: StoredMessage): boolean =>
    Buffer.from(letter.properties).includes(text) &&
    originalOf(letter, search.broker.state.calendar).id === id;
  for await (const { letters } of lettersAfter(search, Math.max(0, position - 1), 1))
    for (const letter of letters) {
      const isOwn = isExact && letter.position === position;
      const found = isOwn || isOfId(letter) ? fateOf(search, letter) : null;
      if (found !== null) return found;
      if (isOwn) throw jobNotFound(search);
    }
  throw jobNotFound(search);
}

/**
 * Returns where a dead letter is stored, for an operator's command to retry or discard it. The result also says
 * where the previous one is. The state machine can then tell that the two are neighbours, and record a run of
 * handled dead letters as one range instead of listing each.
 */
export async function placeOf({ broker }: FailedJobSearch, letter: StoredMessage): Promise<LetterPlace> {
  const { position, topic } = letter;
  const through = position - 1;
  const start = await broker.messages.startOfHistory(new FilterSet([{ filter: topic.name, qos: 0 }]), {
    last: 1,
    sinceMs: 0,
    through,
  });
  const [before] = start < through ? (await broker.messages.history(topic, start, 1, through)).messages : [];
  return { position, topicId: topic.id, after: before?.position ?? 0 };
}
