/** Writes the settings file. A checksum in its head tells a file of an earlier import from one that the user has changed. */
import { createHash } from "node:crypto";
import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { stringify } from "yaml";
import { systemCode } from "../../../common/errors.js";
import { ConfigError } from "../../base/errors.js";
import { settingsIn } from "../../config/settings-file.js";
import { ClientFailure } from "../base/failure.js";
import type { SettingValue } from "./plan/draft.js";

type Settings = ReadonlyMap<string, SettingValue>;

export interface SettingsFile {
  readonly path: string;
  /** `edited`: it is the user's, and stays as it is. */
  readonly state: "new" | "outdated" | "current" | "edited";
  /** What the file has after the import. */
  readonly text: string;
  /** Of an edited file: the lines of the import that it does not have. */
  readonly lacks: readonly string[];
}

function withHead(body: string): string {
  const sum = createHash("sha256").update(body).digest("hex").slice(0, 16);
  return `# Written by jangada import mosquitto (${sum}). Once you change it, an import leaves it alone.\n${body}`;
}

function failure(path: string, error: unknown): ClientFailure {
  const cause = `${path} cannot be used as the settings file (${systemCode(error)})`;
  return new ClientFailure(
    "output_failed",
    `${cause}; name a file in a folder that this account may write with --out`,
  );
}

/** `undefined` if there is none. Throws `ClientFailure`. */
function presentText(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    if (systemCode(error) === "ENOENT") return undefined;
    throw failure(path, error);
  }
}

/** The data directory that an existing settings file names. Throws `ConfigError` for a file of another kind. */
export function dataDirIn(path: string): string | undefined {
  const value = valuesIn(presentText(path) ?? "", path).get("data-dir");
  return typeof value === "string" ? value : undefined;
}

function valuesIn(text: string, path: string): ReadonlyMap<string, unknown> {
  try {
    return new Map(settingsIn(Buffer.from(text), path));
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new ConfigError(
      `${path} exists and is not a settings file in YAML; correct it, or name another with --out`,
    );
  }
}

export function settingsFileOf(path: string, settings: Settings): SettingsFile {
  const text = withHead(stringify(settings, { lineWidth: 0 }));
  const present = presentText(path);
  if (present === undefined || present === "") return { path, state: "new", text, lacks: [] };
  if (present === text) return { path, state: "current", text, lacks: [] };
  if (present === withHead(present.slice(present.indexOf("\n") + 1)))
    return { path, state: "outdated", text, lacks: [] };
  const values = valuesIn(present, path);
  const lacks = [...settings]
    .filter(([name, value]) => String(values.get(name)) !== String(value))
    .map(([name, value]) => stringify({ [name]: value }, { lineWidth: 0 }).trim());
  return { path, state: "edited", text: present, lacks };
}

/** Throws `ClientFailure`. */
export function writeSettings({ path, state, text }: SettingsFile): void {
  if (state === "current" || state === "edited") return;
  // A file that was cut short would pass for an edited one ever after.
  const aside = `${path}.${process.pid}.tmp`;
  try {
    writeFileSync(aside, text, { flag: "wx" });
    renameSync(aside, path);
  } catch (error) {
    if (systemCode(error) !== "EEXIST") rmSync(aside, { force: true });
    throw failure(path, error);
  }
}
