/** What the command line and a host program both do to start a node. */

import { FatalError } from "../base/errors.js";
import { MEMORY_BYTES_MIN } from "../base/limits/limits.js";
import { containerBytes } from "../base/runtime/given-memory.js";
import type { Logger } from "../base/runtime/logger.js";
import type { ServeConfig } from "../config/config.js";
import { readClusterSecret } from "../config/secret-file.js";
import { formatBytes } from "../config/units.js";
import { loadLmdb } from "../store/state/lmdb-binary.js";
import type { checkNode } from "./check.js";
import type { RunningNode, StartOptions } from "./node.js";

/** Logs the warnings of the configuration, and those of unsafe settings. Throws `ConfigError` for a bad cluster secret. */
export function warnOfChoices(config: ServeConfig, log: Logger, warnings: readonly string[]): void {
  const { durability, clusterSecretFile: file } = config;
  const secret = file === null ? null : readClusterSecret(file);
  if (durability === "os")
    log.warn({ durability }, "with --durability os, acknowledged messages are lost when the power fails");
  for (const warning of warnings) log.warn({}, warning);
  if (secret?.warning) log.warn({ file }, secret.warning);
}

/** The node's modules are loaded only here, when the caller already listens for a stop. Rejects as `startNode` does. */
export async function loadAndStart(config: ServeConfig, options: StartOptions): Promise<RunningNode> {
  await prepare();
  const { startNode } = await import("./node.js");
  return await startNode(config, options);
}

/** See `checkNode`. */
export async function loadAndCheck(...given: Parameters<typeof checkNode>): ReturnType<typeof checkNode> {
  await prepare();
  return await (await import("./check.js")).checkNode(...given);
}

async function prepare(): Promise<void> {
  if (containerBytes() < MEMORY_BYTES_MIN)
    throw new FatalError(
      "memory_too_small",
      `a node needs ${formatBytes(MEMORY_BYTES_MIN)} of memory, and has ${Math.floor(containerBytes() / 2 ** 20)} MiB: raise the limit of its container or service`,
    );
  loadLmdb();
  // Loaded in parts: opening all modules at once can exceed a small descriptor limit.
  await import("../base/runtime/metrics.js");
  await import("../protocols/mqtt/server.js");
}
