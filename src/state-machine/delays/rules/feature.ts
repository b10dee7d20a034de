/** Declares the feature for delayed publishes and schedules (delayed publishes that repeat). */
import { limits } from "../../../base/limits/limits.ts";
import { type Feature, isAdmin, NO_GROWTH } from "../../feature.ts";
import { isOfSession } from "../../topics/rules/publish.ts";
import { CANCEL_DELAY_CODEC, DELAY_CODEC, RECUR_CODEC } from "../codec.ts";
import type { DelayingCommand } from "../commands.ts";
import type { DelayedView } from "../delay-view.ts";
import type { DelayedPublishes } from "../delays.ts";
import {
  applyCancelDelay,
  applyDelay,
  clusterVersionOfCancel,
  mayDelay,
  publishDue,
} from "./delay-commands.ts";
import { DELAY_GROWTH, RECUR_GROWTH } from "./growth.ts";
import { applyRecur, holdsDelays, type SchedulesView, schedulesOf } from "./recur.ts";

interface DelayQueries {
  readonly delays: Pick<
    DelayedPublishes,
    | "messages"
    | "bytes"
    | "reservedBytes"
    | "topics"
    | "hasTopic"
    | "find"
    | "earliest"
    | "schedules"
    | "withKey"
    | "nextNumber"
    | "tally"
  >;
  /**
   * Returns the pending delayed publishes of one topic or of all topics, in no particular order. Log entries
   * may be applied during the iteration.
   */
  delayed(topic?: string | null): Iterable<DelayedView>;
  readonly schedules: SchedulesView;
}

const CANCEL_DELAYED = "Cancel delayed messages (`jangada delayed clear FILTER`, or `--of USER`).";

export const DELAYS = {
  commands: {
    delay: {
      codec: DELAY_CODEC,
      isAuthorized: (state, identity, { topic, clientId }) => mayDelay(state, identity, topic, clientId),
      growth: DELAY_GROWTH,
      outlivesStall: isOfSession,
      withDelays: (command, changed) => changed(command),
      outlivesDeadline: () => false,
      apply: applyDelay,
    },
    "cancel-delay": {
      since: clusterVersionOfCancel,
      codec: CANCEL_DELAY_CODEC,
      isAuthorized: (state, identity, { topic }) => mayDelay(state, identity, topic),
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyCancelDelay,
    },
    recur: {
      codec: RECUR_CODEC,
      isAuthorized: isAdmin,
      growth: RECUR_GROWTH,
      outlivesDeadline: () => false,
      apply: (state, command, effects) =>
        effects.lacksCapacity ? { kind: "failed", code: "disk_full" } : applyRecur(state, command, effects),
    },
  },
  stored: ["delays"],
  loader: ({ delays }) => ({ take: (record) => delays.take(record), finish: () => delays.loaded() }),
  memoryBytes: ({ delays }) => delays.memoryBytes,
  outsideBytes: ({ delays }) => delays.outsideBytes,
  nextDueMs: (state) => (holdsDelays(state) ? 0 : state.delays.nextDueMs()),
  dueNeedsCapacity: true,
  runDue(state, effects) {
    if (!holdsDelays(state)) publishDue(state, effects);
  },
  queries: (state): DelayQueries => ({
    delays: state.delays,
    delayed: (topic = null) => (topic === null ? state.delays.all() : state.delays.ofTopic(topic)),
    schedules: schedulesOf(state),
  }),
  metrics(metrics, view) {
    metrics.gauge(
      "delayed_messages",
      "Delayed messages waiting to be published",
      () => view().delays.messages,
    );
    metrics.gauge(
      "delayed_bytes",
      "Bytes of delayed messages waiting to be published",
      () => view().delays.bytes,
    );
    metrics.totals("delayed_messages_due", "Delayed messages that became due, by outcome", "outcome", () =>
      Object.entries(view().delays.tally),
    );
  },
  ceilings: ({ delays }) => [
    ["delayed messages", delays.messages, limits.delayedMessagesMax, CANCEL_DELAYED],
    ["bytes of delayed messages", delays.bytes, limits.delayedBytesMax, CANCEL_DELAYED],
  ],
} satisfies Feature<DelayingCommand, DelayQueries>;
