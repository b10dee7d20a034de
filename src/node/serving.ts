/**
 * Assembles the part of a node that serves clients. It delivers messages to subscribers, proposes clients'
 * writes, and provides the `Broker` interface for the MQTT and HTTP servers. It has no direct access to Raft
 * or the disk, so it also works on a node that only copies another node's state.
 */

import { checkMemory } from "../../common/memory-check.ts";
import { memoryLimitOf } from "../base/limits/limits.ts";
import { LogClock } from "../commands/log-clock.ts";
import { AdmissionControl } from "../replica/admission/admission.ts";
import type { DiskStatus } from "../replica/admission/check.ts";
import { FullSignal, type FullSignalOptions } from "../replica/admission/full-signal.ts";
import { Ledger } from "../replica/admission/ledger.ts";
import { MemoryWatch, type MemoryWatchOptions } from "../replica/admission/memory-watch.ts";
import type { ReplicaOptions } from "../replica/applying/replica-options.ts";
import { SessionEvents } from "../replica/client-events.ts";
import { DiskQuotas, type DiskQuotasOptions } from "../replica/disk/disk-quotas.ts";
import { TopicEvictor } from "../replica/eviction/topic-evictor.ts";
import { LocalBroker, type LocalBrokerOptions } from "../replica/local-broker.ts";
import { EventIds } from "../replica/reading/event-id.ts";
import { expiryView, watchExpiries } from "../replica/reading/expiry-view.ts";
import { Submitter } from "../replica/submitting/submitter.ts";
import type { SubmitterOptions } from "../replica/submitting/submitter-options.ts";
import { topicsBefore, topicsOf } from "../replica/topic-directory.ts";
import { ContactWatch, type ContactWatchOptions } from "../replica/watches/contact-watch.ts";
import { bridgesBy } from "../services/consumers/bridge/bridge.ts";
import { ConsumerService } from "../services/consumers/consumer-service.ts";
import { PresenceService } from "../services/presences.ts";
import type { QueueParts } from "../services/queues/parts.ts";
import { Requests } from "../services/requests/requests.ts";
import { CommandSchemaCheck } from "../services/schemas/schema-check.ts";
import { ShareService } from "../services/shared-subscriptions/share-service.ts";
import { OLDEST_SERVING_VERSION } from "../state-machine/cluster-version.ts";
import type { Command } from "../state-machine/command.ts";
import { isEdge, isSameOwner, nodeOfProcess } from "../state-machine/effects.ts";
import type { Machine } from "../state-machine/machine.ts";
import { TopicBrokers, type TopicBrokersOptions } from "../topics/registry.ts";
import type { ServingPorts } from "./ports.ts";

/**
 * The interface through which the code that serves clients reads the replicated state and proposes commands.
 * On a Raft member, it is backed by the local Raft node (`LocalMember`). On other nodes, it is backed by a
 * connection to a member (`EdgeCore`).
 */
export interface Upstream
  extends Pick<LocalBrokerOptions, "liveness" | "status">,
    Pick<ContactWatchOptions, "barrier" | "isAlone">,
    Pick<SubmitterOptions, "propose" | "isLeader" | "isResting"> {
  /** The number that identifies the Raft group. It is part of the message ids that clients receive. */
  readonly group: number;
  /**
   * Returns whether this node is the Raft leader and has applied all entries from earlier terms. Only then
   * has it seen the previous leaders' timestamps, and may it timestamp new log entries with its own clock.
   */
  readonly isReadyLeader: () => boolean;
  readonly replica: LocalBrokerOptions["replica"] & { readonly needsSnapshot: boolean };
  readonly store: LocalBrokerOptions["store"] & TopicBrokersOptions["store"];
  readonly series: Required<LocalBrokerOptions>["series"];
  /**
   * Returns whether the cluster accepts this node's proposals. That is always true for a Raft member. An edge
   * node must first be registered in the replicated state.
   */
  readonly isAdmitted: () => boolean;
  readonly disk: () => DiskStatus;
  readonly diskFreeSpace: DiskQuotasOptions["freeSpace"];
  readonly memories: MemoryWatchOptions["peers"];
}

/**
 * The callbacks that notify the client-serving part of a node of changes to the replicated state and the
 * leader.
 */
export interface StateListener
  extends Required<Pick<ReplicaOptions, "onEffect" | "onApplied" | "watched" | "onRestored">> {
  /** Called when the leader changes. `leaderId` is "" if there is no leader. */
  readonly onLeader: (leaderId: string) => void;
  /**
   * Called when the cluster may have deleted its records of this node's clients, for example after wrongly
   * declaring the node down. The node then tells the cluster again which of its clients are online, and which
   * are waiting for a job from a queue.
   */
  readonly onForgotten: () => void;
}

export interface Serving {
  /**
   * The interface through which the MQTT and HTTP servers publish and subscribe. It can be used only once
   * startup has initialized the cluster's state.
   */
  readonly broker: LocalBroker;
  readonly brokers: TopicBrokers;
  readonly submitter: Submitter;
  readonly admission: AdmissionControl;
  readonly evictor: TopicEvictor;
  readonly ledger: Ledger;
  readonly fullSignal: FullSignal;
  readonly memory: MemoryWatch;
  readonly diskQuotas: DiskQuotas;
  readonly consumers: ConsumerService;
  readonly shares: ShareService;
  readonly presences: PresenceService;
  readonly requests: Requests;
  readonly contact: ContactWatch;
  /**
   * The cluster's replicated clock. Its `nowMs` follows the timestamps that the leader writes into log
   * entries, not this machine's wall clock.
   */
  readonly clock: LogClock;
  readonly listener: StateListener;
  /**
   * The functions to call, in order, when the node shuts down. They fail all pending commands and close the
   * subscriptions.
   */
  readonly closingSteps: readonly (() => unknown)[];
}

export function createServing(ports: ServingPorts, given: Upstream): Serving {
  const upstream: Upstream = { ...given, store: expiryView(given.store, given.replica) };
  const { config, limits, logger, metrics } = ports;
  const { replica, store } = upstream;
  const clock = createLogClock(ports, upstream);
  const sessions = new SessionEvents(config.nodeId, () => ports.incarnation);
  const brokers = new TopicBrokers({
    store,
    topics: topicsOf(() => replica.machine),
    clock: ports.clock,
    head: () => store.lastPosition,
    metrics,
    onError: (error) => logger.error({ err: error }, "a subscriber failed"),
    limits: limits.fanout,
  });
  const ledger = new Ledger(config.topicsMax);
  ports.pool?.join(() => ledger.bytes);
  const evictor = new TopicEvictor({
    machine: () => replica.machine,
    store: given.store,
    clock,
    evicting: ledger.evicting,
    submit: (command, done) => submitter.submit(command, done),
    topicsMax: config.topicsMax,
    memoryUses: () => control.memory.uses(),
    isEnabled: config.autoCreate,
  });
  const control: ReturnType<typeof createAdmission> = createAdmission(
    ports,
    upstream,
    { ledger, evictor },
    (command) => submitter.submit(command, () => undefined),
  );
  const schemas = new CommandSchemaCheck(replica);
  const submitter: Submitter = new Submitter({
    schemas,
    origin: config.nodeId,
    incarnation: () => ports.incarnation,
    propose: upstream.propose,
    isLeader: upstream.isLeader,
    isAlone: upstream.isAlone,
    isResting: upstream.isResting,
    isRefusing: () => ports.lifecycle.refusal() !== null || !upstream.isAdmitted(),
    admission: control.admission,
    ledger,
    clock,
    publishSeconds: metrics.publishSeconds,
    limits: limits.submit,
  });
  const parts = { ...control, brokers, submitter, clock };
  const broker = createBroker(ports, upstream, { ...parts, sessions, schemas });
  const queueParts = queuePartsOf(ports, upstream, { ...parts, sessions }, broker);
  const consumers = createConsumers(ports, queueParts, { ...parts, sessions }, broker);
  const shares = new ShareService(queueParts);
  const presences = new PresenceService({ broker, clock, logger, autoCreate: config.autoCreate });
  const requests = new Requests(broker, clock);
  const contact = new ContactWatch({
    ...ports,
    ...upstream,
    submitter,
    logMs: () => clock.nowMs(),
    beatMs: limits.feed.beatMs,
  });
  return {
    ...parts,
    broker,
    evictor,
    ledger,
    contact,
    consumers,
    shares,
    presences,
    requests,
    listener: listenerOf(
      ports,
      upstream,
      { ...parts, sessions },
      { broker, consumers, shares, presences, requests },
    ),
    closingSteps: [
      () => evictor.stop(),
      () => consumers.stop(),
      () => shares.stop(),
      () => presences.stop(),
      () => requests.abandon("the node is stopping"),
      () => submitter.abandon("shutting_down"),
      () => control.fullSignal.stop(),
      () => brokers.stop(),
      () => ports.stalls.stop(),
    ],
  };
}

type Parts = Pick<Serving, "brokers" | "submitter" | "admission" | "memory" | "clock"> & {
  readonly sessions: SessionEvents;
};

function createLogClock(
  { clock, uptimeMs, logger, metrics }: ServingPorts,
  { replica, isReadyLeader }: Upstream,
): LogClock {
  return new LogClock({
    clock,
    uptimeMs,
    applied: () => replica.machine,
    isReadyLeader,
    setBackMs: () => replica.machine.calendar.setBackMs(replica.machine.timeMs),
    onJump: (jumpMs) => {
      metrics.wallClockJumps.inc();
      logger.warn(
        { jumpMs },
        "this node's wall clock was set to another time; dates follow the clocks of a majority of the members",
      );
    },
  });
}

function createAdmission(
  ports: ServingPorts,
  upstream: Upstream,
  { ledger, evictor }: { readonly ledger: Ledger; readonly evictor: TopicEvictor },
  submit: FullSignalOptions["submit"],
): Pick<Serving, "fullSignal" | "admission" | "memory" | "diskQuotas"> {
  const { config, limits, logger, lifecycle, stalls, clock } = ports;
  const machine = (): Machine => upstream.replica.machine;
  const memory = new MemoryWatch({
    nodeId: nodeOfProcess(config.nodeId),
    limitBytes: memoryLimitOf(ports.memory),
    machine,
    peers: upstream.memories,
    evicting: ledger.evicting,
    evictor,
    logger,
  });
  const diskQuotas = new DiskQuotas({ machine, freeSpace: upstream.diskFreeSpace });
  const fullSignal = new FullSignal({ machine, diskQuotas, disk: upstream.disk, clock, logger, submit });
  // Startup does not end below the oldest serving version, and only the upgrade may be submitted there.
  const awaitsUpgrade = ({ kind }: Command): boolean =>
    machine().clusterVersion < OLDEST_SERVING_VERSION && kind !== "adopt-behaviour";
  const admission = new AdmissionControl({
    fullSignal,
    evictor,
    machine,
    ledger,
    memory,
    diskQuotas,
    disk: upstream.disk,
    unavailability: (command) => {
      const isReady = upstream.isAdmitted() && !(lifecycle.phase === "starting" && awaitsUpgrade(command));
      return lifecycle.refusal(command) ?? (isReady ? null : "not_ready");
    },
    unreadMs: () => stalls.unreadMs(),
    topicsMax: config.topicsMax,
    queueLimits: limits.submit,
  });
  return { admission, fullSignal, memory, diskQuotas };
}

function createBroker(
  { limits, lifecycle, stalls, clock: wallClock }: ServingPorts,
  { group, replica, store, series, liveness, status }: Upstream,
  { clock, ...parts }: Parts & Pick<LocalBrokerOptions, "schemas">,
): LocalBroker {
  let eventIds: EventIds | undefined;
  return new LocalBroker({
    ...parts,
    stalls,
    scheduler: clock.scheduler,
    replica,
    store,
    series,
    liveness,
    status,
    // Create the formatter of message ids on first use instead of now. It needs a random tag from the
    // replicated state, which goes into every id, and that state has not been loaded yet.
    eventIds: () => {
      if (eventIds?.streamTag !== replica.machine.streamTag) eventIds = new EventIds(group, replica.machine);
      return eventIds;
    },
    isPaused: () => lifecycle.isPaused,
    readiness: () => lifecycle.readiness(),
    nowMs: () => clock.nowMs(),
    wallMs: () => wallClock.nowMs(),
    historyBytesMax: limits.historyBytesMax,
  });
}

function queuePartsOf(
  { logger, lifecycle }: ServingPorts,
  { replica, store, isLeader }: Upstream,
  { brokers, clock, memory }: Parts,
  broker: LocalBroker,
): QueueParts {
  return {
    broker,
    machine: () => replica.machine,
    store,
    selection: (filters) => brokers.selection(filters),
    hasMessages: () => !lifecycle.isPaused && !replica.needsSnapshot,
    spareBytes: () => memory.spareBytes(),
    isLeader,
    clock,
    logger,
  };
}

function createConsumers(
  { config, sender, dialer }: ServingPorts,
  queueParts: QueueParts,
  { sessions, clock }: Parts,
  broker: LocalBroker,
): ConsumerService {
  return new ConsumerService(
    { ...queueParts, broker, config, self: () => sessions.owner },
    {
      send: (push, done) => sender.send({ ...push, sentAtMs: clock.calendarMs() }, done),
      rateOf: (destination) => sender.rateOf?.(destination) ?? 0,
      presetOf: (destination) => sender.presetOf?.(destination),
      close: () => sender.close(),
    },
    bridgesBy(dialer),
  );
}

function listenerOf(
  { config, lifecycle }: ServingPorts,
  { replica }: Upstream,
  { brokers, submitter, sessions, clock }: Parts,
  {
    broker,
    consumers,
    shares,
    presences,
    requests,
  }: Pick<Serving, "broker" | "consumers" | "shares" | "presences" | "requests">,
): StateListener {
  const onForgotten = (): void => {
    // An edge node (a node outside Raft) must be registered with the cluster before it can write.
    // `incarnation` is 0 until then. Skip the writes below in that case, because this callback runs again
    // after the registration.
    if (isEdge(config.nodeId) && replica.machine.origins.lastOf(config.nodeId).incarnation === 0) return;
    presences.holdAgain();
    consumers.pulls.askAgain();
  };
  const checkExpiries = watchExpiries(replica, () => brokers.dropCached());
  return {
    onForgotten,
    onEffect: (effect) => {
      brokers.happened(effect);
      if ("owner" in effect) sessions.happened(effect);
      else if (effect.kind === "replied") requests.replied(effect.topic, effect.reply, effect.user);
      else if (effect.kind === "group-in-need") shares.look(effect.group);
      else if (effect.kind !== "holds-released") consumers.happened(effect);
      else if (isSameOwner(effect.of, sessions.owner)) onForgotten();
    },
    onApplied: (applied) => {
      checkExpiries();
      submitter.applied(applied);
      // A backlog of entries is applied in one turn of the event loop, and can leave tens of megabytes of garbage.
      checkMemory();
    },
    watched: () => ({ owner: sessions.owner, topics: brokers.exactTopics() }),
    onRestored: (before) => {
      checkExpiries();
      const { incarnation, sequence } = replica.machine.origins.lastOf(config.nodeId);
      submitter.restored(incarnation, sequence);
      brokers.restored(topicsBefore(before, replica.machine));
      sessions.restored(before, replica.machine);
      broker.messages.restored();
      consumers.lookAtAll();
      shares.lookAtAll();
      onForgotten();
    },
    onLeader: (leaderId) => {
      lifecycle.setLeader(leaderId);
      clock.leaderChanged();
      if (leaderId !== "") submitter.leaderFound();
      consumers.lookAtAll();
      shares.lookAtAll();
    },
  };
}
