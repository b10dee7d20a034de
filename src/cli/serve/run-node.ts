/**
 * Runs one node from start to exit code: logs the ready line and the reason for the exit, and handles the signals that
 * docs/monitoring.md lists.
 */

import { closeSync } from "node:fs";
import { isatty } from "node:tty";
import { asError } from "../../../common/errors.js";
import { ConfigError, FatalError } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import { systemClock } from "../../base/runtime/clock.js";
import { createLogger, keepingEscapes, type Logger, type LogLevel } from "../../base/runtime/logger.js";
import { keepTickShape } from "../../base/runtime/tick-shape.js";
import type { ServeConfig } from "../../config/config.js";
import { loadAndStart, warnOfChoices } from "../../node/launch.js";
import { StoppedEarly } from "../../node/lifecycle.js";
import type { RunningNode, StartOptions } from "../../node/node.js";
import type { ServedCertificate } from "../../services/security/served-certificate.js";
import { greeting } from "./greeting.js";

async function loggerFor(level: LogLevel): Promise<Logger> {
  if (!process.stdout.isTTY) return createLogger(level);
  const { default: pretty } = await import("pino-pretty");
  const terminal = pretty({ translateTime: "SYS:HH:MM:ss.l", singleLine: true, sync: true });
  // A write to a closed terminal throws, which would cut an orderly stop short.
  return createLogger(level, keepingEscapes({ write: (line) => void (isatty(1) && terminal.write(line)) }));
}

/** Runs a node until it is told to stop or has to; gives the exit code. Throws `ConfigError` for a bad secret or TLS file, before anything runs. */
export async function runNode(config: ServeConfig, warnings: readonly string[] = []): Promise<number> {
  keepTickShape();
  // No --log-level silences the ready line or a fatal one.
  const loud = await loggerFor("info");
  const log = await loggerFor(config.logLevel);
  const death = dieOnUncaught(loud);
  const { stopping, onCertificate } = handleSignals(loud, log);
  warnOfChoices(config, log, warnings);

  const starting = loadAndStart(config, { logger: log, stopAsked: stopping, onCertificate });
  // A failed start is told below; a stop that was asked for meanwhile must not make it an unhandled rejection.
  starting.catch(() => undefined);
  let node: RunningNode;
  try {
    node = await Promise.race([starting, death]);
  } catch (error) {
    if (error instanceof ConfigError) throw error;
    if (!(error instanceof StoppedEarly)) return fatal(loud, error, "the node cannot start");
    log.info({}, "the node was stopped before it was ready");
    return 0;
  }
  const { nodeId, mqtt, http, tls, peer } = node;
  if (process.stdout.isTTY) process.stdout.write(greeting(node, config));
  else loud.info({ nodeId, mqtt, http, mqtts: tls?.mqtts ?? undefined, https: tls?.https, peer }, "ready");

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

interface Signals extends Required<Pick<StartOptions, "onCertificate">> {
  readonly stopping: Promise<NodeJS.Signals>;
}

function handleSignals(loud: Logger, log: Logger): Signals {
  // The operator waits for the answer to a signal, so only the level `silent` holds it back.
  const answers = log.audit ?? log;
  let onCertificate: Signals["onCertificate"] = () => undefined;
  const certificate = new Promise<ServedCertificate | null>((resolve) => {
    onCertificate = resolve;
  });
  ignoreUserSignals(answers);
  exitDespiteClosedTerminal();
  const reload = (): void => void certificate.then((served) => reloadTls(served, answers));
  return { stopping: firstStopSignal(loud, reload), onCertificate };
}

/** One Ctrl-C under `npm start` comes twice, from the terminal and from npm: so close together they are one. */
const SAME_SIGNAL_MS = 200;

/**
 * Resolves with the first SIGTERM or SIGINT, or when the terminal closes. From then on the process has `limits.shutdownMs` left,
 * also when it is still starting; a second SIGTERM or SIGINT exits at once.
 */
function firstStopSignal(loud: Logger, reload: () => void): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    let askedAtMs: number | undefined;
    const onSignal = (signal: NodeJS.Signals): void => {
      const nowMs = systemClock.monotonicMs();
      if (askedAtMs !== undefined) {
        if (signal !== "SIGHUP" && nowMs - askedAtMs > SAME_SIGNAL_MS) process.exit(1);
        return;
      }
      askedAtMs = nowMs;
      setTimeout(dieLate, limits.shutdownMs, loud).unref();
      resolve(signal);
    };
    process.on("SIGTERM", onSignal);
    process.on("SIGINT", onSignal);
    onHangUp(() => onSignal("SIGHUP"), reload);
  });
}

function dieLate(loud: Logger): void {
  const late = new FatalError("stop_timeout", `not stopped after ${limits.shutdownMs} ms`);
  process.exit(fatal(loud, late, "the node exits without finishing its shutdown"));
}

/** Rejects with an uncaught error, after which the process's state is unknown and it must end. */
function dieOnUncaught(loud: Logger): Promise<never> {
  return new Promise((_resolve, reject) => {
    let dying = false;
    const die = (thrown: unknown): void => {
      if (dying) process.exit(fatal(loud, thrown, "the node failed again while it was stopping"));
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

/** A shell that exits may send SIGHUP to its jobs a moment before its terminal closes. */
const CLOSING_MS = 1_000;

/**
 * Calls `stop` at a SIGHUP that comes from the closing of the terminal on standard output or standard error, since the node would
 * otherwise keep its ports unseen. At any other SIGHUP it calls `reload`.
 */
function onHangUp(stop: () => void, reload: () => void): void {
  const terminals = [1, 2].filter(isatty);
  const hasClosed = (): boolean => !terminals.every(isatty);
  process.on("SIGHUP", () => {
    if (hasClosed()) return stop();
    reload();
    setTimeout(() => hasClosed() && stop(), CLOSING_MS).unref();
  });
}

/** At its exit Node restores the settings of its terminal, and aborts if that has closed. It skips closed descriptors. */
function exitDespiteClosedTerminal(): void {
  const terminals = [0, 1, 2].filter(isatty);
  process.on("exit", () => {
    for (const descriptor of terminals) if (!isatty(descriptor)) closeSync(descriptor);
  });
}

/** Reads the TLS files again and logs the outcome; `certificate` is `null` for a node without TLS. */
async function reloadTls(certificate: ServedCertificate | null, log: Logger): Promise<void> {
  const facts = { signal: "SIGHUP" };
  const say = (outcome: string): void => log.info(facts, `${outcome}; changed settings need a restart`);
  if (certificate === null) return say("there are no TLS files to reload");
  const { changed, failures } = await certificate.reload();
  if (failures.length > 0)
    log.error(
      { ...facts, reason: failures.join("; ") },
      "TLS files cannot be reloaded; the old ones stay in use",
    );
  else say(changed ? "the TLS files were reloaded" : "the TLS files were reloaded, and had not changed");
}

/** Scripts written for mosquitto send these. By default Node opens its debugger at the first, and dies at the second. */
function ignoreUserSignals(log: Logger): void {
  for (const signal of ["SIGUSR1", "SIGUSR2"] as const)
    process.on(signal, () =>
      log.info({ signal }, "the signal is ignored; SIGHUP reloads TLS files, and SIGTERM stops the node"),
    );
}
