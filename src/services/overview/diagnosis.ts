/** Turns the members' views into the overview's problems about members, disks, links and the quorum. */
import { formatBytes, formatSpan } from "../../../common/format.js";
import type { MembershipView, NodeStatus } from "../../replica/broker.js";
import { areLinked, isStuckStarting, type MemberView, type ViewsByMember } from "./members/member-views.js";
import { type Tolerance, toleranceOf } from "./members/tolerance.js";
import { problem } from "./problems.js";
import type { OverviewProblem } from "./report.js";

/** A connection that was lost this often within a minute is unstable. A restart loses it only once. */
const UNSTABLE_LOSSES = 3;
/** The time that the others may need to redial a new process, which can be ready sooner. */
const REDIAL_MS = 5_000;

export interface Diagnosis {
  readonly tolerance: Tolerance;
  /** The problems, with causes before their consequences. */
  readonly problems: readonly OverviewProblem[];
}

/** Without `views`, the diagnosis rests only on which members this node hears. */
export function diagnose(status: NodeStatus, views: ViewsByMember = heardIn(status)): Diagnosis {
  const { members } = status;
  const voters = members.filter(isVoter).map(({ id }) => id);
  const tolerance = toleranceOf(voters, views);
  const isAtRisk = tolerance.failures <= 0;
  const responding = voters.filter((voter) => views.has(voter)).length;
  const hasLeader = [status, ...views.values()].some((view) => view !== null && view.leaderId !== "");
  const problems: OverviewProblem[] = [];
  if (!hasLeader) problems.push(noLeaderProblem(status.nodeId, responding, voters.length));
  for (const [at, member] of members.entries()) {
    const view = views.get(member.id);
    const isVital = isAtRisk && isVoter(member);
    if (view === undefined) problems.push(downProblem(member.id, isVital, hasLeader));
    else if (view !== null) problems.push(...ownProblems(member.id, view, isVital));
    for (const other of members.slice(at + 1))
      problems.push(...linkProblems(views, member, other, isVital && isVoter(other)));
  }
  // Without a leader every member is cut off and the quorum is gone, which `no_leader` already says.
  if (!hasLeader) return { tolerance, problems };
  for (const { id } of members) {
    const view = views.get(id);
    // A hung disk cuts a member off too, and the advice to check the network would mislead.
    if (view?.isCutOff && view.disk.hungMs === null) problems.push(cutOffProblem(id));
  }
  // One or two voters never tolerate a failure, so that is not a fault.
  if (tolerance.failures < (voters.length >= 3 ? 1 : 0)) problems.push(quorumProblem(tolerance));
  return { tolerance, problems };
}

function heardIn({ members }: NodeStatus): ViewsByMember {
  return new Map(members.filter(({ alive }) => alive).map(({ id }) => [id, null]));
}

function isVoter({ role }: MembershipView): boolean {
  return role !== "learner";
}

function noLeaderProblem(node: string, responding: number, voters: number): OverviewProblem {
  return problem("no_leader", true, {
    cause: `Node ${node} knows no leader and refuses writes. It reaches ${responding} of ${voters} voters.`,
    remedy:
      2 * responding > voters
        ? "Resolve the other problems of the members. An election takes a few seconds. Restart no member that is still running."
        : "Start the missing nodes and check the network, but restart no member that is still running. If most are lost for good, see `jangada recover --help`.",
  });
}

function downProblem(node: string, isVital: boolean, hasLeader: boolean): OverviewProblem {
  return problem("member_down", isVital, {
    node,
    cause: `Node ${node} does not respond.`,
    // Removing a member needs a leader, and a node without one may itself be the one that is cut off.
    remedy: hasLeader
      ? `Read its log and start it again. If it is lost for good, run \`jangada cluster remove ${node}\` and add a new node.`
      : "If it is down, read its log and start it again. If it is running, check the network between the two.",
  });
}

function* ownProblems(node: string, view: MemberView, isVital: boolean): Iterable<OverviewProblem> {
  const { hungMs, slowMs } = view.disk;
  if (hungMs !== null)
    yield problem("disk_hung", true, {
      node,
      cause: `The disk of node ${node} hangs: a write has been pending for ${formatSpan(hungMs)}, so the node stores nothing new.`,
      remedy:
        "Check its disk or volume, and the kernel's log. The node continues when the write completes. Restart no other member until then.",
    });
  else if (slowMs !== null)
    yield problem("disk_slow", false, {
      node,
      cause: `The disk of node ${node} is slow: some of its writes take about ${formatSpan(Math.round(slowMs))}.`,
      remedy: "Look for other programs that write to it, for I/O throttling, and for a failing disk.",
    });
  // A member that waits without replicating may be what keeps the cluster leaderless, so it is named sooner.
  const isBlocked = view.starting !== null && !view.mayReplicate && view.runningMs >= REDIAL_MS;
  if (isBlocked || isStuckStarting(view))
    yield problem("member_starting", isVital, {
      node,
      cause: `Node ${node} has not finished starting, and serves no clients. It is ${view.starting}.`,
      remedy: "Read its log, and resolve what it is waiting for. Restart no other member until it is ready.",
    });
}

/** Returns whether a member is in an ordinary shutdown or startup, during which its links come and go. */
function isRestarting(view: MemberView): boolean {
  return view.isStopping || view.runningMs < REDIAL_MS || (view.starting !== null && !isStuckStarting(view));
}

function* linkProblems(
  views: ViewsByMember,
  one: MembershipView,
  other: MembershipView,
  isVital: boolean,
): Iterable<OverviewProblem> {
  const [first, second] = [views.get(one.id), views.get(other.id)];
  if (first === undefined || second === undefined) return;
  if ([first, second].some((view) => view !== null && isRestarting(view))) return;
  const ends = { node: one.id, subject: other.id };
  const losses = Math.max(first?.losses[other.id] ?? 0, second?.losses[one.id] ?? 0);
  if (!areLinked(views, one.id, other.id))
    yield problem("link_broken", isVital, {
      ...ends,
      cause: `The link between nodes ${one.id} and ${other.id} is broken, although both are running.`,
      remedy: `Check the network and the firewall in both directions between ${one.peer} and ${other.peer}. Remove neither member, and restart no other until the link works.`,
    });
  else if (losses >= UNSTABLE_LOSSES)
    yield problem("link_unstable", false, {
      ...ends,
      cause: `The connection between nodes ${one.id} and ${other.id} was lost ${losses} times in the last minute.`,
      remedy:
        "Check the network for packet loss, and whether one of the two is overloaded or keeps restarting.",
    });
}

function quorumProblem({ summary }: Tolerance): OverviewProblem {
  return problem("quorum_at_risk", true, {
    cause: summary,
    remedy: "Resolve the other problems of the members before you restart or upgrade any of them.",
  });
}

/**
 * Returns the problem that a node turns clients away because it cannot reach the leader or is far behind it
 * (see src/replica/contact-watch.ts).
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
