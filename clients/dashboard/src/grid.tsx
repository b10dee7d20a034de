/** A table that can be read at any width: on a narrow screen each row becomes a list with the names of its columns. */
import type { ComponentChildren, VNode } from "preact";

export interface Column<Row> {
  readonly name: string;
  readonly isNumber?: boolean;
  readonly cell: (row: Row) => ComponentChildren;
}

export interface GridProps<Row> {
  readonly caption: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string;
  /** Instead of rows, when there are none. */
  readonly empty: string;
}

/** Leaves out the actions for a read-only user. */
export function columnsFor<Row>(mayAct: boolean, columns: readonly Column<Row>[]): readonly Column<Row>[] {
  return columns.filter(({ name }) => mayAct || name !== "Actions");
}

export function Grid<Row>({ caption, columns, rows, keyOf, empty }: GridProps<Row>): VNode {
  return (
    <table>
      <caption>{caption}</caption>
      <thead>
        <tr>
          {columns.map(({ name, isNumber }) => (
            <th key={name} scope="col" class={isNumber === true ? "number" : undefined}>
              {name}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row) => (
          <tr key={keyOf(row)}>
            {columns.map(({ name, isNumber, cell }) => (
              <td key={name} data-name={name} class={isNumber === true ? "number" : undefined}>
                {cell(row)}
              </td>
            ))}
          </tr>
        ))}
        {rows.length === 0 ? (
          <tr>
            <td colSpan={columns.length}>{empty}</td>
          </tr>
        ) : null}
      </tbody>
    </table>
  );
}
