/** A table with one line a row. Long names shrink first; if that is not enough, each row becomes a card. */
import type { ComponentChildren, RefObject, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { hashOf, type View } from "./route.js";

export interface Column<Row> {
  readonly name: string;
  readonly isNumber?: boolean;
  /** The order that the heading selects: numbers descend, names ascend. */
  readonly sort?: string;
  readonly cell: (row: Row) => ComponentChildren;
}

/** The node sorts, since a page holds only the first rows. */
interface Sorting {
  readonly by: string;
  readonly view: View;
}

export interface GridProps<Row> {
  readonly caption: string;
  readonly columns: readonly Column<NoInfer<Row>>[];
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string;
  /** Instead of rows, when there are none. */
  readonly empty: string;
  readonly sorting?: Sorting;
}

/** Leaves out the actions for a read-only user. */
export function columnsFor<Row>(mayAct: boolean, columns: readonly Column<Row>[]): readonly Column<Row>[] {
  return columns.filter(({ name }) => mayAct || name !== "Actions");
}

/** No media query can tell, because a table's width depends on its rows. The widest that it has been counts, so that it does not flip with each figure. */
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
  const shown = useRef(rows);
  // A row that moves in the document loses its focus and its open dialog.
  if (!body.current?.querySelector("dialog[open]")) {
    shown.current = body.current?.querySelector(":focus-visible")
      ? inOrderOf(shown.current, rows, keyOf)
      : rows;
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
                  <p class="empty">{empty}</p>
                </td>
              </tr>
            )}
          </tbody>
        </table>
      </div>
    </>
  );
}

/** New rows come last. */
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
