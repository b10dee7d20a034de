/**
 * Rule 5: reconnecting does not evade the limit for long. Only the tail of an ending queue is dropped, only near the
 * overdraft's limit, and never silently.
 */
import type { History, Moment } from "../history.ts";
import { overdraftLimitMs } from "../program.ts";
import { BURST_MS, seconds, type Violation } from "./check.ts";
import { byAccount, type Entry, endingCostMs, largestCostMs, type Queue } from "./queues.ts";

/** The log has separate lines for this many clients at a time. */
const LOGGED_CLIENTS_MAX = 900;

/**
 * Returns, for each entry, by how much the cost up to it exceeds `share` of the rate, over the interval in which that is
 * largest. This is the level of a leaky bucket. An entry counts from the moment that `momentOf` returns.
 */
function excesses(
  entries: readonly Entry[],
  counts: (entry: Entry) => boolean,
  momentOf = ({ left }: Entry): Moment => left,
  share = 1,
): Map<Entry, number> {
  const levels = new Map<Entry, number>();
  let [levelMs, atMs] = [0, 0];
  for (const entry of entries.toSorted((one, other) => momentOf(one).step - momentOf(other).step)) {
    const { ms } = momentOf(entry);
    levelMs = Math.max(0, levelMs - share * (ms - atMs)) + (counts(entry) ? entry.publish.costMs : 0);
    atMs = ms;
    levels.set(entry, levelMs);
  }
  return levels;
}

function* checkBound(rule: string, levels: Map<Entry, number>, boundMs: number): Iterable<Violation> {
  for (const [{ publish, left }, levelMs] of levels) {
    if (levelMs <= boundMs + 1) continue;
    yield {
      rule,
      detail: `${publish.connection.name} at ${seconds(left.ms)}: ${seconds(levelMs)} ahead, bound ${seconds(boundMs)}`,
    };
    return;
  }
}

function* checkAccount(history: History, account: readonly Queue[]): Iterable<Violation> {
  const user = account[0]?.connection.device.user;
  if (user === undefined) return;
  const shutdown = history.shutdown?.step ?? Number.POSITIVE_INFINITY;
  const limitMs = overdraftLimitMs(user);
  const largestMs = largestCostMs(account);
  // Each connection may hold one publish that is already charged, and a stall releases those all at once.
  const headsMs = new Set(account.map(({ connection }) => connection.device)).size * largestMs;
  const entries = account.flatMap((queue) => queue.entries).filter(({ left }) => Number.isFinite(left.step));
  const isStored = ({ publish, left }: Entry): boolean =>
    publish.position !== undefined && left.step < shutdown;
  yield* checkBound(
    "5: a user exceeds its rate and overdraft",
    excesses(entries, isStored),
    BURST_MS + largestMs + limitMs,
  );
  const paced = excesses(entries, (entry) => isStored(entry) && entry.end === undefined);
  yield* checkBound("5: open connections exceed the rate", paced, BURST_MS + largestMs + headsMs);

  const chargedAt = ({ end, left }: Entry): Moment => end ?? left;
  const overdrafts = excesses(entries, ({ fate }) => fate === "submitted", chargedAt);
  const ofNeighbours = excesses(
    entries,
    ({ publish }) => publish.connection.device.role === "neighbour",
    chargedAt,
    0.5,
  );
  const evasions = account
    .map((queue) => ({ connection: queue.connection, endingMs: endingCostMs(queue) }))
    .filter(({ connection, endingMs }) => connection.device.role === "evader" && endingMs > 0);
  for (const queue of account) {
    const { connection, entries: own } = queue;
    const start = own.findIndex(({ fate }) => fate === "dropped");
    const dropped = own[start];
    if (dropped === undefined) continue;
    const endingMs = endingCostMs(queue, dropped.end);
    const overdraftMs = overdrafts.get(dropped) ?? 0;
    // The client is also ahead by what its id has added to the overdraft before.
    const earlierMs = entries
      .filter((it) => it.fate === "submitted" && it.publish.connection.clientId === connection.clientId)
      .filter((it) => it.end !== undefined && it.end.step < chargedAt(dropped).step)
      .reduce((sum, it) => sum + it.publish.costMs, 0);
    const ownMs = endingMs + Math.min(overdraftMs + headsMs, earlierMs);
    const detail = `${connection.name} from #${dropped.publish.message.number}: queue ${seconds(endingMs)}, overdraft up to ${seconds(overdraftMs)} of ${seconds(limitMs)}`;
    if (chargedAt(dropped).step > shutdown) yield { rule: "5: a shutdown drops publishes", detail };
    else if (overdraftMs + headsMs + dropped.publish.costMs < limitMs - ownMs - 1)
      yield { rule: "3: a queued publish is dropped within the overdraft", detail };
    if (own.slice(start).some(({ fate, end }) => fate === "submitted" && end === dropped.end))
      yield { rule: "5: a drop is not the queue's tail", detail };
    if (connection.device.role !== "neighbour") continue;
    const smallestMs = evasions
      .filter((evasion) => (evasion.connection.ending?.step ?? 0) < dropped.left.step)
      .reduce((least, evasion) => Math.min(least, evasion.endingMs), Number.POSITIVE_INFINITY);
    // Neighbours whose connections end at about the same time count as one queue, because they share the space.
    const aheadMs = Math.max(ownMs, ofNeighbours.get(own.at(-1) ?? dropped) ?? 0);
    if (aheadMs <= smallestMs / 2)
      yield {
        rule: "5: an evader's neighbour loses publishes",
        detail: `${detail}, evader ${seconds(smallestMs)}`,
      };
  }
}

function* checkReports(history: History, queues: readonly Queue[]): Iterable<Violation> {
  let [least, most] = [0, 0];
  const isLogFull = new Set(queues.map(({ connection }) => connection.clientId)).size > LOGGED_CLIENTS_MAX;
  for (const { connection, entries } of queues) {
    const dropped = entries.filter(({ fate }) => fate === "dropped" || fate === "overflowed").length;
    // The server also counts what it has not read from a full queue's socket, and may count what will be resent.
    const uncertain = entries.filter(
      ({ fate, publish }) => fate === "unanswered" || (fate === "recognised" && !publish.acknowledged),
    );
    least += dropped;
    most += dropped + uncertain.length + connection.publishes.length - entries.length;
    if (dropped === 0) continue;
    if (connection.notes <= connection.refusals.length)
      yield { rule: "5: a drop is not in the client's events", detail: connection.name };
    if (!isLogFull && !history.logged.has(connection.clientId))
      yield { rule: "5: a drop is not logged", detail: connection.name };
  }
  const counted = history.dropped.get("rate_limited") ?? 0;
  if (counted < least || counted > most)
    yield { rule: "5: drops are miscounted", detail: `${counted} counted, ${least} to ${most} dropped` };
}

export function* checkOverdraft(history: History, queues: readonly Queue[]): Iterable<Violation> {
  for (const account of byAccount(queues)) yield* checkAccount(history, account);
  yield* checkReports(history, queues);
}
