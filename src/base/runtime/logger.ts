/**
 * The logging interface and its pino implementation. The output is JSON lines, pretty-printed on a terminal.
 */
import { type DestinationStream, pino } from "pino";
import { escaped } from "../../../common/format.ts";
import type { LogCondition } from "./log-output.ts";

/**
 * A structured logger. Each method takes the fields and then the message:
 * `log.warn({ peer }, "peer is unreachable")`.
 */
export interface Logger {
  debug(facts: object, text: string): void;
  info(facts: object, text: string): void;
  warn(facts: object, text: string): void;
  error(facts: object, text: string): void;
  fatal(facts: object, text: string): void;
  /**
   * The logger for audit events, which are written at every log level except `silent`. If absent, they are
   * logged like other events.
   */
  readonly audit?: Logger;
  /** Returns whether the lines are being read. It is absent if the process does not write them itself. */
  readonly condition?: () => LogCondition;
}

export type LogLevel = "debug" | "info" | "warn" | "error" | "fatal" | "silent";

/**
 * Creates a logger that writes JSON lines. JSON escapes only ASCII control characters, so this also escapes the
 * other characters with which a client could control a terminal or forge a log line.
 */
export function createLogger(level: LogLevel, destination: DestinationStream): Logger {
  const logger = pino(
    { level, base: null, timestamp: pino.stdTimeFunctions.isoTime, hooks: { streamWrite: escaped } },
    destination,
  );
  return Object.assign(logger, { audit: logger.child({}, { level: level === "silent" ? level : "info" }) });
}

/**
 * Wraps a log pretty-printer so that control characters stay escaped in its output. The printer parses each
 * JSON line, which would turn `\uXXXX` back into the raw character. Doubling the backslash prevents that.
 */
export function keepingEscapes(destination: DestinationStream): DestinationStream {
  return { write: (line) => destination.write(withEscapesKept(line)) };
}

export function withEscapesKept(line: string): string {
  return line.replace(/\\./g, (pair) => (pair === "\\u" ? "\\\\u" : pair));
}

/** The level names, indexed by pino's numeric level divided by ten. */
const LEVELS = ["debug", "debug", "debug", "info", "warn", "error", "fatal"] as const;

export interface LogLine {
  readonly level: Exclude<LogLevel, "silent">;
  readonly facts: object;
  readonly text: string;
}

/** Parses a line written by `createLogger`, so that it can be forwarded to another logger. */
export function parseLine(line: string): LogLine {
  const { level, time: _time, msg, ...facts } = JSON.parse(line);
  return { level: LEVELS[level / 10] ?? "info", facts, text: msg };
}

export const silentLogger: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  fatal: () => undefined,
};
