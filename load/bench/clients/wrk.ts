/** Generates HTTP publishes with wrk, using one thread and a Lua script that numbers the payloads. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Child } from "../../lib/children.ts";
import { findProgram } from "../../lib/paths.ts";
import { removeDirectory, temporaryDirectory } from "../../lib/support.ts";
import type { HttpLoadArgs, HttpLoadReport } from "../loaders/http-load.ts";
import { postOf } from "./post.ts";
import { numberedPayload, SEQUENCE_DIGITS } from "./sequence.ts";

/** Builds the Lua script. wrk calls `request` once without sending the result, so numbering starts one lower. */
function script(args: HttpLoadArgs): string {
  const post = postOf(args, numberedPayload(args.base, args.payloadBytes));
  const at = post.lastIndexOf(String(args.base));
  const quote = (text: string): string => JSON.stringify(text);
  return `local before = ${quote(post.slice(0, at))}
local after = ${quote(post.slice(at + SEQUENCE_DIGITS))}
local number = ${args.base - 2}
request = function()
  number = number + 1
  return before .. string.format("%d", number) .. after
end
done = function(summary, latency)
  local errors = summary.errors
  io.write(string.format('{"requests":%d,"microseconds":%d,"refused":%d,"broken":%d,"p50":%d,"p99":%d,"p999":%d}\\n',
    summary.requests, summary.duration, errors.status, errors.connect + errors.read + errors.write,
    latency:percentile(50), latency:percentile(99), latency:percentile(99.9)))
end
`;
}

interface WrkSummary {
  readonly requests: number;
  readonly microseconds: number;
  readonly refused: number;
  readonly broken: number;
  readonly p50: number;
  readonly p99: number;
  readonly p999: number;
}

export function hasWrk(): boolean {
  return findProgram("wrk") !== null;
}

/** Runs wrk once. Rejects when it prints no summary. */
export async function runWrk(args: HttpLoadArgs, cpu: number | undefined): Promise<HttpLoadReport> {
  const directory = temporaryDirectory("wrk");
  const file = join(directory, "publish.lua");
  writeFileSync(file, script(args));
  const seconds = Math.max(1, Math.round(args.measureMs / 1000));
  const child = await Child.start(
    "wrk",
    [
      ...["-t1", `-c${args.connections}`, `-d${seconds}s`, "--timeout", "30s", "-s", file],
      `http://${args.host}:${args.port}/`,
    ],
    { cpu },
  );
  try {
    const summary = await child.waitForLine(
      (line) => (line.startsWith("{") ? (JSON.parse(line) as WrkSummary) : undefined),
      args.measureMs + 30_000,
      "its summary",
    );
    return {
      answered: summary.requests - summary.refused,
      refused: summary.refused,
      disconnected: summary.broken,
      seconds: summary.microseconds / 1e6,
      p50Ms: summary.p50 / 1000,
      p99Ms: summary.p99 / 1000,
      p999Ms: summary.p999 / 1000,
    };
  } finally {
    await child.stop("SIGKILL");
    removeDirectory(directory);
  }
}
