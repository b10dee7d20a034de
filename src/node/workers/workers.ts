/**
 * A node's workers: starts, replaces and stops them. Not node:cluster, which closes a port when its last worker dies, and leaves
 * a connection hanging that was on its way to a dying one.
 */
import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { asError } from "../../../common/errors.js";
import { FatalError } from "../../base/errors.js";
import { exponentialBackoffMs } from "../../base/runtime/backoff.js";
import { type Cancel, systemClock as clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import { version } from "../../base/runtime/package.js";
import { systemRandom } from "../../base/runtime/random.js";
import type { ServeConfig } from "../../config/config.js";
import type { TlsService } from "../../protocols/listen/tls-service.js";
import type { ProtocolServer } from "../../protocols/protocol-server.js";
import { Child } from "./child.js";
import { Dispatcher } from "./dispatcher.js";
import { pack, sentTls } from "./messages.js";
import { type PrivateAddress, PrivatePort, type PrivatePurpose } from "./private-port.js";
import { heapFlags, inheritedFlags, ownMemory, workerCount } from "./sizing.js";

export interface WorkersOptions {
  readonly config: ServeConfig;
  readonly logger: Logger;
  readonly tls: TlsService | null;
  readonly localSecret: string;
  readonly clusterSecret: Uint8Array | null;
  readonly hasLoginService: boolean;
  /** The workers' program. */
  readonly script: URL;
}

/** What the workers need of their node, once it has started. */
export interface WorkersNode {
  readonly accept: (purpose: PrivatePurpose, socket: Socket) => void;
  readonly isFed: (name: string) => boolean;
  /** Ends a worker's connections in the replicated state. */
  readonly end: (name: string) => void;
  /** Why the cluster cannot admit a worker now, if that may last. */
  readonly obstacle: () => string | null;
  readonly stopPatienceMs: number;
}

const START_POLL_MS = 5;
const WATCH_MS = 1_000;
/** A worker's feed is closed after some seconds of silence. One that does not come back in so many looks is frozen. */
const UNFED_LOOKS_MAX = 5;
/** A worker that dies sooner is replaced after a pause, which doubles each time. */
const STEADY_MS = 30_000;
const PAUSE_MS_MIN = 250;
const PAUSE_MS_MAX = 30_000;
/** A service manager sends SIGTERM to all processes of the node, in any order. */
const SAME_SIGNAL_MS = 500;

/** The first replacement comes at once. */
function pauseAfter(restarts: number): number {
  return restarts === 0 ? 0 : exponentialBackoffMs(restarts - 1, PAUSE_MS_MIN, PAUSE_MS_MAX);
}

export function workerFailed(worker: number, reason: string): FatalError {
  const text = `worker ${worker} did not start: ${reason}; with --workers 0 the node runs as one process`;
  return new FatalError("worker_failed", text);
}

interface Place {
  child: Child;
  sinceMs: number;
  restarts: number;
  unfedLooks: number;
  cancel: Cancel | null;
}

export class Workers implements Pick<ProtocolServer, "stopAccepting" | "stop"> {
  readonly dispatcher: Dispatcher;
  readonly #options: WorkersOptions;
  readonly #port = new PrivatePort((purpose, socket) => this.#running?.node.accept(purpose, socket));
  /** By number. */
  readonly #places = new Map<number, Place>();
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
          child.tell({ kind: "tls", tls: pack(sentTls(tls)) });
    };
  }

  /** The processes load their code while the node reads its data. */
  fork(): void {
    for (let number = 1; number <= workerCount(this.#options.config); number += 1) this.#fork(number, 0);
  }

  /** Resolves when all workers serve, or cannot be admitted for now. Rejects with `FatalError` `worker_failed`. */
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

  /** Makes `start` reject, unless it has resolved. */
  abortStart(error: Error): void {
    this.#failure ??= error;
  }

  stopAccepting(): void {
    this.#phase = "stopping";
    this.#cancelWatch?.();
    this.dispatcher.close();
    for (const { cancel } of this.#places.values()) cancel?.();
    for (const child of this.#children()) child.stop();
  }

  async stop(): Promise<void> {
    this.stopAccepting();
    const cancel = clock.after(this.#running?.node.stopPatienceMs ?? 0, () => {
      for (const child of this.#children().filter(({ phase }) => phase !== "ended")) {
        this.#options.logger.warn({ worker: child.number }, "a worker did not stop in time, and is killed");
        child.kill("it did not stop in time");
      }
    });
    await Promise.all(this.#children().map(({ ended }) => ended));
    cancel();
    this.#port.close();
  }

  /** Of the workers that have not ended. */
  readonly names = (): readonly string[] =>
    this.#children().flatMap(({ name, phase }) => (phase === "ended" ? [] : [name]));

  #children(): readonly Child[] {
    return Array.from(this.#places.values(), ({ child }) => child);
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
      onTerminated: (terminated) => clock.after(SAME_SIGNAL_MS, () => terminated.stop()),
    });
    this.#places.set(number, { child, sinceMs: clock.monotonicMs(), restarts, unfedLooks: 0, cancel: null });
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
      child.tell({ kind: "start", start: pack({ ...start, ports, tls: tls && sentTls(tls) }) });
    } else if (child.phase === "ended") this.#ended(child);
    else if (child.isServing && this.#phase === "serving")
      logger.info({ worker, pid }, "a worker has started");
    this.dispatcher.workersChanged();
  }

  #ended({ name, number: worker, pid, reason, stack, signal }: Child): void {
    const place = this.#places.get(worker);
    this.#running?.node.end(name);
    if (place === undefined || place.cancel !== null || this.#phase === "stopping") return;
    // Ctrl-C also reaches a worker that does not handle it yet, and the node is then about to stop.
    if (this.#phase === "starting" && signal !== "SIGINT" && signal !== "SIGTERM" && signal !== "SIGHUP") {
      this.#failure ??= workerFailed(worker, reason);
      return;
    }
    const restarts = clock.monotonicMs() - place.sinceMs < STEADY_MS ? place.restarts : 0;
    const pauseMs = pauseAfter(restarts);
    if (this.#phase === "serving")
      this.#options.logger.error(
        { worker, pid, reason, stack, pauseMs },
        "a worker has ended and is replaced; its clients have to connect again",
      );
    place.cancel = clock.after(pauseMs, () => this.#replace(place, restarts + 1));
  }

  /** Node throws when the system has no memory for a process, which is just when workers die. */
  #replace(place: Place, restarts: number): void {
    const { number: worker } = place.child;
    try {
      this.#fork(worker, restarts);
    } catch (error) {
      const pauseMs = pauseAfter(restarts);
      const reason = asError(error).message;
      this.#options.logger.error(
        { worker, reason, pauseMs },
        "a worker cannot be started; the node tries again",
      );
      place.cancel = clock.after(pauseMs, () => this.#replace(place, restarts + 1));
    }
  }

  #watch({ isFed }: WorkersNode): void {
    for (const place of this.#places.values()) {
      const { child } = place;
      const isRunning = child.isServing || child.phase === "stopping";
      place.unfedLooks = isRunning && !isFed(child.name) ? place.unfedLooks + 1 : 0;
      if (place.unfedLooks > UNFED_LOOKS_MAX) child.kill("it did not answer, and was killed");
    }
  }
}
