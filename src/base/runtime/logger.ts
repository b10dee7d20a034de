/** Port: the operator's log. JSON lines by pino, pretty on a terminal. */
import { type DestinationStream, pino } from "pino";
import { escaped } from "../../../common/format.js";

/** Facts first, then the sentence: `log.warn({ peer }, "peer is unreachable")`. */
export interface Logger {
  debug(facts: object, text: string): void;
  info(facts: object, text: string): void;
  warn(facts: object, text: string): void;
  error(facts: object, text: string): void;
  fatal(facts: object, text: string): void;
  /** For audit lines, which only the level `silent` holds back. Without it they are ordinary lines. */
  readonly audit?: Logger;
}

export type LogLevel = "debug" | "info" | "warn" | "error" | "fatal" | "silent";

/**
 * A logger that writes JSON lines, to standard output unless a destination is given. JSON escapes only the ASCII
 * controls, so the other characters by which a client's text could command a terminal or forge a line are escaped here.
 */
export function createLogger(
  level: LogLevel,
  destination: DestinationStream = pino.destination({ dest: 1, sync: true }),
): Logger {
  const logger = pino(
    { level, base: null, timestamp: pino.stdTimeFunctions.isoTime, hooks: { streamWrite: escaped } },
    destination,
  );
  return Object.assign(logger, { audit: logger.child({}, { level: level === "silent" ? level : "info" }) });
}

/** For a destination that parses the lines and prints them, and would so undo the escapes: they reach it as text. */
export function keepingEscapes(destination: DestinationStream): DestinationStream {
  return {
    write: (line) => destination.write(line.replace(/\\./g, (pair) => (pair === "\\u" ? "\\\\u" : pair))),
  };
}

/** Pino numbers its levels in tens. */
const LEVELS = ["debug", "debug", "debug", "info", "warn", "error", "fatal"] as const;

export interface LogLine {
  readonly level: Exclude<LogLevel, "silent">;
  readonly facts: object;
  readonly text: string;
}

/** Takes a line of `createLogger` apart, to pass it on to another logger. */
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
