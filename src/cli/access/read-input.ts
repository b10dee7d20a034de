/** Reads files and passwords for the access control commands. */

import { formatExactBytes } from "../../../common/units.ts";
import { ConfigError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { decodeText } from "../../config/encoding.ts";
import { ClientFailure } from "../base/failure.ts";
import { askHidden } from "../base/hidden-input.ts";
import { openInput, readAll } from "../base/input.ts";
import { oneLine } from "../base/output.ts";

/**
 * The maximum size of a key file or piped password that the CLI reads. A node accepts only 64 KiB, but a key
 * file may be larger: it can contain whole certificates, and the CLI sends only their keys.
 */
const SMALL_FILE_BYTES_MAX = 256 * 1024;

const nameOf = (path: string): string => (path === "-" ? "standard input" : oneLine(path));

/**
 * Reads a file, or standard input if `path` is `-`. Throws `ClientFailure` if it is unreadable or exceeds
 * `bytesMax`.
 */
export function fileBytes(path: string, bytesMax = SMALL_FILE_BYTES_MAX): Promise<Uint8Array> {
  const said = `${nameOf(path)} is larger than ${formatExactBytes(bytesMax)}, the most that this command reads; check that it is the right file`;
  const refusal = (): ClientFailure => new ClientFailure("payload_too_large", said);
  return readAll(openInput(path === "-" ? undefined : path).bytes, bytesMax, refusal);
}

/** Reads a text file and converts its line endings to LF. Throws `ClientFailure` if it cannot be decoded. */
export async function fileText(
  path: string,
  bytesMax: number = limits.accessDocumentBytesMax,
): Promise<string> {
  const bytes = await fileBytes(path, bytesMax);
  return decodeText(bytes, (fault) => new ClientFailure("input_failed", `${nameOf(path)}: ${fault}`));
}

/**
 * Reads a new password for `user`: prompts twice on a terminal, and otherwise reads one line from standard
 * input. Throws `ConfigError` if the input is invalid.
 */
export async function readNewPassword(user: string): Promise<string> {
  const notUtf8 = (): ConfigError =>
    new ConfigError("flag --ask: the password is not UTF-8; set the terminal or the file to UTF-8");
  const entries = process.stdin.isTTY
    ? await askHidden([`New password of ${user}`, "Again"])
    : decodeText(await fileBytes("-"), notUtf8)
        .replace(/\n+$/, "")
        .split("\n");
  const [password = "", ...again] = entries ?? [];
  if (again.some((one) => one !== password))
    throw new ConfigError(
      process.stdin.isTTY
        ? "the passwords differ; nothing was changed"
        : "flag --ask: the input has several lines, and a password is one",
    );
  if (password === "")
    throw new ConfigError(
      "flag --ask: the password is empty; type it on a terminal (docker exec -it, ssh -t), or pipe it in",
    );
  if (password.includes("\ufffd")) throw notUtf8();
  return password;
}
