/**
 * Standard output and standard error. Writing waits for a slow reader, also at exit. A closed pipe ends the
 * program quietly; any other write error is a failure.
 */

import { once } from "node:events";
import type { JangadaError } from "../../../clients/js/src/errors.js";
import { escaped } from "../../../common/format.js";
import { ClientFailure } from "./failure.js";

/**
 * How long the exit waits for a stalled reader, such as a pager. Long, because giving up loses output and
 * waiting costs nothing.
 */
const UNREAD_MS_MAX = 3_600_000;

/** The write error of standard output, if any. */
let broken: NodeJS.ErrnoException | undefined;
let defersOutputErrors = false;

/** Makes a write error on standard output end the program. Errors on standard error are ignored. */
export function endOnBrokenOutput(): void {
  process.stdout.on("error", (error) => {
    broken = error;
    if (!defersOutputErrors) endBroken(error);
  });
  process.stderr.on("error", () => undefined);
}

/**
 * Lets the command finish despite a write error, so that `jangada pub ... | head -1` publishes all its lines.
 */
export function deferOutputErrors(): void {
  defersOutputErrors = true;
}

/** `jangada sub ... | head -1` closes the pipe: that is an end, not an error. Anything else, as a full disk, is a failure. */
function endBroken(error: NodeJS.ErrnoException, isDone = false): never {
  if (error.code === "EPIPE") process.exit();
  const reason = `standard output cannot be written: ${error.message}`;
  noteFailure(new ClientFailure("output_failed", isDone ? `${reason}; what was asked for is done` : reason));
  process.exit(1);
}

/** Writes and, when the reader is slow, waits until it has read. Text for a terminal is escaped; a pipe gets it as it is. */
export async function print(bytes: string | Uint8Array): Promise<void> {
  const safe = typeof bytes === "string" && process.stdout.isTTY ? escaped(bytes) : bytes;
  if (broken !== undefined || process.stdout.write(safe)) return;
  await once(process.stdout, "drain").catch((error: unknown) => {
    if (!defersOutputErrors) throw error;
  });
}

/**
 * As `print`, but waits until the system has taken these very bytes. "unread": the reader has gone, or `signal` was
 * aborted first.
 */
export function printThrough(
  bytes: string | Uint8Array,
  signal: AbortSignal,
): Promise<"written" | "unread" | "failed"> {
  const safe = typeof bytes === "string" && process.stdout.isTTY ? escaped(bytes) : bytes;
  return new Promise((resolve) => {
    const giveUp = (): void => resolve("unread");
    signal.addEventListener("abort", giveUp);
    process.stdout.write(safe, (error?: NodeJS.ErrnoException | null) => {
      signal.removeEventListener("abort", giveUp);
      resolve(error ? (error.code === "EPIPE" ? "unread" : "failed") : "written");
    });
  });
}

/** Text from elsewhere, fit for one line of a terminal: control characters are gone. */
export function oneLine(text: string): string {
  return text.replace(/\p{Cc}+/gu, " ");
}

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** One line for people, on standard error. */
export function note(text: string): void {
  process.stderr.write(`jangada: ${escaped(text)}\n`);
}

export function noteWarning(text: string): void {
  note(`warning: ${oneLine(text)}`);
}

/** Prints the value with `--json`, else the text or the lines; the cells of a line that is a list are separated by tabs. */
export function report(
  given: { readonly json?: boolean },
  value: object,
  lines: string | readonly (string | readonly string[])[],
): Promise<void> {
  if (given.json === true) return print(`${JSON.stringify(value)}\n`);
  if (typeof lines === "string") return print(lines);
  return print(lines.map((line) => `${[line].flat().map(oneLine).join("\t")}\n`).join(""));
}

/** The line about a command that failed. */
export function noteFailure({ code, message }: JangadaError): void {
  note(`${code}: ${message}`);
}

/** Exits after flushing: `process.exit` alone discards output that a full pipe has not taken. */
export async function endWith(code: number): Promise<never> {
  // Also applies if the pipe breaks now, so that a departing reader cannot turn a failure into success.
  process.exitCode = code;
  const isDone = defersOutputErrors && code === 0;
  defersOutputErrors = false;
  endWithin(UNREAD_MS_MAX);
  await Promise.all([process.stdout, process.stderr].map(written));
  // The event may be still to come.
  const error = broken ?? process.stdout.errored;
  if (error) endBroken(error, isDone);
  process.exit();
}

/** Exits with a failure after `delayMs` milliseconds if unread output still holds the process. */
export function endWithin(delayMs: number): void {
  setTimeout(() => {
    noteFailure(new ClientFailure("output_unread", "the output is not being read; the end of it is lost"));
    process.exit(1);
  }, delayMs);
}

/** Resolves when the system has taken all that was written so far, or will never take it. */
function written(stream: NodeJS.WriteStream): Promise<void> {
  return new Promise((resolve) => {
    if (stream.writableLength === 0) resolve();
    else stream.write("", () => resolve());
  });
}

/** Ends with an empty line. The last column is unpadded, so that a long name there moves no column. */
export function table(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return "";
  const all = [titles, ...rows];
  const widths = titles.slice(0, -1).map((_, at) => Math.max(...all.map((row) => row[at]?.length ?? 0)));
  const lines = all.map((row) => row.map((cell, at) => oneLine(cell).padStart(widths[at] ?? 0)).join("  "));
  return `${lines.join("\n")}\n\n`;
}
