/**
 * Everything in an edge node except its MQTT and HTTP servers. An edge node takes no part in Raft, and serves
 * clients from a copy of the state that a Raft member streams to it. A node's worker processes and the test
 * simulator also run this code.
 */
import { JangadaError, PAUSED } from "../base/errors.js";
import type { Cancel } from "../base/runtime/clock.js";
import type { Random } from "../base/runtime/random.js";
import type { DiskStatus } from "../replica/admission/check.js";
import type { NodeStatus } from "../replica/broker.js";
import { GROUP } from "../replica/data-directory.js";
import { Mirror } from "../replica/feed/mirror.js";
import { MirrorStore } from "../replica/feed/mirror-store.js";
import type { MemberStatus } from "../replica/feed/protocol.js";
import { noMember, Uplink, type UplinkOptions } from "../replica/feed/uplink.js";
import type { MachineOptions } from "../state-machine/machine.js";
import type { ReplicationHalf } from "./core.js";
import { sleep } from "./lifecycle.js";
import type { MemberLimits, ServingPorts } from "./ports.js";
import { createServing, type Serving, type Upstream } from "./serving.js";

/**
 * The injected dependencies of an edge node, which serves clients from a copy of a Raft member's state. Each
 * edge process needs a `config.nodeId` that has never been used before, in the form that `isEdge` recognizes.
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
 * The timeout of a linearizable read on an edge node, which has to ask a Raft member whether its copy of the
 * state is current. The unit is the heartbeat interval between the two. The timeout outlasts an election and
 * a switch to another member, but ends the wait if the quorum is lost.
 */
const BARRIER_BEATS = 10;
/**
 * How long an edge node, which forwards writes to a Raft member, keeps accepting them while it knows no
 * leader. The unit is the heartbeat interval between edge and member. This leaves time to give up on one
 * member, fail to reach a second, and connect to a third.
 */
const LEADERLESS_BEATS = 12;
/**
 * How often an edge node discards the state machine's list of unsaved changes, which it never writes to disk.
 * It does so once per this many status messages from the Raft member that it copies. Doing it more often
 * would cost more, because a frequently changed record would be listed and discarded each time.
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
   * The number that identifies this edge node's current registration with the cluster. It is 0 while the edge
   * is not registered, and so cannot submit commands.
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
      return this.#leaderId === "" ? "the cluster to have a leader" : "its member to send the state";
    };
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
   * Resolves when this edge has applied everything that was committed before the call. See
   * `ClusterControl.readBarrier`.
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
    // An edge is never the leader, so there is no leadership to transfer.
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
      propose: (payload) => this.uplink.propose(payload),
      isLeader: () => false,
      isReadyLeader: () => false,
      barrier: () => this.#barrier(),
      isAlone: () => this.ports.isWorker && this.#status?.cluster.members.length === 1,
      isAdmitted: () => this.#incarnation !== 0,
      disk: () => this.#diskStatus(),
      diskFreeSpace: () => this.#status?.diskRoom,
      memories: () => new Map(this.#status?.memories),
      // `otherNode` gives the address to which MQTT clients can be redirected. A Raft member's worker process
      // uses the same address as that member. A standalone edge node gives none, because its clients must
      // connect through their load balancer, and not directly to a Raft member.
      liveness: { otherNode: () => (this.ports.isWorker ? (this.#status?.otherNode ?? null) : null) },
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
   * Keeps this edge node registered in the replicated state, without which it cannot submit commands. The
   * leader removes the registration of an edge that is unreachable for too long, and ends its MQTT
   * connections. This method detects that, and asks for a new registration, whose number it keeps in
   * `#incarnation`.
   */
  #followState(): void {
    const { submitter, listener, clock } = this.serving;
    // Bring this node's copy of the cluster's clock up to the timestamp of the log entry that was just
    // applied. Reading the clock does that, so the result is not needed.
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
    if (this.#incarnation !== 0 || this.#isAsking || this.mirror.machine.streamTag === "") return;
    this.#isAsking = true;
    const asked = (): void => {
      this.#isAsking = false;
    };
    this.uplink.ask("admit").then(asked, asked);
  }
}
