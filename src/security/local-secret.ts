/** The file admin.json in the data directory. A process that can read it is an administrator at this node, until the node stops. */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { rename, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { asError } from "../errors.js";
import type { Logger } from "../runtime/logger.js";

export interface LocalSecret {
  /** A bearer token, or an MQTT password under any name. */
  readonly secret: string;
  /** `host:port` at which this machine reaches the node. */
  readonly http: string;
  readonly mqtt: string;
}

export const LOCAL_SECRET_FILE = "admin.json";
export const LOCAL_SECRET_PREFIX = "jangada-local-";

export function newLocalSecret(): string {
  return LOCAL_SECRET_PREFIX + randomBytes(32).toString("base64url");
}

/** `null` if the file is missing, unreadable or damaged. */
export function readLocalSecret(dataDir: string): LocalSecret | null {
  try {
    const { secret, http, mqtt } = JSON.parse(readFileSync(join(dataDir, LOCAL_SECRET_FILE), "utf8"));
    return [secret, http, mqtt].every((field) => typeof field === "string") ? { secret, http, mqtt } : null;
  } catch {
    return null;
  }
}

/** Takes the addresses that the node listens on. A failure is only logged, because the node can serve without the file. */
export async function writeLocalSecret(
  dataDir: string,
  { secret, http, mqtt }: LocalSecret,
  logger: Logger,
): Promise<void> {
  const file = join(dataDir, LOCAL_SECRET_FILE);
  const aside = `${file}.tmp`;
  const text = `${JSON.stringify({ version: 1, secret, http: dialled(http), mqtt: dialled(mqtt) })}\n`;
  try {
    // A new file: one that is left over would keep its mode.
    await rm(aside, { force: true });
    await writeFile(aside, text, { mode: 0o600, flag: "wx" });
    await rename(aside, file);
    if (((await stat(file)).mode & 0o044) !== 0) {
      logger.warn(
        { file },
        "the file system keeps no modes: every account that can read this file is an administrator",
      );
    }
  } catch (error) {
    logger.warn(
      { file, reason: asError(error).message },
      "the local secret cannot be written: commands on this machine need --user",
    );
  }
}

/** A file that stays behind is harmless: its secret ends with the process. */
export async function removeLocalSecret(dataDir: string): Promise<void> {
  await rm(join(dataDir, LOCAL_SECRET_FILE)).catch(() => undefined);
}

/** A listener on `::` takes IPv4 too. */
function dialled(listening: string): string {
  return listening.replace(/^(0\.0\.0\.0|\[::\]):/, "127.0.0.1:");
}
