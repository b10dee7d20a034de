/** Derives what became of a message at a shared subscription whose filter matches its topic. */
import { endCauseText } from "../../base/texts/shared-subscriptions.ts";
import { filterMatches, isFinalDeadTopic } from "../../base/topic-names/topic-name.ts";
import { findDrop } from "../../state-machine/drops.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { SharedGroupView } from "../../state-machine/shared-subscriptions/group-view.ts";
import { isInBacklog, isStuck, isWithheld } from "../shared-subscriptions/group-status.ts";
import {
  dropped,
  hasExpiredEverywhere,
  isRecorded,
  isUnconfirmedRecorded,
  notSubscribed,
  pending,
  type TraceSource,
  unknown,
  type Verdict,
  verdictOfDrop,
  verdictOfPassed,
} from "./verdict.ts";

/** Returns whether any shared subscription, even one that has ended since, may have had the message. */
export function mayBeShared(state: TraceSource["state"], message: StoredMessage): boolean {
  const { position, topic } = message;
  if (!isUnconfirmedRecorded(state, message) || position <= state.recordingStart.endedSharesOf(topic.name))
    return true;
  for (const {
    filter,
    isCollecting,
    outcomes: { history },
  } of state.shares.byNumber.values())
    if (isCollecting && position > history.since && filterMatches(filter, topic.name)) return true;
  return false;
}

const WITHHELD: Verdict = {
  ...pending("paused"),
  explanation: "No connected worker may read its topic, so it waits until one may.",
  remedy:
    "`jangada access why` shows whether a grant is missing or a deny rule applies, and `jangada share ls` lists the named workers.",
};

const FAILING: Verdict = {
  ...pending("retrying"),
  explanation:
    "Workers have repeatedly disconnected before acknowledging it. It becomes a dead letter if that goes on while other messages succeed.",
  remedy: "Check the workers' logs. `jangada share discard GROUP ID` gives the message up.",
};

const DYING: Verdict = {
  ...pending("retrying"),
  explanation: "Its delivery failed, and it is about to become a dead letter.",
  remedy: "`jangada share dead GROUP` will list it with the reason.",
};

const BEHIND_FAILING: Verdict = {
  ...pending("queued"),
  detail: "The group's workers keep disconnecting, and no message succeeds.",
  remedy: "Check the workers, and the messages in `jangada share failing GROUP`.",
};

const FINAL: Verdict = {
  ...notSubscribed("no_subscription"),
  explanation: "No shared subscription gets the dead letters of one that reads dead letters itself.",
  remedy: "Read them with an ordinary subscription.",
};

export function traceShared(source: TraceSource, message: StoredMessage, group: SharedGroupView): Verdict {
  const { position } = message;
  const { history, dead } = group.outcomes;
  if (isFinalDeadTopic(message.topic.name)) return FINAL;
  const waiting = traceUnfinished(source, message, group);
  if (waiting !== undefined) return waiting;
  if (position <= history.since) return unknown("subscription_changed");
  const drop = findDrop(history.drops, position);
  if (drop?.reason === "dead_letter")
    return dead?.letters.isDead(drop.letter) === true
      ? { ...verdictOfDrop(drop), remedy: "Fix the cause, and run `jangada share redrive GROUP`." }
      : {
          ...unknown("dead_letter"),
          explanation: "It became a dead letter, which has since been redriven or discarded.",
          remedy: "`jangada share dead GROUP` lists it if it has failed again.",
        };
  // The backlog is discarded when the last subscriber leaves, and nothing is queued until one joins.
  if (!group.isCollecting) return traceEnded(group);
  if (message.qos === 0) return unknown("qos0_publish");
  if (position <= history.unconfirmedThrough && drop === undefined) return unknown("qos0_subscription");
  return verdictOfPassed(source, message, history.drops);
}

/** Returns the verdict on a message that is in flight or in the backlog, and otherwise `undefined`. */
function traceUnfinished(
  source: TraceSource,
  message: StoredMessage,
  group: SharedGroupView,
): Verdict | undefined {
  const { position, topic, expiresAtMs } = message;
  const { history, dead, suspects } = group.outcomes;
  if (dead?.dying.has(position) === true) return DYING;
  const isFailing = suspects.isHeldBack(position);
  if (group.members.holderOf(position) !== undefined) return isFailing ? FAILING : pending("unacknowledged");
  if (!isInBacklog(group, message)) return undefined;
  // The drop is recorded only when the message has its turn, but it is certain already.
  if (hasExpiredEverywhere(source, message))
    return dropped("expired", position > history.returnedThrough && isRecorded(source, message), expiresAtMs);
  if (isWithheld(group, topic.name)) return WITHHELD;
  if (isFailing) return FAILING;
  return isStuck(group) ? BEHIND_FAILING : pending("queued");
}

function traceEnded({ ended }: SharedGroupView): Verdict {
  if (ended === null) return unknown("subscription_changed");
  return {
    ...unknown("subscription_changed"),
    explanation: `The group ended because ${endCauseText(ended.reason)}, and dropped the messages that it had not delivered.`,
    remedy: "`jangada share add GROUP --from TIME` replays the stored ones, and makes the group last.",
    atMs: ended.atMs,
  };
}
