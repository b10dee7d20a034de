/**
 * Counts what an action would remove for good. Every preview, confirmation and report gets its figures from
 * here, so that the command line and the dashboard cannot disagree or overlook a kind of message.
 */

import { systemScheduler } from "../../../common/scheduler.ts";
import { JangadaError } from "../../base/errors.ts";
import { NO_REMOVALS, type Removals } from "../../base/texts/removals.ts";
import { importedTopicOf, isImportedTopic } from "../../base/topic-names/imported-topic.ts";
import { ANY_SUFFIX, DEAD_PREFIX, filterMatches } from "../../base/topic-names/topic-name.ts";
import type { NodeBroker, TopicView } from "../../replica/broker.ts";
import type { Session } from "../../state-machine/sessions/session-view.ts";
import type { RetentionSurvey } from "../../store/retention-store.ts";
import type { BacklogRelease } from "./control.ts";
import { countErasedLetters } from "./erased-letters.ts";

type Broker = Pick<NodeBroker, "topics" | "messages" | "state" | "head">;

const READ_PER_STEP = 1_000;

/** The result when the message store cannot be read, because it is damaged or being replaced. */
const UNCOUNTED: Removals = { ...NO_REMOVALS, incomplete: true };

/**
 * Counts what retention would remove after a change, beyond what it would remove anyway. `changed` and
 * `unchanged` are its dry runs with and without the change. `changed` is missing if they failed.
 *
 * `onTopic` receives the id of each affected topic, and the number of messages that it would lose even
 * without the change.
 */
export function removedBeyond(
  changed: RetentionSurvey | undefined,
  unchanged?: RetentionSurvey,
  onTopic?: (id: number, due: number) => void,
): Removals {
  if (changed === undefined) return UNCOUNTED;
  const removes = { ...NO_REMOVALS };
  for (const [id, { messages, bytes }] of changed.trims) {
    const due = unchanged?.trims.get(id) ?? { messages: 0, bytes: 0 };
    if (messages <= due.messages) continue;
    onTopic?.(id, due.messages);
    removes.topics += 1;
    removes.messages += messages - due.messages;
    removes.bytes += bytes - due.bytes;
  }
  return removes;
}

/** Returns the topics whose names start with `prefix`, ordered by name. */
export async function topicsWith(broker: Broker, prefix: string): Promise<readonly TopicView[]> {
  const topics: TopicView[] = [];
  for (;;) {
    const page = broker.topics.page(prefix, topics.at(-1)?.name ?? null, READ_PER_STEP);
    topics.push(...page);
    if (page.length < READ_PER_STEP) return topics;
    await systemScheduler.nextTurn();
  }
}

/** Counts what deleting a topic removes. A topic that no longer exists may still have dead letters. */
export function removedWithTopic(broker: Broker, name: string): Promise<Removals> {
  const topic = broker.topics.get(name);
  return removedWithTopics(broker, topic === undefined ? [] : [topic], name);
}

/** Counts what deleting `topics`, which are all that begin with `prefix`, removes. */
export function removedWithPrefix(
  broker: Broker,
  prefix: string,
  topics: readonly TopicView[],
): Promise<Removals> {
  return removedWithTopics(broker, topics, prefix + ANY_SUFFIX);
}

/** `pattern` is the name under which the deletion erases dead letters. See `DeletedNames`. */
async function removedWithTopics(
  broker: Broker,
  topics: readonly TopicView[],
  pattern: string,
): Promise<Removals> {
  const stored = new Map<number, TopicView>();
  let retained = 0;
  await systemScheduler.each(topics, (topic) => {
    const companion = broker.topics.get(importedTopicOf(topic.name));
    stored.set(topic.id, topic);
    if (companion !== undefined) stored.set(companion.id, companion);
    retained += broker.messages.retained(topic.name).length;
  });
  const removes = { ...sumOf(stored.values()), topics: topics.length, ...(retained > 0 && { retained }) };
  const deadTopics = (await topicsWith(broker, DEAD_PREFIX)).filter(({ id }) => !stored.has(id));
  try {
    const deadLetters = await countErasedLetters(broker, deadTopics, pattern);
    return { ...removes, ...(deadLetters > 0 && { deadLetters }) };
  } catch (error) {
    // A deletion must work on a full or damaged disk too, where messages cannot be read.
    if (!(error instanceof JangadaError)) throw error;
    return { ...removes, incomplete: true };
  }
}

/** Counts the imported readings of the topics that match `filter`. */
export async function removedWithImports(broker: Broker, filter: string): Promise<Removals> {
  const companions: TopicView[] = [];
  await systemScheduler.each(await broker.topics.candidatesFor(filter), ({ name }) => {
    const companion = filterMatches(filter, name) ? broker.topics.get(importedTopicOf(name)) : undefined;
    if (companion !== undefined) companions.push(companion);
  });
  return { ...sumOf(companions), topics: companions.length };
}

/** Counts what goes with users: their delayed messages, and the backlogs of their sessions. */
export async function removedWithUsers(
  broker: Broker,
  preview: (release: BacklogRelease) => Promise<Removals>,
  users: ReadonlySet<string>,
): Promise<Removals> {
  if (users.size === 0) return NO_REMOVALS;
  let delayed = 0;
  await systemScheduler.each(broker.state.delayed(), (waiting) => {
    if (users.has(waiting.user) && waiting.endsWithUser()) delayed += waiting.count;
  });
  const endsSession = ({ identity: { by, user } }: Session): boolean => by === "password" && users.has(user);
  const hasSessions = broker.state.sessions.ofUsers(users).some(endsSession);
  const removes = hasSessions ? await preview({ endsSession }) : NO_REMOVALS;
  return { ...removes, ...(delayed > 0 && { delayed }) };
}

function sumOf(topics: Iterable<TopicView>): Omit<Removals, "topics"> {
  let [messages, bytes, imported] = [0, 0, 0];
  for (const topic of topics) {
    messages += topic.messages;
    bytes += topic.bytes;
    if (isImportedTopic(topic.name)) imported += topic.messages;
  }
  return { messages, bytes, ...(imported > 0 && { imported }) };
}
