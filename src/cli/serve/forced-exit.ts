/**
 * Ends a node that cannot shut down gracefully. `process.exit` waits for file operations that are in progress,
 * so on a hung disk it would never return.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { flushLogs } from "../../base/runtime/log-output.ts";

const CHECKS = 20;
const CHECK_PERIOD_MS = 50;

/** Exits with `code`, or kills the process if file operations are still in progress after a second. */
export async function forceExit(code: number): Promise<never> {
  for (let check = 0; check < CHECKS; check += 1) {
    if (!process.getActiveResourcesInfo().some((kind) => kind.startsWith("FSReq"))) process.exit(code);
    await sleep(CHECK_PERIOD_MS);
  }
  flushLogs();
  process.kill(process.pid, "SIGKILL");
  // The first process of a container ignores that signal from itself.
  return process.exit(code);
}
