/**
 * Implements `serve --check`, a dry run of startup. It runs the real startup code on a temporary copy of the
 * data directory, without using the network, and so gets the same errors and warnings. It also reports what a
 * real startup would change, such as which messages retention would delete.
 */

import { existsSync } from "node:fs";
import { isLocked } from "../../cluster/log/directory-lock.ts";
import type { SegmentLog } from "../../cluster/log/segment-log.ts";
import { isDamage } from "../../common/errors.ts";
import { formatBytes, formatCount } from "../../common/format.ts";
import { FatalError } from "../base/errors.ts";
import { canHold } from "../base/limits/limits.ts";
import { systemClock } from "../base/runtime/clock.ts";
import { type Logger, silentLogger } from "../base/runtime/logger.ts";
import type { ServeConfig } from "../config/config.ts";
import { GROUP, openDataDirectory } from "../replica/directory/data-directory.ts";
import { ShadowDirectory } from "../replica/directory/shadow-directory.ts";
import { createStorage } from "../replica/storage.ts";
import { tooLittleMemory } from "../state-machine/footprint.ts";
import { withNodeId } from "./auto-replace.ts";
import { type Core, closeCore, createCore } from "./core.ts";
import { Front, keptAlive, openTls } from "./front.ts";
import { Lifecycle } from "./lifecycle.ts";
import { type PeerNetwork, silentTransport } from "./peers.ts";
import { type CorePorts, systemPorts } from "./ports.ts";
import { ownBounds, workerCount, workerMemory } from "./workers/sizing.ts";
import { workerFailed } from "./workers/workers.ts";

/**
 * How many times `serve --check` examines the data directory of a running node before it reports corruption.
 * A file can look corrupt merely because the node wrote to it while it was being read.
 */
const ATTEMPTS_MAX = 3;

export interface DryRunResult {
  /** Whether another process holds the lock on the data directory, and would have to stop first. */
  readonly isInUse: boolean;
}

/**
 * Performs a dry run of startup. Resolves if the node would start. Otherwise rejects with the error that
 * `startNode` would give, or with `FatalError` `check_failed`. Startup warnings go to `logger`. Informational
 * lines, such as what retention would keep, go to `tell`.
 */
export async function dryRunNode(
  given: ServeConfig,
  logger: Logger,
  tell: (text: string) => void,
): Promise<DryRunResult> {
  const isEdge = given.edgeOf.length > 0;
  const config = isEdge ? given : { ...given, workers: workerCount(given) };
  const tls = await openTls(config, { logger });
  let front: Front | undefined;
  try {
    front = new Front(config, { logger }, tls, "");
    if (!isEdge) return await keptAlive(checkDirectory(front, tell));
    // Log the authentication warnings on the assumption that clients must log in (`isClosed`). A dry run
    // cannot know whether they must: this node gets its access rules from the cluster, which the dry run does
    // not contact.
    front.warnAboutAuthentication({ isClosed: true });
    tell("an edge has no data directory, and its members were not asked");
    return { isInUse: false };
  } finally {
    if (front === undefined) tls?.close();
    front?.close();
  }
}

async function checkDirectory(front: Front, tell: (text: string) => void): Promise<DryRunResult> {
  const { config, logger } = front.parts;
  for (let attempt = 1; ; attempt += 1) {
    const shadow = new ShadowDirectory(config.dataDir);
    const isInUse = await isLocked(shadow.original);
    const isLast = !isInUse || attempt === ATTEMPTS_MAX;
    const lines: (() => void)[] = [];
    const later = (level: "warn" | "error") => (facts: object, text: string) =>
      void lines.push(() => logger[level](JSON.parse(shadow.translated(JSON.stringify(facts))), text));
    try {
      await shadow.fill();
      const { isSound, isClosed } = await dryRunStartup(front, shadow, {
        isInUse,
        logger: { ...silentLogger, warn: later("warn"), error: later("error") },
        tell: (text) => lines.push(() => tell(text)),
      });
      if (!isSound && !isLast) continue;
      for (const line of lines) line();
      front.warnAboutAuthentication({ isClosed });
      return { isInUse };
    } catch (error) {
      if (isDamage(error) && !isLast) continue;
      for (const line of lines) line();
      throw shadow.explained(error);
    } finally {
      shadow.remove();
    }
  }
}

interface Attempt extends DryRunResult {
  readonly logger: Logger;
  readonly tell: (text: string) => void;
}

async function dryRunStartup(
  front: Front,
  shadow: ShadowDirectory,
  attempt: Attempt,
): Promise<{ readonly isSound: boolean; readonly isClosed: boolean }> {
  const { nodeId, autoReplace } = front.parts.config;
  const opened = await openDataDirectory(shadow.root, nodeId, GROUP, systemClock.nowMs(), autoReplace);
  const config = withNodeId(front.parts.config, opened.nodeId);
  try {
    // Drop the warnings about the file system. `serve --check` has opened a temporary copy of the data
    // directory, so they say nothing about the real one. Nor does the finding that it is a copy.
    const directory = { ...opened, warnings: [], isCopy: false };
    const lifecycle = new Lifecycle(systemClock, config.electionTimeoutMs);
    const parts = { ...front.parts, config, logger: attempt.logger, directory, lifecycle };
    const storage = await createStorage(parts, GROUP, ownBounds(config), shadow);
    const core = createCore(withoutNetwork(systemPorts(parts, storage), attempt.tell));
    try {
      await core.member.dryRun();
      assertFitsWorkers(config, core);
      const { advice } = core.member.maintenance.servingUpgrader;
      // A single node upgrades its data by itself.
      if (advice !== null && !core.member.raft.isOnlyMember) attempt.logger.warn({}, advice);
      if (!existsSync(shadow.original)) attempt.tell(`${shadow.original} does not exist, and would be made`);
      // Report a partly written entry at the end of the Raft log, unless a node is running in this data
      // directory. That node may simply be in the middle of writing the entry.
      if (!attempt.isInUse) reportTornTail(storage.log, attempt.logger);
      await storage.store.repairs?.examine();
      await reportRemovals(core, attempt);
      return {
        isSound: reportDamage(core, attempt.logger),
        isClosed: core.member.replica.machine.access.isClosed,
      };
    } finally {
      await closeCore(core, true);
    }
  } finally {
    await opened.unlock();
  }
}

/**
 * Returns a copy of the node's injected dependencies (`ports`) in which all network access is stubbed out.
 * `serve --check` uses it to test startup without contacting any peer, webhook or bridge. `tell` prints a
 * note for the user.
 */
function withoutNetwork(ports: CorePorts, tell: Attempt["tell"]): CorePorts {
  const offline: Omit<PeerNetwork, "address" | "advertised"> = {
    transport: silentTransport(),
    mustListenFirst: false,
    async join(url) {
      tell(`the node would ask ${new URL(url).origin} to let it join; the check has not asked`);
      return { clusterId: "", members: [] };
    },
  };
  const never = (): never => {
    throw new FatalError("invariant", "a check dials no server");
  };
  return {
    ...ports,
    network(gate) {
      const network = ports.network(gate);
      return network && { ...network, ...offline };
    },
    sender: { send: never, close: () => undefined },
    dialer: { open: never },
  };
}

/**
 * Throws if the replicated state would not fit into a worker's memory. Each worker loads the whole state, and
 * has a smaller heap than the main process.
 */
function assertFitsWorkers(config: ServeConfig, { member }: Core): void {
  const memory = workerMemory(config);
  const { size } = member.replica.machine;
  if (workerCount(config) > 0 && !canHold(memory, size))
    throw workerFailed(1, tooLittleMemory(memory, size).message);
}

function reportTornTail({ tornBytes }: Pick<SegmentLog, "tornBytes">, logger: Logger): void {
  if (tornBytes > 0)
    logger.warn(
      {},
      `a start would cut an unfinished write of ${formatBytes(tornBytes)} off the end of the Raft log`,
    );
}

async function reportRemovals({ member }: Core, { logger, tell }: Attempt): Promise<void> {
  const due = await member.maintenance.retention.maintenance.preview();
  if (due === null)
    logger.warn({}, "what retention would remove cannot be counted, because messages are damaged");
  else if (due.messages === 0) tell("retention would remove no message at the start");
  else
    logger.warn(
      {},
      `retention would remove ${formatCount(due.messages, "message")} (${formatBytes(due.bytes)}) of ${formatCount(due.topics, "topic")} at the start`,
    );
}

/** Logs a warning for each damaged file. Returns true if no file is damaged. */
function reportDamage({ member }: Core, logger: Logger): boolean {
  const { files } = member.maintenance.repair.report();
  for (const { path, messages } of files)
    logger.warn(
      messages === 0 ? {} : { messages },
      `${path} is damaged: the node would start and try to repair it; jangada damage ls then shows the outcome`,
    );
  return files.length === 0;
}
