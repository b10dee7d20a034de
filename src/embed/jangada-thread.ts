/**
 * The entry point of the worker thread in which `startBroker` runs a node. The node keeps running even if the
 * application blocks its own event loop.
 */
import { setTimeout as wait } from "node:timers/promises";
import { parentPort, workerData } from "node:worker_threads";
import { asError } from "../../common/errors.ts";
import { ConfigError } from "../base/errors.ts";
import { givenMemory, limitMemory } from "../base/runtime/given-memory.ts";
import {
  createLogger,
  keepingEscapes,
  type Logger,
  parseLine,
  silentLogger,
} from "../base/runtime/logger.ts";
import { tuneThread } from "../base/runtime/tune-thread.ts";
import type { ServeConfig } from "../config/config.ts";
import { localAddress } from "../config/hosts.ts";
import { loadAndStart, logConfigWarnings } from "../node/launch.ts";
import { StoppedEarly } from "../node/lifecycle.ts";
import type { RunningNode } from "../node/node.ts";
import { NO_USERS } from "../services/security/open-node.ts";
import { AuthenticationProxy } from "./authentication.ts";
import type { Addresses } from "./broker.ts";
import { configOfOptions, heapWarnings, withOptionNames } from "./config.ts";
import type { FromThread, ThreadData, ThreadFailure, ToThread } from "./messages.ts";

/**
 * The maximum number of log lines queued for the application's thread. Further lines are dropped, so that
 * they cannot exhaust memory while that thread is blocked.
 */
const WAITING_LINES_MAX = 10_000;
/**
 * How long startup waits for a joining node to become a voter. Promotion normally follows soon after the node
 * has caught up; if it does not, the running broker is returned anyway.
 */
const VOTE_MS_MAX = 10_000;
const VOTE_POLL_MS = 10;

const data: ThreadData = workerData;
const tell = (message: FromThread): void => parentPort?.postMessage(message);
const authentication = new AuthenticationProxy(tell);
let node: RunningNode | undefined;
let isStopAsked = false;
const stopAsked = new Promise<void>((resolve) => {
  parentPort?.on("message", (message: ToThread) => {
    if (message.kind === "stop") {
      isStopAsked = true;
      resolve();
    } else if (message.kind === "answer" || message.kind === "no-answer") authentication.take(message);
    else if (message.kind === "role" && node !== undefined) tell({ kind: "role", role: node.role() });
  });
});

/**
 * Returns the logger for an embedded broker whose application has supplied none. It discards everything
 * except three warnings, each of which becomes a process warning once:
 * - The broker requires no authentication, but seems to be exposed through a proxy.
 * - An MQTT client was refused, because the application has not opened the broker to other programs.
 * - The application's `authenticate` callback has failed.
 */
function quietLogger(): Logger {
  const told = new Set<string>();
  const warnOnce = (about: string, text: string): void => {
    if (!told.has(about)) tell({ kind: "warning", text });
    told.add(about);
  };
  const warn = (facts: object, text: string): void => {
    if (text.startsWith("a proxy seems to pass requests on")) warnOnce("proxy", text);
    if ("detail" in facts && facts.detail === NO_USERS)
      warnOnce("closed", `an MQTT client was refused: ${NO_USERS}`);
    if (data.hasAuthenticate && text.startsWith("the login service has failed") && "reason" in facts)
      warnOnce("login", `authenticate has failed: ${facts.reason}. The option logger shows further failures`);
  };
  return { ...silentLogger, warn };
}

function loggerOf({ logLevel }: ServeConfig, waiting: Int32Array): Logger {
  let dropped = 0;
  const send = (line: ReturnType<typeof parseLine>): void => {
    Atomics.add(waiting, 0, 1);
    tell({ kind: "log", line });
  };
  const write = (text: string): void => {
    if (Atomics.load(waiting, 0) >= WAITING_LINES_MAX) {
      dropped += 1;
      return;
    }
    if (dropped > 0)
      send({ level: "warn", facts: { dropped }, text: "log lines were dropped while the program was busy" });
    dropped = 0;
    const line = parseLine(text);
    send({ ...line, text: withOptionNames(line.text) });
  };
  return createLogger(logLevel, keepingEscapes({ write }));
}

function addressesOf({ nodeId, http, mqtt, tls, peer }: RunningNode): Addresses {
  return {
    nodeId,
    url: `http://${localAddress(http)}`,
    mqttUrl: `mqtt://${localAddress(mqtt)}`,
    httpsUrl: tls && `https://${localAddress(tls.https)}`,
    mqttsUrl: tls?.mqtts ? `mqtts://${localAddress(tls.mqtts)}` : null,
    peer,
  };
}

function failureOf(thrown: unknown): ThreadFailure {
  const error = asError(thrown);
  const message = withOptionNames(error.message);
  if (error instanceof ConfigError) return { code: "invalid_option", message };
  const isExpected = "code" in error && (error.name === "FatalError" || error.name === "ClusterError");
  return isExpected
    ? { code: String(error.code), message }
    : { code: "internal", message, stack: error.stack };
}

/**
 * Waits up to `VOTE_MS_MAX` until a node that has just joined a cluster is promoted from learner to voter.
 * Without this wait, a test that starts three nodes and at once stops the first could stop the cluster's only
 * voter.
 */
async function untilVoter({ role }: RunningNode): Promise<void> {
  const deadlineMs = performance.now() + VOTE_MS_MAX;
  while (role() === "learner" && !isStopAsked && performance.now() < deadlineMs) await wait(VOTE_POLL_MS);
}

async function run(): Promise<void> {
  const warnings = heapWarnings(data.memory, givenMemory());
  const config = configOfOptions(data.settings, (warning) => warnings.push(warning));
  const logger = data.waitingLines === null ? quietLogger() : loggerOf(config, data.waitingLines);
  logConfigWarnings(config, logger, warnings);
  const authenticate = data.hasAuthenticate ? authentication.ask : undefined;
  node = await loadAndStart(config, { logger, stopAsked, authenticate });
  if (config.joinUrl !== null && !config.isLearner) await untilVoter(node);
  const addresses = addressesOf(node);
  logger.info(addresses, "ready");
  tell({ kind: "ready", addresses, secret: node.localSecret });
  const failure = await Promise.race([stopAsked, node.failed]);
  if (failure !== undefined) tell({ kind: "failed", failure: failureOf(failure) });
  await node.stop();
}

tuneThread();
limitMemory(data.memory, data.hostFlags);
// Avoid top-level await: V8 aborts the whole process if a thread is terminated just as that await settles.
void run()
  .catch((error: unknown) => {
    if (!(error instanceof StoppedEarly)) tell({ kind: "failed", failure: failureOf(error) });
  })
  .then(() => {
    tell({ kind: "ended" });
    // End the broker's worker thread. In a worker, `process.exit` does not end the whole process. This is
    // safer than having the application call `worker.terminate()`, which could interrupt native code.
    setImmediate(() => process.exit());
  });
