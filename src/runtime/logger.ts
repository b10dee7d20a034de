/** Port: the operator's log. JSON lines by pino, pretty on a terminal. */
import { type DestinationStream, pino } from "pino";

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

/** A logger that writes JSON lines, to standard output unless a destination is given. */
export function createLogger(
  level: LogLevel,
  destination: DestinationStream = pino.destination({ dest: 1, sync: true }),
): Logger {
  const logger = pino({ level, base: null, timestamp: pino.stdTimeFunctions.isoTime }, destination);
  return Object.assign(logger, { audit: logger.child({}, { level: level === "silent" ? level : "info" }) });
}

export const silentLogger: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  fatal: () => undefined,
};
