/**
 * Records which users and grants an import has already brought to a cluster. A later import can then tell a
 * new line in mosquitto's files from something that an administrator has removed since.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { z } from "zod";
import { asError, systemCode } from "../../../../common/errors.js";
import { noteWarning } from "../../base/output.js";

export class AccessRecord {
  /** The users and grants of earlier imports, or `undefined` if there is no record. */
  readonly entries: readonly string[] | undefined;
  readonly #path: string;

  /** Reads the record that is kept beside the settings file. */
  constructor(settingsPath: string) {
    this.#path = `${settingsPath}.imported`;
    try {
      this.entries = z.array(z.string()).parse(JSON.parse(readFileSync(this.#path, "utf8")));
    } catch (error) {
      if (systemCode(error) !== "ENOENT")
        noteWarning(`${this.#path} is unreadable, so the import cannot tell which users and grants are new`);
    }
  }

  /** Adds entries to the file. A failure is only a warning, because the import itself has succeeded. */
  add(entries: readonly string[]): void {
    const all = [...new Set([...(this.entries ?? []), ...entries])];
    if (all.length === this.entries?.length) return;
    const temporary = `${this.#path}.${process.pid}.tmp`;
    try {
      writeFileSync(temporary, `${JSON.stringify(all, null, 2)}\n`, { flag: "wx", mode: 0o600 });
      renameSync(temporary, this.#path);
    } catch (error) {
      noteWarning(
        `could not write ${this.#path} (${asError(error).message}), which a later import needs to tell new users and grants from removed ones`,
      );
    }
  }
}
