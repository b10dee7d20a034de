/**
 * Finds the `memory` setting before the rest of the program is loaded, because the options of Node.js depend on
 * it. Errors are ignored here: the configuration is loaded in full later, and reports them.
 */
import { statSync } from "node:fs";
import { parseArgs } from "node:util";
import { parseBytes } from "../../../common/units.ts";
import { MEMORY_BYTES_MIN } from "../../base/limits/limits.ts";
import { readUpTo, withHome } from "../../config/paths.ts";

/** Returns the setting in bytes from the flags, the environment or the file, or `null` if it is not valid. */
export async function memorySetting(args: string[], env: NodeJS.ProcessEnv): Promise<number | null> {
  const options = { memory: { type: "string" }, config: { type: "string" } } as const;
  const { memory, config = env["JANGADA_CONFIG"] } = parseArgs({ args, options, strict: false }).values;
  let given: unknown = memory || env["JANGADA_MEMORY"];
  if (!given && typeof config === "string") given = await memoryInFile(config).catch(() => undefined);
  const bytes = parseBytes(String(given)) ?? 0;
  return bytes >= MEMORY_BYTES_MIN ? bytes : null;
}

async function memoryInFile(given: string): Promise<unknown> {
  const path = withHome(given);
  // A pipe or an inherited descriptor can be read only once.
  if (/^\/dev\/(?:stdin|fd\/)/.test(path) || !statSync(path).isFile()) return undefined;
  const { SETTINGS_FILE_BYTES_MAX, settingsIn } = await import("../../config/settings-file.ts");
  return new Map(settingsIn(readUpTo(path, SETTINGS_FILE_BYTES_MAX), path)).get("memory");
}
