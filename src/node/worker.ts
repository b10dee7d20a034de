/**
 * The entry point of a worker: a child process that serves clients from a copy of the replicated state. It
 * receives its settings, certificate and client connections from the node's main process.
 */
import type { Server, Socket } from "node:net";
import { asError } from "../../common/errors.ts";
import { FatalError } from "../base/errors.ts";
import { chooseMemory } from "../base/runtime/given-memory.ts";
import { createLogger, type Logger, type LogLevel } from "../base/runtime/logger.ts";
import { version } from "../base/runtime/package.ts";
import { tuneThread } from "../base/runtime/tune-thread.ts";
import { ClientChains } from "../services/security/client-chains.ts";
import type { ServedCertificate } from "../services/security/served-certificate.ts";
import { startEdge } from "./edge-node.ts";
import { StoppedEarly } from "./lifecycle.ts";
import { Arrivals } from "./workers/arrivals.ts";
import { EdgeRelay } from "./workers/edge-relay.ts";
import {
  deserializeFromIpc,
  type FromWorker,
  pairIn,
  type SentTls,
  type ToWorker,
  type WorkerStartParams,
} from "./workers/messages.ts";
import { dialNode } from "./workers/private-port.ts";
import { workerConfig } from "./workers/sizing.ts";

let arrivals: Arrivals | undefined;
let renewTls = (_tls: SentTls): void => undefined;
let isServing = false;
const { promise: stopAsked, resolve: askToStop } = Promise.withResolvers<void>();

function tell(message: FromWorker, then = (): void => undefined, server?: Server): void {
  process.send?.(message, server, undefined, then);
}

function fail(thrown: unknown): void {
  const error = asError(thrown);
  const stack = error instanceof FatalError ? undefined : error.stack;
  tell({ kind: "failed", reason: error.message, stack }, () => process.exit(1));
}

/**
 * Creates the worker's logger, which sends its lines to the main process. Lines are dropped until the worker
 * is serving clients. They would only repeat the configuration warnings and startup progress that the main
 * process logs.
 */
function loggerOf(level: LogLevel): Logger {
  return createLogger(level, { write: (line) => void (isServing && tell({ kind: "log", line })) });
}

function certificateOf(first: SentTls): ServedCertificate {
  let pair = pairIn(first);
  let material = first.material;
  let onChange = (): void => undefined;
  const clientChains = new ClientChains();
  clientChains.update(first.authorities);
  clientChains.onLearned = (pem) => tell({ kind: "intermediate", pem });
  renewTls = (next) => {
    clientChains.update(next.authorities);
    pair = pairIn(next);
    material = next.material;
    onChange();
  };
  return {
    clientChains,
    pair: () => pair,
    material: () => material,
    watch(listener) {
      onChange = listener;
      return () => undefined;
    },
    reload: async () => ({ changed: false, failures: [] }),
  };
}

async function run(start: WorkerStartParams): Promise<void> {
  const { name, config, member, localSecret, tls } = start;
  if (start.version !== version())
    throw new FatalError(
      "worker_failed",
      "another release was installed while the node ran: restart the node",
    );
  chooseMemory(config.memoryBytes);
  arrivals = new Arrivals(start.ports, tell);
  const options = {
    logger: loggerOf(config.logLevel),
    stopAsked,
    clusterSecret: start.clusterSecret,
    asksNode: start.hasLoginService,
    sharing: { handedIn: arrivals },
    ...(tls && { certificate: certificateOf(tls) }),
  };
  const edge = await startEdge(workerConfig(config), options, {
    name,
    isWorker: true,
    members: [`node ${config.nodeId}`],
    connect: (_member, purpose) => dialNode(member, purpose),
    localSecret,
    edgeGate: new EdgeRelay(member),
  });
  isServing = true;
  tell({ kind: "serving" });
  const failure = await Promise.race([stopAsked, edge.failed]);
  if (failure !== undefined) throw failure;
  await edge.stop();
}

function handleMessage(message: ToWorker, handle: unknown): void {
  if (message.kind === "connection")
    arrivals?.take(message.port, handle as Socket | undefined, message.waitedMs);
  else if (message.kind === "borrow")
    arrivals?.borrow(message.listener, message.port, handle as Server | undefined);
  else if (message.kind === "give-back") arrivals?.releaseAll(message.listener);
  else if (message.kind === "tls") renewTls(deserializeFromIpc(message.tls));
  else if (message.kind === "stop") {
    arrivals?.giveAllBack();
    askToStop();
  } else if (message.kind === "start") {
    const leave = (): void =>
      tell({ kind: "failed", reason: "it received a stop signal" }, () => process.exit(0));
    run(deserializeFromIpc(message.start)).then(leave, (error) =>
      error instanceof StoppedEarly ? leave() : fail(error),
    );
  }
}

tuneThread();
// Ignore these signals. A terminal sends signals to all of the node's processes, and only the main process
// should act on them.
for (const signal of ["SIGINT", "SIGHUP", "SIGUSR1", "SIGUSR2"]) process.on(signal, () => undefined);
process.on("SIGTERM", () => tell({ kind: "terminated" }));
process.on("uncaughtException", fail).on("unhandledRejection", fail);
// Exit together with the main process. The IPC channel closes however that process terminates.
process.on("disconnect", () => process.exit(1));
process.on("message", (message, handle) => handleMessage(message as ToWorker, handle));
tell({ kind: "loaded" });
