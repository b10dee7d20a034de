/**
 * A responsive table with one line per row. When space is short, long names are truncated first. If the table
 * still does not fit, each row becomes a card.
 */
import type { ComponentChildren, RefObject, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { hashOf, type View } from "./route.ts";

export interface Column<Row> {
  readonly name: string;
  readonly isNumber?: boolean;
  /**
   * The sort key that clicking the column heading selects. Numbers sort in descending order, and names in
   * ascending order.
   */
  readonly sort?: string;
  readonly cell: (row: Row) => ComponentChildren;
}

/**
 * A table's current sort key (`by`), and the dashboard page that shows the table (`view`). Clicking a column
 * heading opens that page with a new sort key. The server sorts the rows, because the browser has not loaded
 * all of them.
 */
interface Sorting {
  readonly by: string;
  readonly view: View;
}

export interface GridProps<Row> {
  readonly caption: string;
  readonly columns: readonly Column<NoInfer<Row>>[];
  /** The rows, or `undefined` while the node has not answered. The table then does not claim to be empty. */
  readonly rows: readonly Row[] | undefined;
  readonly keyOf: (row: Row) => string;
  /** The text to show when there are no rows. */
  readonly empty: string;
  readonly sorting?: Sorting;
}

/** Returns the columns to display, omitting the Actions column for a read-only user. */
export function columnsFor<Row>(mayAct: boolean, columns: readonly Column<Row>[]): readonly Column<Row>[] {
  return columns.filter(({ name }) => mayAct || name !== "Actions");
}

/**
 * Returns whether the container element `frame` is too narrow for the table inside it. It measures the table,
 * because a CSS media query cannot know how wide the content is. The widest measurement so far is used, so
 * that the result does not flip back and forth as cell values change.
 */
function useIsTooNarrow(frame: RefObject<HTMLElement | null>): boolean {
  const [isTooNarrow, setIsTooNarrow] = useState(false);
  const needed = useRef(0);
  const measure = (): void => {
    const { scrollWidth = 0, clientWidth = 0 } = frame.current ?? {};
    if (scrollWidth > clientWidth) needed.current = Math.max(needed.current, scrollWidth);
    setIsTooNarrow(clientWidth < needed.current);
  };
  useLayoutEffect(measure);
  useLayoutEffect(() => {
    addEventListener("resize", measure);
    return () => removeEventListener("resize", measure);
  }, []);
  return isTooNarrow;
}

export function Grid<Row>({ caption, columns, rows, keyOf, empty, sorting }: GridProps<Row>): VNode {
  const body = useRef<HTMLTableSectionElement>(null);
  const frame = useRef<HTMLDivElement>(null);
  const isStacked = useIsTooNarrow(frame);
  const shown = useRef(rows ?? []);
  // Moving a table row in the DOM would close its dialog and drop its keyboard focus. So do not update the
  // rows while a dialog is open, and do not reorder them while one has the focus.
  if (!body.current?.querySelector("dialog[open]")) {
    shown.current = body.current?.querySelector(":focus-visible")
      ? inOrderOf(shown.current, rows ?? [], keyOf)
      : (rows ?? []);
  }
  return (
    <>
      <p class="caption" aria-hidden="true">
        {caption}
      </p>
      <div ref={frame} class={isStacked ? "grid stacked" : "grid"}>
        <table aria-label={caption}>
          <thead>
            <tr>
              {columns.map((column) => (
                <Heading key={column.name} {...column} sorting={sorting} />
              ))}
            </tr>
          </thead>
          <tbody ref={body}>
            {shown.current.map((row) => (
              <tr key={keyOf(row)}>
                {columns.map(({ name, isNumber, cell }) => (
                  <td key={name} data-name={name} class={isNumber === true ? "number" : undefined}>
                    {cell(row)}
                  </td>
                ))}
              </tr>
            ))}
            {shown.current.length === 0 && (
              <tr>
                <td colSpan={columns.length}>
                  <p class="empty">{rows === undefined ? "…" : empty}</p>
                </td>
              </tr>
            )}
          </tbody>
        </table>
      </div>
    </>
  );
}

/** Sorts `rows` into the order that they had in `before`, with new rows at the end. */
function inOrderOf<Row>(
  before: readonly Row[],
  rows: readonly Row[],
  keyOf: (row: Row) => string,
): readonly Row[] {
  const places = new Map(before.map((row, at) => [keyOf(row), at]));
  const placeOf = (row: Row): number => places.get(keyOf(row)) ?? places.size;
  return rows.toSorted((one, other) => placeOf(one) - placeOf(other));
}

type HeadingProps = Omit<Column<never>, "cell"> & { readonly sorting: Sorting | undefined };

function Heading({ name, isNumber = false, sort, sorting }: HeadingProps): VNode {
  const isSortable = sort !== undefined && sorting !== undefined;
  const order = isNumber ? "descending" : "ascending";
  return (
    <th
      scope="col"
      class={isNumber ? "number" : undefined}
      aria-sort={isSortable && sort === sorting.by ? order : undefined}
    >
      {isSortable ? <a href={hashOf(sorting.view, { sort })}>{name}</a> : name}
    </th>
  );
}
