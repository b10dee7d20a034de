/**
 * Declares the consumers feature: pull consumers, push consumers and bridges, with their jobs and dead
 * letters.
 */

import type { Identity } from "../../../base/access/model.ts";
import { limits } from "../../../base/limits/limits.ts";
import { type Feature, FREES_DISK, isAdmin, NO_GROWTH } from "../../feature.ts";
import { FAIR_QUOTAS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import {
  ACK_CODEC,
  BURY_CODEC,
  CLAIM_PUSH_CODEC,
  DELETE_CONSUMER_CODEC,
  ERASE_LETTERS_CODEC,
  FILL_CODEC,
  FILL_LANES_CODEC,
  MARK_BACKLOG_CODEC,
  PULL_CODEC,
  PUT_CONSUMER_CODEC,
  RECEIVE_CODEC,
  REPORT_PUSH_CODEC,
  STEER_JOB_CODEC,
} from "../codec.ts";
import type {
  AckCommand,
  BuryCommand,
  ClaimPushCommand,
  ConsumerCommand,
  DeleteConsumerCommand,
  FillCommand,
  FillLanesCommand,
  MarkBacklogCommand,
  OfConsumer,
  PullCommand,
  ReceiveCommand,
  ReportPushCommand,
  SteerJobCommand,
} from "../commands.ts";
import { BRIDGE_PUBLISHERS, type ConsumersView, mayPull, mayPullByAnyGrant } from "../consumer-view.ts";
import { forgetDeadLetters } from "../discard-letters.ts";
import { pausePushes, refreshConsumerPermissions } from "./consumer-changes.ts";
import {
  applyAck,
  applyBury,
  applyClaim,
  applyDeleteConsumer,
  applyFill,
  applyFillLanes,
  applyMarkBacklog,
  applyPull,
  applyPut,
  applyReceive,
  applyReport,
  sinceOfMark,
  sinceOfPut,
  withConsumer,
} from "./consumer-commands.ts";
import { applyEraseLetters } from "./erase-letters.ts";
import { BURY_GROWTH, PUT_CONSUMER_GROWTH, RECEIVE_GROWTH } from "./growth.ts";
import { consumerLoader } from "./load.ts";
import { applySteerJob } from "./steer-job.ts";

interface ConsumerQueries {
  readonly consumers: ConsumersView;
}

export const CONSUMERS = {
  commands: {
    "put-consumer": {
      since: sinceOfPut,
      codec: PUT_CONSUMER_CODEC,
      isAuthorized: isAdmin,
      growth: PUT_CONSUMER_GROWTH,
      outlivesDeadline: () => false,
      apply: applyPut,
    },
    "delete-consumer": withConsumer<DeleteConsumerCommand>({
      codec: DELETE_CONSUMER_CODEC,
      isAuthorized: isAdmin,
      growth: FREES_DISK,
      outlivesDeadline: () => false,
      apply: applyDeleteConsumer,
    }),
    pull: withConsumer<PullCommand>({
      codec: PULL_CODEC,
      isAuthorized: mayWorkOnConsumer,
      growth: NO_GROWTH,
      outlivesDeadline: ({ max }) => max === 0,
      apply: applyPull,
    }),
    ack: withConsumer<AckCommand>({
      codec: ACK_CODEC,
      isAuthorized: mayWorkOnConsumer,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyAck,
    }),
    fill: withConsumer<FillCommand>({
      codec: FILL_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyFill,
    }),
    "fill-lanes": withConsumer<FillLanesCommand>({
      codec: FILL_LANES_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyFillLanes,
    }),
    "steer-job": withConsumer<SteerJobCommand>({
      codec: STEER_JOB_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applySteerJob,
    }),
    bury: withConsumer<BuryCommand>({
      codec: BURY_CODEC,
      isAuthorized: isAdmin,
      growth: BURY_GROWTH,
      outlivesDeadline: () => false,
      apply: applyBury,
    }),
    receive: withConsumer<ReceiveCommand>({
      codec: RECEIVE_CODEC,
      isAuthorized: isAdmin,
      growth: RECEIVE_GROWTH,
      outlivesDeadline: () => false,
      apply: applyReceive,
    }),
    "claim-push": withConsumer<ClaimPushCommand>({
      codec: CLAIM_PUSH_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyClaim,
    }),
    "report-push": withConsumer<ReportPushCommand>({
      codec: REPORT_PUSH_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyReport,
    }),
    "mark-backlog": withConsumer<MarkBacklogCommand>({
      since: sinceOfMark,
      codec: MARK_BACKLOG_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyMarkBacklog,
    }),
    "erase-letters": {
      codec: ERASE_LETTERS_CODEC,
      isAuthorized: isAdmin,
      growth: FREES_DISK,
      outlivesDeadline: () => false,
      apply: applyEraseLetters,
    },
  },
  stored: ["consumers"],
  loader: consumerLoader,
  memoryBytes: ({ consumers }) => consumers.memoryBytes,
  nextDueMs: ({ consumers }) => consumers.nextDueMs(),
  expire: ({ consumers, timeMs }) => consumers.expire(timeMs),
  settle: ({ consumers, timeMs, nodes }, effects) => consumers.settle(timeMs, nodes.isUp, effects),
  leaderChanged: ({ consumers, timeMs }) => consumers.leaderChanged(timeMs),
  onMessage: {
    appended: ({ consumers }, message) => consumers.offer(message),
    // The message becomes a job, which a worker, a webhook or a bridge may receive at once.
    needsSync: ({ consumers }, { topic }) => consumers.hasMatching(topic),
    mayStartTimer: () => false,
  },
  hooks: {
    backlogs: ({ consumers }) => consumers.cursors(),
    prepareDeletion: ({ consumers, head }, name) => forgetDeadLetters(consumers, name, head),
    topicRemoving({ consumers }, { ref }, isDeleted) {
      if (isDeleted) consumers.forgetTopic(ref);
      else consumers.endTopic(ref);
    },
    userOfPublisher: ({ consumers }, sessionNumber) =>
      consumers.byNumber(sessionNumber - BRIDGE_PUBLISHERS)?.settings.user,
    holdsRequestsOf: ({ consumers }, node) =>
      [...consumers.all()].some(({ pulls }) => pulls.some(({ owner }) => owner.node === node)),
    mayHoldJob: (state, identity) =>
      [...state.consumers.all()].some(({ settings }) => mayPull(state, identity, settings)),
    accessChanged: refreshConsumerPermissions,
    stateCopied: pausePushes,
  },
  queries: ({ consumers }): ConsumerQueries => ({ consumers }),
  ceilings: ({ consumers }) => [
    [
      "consumers",
      consumers.size,
      limits.consumersMax,
      "Remove unused consumers (`jangada consumer rm NAME`).",
    ],
  ],
} satisfies Feature<ConsumerCommand, ConsumerQueries>;

export function mayWorkOnConsumer(state: State, identity: Identity, command: OfConsumer): boolean {
  const settings = state.consumers.byNumber(command.consumer)?.settings;
  if (settings === undefined) return true;
  return state.clusterVersion < FAIR_QUOTAS_SINCE
    ? mayPullByAnyGrant(state.access, identity, settings)
    : mayPull(state, identity, settings);
}
