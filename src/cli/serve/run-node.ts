/**
 * Runs a node from startup to exit. Logs when it is ready and why it exits, and handles the signals listed in
 * docs/operations/monitoring.md.
 */

import { closeSync } from "node:fs";
import { isatty } from "node:tty";
import { asError } from "../../../common/errors.ts";
import { ConfigError, FatalError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { systemClock } from "../../base/runtime/clock.ts";
import { type LogOutput, logOutputOf } from "../../base/runtime/log-output.ts";
import { createLogger, type Logger, type LogLevel, withEscapesKept } from "../../base/runtime/logger.ts";
import { tuneThread } from "../../base/runtime/tune-thread.ts";
import type { ServeConfig } from "../../config/config.ts";
import { loadAndStart, logConfigWarnings } from "../../node/launch.ts";
import { StoppedEarly } from "../../node/lifecycle.ts";
import type { RunningNode, StartOptions } from "../../node/node.ts";
import type { ServedCertificate } from "../../services/security/served-certificate.ts";
import { forceExit } from "./forced-exit.ts";
import { greeting } from "./greeting.ts";
import { startUnderSystemd } from "./systemd.ts";

/** Returns a function that creates loggers for standard output, whose lines are JSON unless it is a terminal. */
async function loggers(output: LogOutput): Promise<(level: LogLevel) => Logger> {
  let format = (line: string): string => line;
  if (process.stdout.isTTY) {
    // The bundle gives a CommonJS module only a default export.
    const { prettyFactory } = (await import("pino-pretty")).default;
    const pretty = prettyFactory({ translateTime: "SYS:HH:MM:ss.l", singleLine: true });
    format = (line) => pretty(withEscapesKept(line));
  }
  output.noticeOf = (dropped) => {
    const lines: string[] = [];
    const logger = createLogger("warn", { write: (line) => void lines.push(format(line)) });
    logger.warn({ dropped }, "log lines were dropped, because the log was not read in time");
    return lines.join("");
  };
  const destination = { write: (line: string) => output.write(format(line)) };
  return (level) => Object.assign(createLogger(level, destination), { condition: () => output.condition });
}

/**
 * Runs a node until it is stopped or fails, and returns the exit code. Throws `ConfigError` before startup if
 * a secret or TLS file is invalid.
 */
export async function runNode(config: ServeConfig, warnings: readonly string[] = []): Promise<number> {
  tuneThread();
  const output = logOutputOf(1);
  const loggerFor = await loggers(output);
  // Use a separate logger for the ready message and fatal errors, so that `--log-level` cannot suppress them.
  const loud = loggerFor("info");
  const log = loggerFor(config.logLevel);
  const death = dieOnUncaught(loud);
  const { stopping, onCertificate } = handleSignals(loud, log);
  logConfigWarnings(config, log, warnings);

  const start = process.env["NOTIFY_SOCKET"] ? startUnderSystemd : loadAndStart;
  const starting = start(config, { logger: log, stopAsked: stopping, onCertificate });
  // Keep a failed or cancelled startup from counting as an unhandled rejection. The error is not lost,
  // because the `try` block below awaits the same promise.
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
  if (process.stdout.isTTY) output.write(greeting(node, config));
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
  // Use the audit logger for responses to signals, such as a TLS reload on SIGHUP. It prints at every log
  // level except `silent`, so the operator who sent the signal sees the result.
  const signalLog = log.audit ?? log;
  const first = Promise.withResolvers<ServedCertificate | null>();
  let certificate = first.promise;
  // A member that replaces its outdated data starts a second time, and opens its TLS files again.
  const onCertificate: Signals["onCertificate"] = (served) => {
    first.resolve(served);
    certificate = Promise.resolve(served);
  };
  ignoreUserSignals(signalLog);
  exitDespiteClosedTerminal();
  const reload = (): void => void certificate.then((served) => reloadTls(served, signalLog));
  return { stopping: firstStopSignal(loud, reload), onCertificate };
}

/**
 * Signals within this interval count as one. Under `npm start`, one Ctrl-C arrives twice: from the terminal
 * and from npm.
 */
const SAME_SIGNAL_MS = 200;

/**
 * Resolves on the first SIGTERM or SIGINT, or when the terminal closes. The process then has
 * `limits.shutdownMs` to exit, even if it is still starting. A second SIGTERM or SIGINT exits immediately.
 */
function firstStopSignal(loud: Logger, reload: () => void): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    let askedAtMs: number | undefined;
    const onSignal = (signal: NodeJS.Signals): void => {
      const nowMs = systemClock.monotonicMs();
      if (askedAtMs !== undefined) {
        if (signal !== "SIGHUP" && nowMs - askedAtMs > SAME_SIGNAL_MS) void forceExit(1);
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
  void forceExit(fatal(loud, late, "the node exits without finishing its shutdown"));
}

/**
 * Returns a promise that rejects on an uncaught exception or unhandled rejection. The process must then exit,
 * because its state is unknown.
 */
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

/**
 * Logs a fatal error, with its code if it is expected and otherwise with its stack trace. Returns exit code
 * 1.
 */
function fatal(loud: Logger, thrown: unknown, what: string): number {
  const error = asError(thrown);
  const isExpected = "code" in error && (error.name === "FatalError" || error.name === "ClusterError");
  const facts = isExpected ? { code: error.code } : { code: "internal", stack: error.stack };
  loud.fatal(facts, `${what}: ${error.message}`);
  return 1;
}

/**
 * How long after a SIGHUP to check again whether the terminal has closed. An exiting shell may send the
 * signal just before that happens.
 */
const CLOSING_MS = 1_000;

/**
 * Handles SIGHUP, which means either that the terminal has closed or that the operator wants a reload. If the
 * terminal has closed, calls `stop`, so that the node does not keep running unseen and occupy its ports.
 * Otherwise calls `reload`.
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

/**
 * On exit, closes the descriptors of a terminal that has gone away. Otherwise Node tries to restore that
 * terminal's settings and aborts.
 */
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

/**
 * Logs and ignores SIGUSR1 and SIGUSR2, which scripts written for mosquitto send. By default, Node starts its
 * debugger on SIGUSR1 and exits on SIGUSR2.
 */
function ignoreUserSignals(log: Logger): void {
  for (const signal of ["SIGUSR1", "SIGUSR2"] as const)
    process.on(signal, () =>
      log.info({ signal }, "the signal is ignored; SIGHUP reloads TLS files, and SIGTERM stops the node"),
    );
}
