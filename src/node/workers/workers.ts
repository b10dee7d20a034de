/**
 * Starts, replaces and stops a node's worker processes. `node:cluster` is not used because it closes a port
 * when the last worker dies, and leaves a connection hanging if it was being passed to a dying worker.
 */
import { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { asError } from "../../../common/errors.ts";
import { FatalError } from "../../base/errors.ts";
import { exponentialBackoffMs } from "../../base/runtime/backoff.ts";
import { type Cancel, systemClock as clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import { version } from "../../base/runtime/package.ts";
import { systemRandom } from "../../base/runtime/random.ts";
import type { ServeConfig } from "../../config/config.ts";
import type { ClusterSecret } from "../../config/secret-file.ts";
import type { TlsService } from "../../protocols/listen/tls-service.ts";
import type { ProtocolServer } from "../../protocols/protocol-server.ts";
import { Child } from "./child.ts";
import { Dispatcher } from "./dispatcher.ts";
import { sentTls, serializeForIpc } from "./messages.ts";
import { type PrivateAddress, PrivatePort, type PrivatePurpose } from "./private-port.ts";
import { heapFlags, inheritedFlags, ownMemory, workerCount } from "./sizing.ts";

export interface WorkersOptions {
  readonly config: ServeConfig;
  readonly logger: Logger;
  readonly tls: TlsService | null;
  readonly localSecret: string;
  readonly clusterSecret: ClusterSecret | null;
  readonly hasLoginService: boolean;
  /** The entry script of the worker processes. */
  readonly script: URL;
}

/** The operations that worker management needs from the node, available once the node has started. */
export interface WorkersNode {
  readonly accept: (purpose: PrivatePurpose, socket: Socket) => void;
  readonly isFed: (name: string) => boolean;
  /** Records in the replicated state that a worker is down and its clients are disconnected. */
  readonly end: (name: string) => void;
  /**
   * Returns a description of a lasting problem that keeps worker processes from starting, such as a full
   * disk. Returns `null` if there is none.
   */
  readonly obstacle: () => string | null;
  readonly stopTimeoutMs: number;
}

const START_POLL_MS = 5;
const WATCH_MS = 1_000;
/**
 * How many checks in a row may find a worker process disconnected from the main process, before the worker is
 * killed. The checks are a second apart. This detects a frozen worker, because its connection is closed after
 * a few seconds of silence.
 */
const DISCONNECTED_CHECKS_MAX = 5;
/**
 * The uptime after which a worker counts as stable. Workers that keep dying sooner are restarted with
 * exponential backoff.
 */
const STEADY_MS = 30_000;
const PAUSE_MS_MIN = 250;
const PAUSE_MS_MAX = 30_000;
/**
 * How long the main process waits before it stops a worker that received SIGTERM. A service manager sends
 * that signal to all of the node's processes, in any order. The wait shows whether the whole node is being
 * shut down, or only this worker.
 */
const SAME_SIGNAL_MS = 500;

/** Returns the backoff in milliseconds before a worker is restarted. The first restart is immediate. */
function pauseAfter(restarts: number): number {
  return restarts === 0 ? 0 : exponentialBackoffMs(restarts - 1, PAUSE_MS_MIN, PAUSE_MS_MAX);
}

export function workerFailed(worker: number, reason: string): FatalError {
  const text = `worker ${worker} did not start: ${reason}; with --workers 0 the node runs as one process`;
  return new FatalError("worker_failed", text);
}

interface WorkerSlot {
  child: Child;
  sinceMs: number;
  restarts: number;
  disconnectedChecks: number;
  cancel: Cancel | null;
}

export class Workers implements Pick<ProtocolServer, "stopAccepting" | "stop"> {
  readonly dispatcher: Dispatcher;
  readonly #options: WorkersOptions;
  readonly #port = new PrivatePort((purpose, socket) => this.#running?.node.accept(purpose, socket));
  /** The current process and restart state of each worker, keyed by worker number. */
  readonly #slots = new Map<number, WorkerSlot>();
  #running: { readonly node: WorkersNode; readonly address: PrivateAddress } | null = null;
  #phase: "starting" | "serving" | "stopping" = "starting";
  #failure: Error | null = null;
  #cancelWatch: Cancel | null = null;

  constructor(options: WorkersOptions) {
    const { tls } = options;
    this.#options = options;
    this.dispatcher = new Dispatcher(() => this.#children(), clock, options.logger);
    if (tls === null) return;
    tls.onRenewed = () => {
      for (const child of this.#children())
        if (child.phase === "starting" || child.isServing)
          child.tell({ kind: "tls", tls: serializeForIpc(sentTls(tls)) });
    };
    tls.certificate.clientChains.onLearned = tls.onRenewed;
  }

  /**
   * Spawns the worker processes. This is done early, so that they load their code while the node reads its
   * data.
   */
  fork(): void {
    for (let number = 1; number <= workerCount(this.#options.config); number += 1) this.#fork(number, 0);
  }

  /**
   * Starts the worker processes, and resolves when all are serving clients. It resolves early if a lasting
   * problem such as a full disk holds them up, and the main process then serves the clients. Rejects with
   * `FatalError` `worker_failed` if a worker exits during startup.
   */
  async start(node: WorkersNode): Promise<void> {
    const { obstacle } = node;
    this.#running = { node, address: await this.#port.open() };
    for (const child of this.#children()) this.#changed(child);
    const isServing = (): boolean => this.#children().every((child) => child.isServing);
    while (!isServing() && obstacle() === null && this.#failure === null && this.#phase === "starting")
      await sleep(START_POLL_MS);
    if (this.#failure !== null) throw this.#failure;
    if (this.#phase !== "starting") return;
    if (!isServing())
      this.#options.logger.warn(
        { reason: obstacle() },
        "the workers cannot start yet, so the node's own process serves the clients until they do",
      );
    this.#phase = "serving";
    this.#cancelWatch = clock.every(WATCH_MS, () => this.#watch(node));
  }

  /**
   * Aborts the startup of the worker processes: a pending `start()` call rejects with `error`. Has no effect
   * once that call has resolved.
   */
  abortStart(error: Error): void {
    this.#failure ??= error;
  }

  stopAccepting(): void {
    this.#phase = "stopping";
    this.#cancelWatch?.();
    this.dispatcher.close();
    for (const { cancel } of this.#slots.values()) cancel?.();
    for (const child of this.#children()) child.stop();
  }

  async stop(): Promise<void> {
    this.stopAccepting();
    const cancel = clock.after(this.#running?.node.stopTimeoutMs ?? 0, () => {
      for (const child of this.#children().filter(({ phase }) => phase !== "ended")) {
        this.#options.logger.warn({ worker: child.number }, "a worker did not stop in time, and is killed");
        child.kill("it did not stop in time");
      }
    });
    await Promise.all(this.#children().map(({ ended }) => ended));
    cancel();
    this.#port.close();
  }

  /** Returns the names of the workers that have not exited. */
  readonly names = (): readonly string[] =>
    this.#children().flatMap(({ name, phase }) => (phase === "ended" ? [] : [name]));

  #children(): readonly Child[] {
    return Array.from(this.#slots.values(), ({ child }) => child);
  }

  #fork(number: number, restarts: number): void {
    const { config, logger, script } = this.#options;
    const child = new Child({
      name: `worker-${config.nodeId}-${number}-${systemRandom.tag(6)}`,
      number,
      script,
      nodeFlags: [...inheritedFlags(process.execArgv), ...heapFlags(ownMemory(config))],
      logger,
      onChange: (changed) => this.#changed(changed),
      onReturned: (listener, server) => this.dispatcher.returned(listener, server),
      onIntermediate: (pem) => this.#options.tls?.certificate.clientChains.learn(new X509Certificate(pem)),
      onTerminated: (terminated) => clock.after(SAME_SIGNAL_MS, () => terminated.stop()),
    });
    this.#slots.set(number, {
      child,
      sinceMs: clock.monotonicMs(),
      restarts,
      disconnectedChecks: 0,
      cancel: null,
    });
  }

  #changed(child: Child): void {
    const { config, localSecret, clusterSecret, hasLoginService, tls, logger } = this.#options;
    const { name, number: worker, pid } = child;
    if (child.phase === "loaded" && this.#running !== null) {
      const start = {
        name,
        version: version(),
        config,
        localSecret,
        clusterSecret,
        hasLoginService,
        member: this.#running.address,
      };
      const { ports } = this.dispatcher;
      child.tell({ kind: "start", start: serializeForIpc({ ...start, ports, tls: tls && sentTls(tls) }) });
    } else if (child.phase === "ended") this.#ended(child);
    else if (child.isServing && this.#phase === "serving")
      logger.info({ worker, pid }, "a worker has started");
    this.dispatcher.workersChanged();
  }

  #ended({ name, number: worker, pid, reason, stack, signal }: Child): void {
    const slot = this.#slots.get(worker);
    this.#running?.node.end(name);
    if (slot === undefined || slot.cancel !== null || this.#phase === "stopping") return;
    // If a worker exits while the node is starting, fail the startup. Make an exception for termination
    // signals: Ctrl-C kills a worker that has no signal handlers yet, and that is a normal shutdown rather
    // than a failure.
    if (this.#phase === "starting" && signal !== "SIGINT" && signal !== "SIGTERM" && signal !== "SIGHUP") {
      this.#failure ??= workerFailed(worker, reason);
      return;
    }
    const restarts = clock.monotonicMs() - slot.sinceMs < STEADY_MS ? slot.restarts : 0;
    const pauseMs = pauseAfter(restarts);
    if (this.#phase === "serving")
      this.#options.logger.error(
        { worker, pid, reason, stack, pauseMs },
        "a worker has ended and is replaced; its clients have to connect again",
      );
    slot.cancel = clock.after(pauseMs, () => this.#replace(slot, restarts + 1));
  }

  /**
   * Spawns a replacement worker, and retries with backoff if that throws. `fork` throws when the system is
   * out of memory, which is also when workers tend to die.
   */
  #replace(slot: WorkerSlot, restarts: number): void {
    const { number: worker } = slot.child;
    try {
      this.#fork(worker, restarts);
    } catch (error) {
      const pauseMs = pauseAfter(restarts);
      const reason = asError(error).message;
      this.#options.logger.error(
        { worker, reason, pauseMs },
        "a worker cannot be started; the node tries again",
      );
      slot.cancel = clock.after(pauseMs, () => this.#replace(slot, restarts + 1));
    }
  }

  #watch({ isFed }: WorkersNode): void {
    for (const slot of this.#slots.values()) {
      const { child } = slot;
      const isRunning = child.isServing || child.phase === "stopping";
      slot.disconnectedChecks = isRunning && !isFed(child.name) ? slot.disconnectedChecks + 1 : 0;
      if (slot.disconnectedChecks > DISCONNECTED_CHECKS_MAX) child.kill("it did not respond, and was killed");
    }
  }
}
