/** Pure functions that report the health of shared subscriptions, which are also called groups, for GET /overview. */
import { formatCount, formatSpan } from "../../../../common/format.ts";
import { endCauseText } from "../../../base/texts/shared-subscriptions.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import type { SharedGroupView } from "../../../state-machine/shared-subscriptions/group-view.ts";
import {
  connectedWorkers,
  isStuck,
  nameOfGroup,
  stalledWorkers,
  withheldIn,
} from "../../shared-subscriptions/group-status.ts";
import type { Lag, OverviewProblem } from "../base/report.ts";
import { type LagTable, NO_LAG } from "../statistics/lags.ts";
import type { GroupEndings } from "./group-endings.ts";
import { HOUR_MS, MINUTE_MS, problem, SLOW, shellWord, trendOf } from "./problems.ts";

/** The most groups that are named for each kind of problem, since one outage may affect thousands. */
const NAMED_MAX = 5;
const WORKERS_NAMED_MAX = 3;
/** How long all workers may be offline, as during a deployment, before even a short backlog is reported. */
const OFFLINE_MS_MAX = 5 * MINUTE_MS;

interface Asked {
  /** The present log time. */
  readonly nowMs: number;
  readonly endings: Pick<GroupEndings, "has">;
  /** Whether the viewer may see a group's name. The problems of other groups are listed without it. */
  readonly mayName: (name: string) => boolean;
}

/** A group, as the viewer may see it. */
interface Subject {
  readonly group: SharedGroupView;
  /** Its name at the start of a sentence, and as the argument of a command. */
  readonly title: string;
  readonly argument: string;
  readonly lag: Lag;
}

interface Rule {
  applies(group: SharedGroupView, asked: Asked): boolean;
  describe(subject: Subject, asked: Asked): OverviewProblem;
}

/** Yields the problems of groups. For each kind, it names those with the longest backlog. */
export function* groupProblems(
  groups: readonly SharedGroupView[],
  lags: LagTable,
  asked: Asked,
): Iterable<OverviewProblem> {
  for (const { applies, describe } of RULES) {
    const hit = groups
      .filter((group) => applies(group, asked))
      .sort((one, other) => other.waiting - one.waiting);
    const named = hit.filter((group) => asked.mayName(nameOfGroup(group))).slice(0, NAMED_MAX);
    const unnamed = hit.find((group) => !asked.mayName(nameOfGroup(group)));
    const listed = unnamed === undefined ? named : [...named, unnamed];
    for (const group of listed) {
      const name = nameOfGroup(group);
      const isNamed = group !== unnamed;
      const title = isNamed ? `Group ${name}` : "A shared subscription";
      const lag = lags.get(name) ?? NO_LAG;
      const found = describe({ group, title, argument: isNamed ? shellWord(name) : "GROUP", lag }, asked);
      const more = group === listed.at(-1) ? hit.length - listed.length : 0;
      const others =
        more > 0 ? ` The same goes for ${formatCount(more, "more group")} (\`jangada share ls\`).` : "";
      yield { ...found, ...(isNamed ? { subject: name } : { topics: [] }), cause: found.cause + others };
    }
  }
}

function backlogOf({ group, lag }: Subject): string {
  return `a backlog of ${lag.lagExact ? "" : "about "}${formatCount(group.waiting, "message")}${trendOf(lag)}`;
}

/** Returns whether a session has only shared subscriptions. Its lag is then a problem of those, not its own. */
export function isOnlyWorker(session: Session | undefined): boolean {
  const subscriptions = session?.subscriptions ?? [];
  return subscriptions.length > 0 && subscriptions.every(({ share }) => share !== "");
}

/** Returns whether a group has no workers, or only some that have been offline for a while. */
function isAbandoned({ isCollecting, members }: SharedGroupView, { nowMs }: Asked): boolean {
  const isAway = ({ owner, sinceMs }: Session): boolean =>
    owner === null && nowMs - sinceMs >= OFFLINE_MS_MAX;
  return (
    isCollecting && [...members.all()].every(({ isSubscribed, session }) => !isSubscribed || isAway(session))
  );
}

/** Returns whether the leader has found a gap in the backlog. A replay may begin before the oldest message. */
function hasLostBacklog({ outcomes, stored }: SharedGroupView, { nowMs }: Asked): boolean {
  return outcomes.history.drops.some(
    ({ reason, messages, after, atMs }) =>
      reason === "removed" && messages === 0 && after >= stored.replayThrough && nowMs - atMs < HOUR_MS,
  );
}

const RULES: readonly Rule[] = [
  {
    applies: isStuck,
    describe: (subject) =>
      problem("share_failing", false, {
        cause: `${subject.title} has ${backlogOf(subject)}. Its workers keep disconnecting before they acknowledge, and no other message succeeds, so nothing is set aside.`,
        remedy: `Check the workers, and what they depend on. If a message is the cause, find it with \`jangada share failing ${subject.argument}\`, and discard it with \`jangada share discard\`.`,
      }),
  },
  {
    applies: (group, { nowMs }) => stalledWorkers(group, nowMs).length > 0,
    describe({ group, title, argument }, { nowMs }) {
      const facts = stalledWorkers(group, nowMs)
        .slice(0, WORKERS_NAMED_MAX)
        .map(
          ({ session, count, silentSinceMs }) =>
            `${session.clientId} holds ${formatCount(count, "message")}, and has acknowledged none for ${formatSpan(nowMs - silentSinceMs)}`,
        );
      const end =
        group.timeoutMs === 0
          ? "The group has no timeout, so it keeps them while it is connected"
          : `It is disconnected after ${formatSpan(group.timeoutMs)}`;
      return problem("share_worker_stalled", false, {
        cause: `${title} has messages that wait beside idle workers: the worker ${facts.join("; ")}.`,
        remedy: `Restart that worker, and find out why it hangs. ${end} (\`jangada share set ${argument} --timeout TIME\`). If its jobs take this long, lower its Receive Maximum.`,
      });
    },
  },
  {
    applies: (group) => withheldIn(group) > 0,
    describe: ({ group, title, argument }) =>
      problem("share_unauthorized", false, {
        cause: `${title} has ${formatCount(withheldIn(group), "message")} that no connected worker may read.`,
        remedy: `They wait until one may. Check the group's named workers (\`jangada share show ${argument}\`), their grants, and \`jangada deny ls\`. To give the messages up, delete their topics.`,
      }),
  },
  {
    applies: ({ outcomes }) => (outcomes.dead?.counts.dead ?? 0) > 0,
    describe: ({ group, title, argument }) =>
      problem("dead_letters", false, {
        topics: [group.deadTopic],
        cause: `${title} has ${formatCount(group.outcomes.dead?.counts.dead ?? 0, "dead letter")}.`,
        remedy: `List them (\`jangada share dead ${argument}\`), remove the cause, and run \`jangada share redrive ${argument}\`. \`jangada share discard\` gives them up.`,
      }),
  },
  {
    applies: (group, { endings, nowMs }) =>
      !group.isKept && group.ended?.reason !== "removed" && endings.has(group, nowMs),
    describe({ group: { ended, outcomes }, title, argument }) {
      const why = ended === null ? "it had no worker left" : endCauseText(ended.reason);
      return problem("share_ended", false, {
        cause: `${title} ended in the last hour, because ${why}. It has dropped ${formatCount(outcomes.dropped.workerLeft, "message")} that way, and collects none while it has no worker.`,
        remedy: `Make it last with \`jangada share add ${argument}\`, or give its workers persistent sessions. \`jangada share seek\` replays the messages that are still stored.`,
      });
    },
  },
  {
    applies: hasLostBacklog,
    describe: ({ title }) =>
      problem("share_lost", true, {
        cause: `${title} found in the last hour that retention had removed messages of its backlog.`,
        remedy:
          "Raise `--session-backlog-bytes`, or keep its workers running so that the backlog stays smaller.",
      }),
  },
  {
    applies: (group, asked) => group.waiting > 0 && isAbandoned(group, asked),
    describe: (subject) =>
      problem("share_without_workers", false, {
        cause: `${subject.title} has no connected workers, and ${backlogOf(subject)}.`,
        remedy: `Start its workers, and see whether \`jangada clients --state refused\` lists them. If it is not used any more, run \`jangada share rm ${subject.argument}\`, since it holds its backlog on disk.`,
      }),
  },
  {
    // More workers do not help a group that has one of the other causes for its backlog.
    applies: (group, asked) =>
      group.waiting >= SLOW.messages &&
      group.waiting - withheldIn(group) >= SLOW.messages &&
      !isAbandoned(group, asked) &&
      !isStuck(group) &&
      stalledWorkers(group, asked.nowMs).length === 0,
    describe(subject) {
      const { group, title } = subject;
      return problem("slow_share", false, {
        cause: `${title} has ${backlogOf(subject)}.`,
        remedy:
          connectedWorkers(group).length === 0
            ? "Start its workers, which are all offline."
            : "Add workers to the group, or find out why they acknowledge slowly.",
      });
    },
  },
];
