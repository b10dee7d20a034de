/**
 * Counts the messages that go with a backlog. A message that is past its retention stays while a
 * session or consumer needs it, so removing that reader, or moving it on, removes the message too.
 */

import type { Scheduler } from "../../../common/scheduler.ts";
import { NO_REMOVALS, type Removals } from "../../base/texts/removals.ts";
import { intersection } from "../../state-machine/consumers/consumer-permissions.ts";
import { deadTopicOf } from "../../state-machine/consumers/consumer-view.ts";
import type { BacklogCursor } from "../../state-machine/holdings.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { RetentionPolicy, RetentionSurvey } from "../../store/retention-store.ts";
import type { BacklogRelease } from "./control.ts";
import { NeededMessages } from "./needed-messages.ts";
import { groupCursorsAfter } from "./released-groups.ts";
import { removedBeyond } from "./removals.ts";

type Holds = NonNullable<RetentionPolicy["holds"]>;

export interface BacklogSources {
  readonly machine: () => Machine;
  readonly scheduler: Scheduler;
  /** Makes a dry run of retention that spares what `holds` says. Returns `undefined` if that fails. */
  readonly survey: (holds: Holds) => Promise<RetentionSurvey | undefined>;
}

const HOLDERS = ["sessions", "consumers"] as const;

/** Counts the messages that are past their retention, and that no backlog would keep after `release`. */
export async function removedWithBacklogs(
  sources: BacklogSources,
  release: BacklogRelease,
): Promise<Removals> {
  // Compare only the topics that the change releases. Others lose messages between the two dry runs too,
  // because time passes.
  const released = new Set<number>();
  const before = await sources.survey(async (wouldGo) => {
    const now = await holdsAfter(sources, {})(wouldGo);
    const then = await holdsAfter(sources, release)(wouldGo);
    await sources.scheduler.each(wouldGo, ([id, through]) => {
      if (HOLDERS.some((holders) => now(id, holders) < Math.min(through, then(id, holders))))
        released.add(id);
    });
    return now;
  });
  if (before !== undefined && released.size === 0) return NO_REMOVALS;
  const after = before && (await sources.survey(holdsAfter(sources, release)));
  const changed = after && { ...after, trims: new Map([...after.trims].filter(([id]) => released.has(id))) };
  return removedBeyond(changed, before);
}

/** Returns which messages retention must keep for sessions and consumers after `release`. */
function holdsAfter({ machine, scheduler }: BacklogSources, release: BacklogRelease): Holds {
  const { endsSession = () => false, consumer } = release;
  const needed = new NeededMessages(() => {
    const { sessions, shares, consumers, refusals, topics, head, clusterVersion } = machine();
    return {
      shares: overriding(shares, { cursors: () => groupCursorsAfter(shares, release) }),
      refusals,
      topics,
      head,
      clusterVersion,
      sessions: overriding(sessions, {
        page(after, limit) {
          // An empty page ends the caller's iteration, so skip the pages that have only removed sessions.
          for (let page = sessions.page(after, limit); ;) {
            const kept = page.filter((session) => !endsSession(session));
            const last = page.at(-1);
            if (kept.length > 0 || last === undefined) return kept;
            page = sessions.page(last.number, limit);
          }
        },
      }),
      consumers: overriding(consumers, { cursors: () => cursorsAfter(consumers, consumer) }),
    };
  }, scheduler);
  return async (wouldGo) => {
    await needed.gather(wouldGo);
    return (topicId, holders) => needed.above(topicId, holders);
  };
}

function* cursorsAfter(
  consumers: Machine["consumers"],
  change: BacklogRelease["consumer"],
): Iterable<BacklogCursor> {
  const changed = change && consumers.byName(change.name);
  for (const cursor of consumers.cursors()) {
    if (change === undefined || cursor.reader !== changed?.number) yield cursor;
    else if (change.filters === null) continue;
    else if (cursor.filter === deadTopicOf(change.name)) yield cursor;
    else {
      const position = change.seek === undefined ? cursor.position : change.seek + 1;
      for (const filter of intersection([cursor.filter], change.filters))
        yield { ...cursor, filter, position };
    }
  }
}

/** Returns a view of `target` in which `methods` replace its own. */
function overriding<Target extends object>(target: Target, methods: Partial<Target>): Target {
  return new Proxy(target, {
    get(_, key) {
      const value: unknown = Reflect.get(key in methods ? methods : target, key);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
