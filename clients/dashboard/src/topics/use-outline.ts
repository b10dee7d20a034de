/**
 * A hook for the topic tree's state: the expanded branches, the visible rows, and the row with keyboard
 * focus.
 */
import { useLayoutEffect, useState } from "preact/hooks";
import { folded, revealing, rowNameOf, UNTOUCHED, unfolded } from "./folding.ts";
import { type Tree, type TreeRow, useTree } from "./use-tree.ts";
import { type Geometry, geometryOf, useViewport, type Viewport } from "./viewport.ts";

/**
 * The number of rows prefetched above and below the visible rows, so that a short scroll need not wait for a
 * request.
 */
const SPARE_ROWS = 20;
/** The maximum number of rows that `GET /tree` returns. */
const ROWS_MAX = 500;
/** The number of rows kept visible above and below a row that the tree jumps to. */
const MARGIN_ROWS = 4;

export interface Outline extends Tree {
  readonly viewport: Viewport;
  readonly geometry: Geometry;
  /** The index of the row with keyboard focus. */
  readonly active: number;
  /** Returns the row at an index, or `undefined` if it is not loaded. */
  readonly rowAt: (at: number) => TreeRow | undefined;
  readonly moveTo: (at: number) => void;
  /** Moves the keyboard focus to the named row, loading the row first if necessary. */
  readonly find: (name: string) => void;
  readonly setOpen: (row: TreeRow, isOpen: boolean) => void;
}

export function useOutline(topic: string, search: string): Outline {
  const viewport = useViewport();
  const [folding, setFolding] = useState(UNTOUCHED);
  const [around, setAround] = useState<string | null>(null);
  const [cursor, setCursor] = useState<{ at: number; name?: string | undefined }>({ at: 0 });
  const [total, setTotal] = useState(0);
  const { first, count } = geometryOf(viewport, total);
  const offset = Math.max(0, (Math.round(first / SPARE_ROWS) - 1) * SPARE_ROWS);
  const limit = Math.min(ROWS_MAX, count + 2 * SPARE_ROWS);
  const { page, failure } = useTree(
    viewport.height === 0 ? null : { search, folding, offset, limit, around },
  );
  useLayoutEffect(() => setTotal(page?.total ?? 0), [page]);
  const geometry = geometryOf(viewport, page?.total ?? 0);
  const rowAt = (at: number): TreeRow | undefined => page?.rows[at - page.offset];
  const numberOf = (name: string | null | undefined): number | null => {
    const at = page?.rows.findIndex((row) => row.name === name) ?? -1;
    return page === null || at === -1 ? null : page.offset + at;
  };
  const moveTo = (wanted: number, margin = 0): void => {
    const at = Math.max(0, Math.min(wanted, (page?.total ?? 0) - 1));
    setCursor({ at, name: rowAt(at)?.name });
    viewport.scrollTo(geometry.showing(at, margin));
  };
  const find = (name: string): void => {
    const at = numberOf(name);
    if (at !== null && page?.wanted.search === search) moveTo(at);
    else setAround(name);
  };
  useLayoutEffect(() => {
    setCursor({ at: 0 });
    viewport.scrollTo(0);
  }, [search]);
  const isSearching = search !== "";
  useLayoutEffect(() => {
    const name = rowNameOf(topic);
    setAround(null);
    if (name === null || isSearching) return;
    setFolding((before) => revealing(before, name));
    find(name);
  }, [topic, isSearching]);
  useLayoutEffect(() => {
    if (around === null || page?.wanted.around !== around) return;
    const at = numberOf(around);
    if (at !== null) moveTo(at, MARGIN_ROWS);
    setAround(null);
  }, [page]);
  return {
    page,
    failure,
    viewport,
    geometry,
    // Look the focused row up by name, so that it keeps the focus when topics are inserted above it.
    active: numberOf(cursor.name) ?? Math.min(cursor.at, (page?.total ?? 1) - 1),
    rowAt,
    moveTo,
    find,
    setOpen: ({ name }, isOpen) => setFolding((before) => (isOpen ? unfolded : folded)(before, name)),
  };
}
