/**
 * Writes the imported settings file. A checksum in its first line distinguishes an earlier import's file from
 * one that the user has edited.
 */
import { createHash } from "node:crypto";
import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import yaml from "js-yaml";
import { systemCode } from "../../../common/errors.ts";
import { ConfigError } from "../../base/errors.ts";
import { decodeText } from "../../config/encoding.ts";
import { settingsIn } from "../../config/settings-file.ts";
import { ClientFailure } from "../base/failure.ts";
import type { SettingValue } from "./plan/draft.ts";

type Settings = ReadonlyMap<string, SettingValue>;

export interface SettingsFile {
  readonly path: string;
  /**
   * How the file on disk compares with the imported settings. An `edited` file was changed by the user, and
   * is never overwritten.
   */
  readonly state: "new" | "outdated" | "current" | "edited";
  /** The text that the Jangada settings file has once the import has finished. */
  readonly text: string;
  /**
   * The imported settings, as YAML lines, that the user's edited settings file lacks or sets differently.
   * Empty unless `state` is `edited`.
   */
  readonly lacks: readonly string[];
}

function yamlOf(settings: Readonly<Record<string, SettingValue>>): string {
  return yaml.dump(settings, {
    schema: yaml.CORE_SCHEMA,
    lineWidth: -1,
    noCompatMode: true,
    quotingType: '"',
  });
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

/**
 * Returns the contents of the settings file, or `undefined` if it does not exist. Throws `ClientFailure` if
 * it is unreadable, and `ConfigError` if it cannot be decoded.
 */
function presentText(path: string): string | undefined {
  let bytes: Buffer;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    if (systemCode(error) === "ENOENT") return undefined;
    throw failure(path, error);
  }
  return decodeText(bytes, (fault) => new ConfigError(`${path}: ${fault}`));
}

/**
 * Returns the `data-dir` of an existing settings file, if any. Throws `ConfigError` if the file is not a
 * settings file.
 */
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
  const text = withHead(yamlOf(Object.fromEntries(settings)));
  const present = presentText(path);
  if (present === undefined || present === "") return { path, state: "new", text, lacks: [] };
  if (present === text) return { path, state: "current", text, lacks: [] };
  if (present === withHead(present.slice(present.indexOf("\n") + 1)))
    return { path, state: "outdated", text, lacks: [] };
  const values = valuesIn(present, path);
  const lacks = [...settings]
    .filter(([name, value]) => String(values.get(name)) !== String(value))
    .map(([name, value]) => yamlOf({ [name]: value }).trim());
  return { path, state: "edited", text: present, lacks };
}

/** Writes the settings file if it is new or outdated. Throws `ClientFailure` if the write fails. */
export function writeSettingsFile({ path, state, text }: SettingsFile): void {
  if (state === "current" || state === "edited") return;
  // Write the settings to a temporary file and rename it, so that a crash cannot leave a partial file. A
  // later import would assume that the user had edited the partial file, and would never replace it.
  const aside = `${path}.${process.pid}.tmp`;
  try {
    writeFileSync(aside, text, { flag: "wx" });
    renameSync(aside, path);
  } catch (error) {
    if (systemCode(error) !== "EEXIST") rmSync(aside, { force: true });
    throw failure(path, error);
  }
}
