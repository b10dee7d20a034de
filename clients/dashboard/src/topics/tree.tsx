/** The topic tree, with mouse and keyboard navigation that follows the WAI-ARIA tree view pattern. */
import type { VNode } from "preact";
import { rowNameOf } from "./folding.ts";
import { Row } from "./tree-row.tsx";
import type { Outline } from "./use-outline.ts";
import type { TreeRow } from "./use-tree.ts";

/** The number of extra rows rendered above and below the visible rows. */
const EXTRA_ROWS = 6;

interface TreeProps {
  readonly outline: Outline;
  /** The topic or filter whose page is open. */
  readonly topic: string;
  readonly onOpen: (topic: string) => void;
}

/**
 * Returns whether the screen is wide enough to show the tree and the topic page side by side. The breakpoint
 * must match topics.css.
 */
export const isSideBySide = (): boolean => matchMedia("(min-width: 56rem)").matches;

function choose({ outline, onOpen }: TreeProps, row: TreeRow): void {
  if (row.topics > 0 && !(row.isTopic && row.open)) outline.setOpen(row, !row.open);
  if (row.isTopic) onOpen(row.name);
  else if (!row.open && isSideBySide()) onOpen(`${row.name}/#`);
}

/**
 * Moves the keyboard focus to the next loaded row whose label starts with `letter`, wrapping around at the
 * end.
 */
function jumpTo({ page, active, moveTo }: Outline, letter: string): void {
  const found = (page?.rows ?? []).flatMap(({ label }, at) =>
    label.toLowerCase().startsWith(letter.toLowerCase()) ? [(page?.offset ?? 0) + at] : [],
  );
  moveTo(found.find((at) => at > active) ?? found[0] ?? active);
}

function actionOf(props: TreeProps, key: string): (() => void) | undefined {
  const { outline } = props;
  const { active, moveTo, setOpen, geometry } = outline;
  const row = outline.rowAt(active);
  const pageRows = Math.max(1, geometry.count - 2);
  const actions: Readonly<Record<string, () => void>> = {
    ArrowDown: () => moveTo(active + 1),
    ArrowUp: () => moveTo(active - 1),
    PageDown: () => moveTo(active + pageRows),
    PageUp: () => moveTo(active - pageRows),
    Home: () => moveTo(0),
    End: () => moveTo(Number.POSITIVE_INFINITY),
    ArrowRight: () => {
      if (row?.open) moveTo(active + 1);
      else if (row?.topics) setOpen(row, true);
    },
    ArrowLeft: () => {
      if (row?.open) setOpen(row, false);
      else if (row?.depth) outline.find(row.name.slice(0, -row.label.length - 1));
    },
    Enter: () => row && choose(props, row),
    " ": () => row && choose(props, row),
  };
  return actions[key] ?? (key.length === 1 ? () => jumpTo(outline, key) : undefined);
}

export function Tree(props: TreeProps): VNode {
  const { outline, topic } = props;
  const { page, viewport, geometry, active } = outline;
  const start = Math.max(page?.offset ?? 0, geometry.first - EXTRA_ROWS);
  const end = Math.min(
    (page?.offset ?? 0) + (page?.rows.length ?? 0),
    geometry.first + geometry.count + EXTRA_ROWS,
  );
  const selected = rowNameOf(topic);
  const onKeyDown = (event: KeyboardEvent): void => {
    const action = event.altKey || event.ctrlKey || event.metaKey ? undefined : actionOf(props, event.key);
    if (action === undefined) return;
    event.preventDefault();
    action();
  };
  const onClick = (row: TreeRow, at: number, isOnArrow: boolean): void => {
    outline.moveTo(at);
    if (isOnArrow && row.topics > 0) outline.setOpen(row, !row.open);
    else choose(props, row);
  };
  return (
    <div
      ref={viewport.ref}
      class="tree"
      role="tree"
      aria-label="Topics"
      aria-busy={end <= start && page?.total !== 0}
      aria-activedescendant={active >= start && active < end ? `tree-row-${active}` : undefined}
      tabIndex={0}
      onScroll={viewport.onScroll}
      onKeyDown={onKeyDown}
    >
      <div role="none" class="tree-rows" style={{ height: `${geometry.height}px` }}>
        {page?.rows.slice(start - page.offset, Math.max(start, end) - page.offset).map((row, index) => (
          <Row
            key={row.name}
            id={`tree-row-${start + index}`}
            row={row}
            top={geometry.topOf(start + index)}
            nowMs={page.now}
            search={page.wanted.search}
            hasChanged={page.changed.has(row.name)}
            isSelected={row.name === selected}
            isActive={start + index === active}
            onClick={(isOnArrow) => onClick(row, start + index, isOnArrow)}
          />
        ))}
      </div>
    </div>
  );
}
