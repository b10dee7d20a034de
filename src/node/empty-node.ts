/**
 * Finds out whether a node with `--auto-replace` and an empty data directory is new, or has lost its disk.
 * Until that is known, the node runs no Raft and so cannot vote. It only exchanges peer handshakes:
 *
 * - A member that dials it says which node id and directory it expects. If that is a new id with this
 *   directory, the leader has made it a replacement (cluster/member-replacements.ts).
 * - It dials the other nodes of `--initial-cluster`, and bootstraps a cluster only if they all confirm that
 *   it is new. A majority is not enough, because that could consist of wiped members.
 */
import { ClusterError } from "../../cluster/base/errors.ts";
import { isReplacementId, isSameOrReplacementId } from "../../cluster/base/replacement-ids.ts";
import type { NodeId } from "../../cluster/base/types.ts";
import { type InboundDial, type ProbeResult, refusalText } from "../../cluster/transport/handshake.ts";
import { asError } from "../../common/errors.ts";
import type { Clock } from "../base/runtime/clock.ts";
import type { Founder } from "../config/config.ts";
import type { JoinTicket } from "../replica/cluster-control.ts";
import { type Lifecycle, sleep } from "./lifecycle.ts";
import { trackingRejection } from "./peer-rejection.ts";
import type { PeerGate, PeerNetwork, PeerPorts } from "./peers.ts";

export interface EmptyNodePorts extends Omit<PeerPorts, "directory"> {
  /** The random id of the empty data directory. */
  readonly tag: string;
  /** The file that records, across restarts, that a cluster knows this node with another directory. */
  readonly marker: { readonly path: string; readonly exists: boolean; create(): Promise<void> };
  /** The longest time between a running member's attempts to connect to a peer. */
  readonly redialMs: number;
  readonly clock: Clock;
  readonly lifecycle: Lifecycle;
}

/** The id under which a cluster has added this node, and the peers to contact. */
export interface AssignedIdentity {
  readonly nodeId: NodeId;
  readonly ticket: JoinTicket;
}

/**
 * Time is counted in polls instead of being read from a clock. A frozen process has received nothing,
 * and must not conclude that nobody has dialed it.
 */
const REDIAL_POLLS = 100;
const NOTICE_POLLS = 2 * REDIAL_POLLS;
/** How long a refusal must last before it is final. A member counts as alive for a moment after its crash. */
const REFUSAL_POLLS = 2 * REDIAL_POLLS;

export class EmptyNode {
  readonly #ports: EmptyNodePorts;
  readonly #founders: readonly Founder[];
  /** The latest handshake with each of the other founders. */
  readonly #results = new Map<NodeId, ProbeResult & { readonly poll: number }>();
  #poll = 0;
  #dialedAtPoll = 0;
  #refusedPolls = 0;
  #isWiped: boolean;
  #joinError: Error | null = null;
  #assigned: AssignedIdentity | null = null;

  constructor(ports: EmptyNodePorts) {
    this.#ports = ports;
    this.#founders = ports.config.initialCluster.filter(({ id }) => id !== ports.config.nodeId);
    this.#isWiped = ports.marker.exists;
  }

  /**
   * Resolves with the identity that an existing cluster has given this node, or with `null` if the node may
   * bootstrap a cluster. Rejects with `member_exists`, `member_removed`, or an error of `joinCluster`.
   */
  async identify(): Promise<AssignedIdentity | null> {
    const { lifecycle } = this.#ports;
    const network = this.#ports.network(trackingRejection(this.#gate(), lifecycle));
    if (network === null) return null;
    const { awaited, lacksPeers } = lifecycle;
    const joining = new AbortController();
    lifecycle.awaited = () => this.#awaited();
    // A node that is about to exit with a refusal must not be reported as started.
    lifecycle.lacksPeers = () => this.#refusedPolls === 0 || this.#isRecent(this.#dialedAtPoll);
    try {
      network.transport.setPeers(new Map(this.#founders.map(({ id, peer }) => [id, [peer]])));
      await network.transport.start();
      void this.#join(network, joining.signal);
      await lifecycle.unlessFailed(this.#untilIdentified());
      return this.#assigned;
    } finally {
      joining.abort();
      lifecycle.awaited = awaited;
      lifecycle.lacksPeers = lacksPeers;
      await network.transport.stop();
    }
  }

  #gate(): PeerGate {
    const { tag, logger } = this.#ports;
    return {
      identity: () => ({ clusterId: "", tag, empty: this.#isWiped ? "wiped" : "new" }),
      admit: () => "member_unknown",
      onMet: () => undefined,
      onRefused: (peer, code, text) => logger.warn({ peer, code }, text),
      onProbed: (result) => this.#results.set(result.to, { ...result, poll: this.#poll }),
      onDialed: (dial) => this.#dialed(dial),
    };
  }

  #dialed({ peer, to, toTag }: InboundDial): void {
    const { config, tag } = this.#ports;
    if (!isSameOrReplacementId(to, config.nodeId)) return;
    this.#dialedAtPoll = this.#poll;
    // The founders of a new cluster do not know each other's tags yet.
    if (toTag === "") return;
    if (toTag !== tag) this.#isWiped = true;
    else if (isReplacementId(to, config.nodeId)) {
      const members = [{ id: peer.id, peer: peer.address, role: "voter" }];
      this.#assigned = { nodeId: to, ticket: { clusterId: peer.clusterId, members } };
    }
  }

  /** Tries `--join`, which succeeds only if the cluster has never known this id with another directory. */
  async #join(network: PeerNetwork, signal: AbortSignal): Promise<void> {
    const { config, tag } = this.#ports;
    if (config.joinUrl === null || this.#isWiped) return;
    const member = { id: config.nodeId, peer: network.advertised(), tag, wantsVote: !config.isLearner };
    try {
      const ticket = await network.join(config.joinUrl, member, signal);
      if (!this.#isWiped) this.#assigned ??= { nodeId: config.nodeId, ticket };
    } catch (error) {
      this.#joinError = asError(error);
    }
  }

  async #untilIdentified(): Promise<void> {
    const { clock, lifecycle, logger, marker, redialMs } = this.#ports;
    let hasMarker = marker.exists;
    while (this.#assigned === null && !this.#mayBootstrap() && lifecycle.phase === "starting") {
      await sleep(clock, redialMs / REDIAL_POLLS);
      this.#poll += 1;
      if (this.#isWiped && !hasMarker) {
        await marker.create();
        hasMarker = true;
      }
      this.#assertNotRefused();
      if (this.#poll % NOTICE_POLLS !== 0) continue;
      const text = `still starting: ${lifecycle.waiting()}`;
      if (this.#seemsWiped()) logger.error({ code: "member_wiped" }, text);
      else logger.warn({}, text);
    }
  }

  #mayBootstrap(): boolean {
    // Members that joined later are not among the founders, so give them time to dial this node.
    if (this.#isWiped || this.#ports.config.joinUrl !== null || this.#poll < REDIAL_POLLS) return false;
    return this.#founders.every(({ id }) => this.#confirmsNew(id));
  }

  #confirmsNew(founder: NodeId): boolean {
    const result = this.#resultOf(founder);
    if (result === undefined) return false;
    return result.refusal === null || (result.peer.empty === "new" && result.peer.id === founder);
  }

  #resultOf(founder: NodeId): ProbeResult | undefined {
    const result = this.#results.get(founder);
    return result !== undefined && this.#isRecent(result.poll) ? result : undefined;
  }

  #isRecent(poll: number): boolean {
    return this.#poll - poll < REDIAL_POLLS;
  }

  #isRefusedWith(code: ProbeResult["refusal"]): boolean {
    return this.#founders.some(({ id }) => this.#resultOf(id)?.refusal === code);
  }

  /** Throws if the cluster keeps refusing this node and does not dial it, so that waiting cannot help. */
  #assertNotRefused(): void {
    const code = (["member_exists", "member_removed"] as const).find((it) => this.#isRefusedWith(it));
    const joinError = this.#isWiped ? null : this.#joinError;
    this.#refusedPolls = code === undefined && joinError === null ? 0 : this.#refusedPolls + 1;
    if (this.#refusedPolls < REFUSAL_POLLS || this.#isRecent(this.#dialedAtPoll)) return;
    if (code === undefined) throw joinError;
    throw new ClusterError(code, `cannot replace node ${this.#ports.config.nodeId}: ${refusalText(code)}`);
  }

  #seemsWiped(): boolean {
    return this.#isWiped || this.#isRefusedWith("member_wiped");
  }

  /** Completes the sentence "waiting for ...". */
  #awaited(): string {
    const { config, marker } = this.#ports;
    if (this.#seemsWiped()) {
      const empty = this.#founders.filter(({ id }) => this.#resultOf(id)?.peer.empty !== undefined);
      const others = empty.map(({ id }) => ` Node ${id} has no data either.`).join("");
      return (
        `the leader to replace node ${config.nodeId}, which has lost its data.${others} ` +
        "If you still have this node's original directory, start it on that one, and never on an older copy. " +
        "Otherwise a majority of the voters must be running with their data, and the leader must reach this node at its old peer address. " +
        "If the majority is lost for good, see jangada recover in docs/storage/backup.md" +
        (this.#isWiped ? `. To start a new cluster instead, stop all nodes and delete ${marker.path}` : "")
      );
    }
    if (config.joinUrl !== null)
      return `the member at ${new URL(config.joinUrl).origin} to let this node join, or a leader to replace it`;
    const missing = this.#founders.filter(({ id }) => !this.#confirmsNew(id));
    if (missing.length === 0) return "members of an earlier cluster, whose leader would replace this node";
    const names = missing.map(({ id, peer }) => `node ${id} at ${peer} (${this.#statusOf(id)})`);
    return `${names.join(", ")}: a node with an empty data directory needs all nodes of --initial-cluster to confirm that it is new, or a leader to replace it`;
  }

  #statusOf(founder: NodeId): string {
    const result = this.#resultOf(founder);
    return result?.peer.empty === "wiped" ? "has lost its data" : (result?.refusal ?? "no response");
  }
}
