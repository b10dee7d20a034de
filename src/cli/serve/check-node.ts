/**
 * `jangada serve --check`: reports what startup would warn about, delete or reject, in the output format of
 * `jangada doctor`.
 */

import { constants } from "node:os";
import { asError, systemCode } from "../../../common/errors.ts";
import { escaped } from "../../../common/format.ts";
import { ConfigError } from "../../base/errors.ts";
import { type Logger, silentLogger } from "../../base/runtime/logger.ts";
import type { ServeConfig } from "../../config/config.ts";
import { loadAndCheck, logConfigWarnings } from "../../node/launch.ts";
import { oneLine } from "../base/output.ts";

/**
 * Checks whether the node would start. Returns exit code 0 if so, and 1 otherwise. Throws `ConfigError` in
 * the same cases as `runNode`.
 */
export async function runStartupCheck(config: ServeConfig, warnings: readonly string[]): Promise<number> {
  // Turn stop signals into `process.exit`, so that exit handlers run. `serve --check` works on a temporary
  // copy of the node's data, which contains signing keys, and an exit handler deletes that copy.
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
    process.on(signal, () => process.exit(128 + constants.signals[signal]));
  const warn = (facts: object, text: string): void => say("hm  ", withFacts(text, facts));
  const logger: Logger = { ...silentLogger, warn, error: warn };
  logConfigWarnings(config, logger, warnings);
  try {
    const { isInUse } = await loadAndCheck(config, logger, (text) => say("ok  ", text));
    const when = isInUse ? " once the one that runs in its data directory has stopped" : "";
    say("ok  ", `the node would start${when}; its ports and other nodes were not tried`);
    return 0;
  } catch (error) {
    if (error instanceof ConfigError || systemCode(error) === "check_failed") throw error;
    say("bad ", `the node would not start: ${systemCode(error) || "internal"}: ${asError(error).message}`);
    return 1;
  }
}

function say(sign: string, text: string): void {
  process.stdout.write(`${sign}${escaped(oneLine(text))}\n`);
}

function withFacts(text: string, facts: object): string {
  const words = Object.entries(facts).map(([name, value]) => `${name}: ${value}`);
  return words.length === 0 ? text : `${text} (${words.join("; ")})`;
}
