/** Prompts for passwords on the terminal without echoing the input. */
import { openSync, writeSync } from "node:fs";
import { ReadStream } from "node:tty";
import { stripVTControlCharacters } from "node:util";
import { ConfigError } from "../../base/errors.ts";
import { oneLine } from "./output.ts";

const CTRL_C = "\u0003";
const CTRL_D = "\u0004";
const CTRL_U = "\u0015";
const ERASE: readonly string[] = ["\u007f", "\b"];
/** The conventional exit code of a process that was interrupted by SIGINT. */
const INTERRUPTED = 130;

/**
 * Prompts with each question and returns the lines typed, without echoing them. Returns `null` if there is no
 * terminal. Uses `/dev/tty` directly, because standard input may carry a payload and standard error may be
 * redirected. Throws `ConfigError` if the input ends early.
 */
export async function askHidden(questions: readonly string[]): Promise<readonly string[] | null> {
  let descriptor: number;
  try {
    descriptor = openSync("/dev/tty", "r+");
  } catch {
    return null;
  }
  const terminal = new ReadStream(descriptor).setRawMode(true).setEncoding("utf8");
  const keys = keysOf(terminal);
  const entries: string[] = [];
  try {
    for (const question of questions) {
      writeSync(descriptor, `${oneLine(question)}: `);
      const entry = await lineOf(keys).finally(() => writeSync(descriptor, "\n"));
      if (entry === CTRL_C) {
        terminal.setRawMode(false);
        process.exit(INTERRUPTED);
      }
      entries.push(entry);
    }
    return entries;
  } finally {
    terminal.setRawMode(false).destroy();
  }
}

/**
 * Yields the characters typed on the terminal, without escape sequences such as arrow keys and bracketed
 * paste markers.
 */
async function* keysOf(terminal: ReadStream): AsyncGenerator<string> {
  for await (const text of terminal) yield* stripVTControlCharacters(String(text)).replace(/\r\n?/g, "\n");
}

/**
 * Reads one line, handling Backspace and Ctrl-U, or returns `CTRL_C` if interrupted. `node:readline` is not
 * used because it ignores Backspace when `TERM` is `dumb`.
 */
async function lineOf(keys: AsyncGenerator<string>): Promise<string> {
  const typed: string[] = [];
  for (;;) {
    const { done, value: key } = await keys.next();
    if (done === true || key === CTRL_D) throw new ConfigError("no password was given");
    if (key === CTRL_C) return key;
    if (key === "\n") return typed.join("");
    if (ERASE.includes(key)) typed.pop();
    else if (key === CTRL_U) typed.length = 0;
    else typed.push(key);
  }
}
