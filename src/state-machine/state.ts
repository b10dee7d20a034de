/** The whole replicated state. `Machine` owns it and passes it to the functions that apply commands. */

import { AccessRules } from "../base/access/rules.ts";
import { ACTIVE_TOPIC_BYTES, limits } from "../base/limits/limits.ts";
import { AccessRecords } from "./access/access-records.ts";
import { RevocationRecords } from "./access/revocation-records.ts";
import { Alarms } from "./alarms/alarms.ts";
import { FIRST_CLUSTER_VERSION } from "./cluster-version.ts";
import { SLEW } from "./command.ts";
import { Consumers } from "./consumers/consumers.ts";
import { DelayedPublishes } from "./delays/delays.ts";
import { COSTS } from "./footprint.ts";
import { Holdings, type MemoryParts } from "./holdings.ts";
import type { HookLists, MessageHooks } from "./hooks.ts";
import { PresenceTable } from "./presence/presences.ts";
import type { FormerTag } from "./records/records.ts";
import { Refusals } from "./refusals/refusals.ts";
import { GROUPED_KEYS_SINCE, HIGHER_LIMITS_SINCE } from "./replay-rules.ts";
import { RetentionRules } from "./retention/retention-rules.ts";
import { Schemas } from "./schemas/schemas.ts";
import { DiscardedSessions } from "./sessions/discarded-sessions.ts";
import { EndedConnections } from "./sessions/ended-connections.ts";
import { Nodes, Origins } from "./sessions/nodes.ts";
import { OpenPasses } from "./sessions/open-passes.ts";
import type { SessionState } from "./sessions/session-state.ts";
import { Sessions } from "./sessions/sessions.ts";
import { SharedGroups } from "./shared-subscriptions/shared-groups.ts";
import { Calendar } from "./stream/calendar.ts";
import { MissedDowntime } from "./stream/missed-downtime.ts";
import { RecordingStart } from "./stream/recording-start.ts";
import { ForgottenNames } from "./topics/forgotten-names.ts";
import { IdempotencyTable } from "./topics/idempotency.ts";
import { PastTopics } from "./topics/past-topics.ts";
import { type RetainedLimits, RetainedMessages } from "./topics/retained.ts";
import { Topics } from "./topics/topics.ts";

/**
 * Limits that affect replicated results, and must therefore be the same on every node. The defaults come from
 * limits.ts.
 */
export interface MachineOptions {
  readonly topicsMax?: number | undefined;
  readonly retainedMessagesMax?: number | undefined;
  readonly retainedBytesMax?: number | undefined;
  readonly idempotencyKeysMax?: number | undefined;
  readonly idempotencyAgeMs?: number | undefined;
  readonly delayedMessagesMax?: number | undefined;
  readonly delayedBytesMax?: number | undefined;
  readonly sessionsMax?: number | undefined;
  readonly subscriptionsMax?: number | undefined;
  readonly willBytesMax?: number | undefined;
  readonly sharedOutstandingMax?: number | undefined;
  readonly sharedHeldMax?: number | undefined;
  readonly sharedBacklogMax?: number | undefined;
  readonly sharedWaitingMax?: number | undefined;
  readonly sharedWindowMax?: number | undefined;
  readonly jobsMax?: number | undefined;
}

/**
 * Extra time that is added to timers while the leader speeds up the cluster's clock to catch up with real
 * time. The nodes' clocks may then differ by up to this much. Without the margin, a new leader whose clock is
 * ahead could fire a timer early.
 */
const SPREAD_MS = 1_000;

export class State {
  readonly topicsMax: number;
  readonly sessionsMax: number;
  readonly subscriptionsMax: number;
  readonly willBytesMax: number;
  /** The reactions of features to each other's commands. See hooks.ts. */
  readonly hooks: HookLists<State>;
  /** The `appended` hooks of the features that are in use. `ActiveFeatures` keeps the list up to date. */
  appendHooks: readonly MessageHooks<State>["appended"][] = [];
  readonly holdings = new Holdings();
  readonly topics: Topics = new Topics(this.holdings, (name, user, sign) => {
    for (const topicNamed of this.hooks.topicNamed) topicNamed(this, name, user, sign);
  });
  readonly pastTopics = new PastTopics();
  readonly forgottenNames = new ForgottenNames();
  readonly retained: RetainedMessages;
  readonly idempotency: IdempotencyTable;
  readonly delays: DelayedPublishes;
  readonly origins = new Origins();
  readonly sessions = new Sessions(this.holdings, this.topics);
  readonly passes = new OpenPasses(this.sessions);
  readonly endedConnections = new EndedConnections();
  readonly discardedSessions = new DiscardedSessions();
  readonly nodes = new Nodes();
  readonly access = new AccessRules();
  readonly accessRecords = new AccessRecords(this.access);
  readonly revocationRecords = new RevocationRecords(this.access.revocations);
  readonly shares: SharedGroups;
  readonly consumers: Consumers;
  readonly presences = new PresenceTable((ms) => this.stretched(ms));
  readonly retention = new RetentionRules();
  readonly schemas = new Schemas();
  readonly refusals = new Refusals();
  readonly calendar = new Calendar();
  readonly missedDowntime = new MissedDowntime();
  readonly recordingStart = new RecordingStart();
  readonly alarms: Alarms = new Alarms(this);
  /** The cluster version currently in effect, which only increases. See cluster-version.ts. */
  clusterVersion = FIRST_CLUSTER_VERSION;
  /**
   * The current time on the cluster's replicated clock, taken from the timestamps of the applied log entries.
   * It never moves backwards.
   */
  timeMs = 0;
  /**
   * The time of the first batch that this process applied after the last outage: a startup, a leader change, a
   * full disk or a long gap between log entries. It is not replicated.
   */
  resumedMs = 0;
  /**
   * How far the cluster's replicated clock may be behind real time. After an outage, it advances only by the
   * downtime on which a majority of the nodes agree. If the outage may have lasted 60 seconds but they agree
   * on only 50, this is 10 seconds. See `Envelope.lagMs`.
   */
  lagMs = 0;
  /**
   * Whether the log entry being applied may come from a leader that runs the cluster's clock fast to catch up
   * with real time. Leaders of release 1.0.0 do that.
   */
  maySlew = true;
  /** Position that the next message gets. */
  nextPosition = 1;
  /**
   * The random suffix of this cluster's event ids, which tells them apart from ids of another cluster or from
   * before a restore. It is "" until the first leader has chosen it.
   */
  streamTag = "";
  /**
   * The suffixes that event ids had earlier, oldest first. Each restore from a backup starts a new suffix,
   * and the old ones are kept so that clients can still resume from old event ids.
   */
  formerTags: readonly FormerTag[] = [];
  /**
   * The next id to allocate. One counter supplies the ids of many things: shared subscriptions, deliveries of
   * retained messages, presence topics, retention rules, alarm records, consumers and their revisions, and
   * registrations of edge nodes.
   */
  nextSource = 1;
  /**
   * This process's counts of will messages, which are not replicated. A will is dropped if it exceeds a
   * limit, has an invalid topic or is not authorized.
   */
  readonly wills = { published: 0, dropped: 0 };

  constructor(options: MachineOptions, hooks: HookLists<State>) {
    this.hooks = hooks;
    this.topicsMax = options.topicsMax ?? limits.topicsInStateMax;
    this.sessionsMax = options.sessionsMax ?? limits.sessionsInStateMax;
    this.subscriptionsMax = options.subscriptionsMax ?? limits.subscriptionsInStateMax;
    this.willBytesMax = options.willBytesMax ?? limits.willBytesInStateMax;
    this.retained = new RetainedMessages(
      () => retainedLimits(this.clusterVersion, options),
      (message) => this.passes.gone(message),
      this.holdings,
    );
    this.idempotency = new IdempotencyTable(
      options.idempotencyKeysMax ?? limits.idempotencyKeysMax,
      options.idempotencyAgeMs ?? limits.idempotencyAgeMs,
      this.holdings,
      () => this.clusterVersion >= GROUPED_KEYS_SINCE,
    );
    this.delays = new DelayedPublishes(
      {
        messagesMax: options.delayedMessagesMax ?? limits.delayedMessagesMax,
        bytesMax: options.delayedBytesMax ?? limits.delayedBytesMax,
      },
      this.holdings,
      this.topics,
    );
    this.consumers = new Consumers(
      options.jobsMax ?? limits.jobsInStateMax,
      (ms) => this.stretched(ms),
      () => this.clusterVersion,
      this.retention.fullBacklogs,
      this,
    );
    this.shares = new SharedGroups(
      {
        outstandingMax: options.sharedOutstandingMax ?? limits.sharedOutstandingMax,
        assignedMax: options.sharedOutstandingMax ?? limits.sharedAssignedMax,
        heldMax: options.sharedHeldMax ?? limits.sharedHeldInStateMax,
        backlogMax: options.sharedBacklogMax ?? limits.sharedBacklogMax,
        waitingMax: options.sharedWaitingMax ?? limits.sharedWaitingInStateMax,
        windowMax: options.sharedWindowMax ?? limits.sharedWindowMax,
      },
      this,
    );
  }

  /** Position of the newest message; 0 before the first. */
  get head(): number {
    return this.nextPosition - 1;
  }

  /** The wall-clock date of the entry being applied, in milliseconds since 1970. */
  get dateMs(): number {
    return this.timeMs + this.calendar.offsetMs;
  }

  /**
   * The fraction by which the cluster's replicated clock may currently run faster than real time in order to
   * catch up. For example, 0.05 means 5% faster.
   */
  get slew(): number {
    return this.lagMs > 0 && this.maySlew ? SLEW : 0;
  }

  get memoryParts(): MemoryParts {
    return {
      topicMemory:
        this.topics.memoryBytes +
        ACTIVE_TOPIC_BYTES * this.topics.size +
        this.retention.memoryBytes +
        this.schemas.memoryBytes +
        this.refusals.memoryBytes +
        this.alarms.memory.bytes,
      retainedMemory: this.retained.memoryBytes + this.presences.memoryBytes,
      delayMemory: this.delays.memoryBytes + this.delays.reservedBytes,
      sessionMemory: this.sessions.memoryBytes + this.passes.memoryBytes + this.shares.memoryBytes,
      keyMemory: this.idempotency.memoryBytes,
      consumerMemory: this.consumers.memoryBytes,
      ruleMemory: COSTS.accessRule * this.access.size + this.revocationRecords.memoryBytes,
    };
  }

  /**
   * Returns the length on the cluster's replicated clock of a real duration that starts now. The two are
   * normally equal. While that clock runs fast to catch up with real time, the result is longer, so that a
   * timer does not fire early.
   */
  stretched(durationMs: number): number {
    if (this.slew === 0 || durationMs <= 0) return durationMs;
    return durationMs + Math.min(this.lagMs, Math.ceil(SLEW * durationMs) + SPREAD_MS);
  }

  /** Returns the bytes of memory that features reserve for a new topic, beyond the topic's own. */
  costOfName(name: string): number {
    return this.hooks.costOfName.reduce((bytes, costOfName) => bytes + costOfName(this, name), 0);
  }

  takeSource(): number {
    const source = this.nextSource;
    this.nextSource += 1;
    return source;
  }
}

function retainedLimits(clusterVersion: number, options: MachineOptions): RetainedLimits {
  const isFirst = clusterVersion < HIGHER_LIMITS_SINCE;
  return {
    messages:
      options.retainedMessagesMax ??
      (isFirst ? limits.retainedMessagesAtFirstMax : limits.retainedMessagesMax),
    bytes: options.retainedBytesMax ?? (isFirst ? limits.retainedBytesAtFirstMax : limits.retainedBytesMax),
  };
}

/**
 * Returns a command's session, or `undefined` if the connection that sent the command has closed or was
 * replaced.
 */
export function connectedSession(
  state: State,
  command: { readonly session: number; readonly epoch: number },
): SessionState | undefined {
  const session = state.sessions.byNumber(command.session);
  return session?.epoch === command.epoch && session.owner !== null ? session : undefined;
}
