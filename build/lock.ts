/**
 * Lets one build of a checkout work while the others wait. The holder touches the lock file every second, so the lock of a killed build expires.
 * Two waiting builds may both take over an expired lock. That only costs time: each works in its own directory and publishes the same files.
 */
import { mkdirSync, rmSync, statSync, utimes, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { DIST } from "./files.ts";

const LOCK = join(DIST, ".lock");
const TOUCH_MS = 1_000;
const EXPIRY_MS = 15_000;
const RETRY_MS = 100;

function tryLock(): boolean {
  try {
    writeFileSync(LOCK, "", { flag: "wx" });
    return true;
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "EEXIST")) throw error;
    const held = statSync(LOCK, { throwIfNoEntry: false });
    if (held !== undefined && Math.abs(Date.now() - held.mtimeMs) > EXPIRY_MS) rmSync(LOCK, { force: true });
    return false;
  }
}

export async function lockUntilExit(): Promise<void> {
  mkdirSync(DIST, { recursive: true });
  while (!tryLock()) await delay(RETRY_MS);
  setInterval(() => utimes(LOCK, new Date(), new Date(), () => undefined), TOUCH_MS).unref();
  process.on("exit", () => rmSync(LOCK, { force: true }));
}
