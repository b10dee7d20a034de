/** Replaces curl where it is not installed. It supports only the options that the docs use, and ignores --retry. */
import { readFileSync } from "node:fs";
import { parseArgs } from "node:util";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    "no-buffer": { type: "boolean", short: "N" },
    silent: { type: "boolean", short: "s" },
    retry: { type: "string" },
    header: { type: "string", short: "H", multiple: true },
    request: { type: "string", short: "X" },
    data: { type: "string", short: "d" },
    "data-binary": { type: "string" },
  },
});
const headers = new Headers();
for (const header of values.header ?? []) {
  const colon = header.indexOf(":");
  headers.append(header.slice(0, colon), header.slice(colon + 1).trim());
}
const body = values["data-binary"] === "@-" ? readFileSync(0) : values.data;
const answer = await fetch(String(positionals[0]), {
  headers,
  method: values.request ?? (body === undefined ? "GET" : "POST"),
  ...(body === undefined ? {} : { body }),
});
for await (const chunk of answer.body ?? []) process.stdout.write(chunk);
process.exitCode = answer.ok ? 0 : 22;
