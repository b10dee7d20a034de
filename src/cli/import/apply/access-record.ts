/**
 * Records which users and rules an import has already brought to a cluster. A later import can then tell a
 * new line in mosquitto's files from something that an administrator has removed since. Each cluster has its
 * own entries, because the same files are often imported into a trial cluster first.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import * as z from "zod";
import { asError, systemCode } from "../../../../common/errors.ts";
import { noteWarning } from "../../base/output.ts";

/** The key of the entries whose cluster was not recorded. */
const UNKNOWN_CLUSTER = "";

const entriesSchema = z.array(z.string());
/** The entries by cluster id. Release 1.2.0 wrote a single list. */
const fileSchema = z.union([
  entriesSchema.transform((entries) => ({ [UNKNOWN_CLUSTER]: entries })),
  z.record(z.string(), entriesSchema),
]);

export class AccessRecord {
  /** The users and grants of earlier imports that went to this cluster, or may have. */
  readonly own: readonly string[];
  /** The users and grants of all earlier imports, or `undefined` if there is no record. */
  readonly all: readonly string[] | undefined;
  /** Whether an earlier import has recorded this cluster's id. */
  readonly knowsCluster: boolean;
  readonly #byCluster: Readonly<Record<string, readonly string[]>> = {};
  readonly #clusterId: string;
  readonly #path: string;

  /** Reads the record that is kept beside the settings file. */
  constructor(settingsPath: string, clusterId: string) {
    this.#path = `${settingsPath}.imported`;
    this.#clusterId = clusterId;
    try {
      this.#byCluster = fileSchema.parse(JSON.parse(readFileSync(this.#path, "utf8")));
      this.all = Object.values(this.#byCluster).flat();
    } catch (error) {
      if (systemCode(error) !== "ENOENT")
        noteWarning(`${this.#path} is unreadable, so the import cannot tell which users and grants are new`);
    }
    this.knowsCluster = clusterId in this.#byCluster;
    this.own = this.#byCluster[this.knowsCluster ? clusterId : UNKNOWN_CLUSTER] ?? [];
  }

  /** Replaces this cluster's entries. A failure is only a warning, because the import itself has succeeded. */
  save(entries: readonly string[]): void {
    const all = { ...this.#byCluster, [this.#clusterId]: [...new Set(entries)] };
    if (isDeepStrictEqual(all, this.#byCluster)) return;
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
