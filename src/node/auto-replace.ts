/** Runs the startup of `--auto-replace` (empty-node.ts) on the real disk and network. */
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { ClusterError } from "../../cluster/base/errors.ts";
import { DEFAULT_TIMINGS, timingsFor } from "../../cluster/transport/timings.ts";
import { writeAtomically } from "../../common/disk.ts";
import { nodeDisk } from "../../common/node-disk.ts";
import { systemClock } from "../base/runtime/clock.ts";
import type { Logger } from "../base/runtime/logger.ts";
import type { ServeConfig } from "../config/config.ts";
import { type DataDirectory, NAMES, setDataAside } from "../replica/directory/data-directory.ts";
import { EmptyNode } from "./empty-node.ts";
import { systemNetwork } from "./peers.ts";
import type { NodeParts } from "./ports.ts";

/**
 * With `--auto-replace` and an empty data directory, waits until it is known under which id the node may run.
 * Returns the directory with that id. Rejects like `EmptyNode.identify`.
 */
export async function awaitIdentity({
  config,
  directory,
  logger,
  lifecycle,
}: NodeParts): Promise<DataDirectory> {
  const isEmpty = !directory.hasLog && directory.ticket === null && directory.restoredFrom === "";
  const { root, tag } = directory;
  const path = join(root, NAMES.disputed);
  // A crash just after the new id was saved leaves the marker behind.
  if (directory.nodeId !== config.nodeId && !directory.hasLog) await rm(path, { force: true });
  if (!config.autoReplace || !isEmpty) return directory;
  const create = (): Promise<void> =>
    writeAtomically(nodeDisk, root, NAMES.disputed, Buffer.from(`${config.nodeId}\n`));
  const { refusedMaxMs, connectMs } = { ...DEFAULT_TIMINGS, ...timingsFor(config.electionTimeoutMs) };
  const assigned = await new EmptyNode({
    config,
    tag,
    marker: { path, exists: existsSync(path), create },
    redialMs: refusedMaxMs + connectMs,
    network: (gate) => systemNetwork(config, gate, logger),
    clock: systemClock,
    lifecycle,
    logger,
  }).identify();
  if (assigned === null) return directory;
  const { nodeId, ticket } = assigned;
  await directory.keepTicket(ticket, nodeId);
  await rm(path, { force: true });
  if (nodeId !== config.nodeId)
    logger.warn(
      { nodeId, configuredNodeId: config.nodeId, dataDir: root },
      "this member has lost its data, and replaces itself under a new id",
    );
  return { ...directory, nodeId, ticket };
}

/**
 * Starts a member with `start`. With `--auto-replace`, a member whose directory turns out to be outdated sets
 * its data aside, and starts again with an empty directory.
 */
export async function replacingIfOutdated<Node>(
  { autoReplace, dataDir }: ServeConfig,
  logger: Logger,
  start: () => Promise<Node>,
): Promise<Node> {
  try {
    return await start();
  } catch (error) {
    if (!autoReplace || !(error instanceof ClusterError) || error.code !== "member_outdated") throw error;
  }
  const folder = await setDataAside(dataDir, systemClock.nowMs());
  logger.warn(
    { code: "member_outdated", folder },
    "the data directory is outdated, so this member has moved its data into a subfolder and replaces itself; delete that folder to free its disk space",
  );
  return await start();
}

/** Returns the configuration for running as `nodeId`, which differs from `--node-id` after a replacement. */
export function withNodeId(config: ServeConfig, nodeId: string): ServeConfig {
  if (nodeId === config.nodeId) return config;
  const initialCluster = config.initialCluster.map(({ id, peer }) => ({
    id: id === config.nodeId ? nodeId : id,
    peer,
  }));
  return { ...config, nodeId, configuredNodeId: config.nodeId, initialCluster };
}
