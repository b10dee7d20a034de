/**
 * The local admin secret, stored in admin.json in the data directory. Any process that can read the file has
 * administrator access to this node until the node stops.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { asError } from "../../../common/errors.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import { readUpTo } from "../../config/paths.ts";

export interface LocalSecret {
  /** The admin secret. It is accepted as a bearer token, or as an MQTT password with any user name. */
  readonly secret: string;
  /** The `host:port` at which local processes can reach the node's HTTP listener. */
  readonly http: string;
  readonly mqtt: string;
}

export const LOCAL_SECRET_FILE = "admin.json";
export const LOCAL_SECRET_PREFIX = "jangada-local-";
/**
 * The HTTP header in which the CLI names the operating system account that uses the local admin secret, for
 * the audit log. The value is percent-encoded.
 */
export const OS_USER_HEADER = "jangada-os-user";

/** The maximum number of bytes read from admin.json. A node writes about 150. */
const FILE_BYTES_MAX = 4_096;

export function newLocalSecret(): string {
  return LOCAL_SECRET_PREFIX + randomBytes(32).toString("base64url");
}

/** Reads admin.json from the data directory. Returns `null` if the file is missing, unreadable or invalid. */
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

/** Generates a running node's local admin secret, and writes and removes the file that holds it. */
export class LocalSecretFile {
  readonly secret = newLocalSecret();
  readonly #file: string;
  readonly #logger: Logger;
  #written = "";

  constructor(dataDir: string, logger: Logger) {
    this.#file = join(dataDir, LOCAL_SECRET_FILE);
    this.#logger = logger;
  }

  /**
   * Writes the secret and the node's listening addresses to the file. A failure is only logged, because the
   * node can serve clients without the file.
   */
  async write(http: string, mqtt: string): Promise<void> {
    const text = `${JSON.stringify({ version: 1, secret: this.secret, http: dialled(http), mqtt: dialled(mqtt) })}\n`;
    if (text === this.#written) return;
    const file = this.#file;
    const aside = `${file}.tmp`;
    // Every CLI command loads this file, and only a node needs these functions.
    const { rename, rm, stat, writeFile } = await import("node:fs/promises");
    try {
      // Remove any leftover temporary file first, because an existing file would keep its old permissions.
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

  /**
   * Deletes the file and ignores errors. A leftover file is harmless, as its secret is valid only for this
   * process.
   */
  async remove(): Promise<void> {
    const { rm } = await import("node:fs/promises");
    await rm(this.#file).catch(() => undefined);
  }
}

/** Replaces a wildcard listening address with 127.0.0.1. That works for `::` too, which also accepts IPv4. */
function dialled(listening: string): string {
  return listening.replace(/^(0\.0\.0\.0|\[::\]):/, "127.0.0.1:");
}
