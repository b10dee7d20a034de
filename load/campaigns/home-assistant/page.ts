/** Follows docs/devices/home.md as a reader would. It runs that page's shell commands, and extracts its form values and its YAML. */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { builtFile, repositoryRoot } from "../../lib/paths.ts";

const PAGE = "docs/devices/home.md";
const COMMAND_TIMEOUT_MS = 60_000;

export class Page {
  readonly text = readFileSync(join(repositoryRoot(), PAGE), "utf8");
  /** The manual's commands that have been run so far. */
  readonly typed: string[] = [];
  readonly #variables = new Map<string, string>();

  /** Returns the commands of a section, which are its indented lines. A line that ends in a backslash continues on the next line. */
  commands(section: string): readonly string[] {
    const prose = this.#section(section).replace(/^```.*?^```/gms, "");
    return prose.replace(/\\\n */g, "").match(/(?<=^ {4})\S.*/gm) ?? [];
  }

  /** Runs a section's commands against the node that has this data directory. Throws if a command fails. */
  async type(section: string, dataDir: string): Promise<void> {
    // Skip the command that starts the node, because the caller has already started it.
    for (const command of this.commands(section).filter((line) => !line.startsWith("npx jangada serve"))) {
      const [, name, inner = command] = /^(\w+)=\$\((.*)\)$/.exec(command) ?? [];
      const env = {
        ...Object.fromEntries(this.#variables),
        JANGADA_DATA_DIR: dataDir,
        NODE: process.execPath,
        PROGRAM: builtFile("jangada.js"),
      };
      const line = inner.replace("npx jangada", '"$NODE" "$PROGRAM"');
      const { stdout } = await promisify(execFile)("/bin/sh", ["-c", line], {
        env,
        timeout: COMMAND_TIMEOUT_MS,
      });
      if (name !== undefined) this.#variables.set(name, stdout.trim());
      this.typed.push(command);
    }
  }

  /** Returns the value that one of the commands has assigned to a shell variable. */
  variable(name: string): string {
    const value = this.#variables.get(name);
    if (value === undefined) throw new Error(`no command of ${PAGE} has set ${name}`);
    return value;
  }

  /** Returns the values that the manual gives for Home Assistant's setup form, by their labels. */
  fields(): Record<string, string> {
    const rows = this.#section("Connecting Home Assistant").matchAll(/^\| (.+?) \| `(.+?)` \|/gm);
    return Object.fromEntries(
      [...rows].map(([, label, value = ""]) => [
        label,
        value.startsWith("$") ? this.variable(value.slice(1)) : value,
      ]),
    );
  }

  /** The content of a section's fenced block. */
  block(section: string): string {
    const block = /^```\w+\n(.*?)^```/ms.exec(this.#section(section))?.[1];
    if (block === undefined) throw new Error(`"${section}" in ${PAGE} has no fenced block`);
    return block;
  }

  #section(title: string): string {
    const section = this.text.split(/^## /m).find((one) => one.startsWith(`${title}\n`));
    if (section === undefined) throw new Error(`${PAGE} has no section "${title}"`);
    return section;
  }
}
