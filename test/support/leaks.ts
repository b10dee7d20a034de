/** Finds the servers, connections and child processes that a test file leaves running. */
import { until } from "./until.js";

/** Node's names of those resources. */
const KINDS = ["TCPServerWrap", "TCPSocketWrap", "ProcessWrap"];

/** Returns a function that waits until no more resources are open than now, and throws if that never happens. */
export function watchForLeaks(): () => Promise<void> {
  const before = process.getActiveResourcesInfo();
  const count = (open: string[], kind: string): number => open.filter((name) => name === kind).length;
  const leaked = (): string[] =>
    KINDS.filter((kind) => count(process.getActiveResourcesInfo(), kind) > count(before, kind));
  return () =>
    until(() => leaked().length === 0).catch(() => {
      throw new Error(`this test file did not close all that it opened: ${leaked().join(", ")}`);
    });
}
