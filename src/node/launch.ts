/** The startup steps that the command line and embedding programs have in common. */

import { assertNotWindows } from "../../cluster/log/directory-lock.ts";
import { formatExactBytes } from "../../common/units.ts";
import { FatalError } from "../base/errors.ts";
import { MEMORY_BYTES_MIN } from "../base/limits/limits.ts";
import { containerBytes } from "../base/runtime/given-memory.ts";
import type { Logger } from "../base/runtime/logger.ts";
import type { ServeConfig } from "../config/config.ts";
import { loadClusterSecret } from "../config/secret-file.ts";
import { loadLmdb } from "../store/state/lmdb-binary.ts";
import type { dryRunNode } from "./check.ts";
import type { RunningNode, StartOptions } from "./node.ts";

/**
 * Logs the given configuration warnings, and warns about unsafe settings. Throws `ConfigError` if the cluster
 * secret is invalid.
 */
export function logConfigWarnings(config: ServeConfig, log: Logger, warnings: readonly string[]): void {
  const { durability } = config;
  const secret = loadClusterSecret(config, (file, warning) => log.warn({ file }, warning));
  if (durability === "os")
    log.warn({ durability }, "with --durability os, acknowledged messages are lost when the power fails");
  for (const warning of warnings) log.warn({}, warning);
  if (secret !== null && secret.accepted.length > 1)
    log.warn(
      { file: config.additionalClusterSecretFile },
      "this node accepts two cluster secrets: remove --additional-cluster-secret-file once every member and edge has the new secret in --cluster-secret-file",
    );
}

/**
 * Imports the node's code and starts the node. The import is dynamic so that the caller can install its stop
 * handlers first, and does not miss a stop request while the code loads. Rejects with the same errors as
 * `startNode`.
 */
export async function loadAndStart(config: ServeConfig, options: StartOptions): Promise<RunningNode> {
  await prepare(config);
  const { startNode } = await import("./node.ts");
  return await startNode(config, options);
}

/** Loads the node's modules and performs a dry run of startup. See `dryRunNode`. */
export async function loadAndCheck(...given: Parameters<typeof dryRunNode>): ReturnType<typeof dryRunNode> {
  await prepare(given[0]);
  return await (await import("./check.ts")).dryRunNode(...given);
}

async function prepare({ edgeOf }: ServeConfig): Promise<void> {
  if (edgeOf.length === 0) assertNotWindows();
  if (containerBytes() < MEMORY_BYTES_MIN)
    throw new FatalError(
      "memory_too_small",
      `a node needs ${formatExactBytes(MEMORY_BYTES_MIN)} of memory, and has ${Math.floor(containerBytes() / 2 ** 20)} MiB: raise the limit of its container or service`,
    );
  loadLmdb();
  // Load the modules in stages, because opening them all at once can exceed a low file descriptor limit.
  await import("../base/runtime/metrics.ts");
  await import("../protocols/mqtt/server.ts");
}
