/**
 * Writes a log line to the embedding application's logger, with the arguments in the order that the logger
 * expects.
 */
import type { LogLine } from "../base/runtime/logger.ts";
import type { BrokerLogger } from "./broker.ts";

export function log(logger: BrokerLogger, { level, facts, text }: LogLine): void {
  try {
    if ("fatal" in logger) logger[level](facts, text);
    else logger[level === "fatal" ? "error" : level](text, facts);
  } catch {
    // Ignore an error thrown by the application's logger, as when its stream is closed. The application did
    // not make this call and cannot catch the error, so it would become an uncaught exception.
  }
}
