/** Reports the bad links between members, and finds the member that they have in common. */
import type { MembershipView } from "../../../replica/broker.ts";
import type { OverviewProblem } from "../base/report.ts";
import { areLinked, isStuckStarting, type MemberView, type ViewsByMember } from "../members/member-views.ts";
import { problem } from "./problems.ts";

/** A connection that was lost this often within a minute is unstable. A restart loses it only once. */
export const UNSTABLE_LOSSES = 3;
/** The time that the others may need to redial a new process, which can be ready sooner. */
export const REDIAL_MS = 5_000;

export interface BadLink {
  readonly ends: readonly [MembershipView, MembershipView];
  readonly isBroken: boolean;
  readonly losses: number;
}

/** Returns the broken and unstable links between the running members. */
export function badLinksOf(members: readonly MembershipView[], views: ViewsByMember): readonly BadLink[] {
  const judged = members.filter(({ id }) => views.has(id) && !dropsLinksItself(views.get(id)));
  const linkOf = (one: MembershipView, other: MembershipView): BadLink => ({
    ends: [one, other],
    isBroken: !areLinked(views, one.id, other.id),
    losses: Math.max(views.get(one.id)?.losses[other.id] ?? 0, views.get(other.id)?.losses[one.id] ?? 0),
  });
  return judged
    .flatMap((one, at) => judged.slice(at + 1).map((other) => linkOf(one, other)))
    .filter(({ isBroken, losses }) => isBroken || losses >= UNSTABLE_LOSSES);
}

/** Returns whether a member is restarting or overloaded, so that its links come and go on a good network. */
function dropsLinksItself(view: MemberView | null | undefined): boolean {
  if (!view) return false;
  const isStarting = view.runningMs < REDIAL_MS || (view.starting !== null && !isStuckStarting(view));
  return isStarting || view.isStopping || Boolean(view.overload);
}

/** Returns the id of the member that is at one end of every bad link, or `null`. One link has no such member. */
export function commonEndOf(links: readonly BadLink[]): string | null {
  if (links.length < 2) return null;
  const isCommon = ({ id }: MembershipView): boolean =>
    links.every(({ ends }) => ends.some((end) => end.id === id));
  return links[0]?.ends.find(isCommon)?.id ?? null;
}

/** `suspect` is the result of `commonEndOf`. It becomes the problem's `node`. */
export function linkProblem(link: BadLink, suspect: string | null, isVital: boolean): OverviewProblem {
  const [first, second] = link.ends;
  const [one, other] = second.id === suspect ? [second, first] : [first, second];
  const ends = { node: one.id, subject: other.id };
  const blame =
    suspect === null ? "" : ` The fault is probably at node ${suspect}, which is on every bad link.`;
  if (link.isBroken)
    return problem("link_broken", isVital, {
      ...ends,
      cause: `The link between nodes ${one.id} and ${other.id} is broken, although both are running.${blame}`,
      remedy: `Check the network, the firewall and the MTU in both directions between ${one.peer} and ${other.peer}. Remove neither member, and restart no other until the link works.`,
    });
  return problem("link_unstable", false, {
    ...ends,
    cause: `The connection between nodes ${one.id} and ${other.id} was lost ${link.losses} times in the last minute.${blame}`,
    remedy:
      "Check the network for packet loss, low bandwidth and a wrong MTU, and whether a member is short of CPU or keeps restarting.",
  });
}
