/** Runs one node from start to exit code, and logs the ready line and the reason for the exit. */

import { asError } from "../../common/errors.js";
import { readClusterSecret } from "../config/secret-file.js";
import type { ServeConfig } from "../config.js";
import { ConfigError, FatalError } from "../errors.js";
import { StoppedEarly } from "../lifecycle.js";
import { limits } from "../limits.js";
import { type RunningNode, startNode } from "../node.js";
import { systemClock } from "../runtime/clock.js";
import { createLogger, type Logger, type LogLevel } from "../runtime/logger.js";
import { greeting } from "./greeting.js";
import { keepTickShape } from "./tick-shape.js";

async function loggerFor(level: LogLevel): Promise<Logger> {
  if (!process.stdout.isTTY) return createLogger(level);
  const { default: pretty } = await import("pino-pretty");
  return createLogger(level, pretty({ translateTime: "SYS:HH:MM:ss.l", singleLine: true, sync: true }));
}

/** Runs a node until it is told to stop or has to; gives the exit code. Throws `ConfigError` for a bad secret or TLS file, before anything runs. */
export async function runNode(config: ServeConfig): Promise<number> {
  keepTickShape();
  const secret = config.clusterSecretFile === null ? null : readClusterSecret(config.clusterSecretFile);
  // No --log-level silences the ready line or a fatal one.
  const loud = await loggerFor("info");
  const log = await loggerFor(config.logLevel);
  const death = dieOnUncaught(loud);
  const stopping = firstStopSignal(loud);
  warnOfChoices(config, log);
  if (secret?.warning) log.warn({ file: config.clusterSecretFile }, secret.warning);

  const starting = startNode(config, { logger: log, stopAsked: stopping });
  // A failed start is told below; a stop that was asked for meanwhile must not make it an unhandled rejection.
  starting.catch(() => undefined);
  let node: RunningNode;
  try {
    node = await Promise.race([starting, death]);
  } catch (error) {
    if (error instanceof ConfigError) throw error;
    if (!(error instanceof StoppedEarly)) return fatal(loud, error, "the node cannot start");
    log.info({}, "stopped before it served");
    return 0;
  }
  const { nodeId, mqtt, http, tls, peer } = node;
  if (process.stdout.isTTY) process.stdout.write(greeting(node, config.dataDir));
  else loud.info({ nodeId, mqtt, http, mqtts: tls?.mqtts, https: tls?.https, peer }, "ready");

  const end = await Promise.race([stopping, node.failed, death.catch(asError)]);
  if (typeof end !== "string") return fatal(loud, end, "the node has to stop");
  log.info({ signal: end }, "stopping");
  try {
    await Promise.race([node.stop(), death]);
  } catch (error) {
    return fatal(loud, error, "the node did not stop cleanly");
  }
  log.info({}, "stopped");
  return 0;
}

/** Warns of unsafe settings. */
function warnOfChoices(config: ServeConfig, log: Logger): void {
  if (config.durability === "os") {
    log.warn({ durability: "os" }, "acknowledged messages are lost when the power fails");
  }
}

/** One Ctrl-C under `npm start` comes twice, from the terminal and from npm: so close together they are one. */
const SAME_SIGNAL_MS = 200;

/**
 * Resolves with the first SIGTERM or SIGINT. From then on the process has `limits.shutdownMs` left, also when it is still
 * starting; a second signal exits at once.
 */
function firstStopSignal(loud: Logger): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    let askedAtMs: number | undefined;
    const onSignal = (signal: NodeJS.Signals): void => {
      const nowMs = systemClock.monotonicMs();
      if (askedAtMs !== undefined) {
        if (nowMs - askedAtMs > SAME_SIGNAL_MS) process.exit(1);
        return;
      }
      askedAtMs = nowMs;
      setTimeout(dieLate, limits.shutdownMs, loud).unref();
      resolve(signal);
    };
    process.on("SIGTERM", onSignal);
    process.on("SIGINT", onSignal);
  });
}

function dieLate(loud: Logger): void {
  const late = new FatalError("stop_timeout", `not stopped after ${limits.shutdownMs} ms`);
  process.exit(fatal(loud, late, "the node does not wait any longer"));
}

/** Rejects with an uncaught error, after which the process's state is unknown and it must end. */
function dieOnUncaught(loud: Logger): Promise<never> {
  return new Promise((_resolve, reject) => {
    let dying = false;
    const die = (thrown: unknown): void => {
      if (dying) process.exit(fatal(loud, thrown, "the node failed twice"));
      dying = true;
      reject(asError(thrown));
    };
    process.on("uncaughtException", die);
    process.on("unhandledRejection", die);
  });
}

/** Logs an expected error by its code, any other with its stack. Returns the exit code. */
function fatal(loud: Logger, thrown: unknown, what: string): number {
  const error = asError(thrown);
  const isExpected = "code" in error && (error.name === "FatalError" || error.name === "ClusterError");
  const facts = isExpected ? { code: error.code } : { code: "internal", stack: error.stack };
  loud.fatal(facts, `${what}: ${error.message}`);
  return 1;
}
