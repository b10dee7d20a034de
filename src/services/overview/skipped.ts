/**
 * Counts the waiting messages that an operator's change skips, for the question before it and the counters after it.
 * Like a lag, the number is an estimate if the messages are spread over thousands of topics.
 */
import type { Removals } from "../../base/texts/removals.ts";
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import { intersection } from "../../state-machine/consumers/consumer-permissions.ts";
import { deadTopicOf } from "../../state-machine/consumers/consumer-view.ts";
import type { Session } from "../../state-machine/sessions/session-view.ts";
import type { SharedGroupView } from "../../state-machine/shared-subscriptions/group-view.ts";
import type { BacklogRelease } from "../retention/control.ts";
import { ends } from "../retention/released-groups.ts";
import { nameOfGroup } from "../shared-subscriptions/group-status.ts";
import { lagSumOf, withheldSumOf } from "./statistics/consumer-terms.ts";
import { ownBacklogOf } from "./statistics/lags.ts";
import { type Cursors, DENIED, UnreadCounter, type UnreadSources } from "./statistics/unread.ts";

/** A count of unread messages, which is added to a sum or subtracted from it. `isOffline` leaves out QoS 0. */
interface Part {
  readonly sign: number;
  readonly cursors: Cursors;
  readonly isOffline?: boolean;
}

export class SkippedMessages {
  readonly #sources: UnreadSources;

  constructor(sources: UnreadSources) {
    this.#sources = sources;
  }

  async of(release: BacklogRelease): Promise<Pick<Removals, "skipped" | "endedGroups">> {
    const { endsSession, consumer, group: moved } = release;
    const { sessions, shares } = this.#sources.machine();
    const endedGroups: string[] = [];
    let skipped = consumer === undefined ? 0 : await this.ofConsumer(consumer);
    if (endsSession)
      skipped += await this.ofSessions(sessions.page(0, Number.POSITIVE_INFINITY).filter(endsSession));
    for (const group of [...shares.byNumber.values()]) {
      if (group.number === moved?.number && moved.seek !== undefined)
        skipped += group.queuedThrough(moved.seek) + (await this.onDiskOf(group, moved.seek));
      else if (ends(group, release)) {
        const leaving = [...group.members.all()].filter(({ session }) => endsSession?.(session));
        const left = leaving.reduce((sum, { count }) => sum + count, group.waiting);
        skipped += left;
        if (left > 0 && leaving.length > 0) endedGroups.push(nameOfGroup(group));
      }
    }
    return { ...(skipped > 0 && { skipped }), ...(endedGroups.length > 0 && { endedGroups }) };
  }

  /** Counts the messages that wait for the non-shared subscriptions of these sessions. */
  ofSessions(sessions: readonly Session[]): Promise<number> {
    const backlogs = sessions.map(ownBacklogOf);
    const parts = backlogs.map(({ cursors }) => ({ sign: 1, cursors, isOffline: true }));
    return this.#sum(
      parts,
      backlogs.reduce((sum, { more }) => sum + more, 0),
    );
  }

  /** Counts what a seek to the position `after` skips of the messages that a group has only on disk. */
  async onDiskOf({ filter, stored }: SharedGroupView, after: number): Promise<number> {
    const { topics, head } = this.#sources.machine();
    const { unread, messages, qos0From, replayThrough } = stored;
    if (after >= head) return messages;
    const cursors = new Map(unread === null ? [] : [[filter, unread.after]]);
    for (const { topicId, position } of stored.bookmarks.all()) {
      const topic = topics.byId(topicId);
      if (topic !== undefined) cursors.set(topic.name, position - 1);
    }
    const isOffline = qos0From === 0 && cursors.values().every((cursor) => cursor >= replayThrough);
    return Math.min(
      messages,
      await this.#sum(passedOver({ sign: 1, cursors, isOffline }, [filter], after), 0),
    );
  }

  /** Counts the messages that a consumer's seek, its new filters or its removal skip, including withheld ones. */
  async ofConsumer({ name, filters, seek = 0 }: NonNullable<BacklogRelease["consumer"]>): Promise<number> {
    const machine = this.#sources.machine();
    const consumer = machine.consumers.byName(name);
    if (consumer === undefined) return 0;
    const kept = filters ?? [];
    if (filters !== null && seek === 0 && consumer.settings.filters.every((it) => kept.includes(it)))
      return 0;
    let jobs = 0;
    for (const { state, isRedriven, position, topicId } of consumer.jobs()) {
      if (state === "bookmark" || isRedriven) continue;
      const topic = machine.topics.byId(topicId)?.name ?? "";
      if (position <= seek || !kept.some((filter) => filterMatches(filter, topic))) jobs += 1;
    }
    // An unauthorized consumer has its withheld messages in its lag. Dead letters stay, even during a redrive.
    const withheld = consumer.isUnauthorized ? [] : withheldSumOf(machine, consumer).terms;
    const terms = [...lagSumOf(machine, consumer).terms, ...withheld].filter(
      ({ cursors }) => !cursors.has(deadTopicOf(name)),
    );
    return this.#sum(
      terms.flatMap((term) => passedOver(term, kept, seek)),
      jobs,
    );
  }

  async #sum(parts: readonly Part[], start: number): Promise<number> {
    let sum = start;
    await new UnreadCounter(this.#sources).count(parts, ({ sign }, { messages }) => {
      sum += sign * messages;
    });
    return Math.max(0, sum);
  }
}

/** Returns the parts whose sum is `part`, less its messages that match `filters` and come after the position `after`. */
function passedOver(part: Part, filters: readonly string[], after: number): Part[] {
  const cursors = new Map<string, number>();
  for (const [filter, cursor] of part.cursors)
    for (const kept of cursor === DENIED ? [filter] : intersection([filter], filters))
      cursors.set(kept, Math.max(cursor, after));
  return [part, { ...part, sign: -part.sign, cursors }];
}
