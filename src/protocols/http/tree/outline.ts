/**
 * Turns a partly expanded topic tree into numbered rows, so that it can be displayed page by page. Finding a
 * row visits only the expanded branches, not every row above it, so a later page is as cheap as the first.
 */
import { firstIndex } from "../../../../common/search.ts";
import type { TopicTreeEntry, TreeSelection } from "./selection.ts";

export interface Row extends TopicTreeEntry {
  /**
   * The text to show for this row of the topic tree: its name relative to its parent, such as `b` for `a/b`.
   */
  readonly label: string;
  readonly depth: number;
  /**
   * The index of this row of the topic tree among its parent's children. The next field, `siblings`, is the
   * number of those children.
   */
  readonly place: number;
  readonly siblings: number;
  readonly isOpen: boolean;
}

export interface Outline {
  readonly rowCount: number;
  rows(offset: number, limit: number): Row[];
  /**
   * Returns the row number at which the topic or branch `name` appears in the displayed topic tree. If it is
   * not shown, returns the number of the nearest row.
   */
  offsetOf(name: string): number;
}

export interface Folding {
  /**
   * The branches of the topic tree to show expanded. Their ancestors are expanded too: listing `a/b` also
   * expands `a`.
   */
  readonly open: readonly string[];
  /** The branches of the topic tree to show collapsed, even if another option would expand them. */
  readonly closed: ReadonlySet<string>;
  /**
   * The maximum number of topics to show by expanding branches of the topic tree automatically. Top-level
   * branches are considered in order, and each is fully expanded if all its topics still fit.
   */
  readonly unfold: number;
}

/** An expanded branch of the topic tree. */
class Branch implements Outline {
  readonly #selection: TreeSelection;
  readonly #prefix: string;
  readonly #depth: number;
  readonly #children: readonly number[];
  /**
   * The children of this topic tree branch that are shown expanded. Each is keyed by its index among all of
   * the branch's children, in ascending order.
   */
  readonly #open: ReadonlyMap<number, Branch>;
  readonly rowCount: number;

  constructor(
    selection: TreeSelection,
    { prefix, depth }: BranchLocation,
    children: readonly number[],
    open: ReadonlyMap<number, Branch>,
  ) {
    this.#selection = selection;
    this.#prefix = prefix;
    this.#depth = depth;
    this.#children = children;
    this.#open = open;
    this.rowCount = this.#offsetAt(children.length);
  }

  rows(offset: number, limit: number): Row[] {
    const rows: Row[] = [];
    let place = this.#placeAt(offset);
    for (
      let skip = offset - this.#offsetAt(place);
      place < this.#children.length && rows.length < limit;
      place += 1
    ) {
      if (skip === 0) rows.push(this.#row(place));
      rows.push(...(this.#open.get(place)?.rows(Math.max(0, skip - 1), limit - rows.length) ?? []));
      skip = 0;
    }
    return rows;
  }

  offsetOf(name: string): number {
    const { place } = this.#selection.placeOf(this.#children, this.#prefix, name);
    const branch = this.#open.get(place);
    const isBeneath = branch !== undefined && name.startsWith(branch.#prefix);
    return this.#offsetAt(place) + (isBeneath ? 1 + branch.offsetOf(name) : 0);
  }

  #offsetAt(place: number): number {
    let offset = place;
    for (const [at, { rowCount }] of this.#open) if (at < place) offset += rowCount;
    return offset;
  }

  /**
   * Returns the index of the direct child that is displayed at row `offset` of this tree branch, or that
   * contains the row. For example, if the rows are "a", "a/x" and "b", rows 0 and 1 give child 0, and row 2
   * gives child 1.
   */
  #placeAt(offset: number): number {
    let skipped = 0;
    for (const [at, { rowCount }] of this.#open) {
      if (offset - skipped <= at) break;
      if (offset - skipped <= at + rowCount) return at;
      skipped += rowCount;
    }
    return offset - skipped;
  }

  #row(place: number): Row {
    const entry = this.#selection.childAt(this.#children[place] ?? 0, this.#prefix);
    const label = entry.name.slice(this.#prefix.length);
    return {
      ...entry,
      label,
      depth: this.#depth,
      place,
      siblings: this.#children.length,
      isOpen: this.#open.has(place),
    };
  }
}

interface BranchLocation {
  /** The prefix of all topic names in this branch of the topic tree, such as `sensors/kitchen/`. */
  readonly prefix: string;
  readonly depth: number;
}

const sizeOf = ({ beneath }: TopicTreeEntry): number => beneath.end - beneath.start;

/**
 * Matches the discovery topics in which devices describe themselves: those of Home Assistant, under any
 * prefix, and those of Tasmota.
 */
const DISCOVERY_TOPIC = /\/config$|^tasmota\/discovery\//;
const DISCOVERY = { topicsMin: 8, share: 0.9 } as const;

/**
 * Returns whether a branch holds device discovery topics. Such a branch is not expanded automatically,
 * because each device has several of them and they would push the actual values off the screen.
 */
function isDiscovery({ topics }: TreeSelection, entry: TopicTreeEntry): boolean {
  const { length } = topics
    .slice(entry.beneath.start, entry.beneath.end)
    .filter(({ name }) => DISCOVERY_TOPIC.test(name));
  // Branches of the topic tree that hold device configuration ("discovery" topics) are shown collapsed.
  // Normally, 90% of a branch's topics must be configuration for that. Home Assistant's standard prefix needs
  // no such majority, because some devices also publish their state there.
  const isUsualPrefix = `${entry.name}/`.startsWith("homeassistant/");
  return length >= DISCOVERY.topicsMin && (isUsualPrefix || length >= DISCOVERY.share * sizeOf(entry));
}

/**
 * Lays out the topic tree under `prefix` as numbered rows for display. `folding` says which branches are
 * expanded. `prefix` is empty or ends with a slash.
 */
export async function outlineOf(
  selection: TreeSelection,
  prefix: string,
  folding: Folding,
  depth = 0,
): Promise<Branch> {
  const children = await selection.children(prefix);
  const wanted = folding.open.filter((name) => name.startsWith(prefix));
  const places = new Set(wanted.map((name) => selection.placeOf(children, prefix, name).place));
  if (children.length <= folding.unfold) for (const place of children.keys()) places.add(place);
  const open = new Map<number, Branch>();
  let remaining = folding.unfold;
  for (const place of [...places].filter((at) => at < children.length).sort((a, b) => a - b)) {
    const child = selection.childAt(children[place] ?? 0, prefix);
    const size = sizeOf(child);
    // Do not automatically expand system topics (starting with `$`), which are rarely what the user is
    // looking for.
    const isOffered = folding.unfold > 0 && !(prefix === "" && child.name.startsWith("$"));
    const isWhole = isOffered && size <= remaining && !isDiscovery(selection, child);
    // `remaining` is how many more topics may be revealed by expanding branches automatically. Subtract this
    // branch's topics even if the user has collapsed it. Otherwise collapsing it would free up room, and
    // another branch would unexpectedly expand.
    if (isWhole) remaining -= size;
    const stem = `${child.name}/`;
    const isWanted = wanted.some((name) => `${name}/`.startsWith(stem));
    const isOnly = isOffered && children.length === 1;
    if (size === 0 || folding.closed.has(child.name) || !(isWhole || isWanted || isOnly)) continue;
    const beneath = { open: wanted, closed: folding.closed, unfold: isWhole ? size : 0 };
    open.set(place, await outlineOf(selection, stem, beneath, depth + 1));
  }
  return new Branch(selection, { prefix, depth }, children, open);
}

/**
 * Lays out the topics from index `start` to `end` as a flat list of rows instead of a tree. Each row is
 * labelled with the topic's full name.
 */
export function flatOutlineOf({ topics }: TreeSelection, { start, end }: TopicTreeEntry["beneath"]): Outline {
  const rowCount = end - start;
  const beneath = { start, end: start };
  return {
    rowCount,
    rows: (offset, limit) =>
      topics.slice(start + offset, Math.min(end, start + offset + limit)).map((topic, at) => {
        const { name } = topic;
        return {
          name,
          topic,
          beneath,
          label: name,
          depth: 0,
          place: offset + at,
          siblings: rowCount,
          isOpen: false,
        };
      }),
    offsetOf: (name) => Math.max(0, firstIndex(topics, (topic) => topic.name >= name) - start),
  };
}
