/** Computes how many more members may fail before the cluster stops accepting writes. */
import * as z from "zod";
import { areLinked, canAcknowledge, type ViewsByMember } from "./member-views.ts";

export const toleranceSchema = z
  .object({
    failures: z
      .int()
      .describe(
        "How many more members may fail, whichever they are, without stopping writes. -1 if there is no quorum.",
      ),
    needed: z.array(z.string()).describe("The ids of the members whose failure alone would stop writes."),
    summary: z.string().describe("The same in one sentence."),
  })
  .meta({
    id: "Tolerance",
    description:
      "The cluster's fault tolerance. It counts only voters that can store a write and are connected to each other.",
  });

export type Tolerance = z.infer<typeof toleranceSchema>;

export function toleranceOf(voters: readonly string[], views: ViewsByMember): Tolerance {
  const majority = Math.floor(voters.length / 2) + 1;
  const usable = voters.filter((voter) => canAcknowledge(views, voter));
  // Followers do not talk to each other, so a quorum needs only one member that reaches a majority.
  const reachOf = (leader: string, left: readonly string[]): number =>
    left.filter((voter) => voter === leader || areLinked(views, leader, voter)).length;
  const hasQuorum = (left: readonly string[]): boolean =>
    left.some((leader) => reachOf(leader, left) >= majority);
  const isFullyLinked = usable.every((voter) => reachOf(voter, usable) === usable.length);
  const failures = Math.max(-1, isFullyLinked ? usable.length - majority : survivable(usable, hasQuorum));
  const needed =
    failures === 0 ? usable.filter((voter) => !hasQuorum(usable.filter((it) => it !== voter))) : [];
  const links = isFullyLinked ? "" : ", and a link between them is broken";
  const state = `${usable.length} of ${voters.length} voters can store writes${links}`;
  return { failures, needed, summary: summaryOf(failures, needed, voters, state) };
}

/** Returns the largest number of `members` that may fail, whichever they are, or -1 without a quorum. */
function survivable(members: readonly string[], hasQuorum: (left: readonly string[]) => boolean): number {
  const survives = (left: readonly string[], failures: number, from: number): boolean =>
    failures === 0
      ? hasQuorum(left)
      : left.every((_, at) => at < from || survives(left.toSpliced(at, 1), failures - 1, at));
  let failures = 0;
  while (survives(members, failures, 0)) failures += 1;
  return failures - 1;
}

function summaryOf(
  failures: number,
  needed: readonly string[],
  voters: readonly string[],
  state: string,
): string {
  if (failures < 0) return `There is no quorum: ${state}.`;
  if (failures > 0) return `${failures} more ${failures === 1 ? "member" : "members"} may fail: ${state}.`;
  if (voters.length === 1) return `No member may fail: node ${voters[0]} is the only voter.`;
  return `No more members may fail: ${state}. Writes stop if node ${needed.join(" or ")} fails.`;
}
