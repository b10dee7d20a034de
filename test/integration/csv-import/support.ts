import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { splitLine } from "../../../src/cli/completion/shell-words.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { run } from "../cli/in-process.ts";
import type { Outcome } from "../cli/support.ts";

interface Previewed {
  readonly topic: string;
  readonly time: string;
  readonly value: unknown;
}

/** Writes `content` to a new file, and returns its path. */
export function saved(content: string | Buffer, name = "export"): string {
  const path = join(testDirectory("import"), name);
  writeFileSync(path, content);
  return path;
}

/** Saves `content` as a file and imports it, into the topic `t` unless `flags` name another. */
export function importFile(content: string | Buffer, flags: string): Promise<Outcome> {
  const topic = flags.includes("--topic") ? [] : ["--topic", "t"];
  return run(["import", "csv", saved(content), ...topic, ...splitLine(`${flags} `).words]);
}

/** Returns the readings that a dry run shows, in the order of the file. Rejects with the error output. */
export async function preview(content: string | Buffer, flags = ""): Promise<Previewed[]> {
  const { code, stdout, stderr } = await importFile(content, `${flags} --dry-run --json`);
  if (code !== 0) throw new Error(stderr);
  return JSON.parse(stdout.toString()).first;
}
