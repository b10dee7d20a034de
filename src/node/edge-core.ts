/**
 * Everything in an edge node except its MQTT and HTTP servers. An edge node takes no part in Raft, and serves
 * clients from a copy of the state that a Raft member streams to it. A node's worker processes and the test
 * simulator also run this code.
 */

import { JangadaError, PAUSED } from "../base/errors.ts";
import { httpLimits } from "../base/limits/http.ts";
import type { Cancel } from "../base/runtime/clock.ts";
import type { Random } from "../base/runtime/random.ts";
import type { DiskStatus } from "../replica/admission/check.ts";
import type { NodeStatus } from "../replica/broker.ts";
import { GROUP } from "../replica/directory/data-directory.ts";
import { Mirror } from "../replica/feed/mirror.ts";
import { MirrorStore } from "../replica/feed/mirror-store.ts";
import type { MemberStatus } from "../replica/feed/protocol.ts";
import { noMember, Uplink, type UplinkOptions } from "../replica/feed/uplink.ts";
import { oldVersionAdvice } from "../replica/maintenance/serving-upgrader.ts";
import { OLDEST_SERVING_VERSION } from "../state-machine/cluster-version.ts";
import type { MachineOptions } from "../state-machine/machine.ts";
import { RemoteSeries } from "../store/summaries/remote.ts";
import type { ReplicationHalf } from "./core.ts";
import { sleep } from "./lifecycle.ts";
import type { MemberLimits, ServingPorts } from "./ports.ts";
import { createServing, type Serving, type Upstream } from "./serving.ts";

/**
 * The injected dependencies of an edge node, which serves clients from a copy of a Raft member's state.
 * `config.nodeId` must be a name such as `edge-HOST-a1b2c3` (see `isEdge`), and must be new at every start.
 */
export interface EdgePorts
  extends Omit<ServingPorts, "incarnation">,
    Pick<UplinkOptions, "members" | "dial" | "isWorker" | "clusterVersion" | "facts"> {
  readonly limits: ServingPorts["limits"] &
    Pick<MemberLimits, "stopTimeoutMs" | "stopDeadlineMs"> & {
      readonly ceilings?: MachineOptions;
    };
  readonly random: Pick<Random, "unit">;
}

const START_POLL_MS = 5;
/**
 * How long this node waits before it proposes commands again after Raft has rejected them. The usual cause is
 * an election in progress, so an immediate retry would fail too.
 */
const PROPOSE_AGAIN_MS = 50;
/**
 * The timeout of a linearizable read on an edge node, in heartbeat intervals. An edge node takes no part in
 * Raft, so it must ask a Raft member what has been committed. This is long enough for an election and for
 * reconnecting to another member. It keeps the read from waiting forever if the quorum is lost.
 */
const BARRIER_BEATS = 10;
/**
 * For how many heartbeat intervals an edge node keeps accepting writes while it knows no Raft leader. An edge
 * node forwards writes to one Raft member, and must find another if that one fails. This is long enough to
 * notice the failure, try a second member in vain, and connect to a third.
 */
const LEADERLESS_BEATS = 12;
/**
 * An edge node clears its list of changed state records after this many status messages from the cluster. The
 * state machine keeps that list in order to save the records to disk. An edge node saves nothing, so the list
 * would otherwise grow forever. Clearing it rarely is cheaper, because a record is listed only once, however
 * often it changes in between.
 */
const STATUSES_PER_DROP = 6;

/**
 * The internals of an edge node, which serves clients without taking part in Raft. It keeps a copy of the
 * replicated state, which a cluster member streams to it. Start and stop it with `startCore` and `stopCore`.
 */
export class EdgeCore implements ReplicationHalf {
  readonly half: ReplicationHalf = this;
  readonly ports: EdgePorts;
  readonly mirror: Mirror;
  readonly store: MirrorStore;
  readonly uplink: Uplink;
  readonly serving: Serving;
  /**
   * The latest report on the cluster's leader, members and disk space that this edge node has received from a
   * Raft member. It is kept while the edge is disconnected.
   */
  #status: MemberStatus | null = null;
  #leaderId = "";
  /**
   * The number that the cluster assigned to this edge node when it last registered, or 0 while it is not
   * registered. An edge node is not a Raft member, so the cluster accepts its writes only after it has
   * registered.
   */
  #incarnation = 0;
  #isAsking = false;
  #statuses = 0;
  #cancelAgain: Cancel | null = null;

  /** Creates the components of an edge node. No connection is opened and no timer is set until `start`. */
  constructor(ports: EdgePorts) {
    const { limits, memory, lifecycle, config } = ports;
    this.ports = ports;
    this.store = new MirrorStore({
      machine: () => this.mirror.machine,
      ask: (method, params) => this.uplink.ask(method, params),
      recentBytesMax: limits.feed.recentBytesMax,
    });
    this.mirror = new Mirror({
      store: this.store,
      ceilings: limits.ceilings,
      memory,
      watched: () => this.serving.listener.watched(),
      onEffect: (effect) => this.serving.listener.onEffect(effect),
      onApplied: (applied) => {
        this.serving.listener.onApplied(applied);
        this.#followState();
      },
      onRestored: (before) => {
        this.serving.listener.onRestored(before);
        this.#followState();
      },
    });
    this.uplink = new Uplink({
      ...ports,
      name: config.nodeId,
      mirror: this.mirror,
      store: this.store,
      limits: limits.feed,
      onStatus: (status) => this.#handleStatus(status),
      onProposeAgain: () => this.#proposeAgain(),
      onFailed: lifecycle.fail,
    });
    const incarnation = (): number => this.#incarnation;
    const servingPorts = {
      ...ports,
      get incarnation(): number {
        return incarnation();
      },
    };
    this.serving = createServing(servingPorts, this.#upstream());
  }

  /**
   * Starts this edge node by connecting to a Raft member. Resolves once it has received the replicated state
   * and the cluster has registered it. There is no timeout.
   */
  async start(): Promise<void> {
    const { lifecycle, clock, random } = this.ports;
    const { uplink } = this;
    lifecycle.awaited = () => {
      if (uplink.trouble !== null) return `a member (${uplink.trouble})`;
      const { streamTag, clusterVersion } = this.mirror.machine;
      if (streamTag !== "" && clusterVersion < OLDEST_SERVING_VERSION)
        return `the cluster's upgrade. ${oldVersionAdvice(clusterVersion)}`;
      return this.#leaderId === "" ? "the cluster to have a leader" : "its member to send the state";
    };
    lifecycle.lacksPeers = () => uplink.trouble !== null || this.#leaderId === "";
    lifecycle.leaderless = () => (uplink.trouble === null ? null : noMember(uplink.trouble));
    uplink.start(random.unit());
    const admitted = async (): Promise<void> => {
      while (this.#incarnation === 0 && lifecycle.phase === "starting") await sleep(clock, START_POLL_MS);
    };
    await lifecycle.unlessFailed(admitted());
    if (lifecycle.phase === "starting") lifecycle.phase = "serving";
    this.ports.stalls.start();
  }

  /**
   * Resolves when this node's copy of the replicated state includes everything that the cluster had committed
   * before the call. See `ClusterControl.readBarrier`.
   */
  async readBarrier(): Promise<void> {
    const { lifecycle } = this.ports;
    if (lifecycle.isPaused) throw new JangadaError("not_ready", PAUSED);
    const refusal = lifecycle.refusal();
    if (refusal !== null) throw new JangadaError(refusal, lifecycle.leaderless() ?? undefined);
    await this.#barrier().catch((error: JangadaError) => {
      throw error.code === "not_ready" ? new JangadaError("no_leader", error.message) : error;
    });
  }

  async handOver(): Promise<void> {
    // An edge node takes no part in Raft, so it has no leadership to transfer.
  }

  stoppingSteps(hasFailed: boolean): readonly (() => unknown)[] {
    return [() => this.#cancelAgain?.(), () => this.uplink.stop(!hasFailed)];
  }

  closingSteps(): readonly (() => unknown)[] {
    return [];
  }

  #upstream(): Upstream {
    return {
      group: GROUP,
      replica: this.mirror,
      store: this.store,
      series: new RemoteSeries({
        ask: (method, params) => this.uplink.askOnce(method, params),
        connection: () => this.uplink.connections,
        published: (topicId) => this.mirror.machine.topics.byId(topicId)?.nextOffset ?? 0,
        store: this.store,
        pageMessages: httpLimits.historyLimitMax,
      }),
      propose: (payload) => this.uplink.propose(payload),
      isLeader: () => false,
      isReadyLeader: () => false,
      barrier: () => this.#barrier(),
      isAlone: () => this.ports.isWorker && this.#status?.cluster.members.length === 1,
      isAdmitted: () => this.#incarnation !== 0,
      disk: () => this.#diskStatus(),
      diskFreeSpace: () => this.#status?.diskRoom,
      memories: () => new Map(this.#status?.memories),
      // `otherNode` returns the address of another node to which MQTT clients can be redirected. A worker
      // process uses the address chosen by its parent, a Raft member. A standalone edge node returns `null`,
      // because a redirect to a Raft member would make its clients bypass their load balancer.
      liveness: {
        otherNode: () => (this.ports.isWorker ? (this.#status?.otherNode ?? null) : null),
        unreachableMembers: () => this.#status?.unreachableMembers ?? [],
      },
      status: () => this.#nodeStatus(),
    };
  }

  #barrier(): Promise<unknown> {
    return this.uplink.ask("barrier", {}, BARRIER_BEATS * this.ports.limits.feed.beatMs);
  }

  #diskStatus(): DiskStatus {
    const { refuses = "nothing", spareBytes = Number.POSITIVE_INFINITY } = this.#status ?? {};
    return { refuses, spareBytes, isPaused: this.ports.lifecycle.isPaused };
  }

  #nodeStatus(): NodeStatus {
    const { term = 0, commitIndex = 0, members = [] } = this.#status?.cluster ?? {};
    const { appliedIndex } = this.mirror.machine;
    const { nodeId } = this.ports.config;
    return {
      nodeId,
      leaderId: this.#leaderId,
      term,
      commitIndex: Math.max(commitIndex, appliedIndex),
      appliedIndex,
      members,
    };
  }

  #handleStatus(status: MemberStatus | null): void {
    const { lifecycle, isWorker } = this.ports;
    const leaderId = status === null || (status.isPaused && !isWorker) ? "" : status.cluster.leaderId;
    if (status !== null) this.#status = status;
    if (status?.clock) this.serving.clock.follow(status.clock);
    if (status !== null && !isWorker)
      lifecycle.leaderlessMsMax = Math.max(lifecycle.leaderlessMsMax, LEADERLESS_BEATS * status.beatMs);
    if (isWorker && status !== null && status.isPaused !== lifecycle.isPaused)
      lifecycle.pausedIs(status.isPaused);
    if (leaderId !== this.#leaderId) {
      this.#leaderId = leaderId;
      this.serving.listener.onLeader(leaderId);
    }
    this.#statuses += 1;
    if (this.#statuses % STATUSES_PER_DROP === 0) this.mirror.dropChanges();
    this.#askForAdmission();
  }

  #proposeAgain(): void {
    this.#cancelAgain ??= this.ports.clock.after(PROPOSE_AGAIN_MS, () => {
      this.#cancelAgain = null;
      this.serving.submitter.proposeAgain();
    });
  }

  /**
   * Checks whether the replicated state still lists this edge node, and asks to be registered if it does not.
   * An edge node is not a Raft member, and the cluster accepts its writes only while it is registered. The
   * leader removes an edge node that has been unreachable for too long, which also ends its MQTT connections.
   */
  #followState(): void {
    const { submitter, listener, clock } = this.serving;
    // Bring this node's clock up to date. Reading it has the side effect of advancing it to at least the
    // timestamp of the last applied log entry.
    clock.nowMs();
    const { incarnation } = this.mirror.machine.origins.lastOf(this.ports.config.nodeId);
    if (incarnation !== this.#incarnation) {
      if (this.#incarnation !== 0)
        this.ports.logger.warn(
          {},
          "the cluster missed this edge for too long, and has ended its MQTT connections",
        );
      this.#incarnation = incarnation;
      submitter.restart();
      listener.onForgotten();
    }
    this.#askForAdmission();
  }

  #askForAdmission(): void {
    if (this.#incarnation !== 0 || this.#isAsking) return;
    // An edge that is not registered does not finish its startup, and so serves no client at an old version.
    const { streamTag, clusterVersion } = this.mirror.machine;
    if (streamTag === "" || clusterVersion < OLDEST_SERVING_VERSION) return;
    this.#isAsking = true;
    const asked = (): void => {
      this.#isAsking = false;
    };
    this.uplink.ask("admit").then(asked, asked);
  }
}
