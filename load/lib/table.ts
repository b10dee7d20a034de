/** Formats rows as a table, either for the terminal or in Markdown. */

export interface Table {
  readonly title: string;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly string[])[];
  /** Sentences under the table. */
  readonly notes?: readonly string[];
}

/** Pads each column to its widest cell. The first is aligned left, and the others right. */
export function renderText(table: Table): string {
  const lines = [table.columns, ...table.rows];
  const widths = table.columns.map((_, at) => Math.max(...lines.map((cells) => (cells[at] ?? "").length)));
  const renderLine = (cells: readonly string[]): string =>
    widths
      .map((width, at) => (at === 0 ? (cells[at] ?? "").padEnd(width) : (cells[at] ?? "").padStart(width)))
      .join("  ")
      .trimEnd();
  const rule = widths.map((width) => "-".repeat(width)).join("  ");
  const [head = [], ...rest] = lines;
  return [table.title, renderLine(head), rule, ...rest.map(renderLine), ...(table.notes ?? [])].join("\n");
}

/** Renders a table without a title or notes. `align` applies to all columns but the first. */
export function markdownTable(
  columns: Table["columns"],
  rows: Table["rows"],
  align: "left" | "right" = "left",
): string {
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
  const rule = columns.map((_, at) => (at > 0 && align === "right" ? "---:" : "---"));
  return [columns, rule, ...rows].map(line).join("\n");
}

/** Formats a number like "1,234,567", with one decimal below 100. A missing value becomes "-". */
export function formatNumber(value: number | null | undefined): string {
  if (value === null || value === undefined || Number.isNaN(value)) return "-";
  if (Math.abs(value) < 100 && !Number.isInteger(value)) return value.toFixed(1);
  return Math.round(value).toLocaleString("en-US");
}

export function formatPercent(share: number): string {
  return !Number.isFinite(share) ? "-" : `${Math.round(share * 100)}%`;
}

export function formatMs(ms: number): string {
  if (Number.isNaN(ms)) return "-";
  return ms < 10 ? `${ms.toFixed(2)} ms` : `${ms.toFixed(1)} ms`;
}
