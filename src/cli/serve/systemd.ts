/**
 * Tells systemd when the node has started, for a unit with `Type=notify`.
 *
 * A node has started when it serves clients. It also counts as started when it has done all that it can alone
 * and other nodes remain absent. Otherwise a script that starts the members in turn would never get past the
 * first one. If the other members are running but reject the node, its start fails.
 */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { asError } from "../../../common/errors.ts";
import { FatalError } from "../../base/errors.ts";
import { type Cancel, type Clock, systemClock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { ServeConfig } from "../../config/config.ts";
import { loadAndStart } from "../../node/launch.ts";
import type { StartupProgress } from "../../node/lifecycle.ts";
import type { RunningNode, StartOptions } from "../../node/node.ts";
import { checkPorts } from "./port-check.ts";

const POLL_MS = 1_000;
/** How long to wait for other nodes. Those that are running accept or reject this one within that time. */
const PEER_WAIT_MS_MIN = 5_000;
const PEER_WAIT_ELECTIONS = 4;

/** Starts a node like `loadAndStart`, and reports its progress to systemd. */
export async function startUnderSystemd(config: ServeConfig, options: StartOptions): Promise<RunningNode> {
  await assertPortsFree(config);
  const { electionTimeoutMs } = config;
  const notifier = new SystemdNotifier({ clock: systemClock, logger: options.logger, electionTimeoutMs });
  const node = await loadAndStart(config, { ...options, onStarting: (progress) => notifier.watch(progress) });
  notifier.ready();
  return node;
}

/**
 * Throws if a port cannot be used. A node opens its MQTT ports only once it has reached its cluster, which
 * may be after it has been reported as started.
 */
async function assertPortsFree(config: ServeConfig): Promise<void> {
  for (const { trouble, text } of await checkPorts(config))
    if (trouble !== null)
      throw new FatalError(trouble === "EADDRINUSE" ? "port_taken" : "listen_failed", text);
}

interface NotifierOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly electionTimeoutMs: number;
  readonly send?: (args: readonly string[]) => Promise<unknown>;
}

/** Runs systemd's own client, because Node cannot write to a Unix datagram socket. */
function runSystemdNotify(args: readonly string[]): Promise<unknown> {
  return promisify(execFile)("systemd-notify", args);
}

export class SystemdNotifier {
  readonly #options: NotifierOptions;
  #cancel: Cancel = () => undefined;
  #sending: Promise<unknown> = Promise.resolve();
  #lastMessage = "";

  constructor(options: NotifierOptions) {
    this.#options = options;
  }

  /** Reports what the node is waiting for, until `ready` is called or startup fails. */
  watch(progress: StartupProgress): void {
    const { clock, electionTimeoutMs } = this.#options;
    const peerWaitMs = Math.max(PEER_WAIT_MS_MIN, PEER_WAIT_ELECTIONS * electionTimeoutMs);
    let waitedMs = 0;
    let isStarted = false;
    this.#cancel();
    this.#cancel = clock.every(POLL_MS, () => {
      if (progress.phase === "stopping") return this.#cancel();
      waitedMs = progress.phase === "starting" && progress.lacksPeers() ? waitedMs + POLL_MS : 0;
      if (!isStarted && waitedMs >= peerWaitMs) {
        if (progress.rejection !== null) return progress.fail(progress.rejection);
        isStarted = true;
      }
      this.#notify(`waiting for ${progress.awaited()}`, isStarted);
    });
  }

  ready(): void {
    this.#cancel();
    this.#notify("running", true);
  }

  #notify(status: string, isStarted: boolean): void {
    const { logger, send = runSystemdNotify } = this.#options;
    // The status can quote another node, and a line break would begin another field of the notification.
    const args = [...(isStarted ? ["--ready"] : []), `--status=${status.replace(/\p{Cc}/gu, " ")}`];
    if (args.join() === this.#lastMessage) return;
    this.#lastMessage = args.join();
    this.#sending = this.#sending
      .then(() => send(args))
      .catch((error: unknown) => {
        if (isStarted)
          logger.warn(
            { reason: asError(error).message },
            "cannot tell systemd that the node has started: install systemd-notify, or use Type=simple",
          );
      });
  }
}
