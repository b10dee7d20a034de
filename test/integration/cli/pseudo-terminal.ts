/** A command in a real pseudo-terminal, made by util-linux's `script`. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";
import { expect, onTestFinished, type TestContext } from "vitest";
import { quoted } from "../../../common/format.ts";

/** Skips a test on a machine without these programs. BSD's `script` has other flags and no `--version`, so it counts as missing. */
export function needs(context: TestContext, ...programs: readonly string[]): void {
  for (const program of programs) {
    if (spawnSync(program, ["--version"]).status !== 0) context.skip(`${program} is not installed here`);
  }
}

/** An empty folder that is removed after the test. */
export function emptyFolder(): string {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), "jangada-terminal-")));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  return folder;
}

export interface PseudoTerminal {
  type(keys: string): void;
  /** Resolves with all output so far, without colours, once it contains `text`. */
  shows(text: string): Promise<string>;
  /** Returns the rows that a terminal of this width displays after the output so far. */
  rows(columns: number): string[];
  readonly exitCode: Promise<unknown>;
}

/** Interprets line wrapping, and the cursor movement and erasing that readline uses. Other codes stay as text. */
function rowsOf(output: string, columns: number): string[] {
  const rows: string[] = [];
  let [row, column] = [0, 0];
  for (const [text, digits, code] of output.matchAll(/\p{Cc}\[(\d*)([ABCDGJ])|./gsu)) {
    const count = Number(digits || 1);
    if (code === "A" || code === "B") row += code === "A" ? -count : count;
    else if (code === "C" || code === "D") column += code === "D" ? -count : count;
    else if (code === "G") column = count - 1;
    else if (code === "J") rows.splice(row, rows.length, (rows[row] ?? "").slice(0, column));
    else if (text === "\r") column = 0;
    else if (text === "\n") row += 1;
    else {
      if (column === columns) [row, column] = [row + 1, 0];
      const before = (rows[row] ?? "").padEnd(column);
      rows[row] = before.slice(0, column) + text + before.slice(column + 1);
      column += 1;
    }
  }
  return Array.from(rows, (one = "") => one)
    .join("\n")
    .trimEnd()
    .split("\n");
}

export function inTerminal(
  words: readonly string[],
  cwd: string,
  env: Record<string, string> = {},
): PseudoTerminal {
  const child = spawn("script", ["-qefc", `exec ${words.map(quoted).join(" ")}`, "/dev/null"], {
    cwd,
    // Without HISTFILE, bash writes its history into the folder while that is being removed.
    env: { PATH: process.env["PATH"], HOME: cwd, HISTFILE: "", TERM: "dumb", LANG: "C.UTF-8", ...env },
  });
  const exitCode = once(child, "close").then(([code]: unknown[]) => code);
  // The command gets SIGHUP when its terminal closes.
  onTestFinished(() => void child.kill("SIGKILL"));
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
  });
  const screen = (): string => stripVTControlCharacters(output).replaceAll("\r", "");
  return {
    exitCode,
    rows: (columns) => rowsOf(output, columns),
    type: (keys) => void child.stdin.write(keys),
    async shows(text) {
      await expect.poll(screen).toContain(text);
      return screen();
    },
  };
}
