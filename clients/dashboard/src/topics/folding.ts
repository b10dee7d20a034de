/**
 * Pure functions that track which branches of the topic tree the user has expanded or collapsed. The node
 * uses this state to select the rows.
 */

/**
 * The branches of the topic tree that the user has expanded (`open`) and collapsed (`closed`). Each list is
 * in the order of the user's actions, oldest first.
 */
export interface Folding {
  readonly open: readonly string[];
  readonly closed: readonly string[];
}

export const UNTOUCHED: Folding = { open: [], closed: [] };

/**
 * The maximum URL-encoded length of the list of expanded topic tree branches, and likewise of the collapsed
 * ones. Both lists are sent to the node in a query string, and proxies reject request lines over 8 KB.
 */
const QUERY_LENGTH_MAX = 2_000;
const PARAMETER_LENGTH = "&closed=".length;

/**
 * Adds `latest` to the end of a list of topic tree branches. The list is sent in a URL, so its oldest names
 * are dropped if it would exceed `QUERY_LENGTH_MAX`.
 */
function withLatest(names: readonly string[], latest: string): readonly string[] {
  const lengthOf = (name: string): number =>
    PARAMETER_LENGTH + new URLSearchParams([["", name]]).toString().length;
  let length = lengthOf(latest);
  const older = names.toReversed().filter((name) => {
    if (name === latest) return false;
    length += lengthOf(name);
    return length <= QUERY_LENGTH_MAX;
  });
  return [...older.toReversed(), latest];
}

const isWithin = (name: string, branch: string): boolean => `${name}/`.startsWith(`${branch}/`);

/** Returns the tree state with `branch` and its ancestors expanded. */
export function unfolded({ open, closed }: Folding, branch: string): Folding {
  return { open: withLatest(open, branch), closed: closed.filter((name) => !isWithin(branch, name)) };
}

/**
 * Returns the topic tree's state after the user collapses `branch`.
 *
 * The branch is added to `closed`, which overrides `open`. It stays in `open` to keep its parents expanded:
 * for example, `a` may be expanded only because `open` contains `a/b`.
 */
export function folded({ open, closed }: Folding, branch: string): Folding {
  return { open, closed: withLatest(closed, branch) };
}

/** Returns the tree state with all ancestors of `name` expanded. */
export function revealing(folding: Folding, name: string): Folding {
  const slash = name.lastIndexOf("/");
  return slash === -1 ? folding : unfolded(folding, name.slice(0, slash));
}

/**
 * Returns the name of the tree row for a topic, or for a whole-branch filter such as `a/b/#`. Returns `null`
 * for any other filter.
 */
export function rowNameOf(topic: string): string | null {
  const name = topic.replace(/\/#$/, "");
  return topic === "" || /[+#]/.test(name) ? null : name;
}
