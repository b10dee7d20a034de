/** Pure functions that read the state of the members from the cluster overview. */
import type { Overview } from "../../../js/src/wire.ts";
import { isLoopback } from "../command-lines.ts";

type Members = Pick<Overview, "nodeId" | "nodes">;

export const leaderOf = ({ nodes }: Members): string | undefined =>
  nodes.find(({ role }) => role === "leader")?.id;

/**
 * Returns the dashboards of the other members. One on a loopback address is left out unless the page, at
 * `home`, is on one too, because its link would lead to the user's own machine.
 */
export function otherMembers({ nodeId, nodes }: Members, home: URL): readonly { id: string; url: string }[] {
  const isUsable = (url: string): boolean =>
    /^https?:/.test(url) &&
    URL.canParse(url) &&
    (isLoopback(home.hostname) || !isLoopback(new URL(url).hostname));
  return nodes.flatMap(({ id, url }) =>
    id !== nodeId && url !== undefined && isUsable(url) ? { id, url } : [],
  );
}
