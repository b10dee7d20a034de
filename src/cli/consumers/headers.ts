/**
 * Parses the flags for a webhook's HTTP headers. Error messages never quote a header line, because it may
 * contain a secret.
 */
import { ConfigError } from "../../base/errors.ts";
import { decodeText } from "../../config/encoding.ts";
import { path, text } from "../../config/kinds.ts";
import { type Given, repeatable } from "../base/command.ts";

export const headerSettings = {
  header: repeatable(
    text("'NAME: VALUE'"),
    "webhook: send this header with every request; may be repeated; the value is never shown again, and *** keeps the current value",
  ),
  "header-file": {
    kind: path("FILE"),
    help: "webhook: read headers from this file, one per line, so that other accounts cannot see the values on the command line",
  },
};

/**
 * Returns the HTTP headers to send with a webhook's requests, from `--header` and `--header-file`. Throws
 * `ConfigError` for a malformed line or a duplicate name. The node validates the names and values.
 */
export async function headersOf(
  given: Given<typeof headerSettings>,
): Promise<Record<string, string> | undefined> {
  const { header = [], "header-file": file } = given;
  const headers = [
    ...header.map((line) => split(line, "flag --header: it")),
    ...(file === undefined ? [] : await headersIn(file)),
  ];
  if (new Set(headers.map(([name]) => name)).size < headers.length)
    throw new ConfigError(
      "flag --header: a name is there twice; give it once, with commas between its values",
    );
  return headers.length === 0 ? undefined : Object.fromEntries(headers);
}

function split(line: string, subject: string): [string, string] {
  const colon = line.indexOf(":");
  if (colon < 1) throw new ConfigError(`${subject} must be NAME: VALUE, as in 'Authorization: Bearer abc'`);
  return [line.slice(0, colon).trim(), line.slice(colon + 1)];
}

/** Reads one `NAME: VALUE` header per line from a file or a pipe, such as /dev/stdin. */
async function headersIn(file: string): Promise<[string, string][]> {
  const { readFile } = await import("node:fs/promises");
  const bytes = await readFile(file).catch(({ code }: NodeJS.ErrnoException) => {
    throw new ConfigError(
      `flag --header-file: the file cannot be read (${code}); name a file with one header a line`,
    );
  });
  const headers = decodeText(bytes, (fault) => new ConfigError(`flag --header-file: ${fault}`))
    .split("\n")
    .flatMap((line, at) => (line.trim() === "" ? [] : [split(line, `flag --header-file: line ${at + 1}`)]));
  if (headers.length === 0)
    throw new ConfigError("flag --header-file: the file is empty; --unset header removes the headers");
  return headers;
}
