/**
 * Turns the members' views into the overview's problems about members, disks, links and the quorum. These rules keep
 * a fault from being blamed on a healthy member:
 *
 * 1. A member is down, or a link broken, only after some seconds (`settled`). The tolerance allows no such delay,
 *    because operators restart members by it.
 * 2. A node calls another one down only if half of the voters respond, and late only if a second member agrees. It
 *    advises a removal only if a majority of the voters are in good order themselves.
 * 3. If all bad links have one member in common, the fault is that member's.
 * 4. A cause hides its symptoms. The diagnosis first lists all facts, and then drops those that `HIDES` names.
 */
import { formatBytes, formatSpan } from "../../../../common/format.ts";
import type { MembershipView, NodeStatus } from "../../../replica/broker.ts";
import type { OverviewProblem } from "../base/report.ts";
import { isStuckStarting, type MemberView, settled, type ViewsByMember } from "../members/member-views.ts";
import { type Tolerance, toleranceOf } from "../members/tolerance.ts";
import { badLinksOf, commonEndOf, linkProblem, REDIAL_MS, UNSTABLE_LOSSES } from "./links.ts";
import { MINUTE_MS, problem } from "./problems.ts";

const CHECK_NETWORK =
  "Check its network for a wrong MTU (`ping -M do -s 1472 PEER`), packet loss and low bandwidth, and check its disk. Remove no member, and restart no other.";

export interface Diagnosis {
  readonly tolerance: Tolerance;
  /** The problems, with causes before their consequences. */
  readonly problems: readonly OverviewProblem[];
}

/** What the views say about the cluster as a whole. */
interface Evidence {
  readonly status: NodeStatus;
  readonly voters: readonly string[];
  /** The views as they were received. */
  readonly given: ViewsByMember;
  /** The views without brief interruptions. */
  readonly views: ViewsByMember;
  /** The member that is on every bad link, if there is one. */
  readonly suspect: string | null;
  readonly hasLeader: boolean;
  /** Whether the failure of one more voter would stop writes. */
  readonly isAtRisk: boolean;
}

/** Something that the views show, whether or not it is reported. */
interface Fact {
  readonly kind:
    | "no_leader"
    | "in_minority"
    | "all_overloaded"
    | "overloaded_quorum"
    | "on_every_bad_link"
    | "bad_link"
    | "down"
    | "late"
    | "member_starting"
    | "disk_hung"
    | "disk_slow"
    | "overloaded"
    | "leader_stalled"
    | "stuck"
    | "stuck_behind_leader"
    | "cut_off"
    | "lost_voters"
    | "quorum_at_risk";
  /** The member that it is about, unless it is about the cluster. */
  readonly node?: string;
  /** How it is reported. A fact without a problem can only hide others. */
  readonly problem?: OverviewProblem;
}

/** Where a cause hides its symptoms, relative to the member that has the cause. */
type Scope = "itself" | "followers" | "others" | "everywhere";

/** Which cause hides which symptoms. A cause does so even if it is hidden itself. */
const HIDES: readonly (readonly [cause: Fact["kind"], Scope, symptoms: readonly Fact["kind"][]])[] = [
  // A hung disk or overload stops writes, so advice about the network would mislead.
  [
    "disk_hung",
    "itself",
    ["disk_slow", "leader_stalled", "stuck", "stuck_behind_leader", "cut_off", "lost_voters"],
  ],
  ["overloaded", "itself", ["leader_stalled", "stuck", "stuck_behind_leader", "cut_off", "lost_voters"]],
  ["disk_hung", "followers", ["stuck", "stuck_behind_leader", "cut_off"]],
  ["overloaded", "followers", ["stuck", "stuck_behind_leader", "cut_off"]],
  // Nobody can commit through a faulty leader, or without any.
  ["stuck_behind_leader", "itself", ["cut_off"]],
  ["no_leader", "everywhere", ["stuck", "stuck_behind_leader", "cut_off", "lost_voters", "quorum_at_risk"]],
  // Overloaded members lose their leader, and make each other late.
  ["overloaded_quorum", "everywhere", ["no_leader"]],
  ["all_overloaded", "everywhere", ["late"]],
  // A bad network at one member makes healthy members look absent.
  ["in_minority", "everywhere", ["down", "late", "quorum_at_risk"]],
  ["on_every_bad_link", "others", ["late"]],
];

/** Without `given`, the diagnosis rests only on which members this node hears. */
export function diagnose(status: NodeStatus, given: ViewsByMember = heardIn(status)): Diagnosis {
  const { members } = status;
  const voters = members.filter(isVoter).map(({ id }) => id);
  const views = settled(given);
  const links = badLinksOf(members, views);
  const suspect = commonEndOf(links);
  // A missing response is no brief interruption if all bad links are that member's.
  const counted = [...views].filter(([id]) => id !== suspect || given.has(id));
  const lasting = toleranceOf(voters, new Map(counted));
  const hasLeader = [status, ...views.values()].some((view) => view !== null && view.leaderId !== "");
  const isAtRisk = lasting.failures <= 0;
  const evidence: Evidence = { status, voters, given, views, suspect, hasLeader, isAtRisk };
  const facts: Fact[] = [
    ...clusterFacts(evidence, lasting),
    ...members.flatMap((member) => [...memberFacts(evidence, member)]),
    ...links.map(
      (link): Fact => ({
        kind: "bad_link",
        problem: linkProblem(link, suspect, isAtRisk && link.ends.every(isVoter)),
      }),
    ),
    ...writeFacts(evidence),
    ...quorumFacts(evidence, lasting),
  ];
  const shown = facts.filter((fact) => !facts.some((cause) => hides(cause, fact, views)));
  // Several facts can lead to one problem, as when all followers are stuck behind their leader.
  const problems = new Map(
    shown.flatMap(({ problem }) => (problem ? [[JSON.stringify(problem), problem]] : [])),
  );
  return { tolerance: toleranceOf(voters, given), problems: [...problems.values()] };
}

function hides(cause: Fact, { kind, node = "" }: Fact, views: ViewsByMember): boolean {
  const isIn: Record<Scope, boolean> = {
    itself: cause.node === node,
    followers: cause.node === views.get(node)?.leaderId,
    others: cause.node !== node,
    everywhere: true,
  };
  return HIDES.some(([it, scope, symptoms]) => it === cause.kind && isIn[scope] && symptoms.includes(kind));
}

function heardIn({ members }: NodeStatus): ViewsByMember {
  return new Map(members.filter(({ alive }) => alive).map(({ id }) => [id, null]));
}

function isVoter({ role }: MembershipView): boolean {
  return role !== "learner";
}

function* clusterFacts(evidence: Evidence, lasting: Tolerance): Iterable<Fact> {
  const { voters, given, suspect, hasLeader } = evidence;
  const isOverloaded = [...given.values()].map((view) => Boolean(view?.overload));
  if (!hasLeader) yield { kind: "no_leader", problem: noLeaderProblem(evidence) };
  if (hasFewerThanHalf(given, voters)) yield { kind: "in_minority" };
  if (isOverloaded.every(Boolean)) yield { kind: "all_overloaded" };
  if (isOverloaded.some(Boolean) && lasting.failures >= 0) yield { kind: "overloaded_quorum" };
  if (suspect !== null) yield { kind: "on_every_bad_link", node: suspect };
}

function hasFewerThanHalf(views: ViewsByMember, voters: readonly string[]): boolean {
  return 2 * voters.filter((voter) => views.has(voter)).length < voters.length;
}

/** Returns whether a member responded, and shows no fault that could make healthy members look absent to it. */
function isInGoodOrder({ views, suspect }: Evidence, id: string): boolean {
  const view = views.get(id);
  return Boolean(view) && id !== suspect && !view?.isCutOff && !view?.cannotCommit && !view?.overload;
}

function noLeaderProblem({ status, voters, given }: Evidence): OverviewProblem {
  const missing = voters.filter((voter) => !given.has(voter));
  const reached = voters.length - missing.length;
  const either =
    missing.length > 0 && hasFewerThanHalf(given, voters)
      ? ` Either the network of node ${status.nodeId} has failed, or the other voters (${missing.join(", ")}) are down.`
      : "";
  return problem("no_leader", true, {
    cause: `Node ${status.nodeId} knows no leader and refuses writes. It reaches ${reached} of ${voters.length} voters.${either}`,
    remedy:
      2 * reached > voters.length
        ? "Resolve the other problems of the members. An election takes a few seconds. Restart no member that is still running."
        : "Run `jangada doctor` at another member. Start the missing nodes and check the network, but restart no member that is still running. If most are lost for good, see `jangada recover --help`.",
  });
}

function* memberFacts(evidence: Evidence, member: MembershipView): Iterable<Fact> {
  const { given, views, suspect, isAtRisk } = evidence;
  const { id: node } = member;
  const view = views.get(node);
  const isVital = isAtRisk && isVoter(member);
  if (view) yield* ownFacts(node, view, isVital);
  else if (view === undefined)
    yield { kind: "down", node, problem: downProblem(node, isVital, mayAdviseRemoval(evidence, node)) };
  else if (!given.has(node) && (node === suspect || isLateForOthers(evidence, node)))
    yield { kind: "late", node, problem: lateProblem(node) };
}

/** Returns whether a second member misses `id` too. If no other responded, this node must be in good order. */
function isLateForOthers(evidence: Evidence, id: string): boolean {
  const { status, given } = evidence;
  const others = [...given].flatMap(([member, view]) => (member === status.nodeId ? [] : (view ?? [])));
  if (others.length === 0) return isInGoodOrder(evidence, status.nodeId);
  return others.some(({ connected }) => !connected.includes(id));
}

/** A member whose connection keeps being lost is probably running behind a bad link, so it is not lost for good. */
function mayAdviseRemoval(evidence: Evidence, id: string): boolean {
  const { voters, views, hasLeader } = evidence;
  const isWitness = (voter: string): boolean =>
    isInGoodOrder(evidence, voter) && (views.get(voter)?.losses[id] ?? 0) < UNSTABLE_LOSSES;
  return hasLeader && 2 * voters.filter(isWitness).length > voters.length;
}

function downProblem(node: string, isVital: boolean, advisesRemoval: boolean): OverviewProblem {
  return problem("member_down", isVital, {
    node,
    cause: `Node ${node} does not respond.`,
    remedy: advisesRemoval
      ? `Read its log and start it again. If it is running, check its network and its CPU. If it is lost for good, run \`jangada cluster remove ${node}\` and add a new node.`
      : "If it is down, read its log and start it again. If it is running, check its network and its CPU.",
  });
}

function lateProblem(node: string): OverviewProblem {
  return problem("member_down", false, {
    node,
    cause: `Node ${node} did not respond in time, but was connected a moment ago.`,
    remedy: "If this lasts, check its network and its CPU.",
  });
}

function* ownFacts(node: string, view: MemberView, isVital: boolean): Iterable<Fact> {
  const fact = (
    kind: Fact["kind"],
    isCritical: boolean,
    text: Pick<OverviewProblem, "cause" | "remedy">,
  ): Fact => ({
    kind,
    node,
    problem: problem(kind, isCritical, { ...text, node }),
  });
  const { hungMs, slowMs } = view.disk;
  if (hungMs !== null)
    yield fact("disk_hung", true, {
      cause: `The disk of node ${node} hangs: a write has been pending for ${formatSpan(hungMs)}, so the node stores nothing new.`,
      remedy:
        "Check its disk or volume, and the kernel's log. The node continues when the write completes. Restart no other member until then.",
    });
  if (slowMs !== null)
    yield fact("disk_slow", false, {
      cause: `The disk of node ${node} is slow: some of its writes take about ${formatSpan(Math.round(slowMs))}.`,
      remedy: "Look for other programs that write to it, for I/O throttling, and for a failing disk.",
    });
  if (view.overload)
    yield fact("overloaded", view.overload.shedsClients, {
      cause: `Node ${node} is overloaded: its event loop stalled for ${formatSpan(view.overload.stalledMs)} in the last minute. That delays its clients, and can break its links and cause elections.`,
      remedy:
        "Give it more CPU, or less work. Search its log for `stall:`, which says whether it waits for a processor. Restart and remove no member.",
    });
  const steppedDownAgoMs = view.steppedDownAgoMs ?? Number.POSITIVE_INFINITY;
  if (steppedDownAgoMs < MINUTE_MS)
    yield fact("leader_stalled", false, {
      cause: `Node ${node} gave up leadership ${formatSpan(steppedDownAgoMs)} ago, because its writes did not commit.`,
      remedy: CHECK_NETWORK,
    });
  // A member that waits without replicating may be what keeps the cluster leaderless, so it is named sooner.
  const isBlocked = view.starting !== null && !view.mayReplicate && view.runningMs >= REDIAL_MS;
  if (isBlocked || isStuckStarting(view))
    yield fact("member_starting", isVital, {
      cause: `Node ${node} has not finished starting, and serves no clients. It is ${view.starting}.`,
      remedy: "Read its log, and resolve what it is waiting for. Restart no other member until it is ready.",
    });
}

/** Yields the facts about the members whose writes are stuck, and then about those that refuse writes. */
function* writeFacts({ status, voters, views, suspect }: Evidence): Iterable<Fact> {
  for (const [node, view] of views) {
    if (!view?.cannotCommit || view.leaderId === "") continue;
    const { leaderId } = view;
    const isLeaderAtFault = leaderId === suspect || (views.get(leaderId)?.cannotCommit && node !== suspect);
    if (isLeaderAtFault && leaderId !== node)
      yield { kind: "stuck_behind_leader", node, problem: cannotCommitProblem(leaderId) };
    else yield { kind: "stuck", node, problem: cannotCommitProblem(node) };
  }
  for (const [node, view] of views)
    if (view?.isCutOff) yield { kind: "cut_off", node, problem: cutOffProblem(node) };
  // A node that has lost most voters may know a leader for a few more seconds.
  if (hasFewerThanHalf(views, voters))
    yield { kind: "lost_voters", node: status.nodeId, problem: cutOffProblem(status.nodeId) };
}

function* quorumFacts({ voters }: Evidence, { failures, summary }: Tolerance): Iterable<Fact> {
  // One or two voters never tolerate a failure, so that is not a fault.
  if (failures >= (voters.length >= 3 ? 1 : 0)) return;
  const remedy = "Resolve the other problems of the members before you restart or upgrade any of them.";
  yield { kind: "quorum_at_risk", problem: problem("quorum_at_risk", true, { cause: summary, remedy }) };
}

/** Returns the problem that a node's writes are stuck (see src/replica/submitting/commit-progress.ts). */
export function cannotCommitProblem(node: string): OverviewProblem {
  return problem("cannot_commit", true, {
    node,
    cause: `Writes through node ${node} do not commit, although the cluster has a leader.`,
    remedy: CHECK_NETWORK,
  });
}

/**
 * Returns the problem that a node turns clients away because it cannot reach the leader or is far behind it
 * (see src/replica/watches/contact-watch.ts).
 */
export function cutOffProblem(node: string): OverviewProblem {
  return problem("cut_off", true, {
    node,
    cause: `Node ${node} does not reach the leader, or is far behind it, and sends its clients away.`,
    remedy: "Check the network from this node to the members, and whether its disk or its CPU is overloaded.",
  });
}

/**
 * Yields a problem for each member that is catching up with the Raft log. Only the leader reports these,
 * because only it knows the progress of all members.
 */
export function* catchUpProblems({ nodeId, leaderId, members }: NodeStatus): Iterable<OverviewProblem> {
  for (const { id: node, catchUp } of nodeId === leaderId ? members : []) {
    if (catchUp === undefined) continue;
    const { by, bytesLeft, bytesTotal, secondsLeft } = catchUp;
    const time = secondsLeft === null ? "" : `, about ${formatSpan(1_000 * secondsLeft)}`;
    yield problem("member_returning", false, {
      node,
      cause: `Node ${node} catches up by ${by}: ${formatBytes(bytesLeft)} of ${formatBytes(bytesTotal)} left${time}.`,
      remedy:
        "Restart no other node until it is done. If it makes no progress, check its disk, CPU and network.",
    });
  }
}
