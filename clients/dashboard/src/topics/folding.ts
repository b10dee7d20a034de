/** Which branches the reader has unfolded or folded. The node applies this to the tree. Pure. */

/** Each list has the latest name last. */
export interface Folding {
  readonly open: readonly string[];
  readonly closed: readonly string[];
}

export const UNTOUCHED: Folding = { open: [], closed: [] };

/** The lists travel in the query, and proxies refuse a request line above 8 KB. */
const QUERY_LENGTH_MAX = 2_000;
const PARAMETER_LENGTH = "&closed=".length;

/** The oldest names are dropped when the list is too long. */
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

/** Unfolds a branch, and those above it. */
export function unfolded({ open, closed }: Folding, branch: string): Folding {
  return { open: withLatest(open, branch), closed: closed.filter((name) => !isWithin(branch, name)) };
}

/** The branch stays in `open`, which keeps the branches above it unfolded. */
export function folded({ open, closed }: Folding, branch: string): Folding {
  return { open, closed: withLatest(closed, branch) };
}

/** Unfolds the branches above a name. */
export function revealing(folding: Folding, name: string): Folding {
  const slash = name.lastIndexOf("/");
  return slash === -1 ? folding : unfolded(folding, name.slice(0, slash));
}

/** The row that stands for an open topic, or for the filter of a whole branch; `null` for any other filter. */
export function rowNameOf(topic: string): string | null {
  const name = topic.replace(/\/#$/, "");
  return topic === "" || /[+#]/.test(name) ? null : name;
}
