/**
 * Manages the temporary data directory of a broker without `dataDir`. It is removed when the broker closes,
 * or else when the process exits.
 */
import { rmSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { asError } from "../../common/errors.ts";
import { BrokerError } from "./broker.ts";

/**
 * The options for removing a data directory. Retries are needed because a running node may add a file during
 * the removal.
 */
const REMOVE_OPTIONS = { recursive: true, force: true, maxRetries: 3, retryDelay: 10 };

const folders = new Set<string>();

function removeAll(): void {
  for (const folder of folders) {
    try {
      rmSync(folder, REMOVE_OPTIONS);
    } catch {
      // Ignore the error, because throwing in an exit handler would change the application's exit code.
    }
  }
}

/**
 * Creates a temporary data directory, which is removed at process exit at the latest. Throws `BrokerError`
 * with code `directory_unusable` on failure.
 */
export async function makeTemporaryFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), "jangada-broker-")).catch((cause: unknown) => {
    const reason = `no temporary folder can be made (${asError(cause).message}): give the option dataDir, or set TMPDIR`;
    throw new BrokerError("directory_unusable", reason, { cause });
  });
  if (folders.size === 0) process.on("exit", removeAll);
  folders.add(folder);
  return folder;
}

/**
 * Removes a temporary data directory. It never rejects: if the removal fails, it is retried when the process
 * exits.
 */
export async function removeTemporaryFolder(folder: string): Promise<void> {
  try {
    await rm(folder, REMOVE_OPTIONS);
  } catch {
    return;
  }
  folders.delete(folder);
  if (folders.size === 0) process.off("exit", removeAll);
}
