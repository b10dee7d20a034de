/** The file admin.json in the data directory. A process that can read it is an administrator at this node, until the node stops. */
import { randomBytes } from "node:crypto";
import { rename, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { asError } from "../../../common/errors.js";
import type { Logger } from "../../base/runtime/logger.js";
import { readUpTo } from "../../config/paths.js";

export interface LocalSecret {
  /** A bearer token, or an MQTT password under any name. */
  readonly secret: string;
  /** `host:port` at which this machine reaches the node. */
  readonly http: string;
  readonly mqtt: string;
}

export const LOCAL_SECRET_FILE = "admin.json";
export const LOCAL_SECRET_PREFIX = "jangada-local-";

/** A node writes about 150 bytes. */
const FILE_BYTES_MAX = 4_096;

export function newLocalSecret(): string {
  return LOCAL_SECRET_PREFIX + randomBytes(32).toString("base64url");
}

/** `null` if the file is missing, unreadable or damaged. */
export function readLocalSecret(dataDir: string): LocalSecret | null {
  try {
    const { secret, http, mqtt } = JSON.parse(
      readUpTo(join(dataDir, LOCAL_SECRET_FILE), FILE_BYTES_MAX).toString(),
    );
    return [secret, http, mqtt].every((field) => typeof field === "string") ? { secret, http, mqtt } : null;
  } catch {
    return null;
  }
}

/** The node's side. */
export class LocalSecretFile {
  readonly secret = newLocalSecret();
  readonly #file: string;
  readonly #logger: Logger;
  #written = "";

  constructor(dataDir: string, logger: Logger) {
    this.#file = join(dataDir, LOCAL_SECRET_FILE);
    this.#logger = logger;
  }

  /** Takes the addresses that the node listens on. A failure is only logged, because the node can serve without the file. */
  async write(http: string, mqtt: string): Promise<void> {
    const text = `${JSON.stringify({ version: 1, secret: this.secret, http: dialled(http), mqtt: dialled(mqtt) })}\n`;
    if (text === this.#written) return;
    const file = this.#file;
    const aside = `${file}.tmp`;
    try {
      // A new file: one that is left over would keep its mode.
      await rm(aside, { force: true });
      await writeFile(aside, text, { mode: 0o600, flag: "wx" });
      await rename(aside, file);
      this.#written = text;
      if (((await stat(file)).mode & 0o044) !== 0) {
        this.#logger.warn(
          { file },
          "the file system ignores file permissions: every account that can read this file is an administrator",
        );
      }
    } catch (error) {
      this.#logger.warn(
        { file, reason: asError(error).message },
        "the local secret cannot be written: commands on this machine need --user",
      );
    }
  }

  /** A file that stays behind is harmless: its secret ends with the process. */
  async remove(): Promise<void> {
    await rm(this.#file).catch(() => undefined);
  }
}

/** A listener on `::` takes IPv4 too. */
function dialled(listening: string): string {
  return listening.replace(/^(0\.0\.0\.0|\[::\]):/, "127.0.0.1:");
}
