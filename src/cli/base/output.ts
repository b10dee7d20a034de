/**
 * Writes to standard output and standard error. Writes wait for a slow reader, also at exit. A closed pipe
 * ends the program quietly, and any other write error is a failure.
 */

import { once } from "node:events";
import type { JangadaError } from "../../../clients/js/src/base/errors.ts";
import { escaped, formatCount } from "../../../common/format.ts";
import { ClientFailure } from "./failure.ts";

/**
 * How long the CLI waits before exiting for another program, such as a pager, to read the remaining output.
 * The timeout is long because any unread output is lost at exit.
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
 * Keeps the CLI running when a write to standard output fails, instead of exiting at once. For example,
 * `jangada pub ... | head -1` must go on publishing after `head` has closed the pipe.
 */
export function deferOutputErrors(): void {
  defersOutputErrors = true;
}

/**
 * Exits after a write error on standard output. A closed pipe, as in `jangada sub ... | head -1`, exits
 * quietly. Any other error, such as a full disk, is reported and exits with code 1.
 */
function endBroken(error: NodeJS.ErrnoException, isDone = false): never {
  if (error.code === "EPIPE") process.exit();
  const reason = `standard output cannot be written: ${error.message}`;
  noteFailure(new ClientFailure("output_failed", isDone ? `${reason}; what was asked for is done` : reason));
  process.exit(1);
}

/**
 * Writes to standard output, and waits for it to drain if the reader is slow. Control characters in strings
 * are escaped only if the output is a terminal.
 */
export async function print(bytes: string | Uint8Array): Promise<void> {
  const safe = typeof bytes === "string" && process.stdout.isTTY ? escaped(bytes) : bytes;
  if (broken !== undefined || process.stdout.write(safe)) return;
  await once(process.stdout, "drain").catch((error: unknown) => {
    if (!defersOutputErrors) throw error;
  });
}

/**
 * Writes to standard output like `print`, but waits until the operating system has accepted these bytes.
 * Resolves with "unread" if the reader closed the pipe or `signal` was aborted first.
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

/** Replaces control characters with spaces, so that untrusted text is safe to print on one line. */
export function oneLine(text: string): string {
  return text.replace(/\p{Cc}+/gu, " ");
}

/** Formats a count with its noun and without a thousands separator, so that scripts can read it. */
export const counted = (count: number, noun: string): string => formatCount(count, noun, String);

/** Prints a human-readable message on standard error. */
export function note(text: string): void {
  process.stderr.write(`jangada: ${escaped(text)}\n`);
}

export function noteWarning(text: string): void {
  note(`warning: ${oneLine(text)}`);
}

/**
 * Prints a command's result: `value` as JSON with `--json`, and otherwise `lines`. A line given as an array
 * is printed as tab-separated cells.
 */
export function report(
  given: { readonly json?: boolean },
  value: object,
  lines: string | readonly (string | readonly string[])[],
): Promise<void> {
  if (given.json === true) return print(`${JSON.stringify(value)}\n`);
  if (typeof lines === "string") return print(lines);
  return print(lines.map((line) => `${[line].flat().map(oneLine).join("\t")}\n`).join(""));
}

/** Prints the error code and message of a failed command on standard error. */
export function noteFailure({ code, message }: JangadaError): void {
  note(`${code}: ${message}`);
}

/**
 * Flushes the output and exits with `code`. `process.exit` alone would discard output that is still buffered
 * for a full pipe.
 */
export async function endWith(code: number): Promise<never> {
  // Set the exit code before flushing the output. If the reader closes the pipe during the flush, the process
  // exits at once, and a failed command must not exit with 0.
  process.exitCode = code;
  const isDone = defersOutputErrors && code === 0;
  defersOutputErrors = false;
  endWithin(UNREAD_MS_MAX);
  await Promise.all([process.stdout, process.stderr].map(written));
  // Check whether writing to standard output failed. `broken` is set by the stream's `error` event, which may
  // not have fired yet, so also read `errored`.
  const error = broken ?? process.stdout.errored;
  if (error) endBroken(error, isDone);
  process.exit();
}

/** Exits with a failure after `delayMs` if the process is still waiting for its output to be read. */
export function endWithin(delayMs: number): void {
  setTimeout(() => {
    noteFailure(new ClientFailure("output_unread", "the output is not being read; the end of it is lost"));
    process.exit(1);
  }, delayMs);
}

/** Resolves when everything written to `stream` so far has been flushed, or the write has failed. */
function written(stream: NodeJS.WriteStream): Promise<void> {
  return new Promise((resolve) => {
    if (stream.writableLength === 0) resolve();
    else stream.write("", () => resolve());
  });
}

/**
 * Formats rows as a right-aligned table, followed by an empty line. The last column is not padded, so a long
 * name in it does not shift the other rows.
 */
export function table(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return "";
  const all = [titles, ...rows];
  const widths = titles.slice(0, -1).map((_, at) => Math.max(...all.map((row) => row[at]?.length ?? 0)));
  const lines = all.map((row) => row.map((cell, at) => oneLine(cell).padStart(widths[at] ?? 0)).join("  "));
  return `${lines.join("\n")}\n\n`;
}
