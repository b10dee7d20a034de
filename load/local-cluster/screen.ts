/** The status of the cluster as text, one line for each node. A terminal is redrawn in place; other outputs get the lines when they change. */
import { formatNumber } from "../lib/table.ts";

/** The state of a node's process. */
export type ProcessState = "starting" | "up" | "silent" | "paused" | "stopping" | "dead";

/** A node's current status. Unknown numbers are NaN. */
export interface NodeStatus {
  readonly id: string;
  readonly process: ProcessState;
  /** The exit code of a dead process, or null if a signal killed it. */
  readonly exitCode: number | null;
  readonly role: string;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly messagesInPerSecond: number;
  readonly connections: number;
  readonly mqtt: string;
  readonly http: string;
  /** The node's newest log line at level warn or above, or an empty string. */
  readonly lastWarning: string;
}

const WARN_LEVEL = 40;
const LEVEL_NAMES: Readonly<Record<number, string>> = { 40: "warn", 50: "error", 60: "fatal" };

interface Column {
  readonly title: string;
  readonly width: number;
  readonly cell: (node: NodeStatus, lag: number) => string;
}

const COLUMNS: readonly Column[] = [
  { title: "node", width: -4, cell: ({ id }) => id },
  { title: "role", width: -11, cell: describeRole },
  { title: "term", width: 5, cell: ({ term }) => formatNumber(term) },
  { title: "commit", width: 11, cell: ({ commitIndex }) => formatNumber(commitIndex) },
  { title: "applied", width: 11, cell: ({ appliedIndex }) => formatNumber(appliedIndex) },
  { title: "lag", width: 9, cell: (_, lag) => formatNumber(lag) },
  {
    title: "in/s",
    width: 9,
    cell: ({ messagesInPerSecond }) => formatNumber(Math.round(messagesInPerSecond)),
  },
  { title: "clients", width: 7, cell: ({ connections }) => formatNumber(connections) },
  { title: "MQTT", width: -15, cell: ({ mqtt }) => mqtt },
  { title: "HTTP", width: -15, cell: ({ http }) => http },
];

/** Returns a running node's Raft role, and otherwise the state of its process. */
function describeRole({ process, exitCode, role }: NodeStatus): string {
  if (process === "up") return role;
  if (process !== "dead") return process;
  return exitCode === null ? "killed" : `exit ${exitCode}`;
}

function pad(text: string, width: number): string {
  return width < 0 ? text.padEnd(-width) : text.padStart(width);
}

/** Truncates a line to the terminal's width, so that it never wraps. */
export function cutTo(line: string, columns: number): string {
  return line.length <= columns ? line : `${line.slice(0, Math.max(0, columns - 1))}…`;
}

function headLine(): string {
  return COLUMNS.map(({ title, width }) => pad(title, width))
    .join("  ")
    .trimEnd();
}

/** Returns the highest commit index of any node, or NaN if none responds. */
function newestCommit(nodes: readonly NodeStatus[]): number {
  const known = nodes.map(({ commitIndex }) => commitIndex).filter((index) => !Number.isNaN(index));
  return known.length === 0 ? Number.NaN : Math.max(...known);
}

/** A node's lag is the number of committed entries that it has not applied. */
function nodeLine(node: NodeStatus, commitIndex: number): string {
  const lag = Math.max(0, commitIndex - node.appliedIndex);
  return COLUMNS.map(({ cell, width }) => pad(cell(node, lag), width))
    .join("  ")
    .trimEnd();
}

/** Renders the display: a header, and one line for each node with its last warning below it. */
export function picture(nodes: readonly NodeStatus[]): string[] {
  const commitIndex = newestCommit(nodes);
  const lines = nodes.flatMap((node) => {
    const line = nodeLine(node, commitIndex);
    return node.lastWarning === "" ? [line] : [line, `      ${node.lastWarning}`];
  });
  return [headLine(), ...lines];
}

/** Formats a log line at level warn or above, and returns null for lower levels. Other text is only trimmed. */
export function warningIn(line: string): string | null {
  let fields: Readonly<Record<string, unknown>>;
  try {
    fields = JSON.parse(line) as Readonly<Record<string, unknown>>;
  } catch {
    return line.trim() === "" ? null : line.trim();
  }
  const level = Number(fields["level"]);
  if (!(level >= WARN_LEVEL)) return null;
  const { level: _level, time, msg, stack: _stack, ...facts } = fields;
  const clock = typeof time === "string" ? `${time.slice(11, 19)} ` : "";
  const rest = Object.entries(facts).map(([name, value]) => `${name}=${JSON.stringify(value)}`);
  return [`${clock}${LEVEL_NAMES[level] ?? level}: ${String(msg)}`, ...rest].join(" ");
}

/** The part of a terminal that the screen uses; tests replace it. */
export interface Output {
  readonly isTTY?: boolean | undefined;
  readonly columns?: number | undefined;
  write(text: string): unknown;
}

const DEFAULT_COLUMNS = 120;
const UP = (rows: number): string => (rows === 0 ? "" : `\u001b[${rows}A`);
const CLEAR_BELOW = "\u001b[J";

/** Each frame overwrites the previous one. */
export class TerminalScreen {
  readonly #output: Output;
  #rows = 0;

  constructor(output: Output) {
    this.#output = output;
  }

  draw(nodes: readonly NodeStatus[], footer: string): void {
    const columns = this.#output.columns ?? DEFAULT_COLUMNS;
    const lines = [...picture(nodes), footer].map((line) => cutTo(line, columns));
    this.#output.write(`${UP(this.#rows)}\r${CLEAR_BELOW}${lines.join("\n")}\n`);
    this.#rows = lines.length;
  }
}

/** Writes the line of every node that has changed since it was last written. */
export class PlainScreen {
  readonly #output: Output;
  readonly #written = new Map<string, string>();

  constructor(output: Output) {
    this.#output = output;
  }

  draw(nodes: readonly NodeStatus[]): void {
    const commitIndex = newestCommit(nodes);
    for (const node of nodes) {
      const line = `${nodeLine(node, commitIndex)}  ${node.lastWarning}`.trimEnd();
      if (this.#written.get(node.id) === line) continue;
      this.#written.set(node.id, line);
      this.#output.write(`${line}\n`);
    }
  }
}
