/** Questions on the terminal whose answers are not shown. */
import { openSync, writeSync } from "node:fs";
import { ReadStream } from "node:tty";
import { stripVTControlCharacters } from "node:util";
import { ConfigError } from "../../base/errors.js";
import { oneLine } from "./output.js";

const CTRL_C = "\u0003";
const CTRL_D = "\u0004";
const CTRL_U = "\u0015";
const ERASE: readonly string[] = ["\u007f", "\b"];
/** The exit code of a shell's child after SIGINT. */
const INTERRUPTED = 130;

/**
 * An answer for each question; `null` without a terminal. It uses the terminal itself, since standard input may be a payload and standard
 * error a file. Throws `ConfigError` when the input ends early.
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
  const answers: string[] = [];
  try {
    for (const question of questions) {
      writeSync(descriptor, `${oneLine(question)}: `);
      const answer = await lineOf(keys).finally(() => writeSync(descriptor, "\n"));
      if (answer === CTRL_C) {
        terminal.setRawMode(false);
        process.exit(INTERRUPTED);
      }
      answers.push(answer);
    }
    return answers;
  } finally {
    terminal.setRawMode(false).destroy();
  }
}

/** Without arrow keys and the marks around pasted text. */
async function* keysOf(terminal: ReadStream): AsyncGenerator<string> {
  for await (const text of terminal) yield* stripVTControlCharacters(String(text)).replace(/\r\n?/g, "\n");
}

/** Not `node:readline`, which does not erase on a terminal that calls itself dumb. */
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
