/**
 * Collects what each member knows about itself and its links. The cluster's diagnosis is computed from these
 * views, so that it is the same at every node. A member responds even while it is still starting.
 */
import * as z from "zod";
import { ClusterError } from "../../../../cluster/base/errors.ts";
import type { RaftNode } from "../../../../cluster/node.ts";
import { isConnected, type PeerView } from "../../../../cluster/transport/transport.ts";

const METHOD = "member-view";
/** A member that lacks this much of the log could not acknowledge a write in time if the quorum needed it. */
const FAR_BEHIND_BYTES = 64 * 1024 * 1024;
/**
 * For how long a member still counts as reached after its link went down. A stall or an election breaks a link for
 * a moment. An overloaded member needs much longer to connect again.
 */
const REACHED_MS = { usual: 5_000, overloaded: 30_000 };

const memberView = z.object({
  /** The leader that the member knows, or "". */
  leaderId: z.string(),
  /** The members with which it can exchange messages. */
  connected: z.array(z.string()),
  /** How often it has lost its connection to each member within the last minute. */
  losses: z.record(z.string(), z.number()),
  disk: z.object({
    hungMs: z.number().nullable(),
    slowMs: z.number().nullable(),
    typicalMs: z.number().nullable(),
  }),
  /** The time since its startup began. */
  runningMs: z.number(),
  /** What its startup is waiting for, or `null` once it has started. */
  starting: z.string().nullable(),
  isStopping: z.boolean(),
  /** Whether it refuses writes because it has no contact with a leader, or is far behind it. */
  isCutOff: z.boolean(),
  /** False while it withholds its vote, or has no disk space for log entries. */
  mayReplicate: z.boolean(),
  /** The members that need a snapshot or much of the log. Only the leader knows them. */
  farBehind: z.array(z.string()),
  /** How long ago it tried to hand over leadership because of a fault, or `null` if it has not since it started. */
  handedOverMs: z.number().nullable(),
  /** The members to which it is connected, or was within `REACHED_MS`. */
  reached: z.array(z.string()),
  /** Whether its writes are stuck (see src/replica/submitting/commit-progress.ts). */
  cannotCommit: z.boolean(),
  /** How long ago it gave up leadership because it committed nothing, or `null` if it has not since it started. */
  steppedDownAgoMs: z.number().nullable(),
  /** Set while it is overloaded: how long it stalled in the last minute, and whether it sends its clients away. */
  overload: z.object({ stalledMs: z.number(), shedsClients: z.boolean() }).nullable(),
});

export type MemberView = z.infer<typeof memberView>;

/** The view of each member that responded. It is `null` for a member that runs but gave none. */
export type ViewsByMember = ReadonlyMap<string, MemberView | null>;

export interface MemberViewsOptions {
  readonly nodeId: string;
  readonly raft: RaftNode;
  readonly timeoutMs: number;
  /** Returns the parts of this member's view that Raft does not know. */
  readonly facts: () => Pick<
    MemberView,
    "runningMs" | "starting" | "isStopping" | "isCutOff" | "handedOverMs" | "cannotCommit" | "overload"
  >;
}

export class MemberViews {
  readonly #options: MemberViewsOptions;

  constructor(options: MemberViewsOptions) {
    this.#options = options;
    options.raft.calls.handle(METHOD, async () => ({ params: this.#own() }));
  }

  /** Asks all members for their views. A member that is down causes no delay once its connections are lost. */
  async gather(): Promise<ViewsByMember> {
    const { nodeId, raft, timeoutMs } = this.#options;
    const views = new Map<string, MemberView | null>([[nodeId, this.#own()]]);
    const ask = async (member: string): Promise<void> => {
      try {
        const { params } = await raft.relayedCalls.call(member, METHOD, {}, { timeoutMs, isBulk: false });
        views.set(member, memberView.safeParse(params).data ?? null);
      } catch (error) {
        if (error instanceof ClusterError && error.code === "call_failed") views.set(member, null);
      }
    };
    const { voters, learners } = raft.status();
    await Promise.all([...voters, ...learners].filter((member) => member !== nodeId).map(ask));
    return views;
  }

  #own(): MemberView {
    const { raft, facts } = this.#options;
    const peers = raft.peers();
    const isFarBehind = (member: string): boolean => {
      const catchUp = raft.catchUps.of(member);
      return catchUp !== undefined && (catchUp.by === "snapshot" || catchUp.bytesLeft >= FAR_BEHIND_BYTES);
    };
    const given = facts();
    const reachedMs = given.overload ? REACHED_MS.overloaded : REACHED_MS.usual;
    const isReached = (peer: PeerView): boolean =>
      isConnected(peer) || (peer.link !== undefined && peer.link.downMs < reachedMs);
    return {
      ...given,
      reached: peers.filter(isReached).map(({ id }) => id),
      leaderId: raft.status().leaderId,
      connected: peers.filter(isConnected).map(({ id }) => id),
      losses: Object.fromEntries(peers.map(({ id, link }) => [id, link?.recentLosses ?? 0])),
      disk: raft.diskHealth.condition(),
      mayReplicate: !raft.isAbstaining && !raft.diskPressure.isPaused,
      farBehind: peers.map(({ id }) => id).filter(isFarBehind),
      steppedDownAgoMs: raft.stalledLeader.steppedDownAgoMs,
    };
  }
}

/**
 * Returns the views without brief interruptions. A link counts as connected if it was so a moment ago. A member that
 * did not respond, but that another one reaches, counts as running and connected, with an unknown view.
 */
export function settled(views: ViewsByMember): ViewsByMember {
  const reachedBy = (view: MemberView | null): readonly string[] => view?.reached ?? [];
  const late = [...views.values()].flatMap(reachedBy).filter((id) => !views.has(id));
  const result = new Map<string, MemberView | null>(late.map((id) => [id, null]));
  for (const [id, view] of views)
    result.set(id, view && { ...view, connected: [...reachedBy(view), ...late] });
  return result;
}

/** Returns whether two members both responded, and neither reports that it lacks a connection to the other. */
export function areLinked(views: ViewsByMember, one: string, other: string): boolean {
  const reaches = (from: string, to: string): boolean =>
    views.has(from) && (views.get(from)?.connected.includes(to) ?? true);
  return reaches(one, other) && reaches(other, one);
}

/** Returns whether a member could store and acknowledge a write now, provided that the leader reaches it. */
export function canAcknowledge(views: ViewsByMember, member: string): boolean {
  const view = views.get(member);
  if (view === undefined || [...views.values()].some((it) => it?.farBehind.includes(member))) return false;
  if (view === null) return true;
  if (view.cannotCommit) return false;
  return view.mayReplicate && !view.isStopping && view.disk.hungMs === null && !isStuckStarting(view);
}

/** A startup that takes longer than this is reported, and the member no longer counts towards the quorum. */
const STARTUP_MS_MAX = 30_000;

export function isStuckStarting({ starting, runningMs }: MemberView): boolean {
  return starting !== null && runningMs >= STARTUP_MS_MAX;
}
