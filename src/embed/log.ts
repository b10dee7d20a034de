/** Writes a line to the logger of a host program. */
import type { LogLine } from "../base/runtime/logger.js";
import type { BrokerLogger } from "./broker.js";

export function log(logger: BrokerLogger, { level, facts, text }: LogLine): void {
  try {
    if ("fatal" in logger) logger[level](facts, text);
    else logger[level === "fatal" ? "error" : level](text, facts);
  } catch {
    // A logger whose stream has closed throws, and nothing of the host is on the stack to catch that.
  }
}
