/** Judges the last message of each topic by a rule that is being set. The state machine sees only the messages that come later. */
import type { TopicView } from "../../../broker.js";
import type { AlarmSettings, LastReading } from "../../../commands/command.js";
import { Criteria, keptValue, NO_READING } from "../../../state-machine/alarms/criteria.js";
import { GRACE_MS } from "../../../state-machine/alarms/hearing.js";
import { filterMatches, isWildcard, stemsOf } from "../../../topic-names/topic-name.js";
import type { RouteContext } from "../routes/route.js";

/** Each page is one command. */
const PAGE_TOPICS = 250;

/** Pages of readings. They may be empty. */
export async function* lastReadings(
  context: RouteContext,
  settings: AlarmSettings,
): AsyncGenerator<LastReading[]> {
  const { broker, clock } = context;
  const { filter } = settings;
  const criteria = new Criteria(settings);
  if (!isWildcard(filter) && broker.topic(filter) === undefined) {
    yield [{ topic: filter, position: 0, dueSinceMs: 0, ...NO_READING }];
    return;
  }
  const [stem = ""] = stemsOf([filter], "");
  await broker.topicsInOrder();
  for (let after: string | null = null; ; ) {
    const topics = broker.topics(stem, after, PAGE_TOPICS);
    if (topics.length === 0) return;
    after = topics.at(-1)?.name ?? null;
    const page: LastReading[] = [];
    for (const topic of topics.filter(({ name }) => filterMatches(filter, name))) {
      const reading = await lastReading(context, topic, criteria, settings);
      if (reading !== null) page.push(reading);
      if (clock.scheduler.isDue()) await clock.scheduler.nextTurn();
    }
    yield page;
    await clock.scheduler.nextTurn();
  }
}

/** `null` for a topic of a wildcard whose last message the rule passes over: another sensor's, or the end of a retained one. */
async function lastReading(
  context: RouteContext,
  { id, name, newestPosition: position }: TopicView,
  criteria: Criteria,
  { filter, where, forMs }: AlarmSettings,
): Promise<LastReading | null> {
  const { broker } = context;
  const [retained] = broker.retained(name);
  const isRetained = position === 0 || retained?.position === position;
  const message = (isRetained ? null : await broker.messageAt(id, position)) ?? retained;
  const reading = message === undefined ? (where.length > 0 ? null : NO_READING) : criteria.read(message);
  if (reading === null && isWildcard(filter)) return null;
  const { verdict, value } = reading ?? NO_READING;
  const hasBegun = reading !== null && (criteria.when === null || verdict === "holds");
  const isDue = hasBegun && message?.position === position && hasLasted(context, message.timestampMs, forMs);
  return {
    topic: name,
    position,
    verdict,
    value: keptValue(value),
    dueSinceMs: isDue ? message.timestampMs : 0,
  };
}

/** Time in which the cluster was down does not count, and after a start the devices need a while to come back. */
function hasLasted({ broker, clock, startedMs }: RouteContext, sinceMs: number, forMs: number): boolean {
  const { totalMs, unbrokenMs } = broker.calendar.runningSince(sinceMs, broker.nowMs());
  return (
    totalMs >= forMs && Math.min(unbrokenMs, clock.monotonicMs() - startedMs) >= Math.min(forMs, GRACE_MS)
  );
}
