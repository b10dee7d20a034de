/**
 * Runs before each test file that shares its process with others. At the file's end it undoes the mocks, and
 * fails the file if it has left a server, a connection or a child process running.
 */
import { afterAll, vi } from "vitest";
import { until } from "./until.ts";

/** Node's names for the resources that a test file must not leave open: servers, connections and child processes. */
const KINDS = ["TCPServerWrap", "TCPSocketWrap", "ProcessWrap"];
const before = process.getActiveResourcesInfo();

function leakedKinds(): string[] {
  const count = (open: string[], kind: string): number => open.filter((name) => name === kind).length;
  return KINDS.filter((kind) => count(process.getActiveResourcesInfo(), kind) > count(before, kind));
}

// Hooks run in reverse order, so this one follows the file's own.
afterAll(async () => {
  vi.useRealTimers();
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  vi.unstubAllGlobals();
  await until(() => leakedKinds().length === 0).catch(() => {
    throw new Error(`this test file did not close all that it opened: ${leakedKinds().join(", ")}`);
  });
});
