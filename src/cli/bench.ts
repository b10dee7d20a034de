/** `jangada bench`: measures the throughput and latency of committed publishes to a temporary topic. */

import { Agent, request as send } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { addressAt } from "../../clients/js/src/requests/address.ts";
import type * as Wire from "../../clients/js/src/wire.ts";
import { formatNumber, formatSpan } from "../../common/format.ts";
import { ConfigError } from "../base/errors.ts";
import { limits } from "../base/limits/limits.ts";
import { systemRandom } from "../base/runtime/random.ts";
import { bytes, count, duration } from "../config/kinds.ts";
import { type CliCommand, optionsHelp, readArguments } from "./base/command.ts";
import { ClientFailure } from "./base/failure.ts";
import { note, print } from "./base/output.ts";
import { ProgressLine } from "./base/progress.ts";
import { call } from "./remote/api.ts";
import { type ConnectionCredentials, credentialsFor, isAuthFailure } from "./remote/credentials.ts";
import { SILENCE_MS_MAX, topicPath } from "./remote/http.ts";
import { connectionFailure, failureOfResponse, timeoutFailure } from "./remote/http-failure.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";
import { clientTls } from "./tls/client-tls.ts";

const options = {
  clients: {
    kind: count(1, 1_000),
    help: "the number of concurrent publishers; each waits for an acknowledgement before it sends again (default: 50)",
  },
  time: { kind: duration(100, 3_600_000), help: "how long to measure (default: 5s)" },
  size: {
    kind: bytes(0, limits.payloadBytesMax),
    help: "the size of each message, such as 1KiB (default: 100)",
  },
  ...nodeOptions,
};

const DEFAULTS = { clients: 50, time: 5_000, size: 100 } as const;
const TAG_LENGTH = 8;
/**
 * Options for the HTTP requests that `jangada bench` sends after it has finished measuring. The timeout is
 * short, so that an unresponsive node does not delay the exit.
 */
const CLOSING = { responseMsMax: 5_000 } as const;
/** How long a rate-limited publisher waits before retrying. Rate limits are counted per second. */
const LIMITED_WAIT_MS = 1_000;
const BAR_WIDTH = 40;
const UNCHECKED = "not checked";

export const bench: CliCommand = {
  name: "bench",
  usage: "bench [flags]",
  summary: "measure a node's publish throughput and latency",
  options,
  details:
    () => `The command publishes over HTTP to a temporary topic, which it deletes afterwards. The result
depends on this machine and the network as well as on the node, so compare it only with your own
runs.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    if (positionals.length > 0) throw new ConfigError("bench accepts only flags");
    const base = await selectNode(given);
    const topic = `bench/${systemRandom.tag(TAG_LENGTH)}`;
    const path = topicPath(topic);
    const stopped = new AbortController();
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => stopped.abort());
    let hasRun = false;
    try {
      const run = { ...DEFAULTS, ...given, signal: stopped.signal };
      const measured = await measure(addressAt(base, topicPath(topic, "/messages")), run);
      const proof = run.signal.aborted ? UNCHECKED : await prove(base, path, measured.times.length);
      await print(report(run, measured, proof));
      hasRun = true;
    } finally {
      await call(base, `DELETE ${path}`, {}, CLOSING).catch((failure: unknown) => {
        if (hasRun && isAuthFailure(failure)) note(`the topic ${topic} stays: only @admins delete topics`);
      });
    }
    return 0;
  },
};

interface Run {
  /** Aborting this signal ends the benchmark early. */
  readonly signal: AbortSignal;
  readonly clients: number;
  readonly time: number;
  readonly size: number;
}

interface Measured {
  /** The latency of each acknowledged publish, in milliseconds. */
  readonly times: readonly number[];
  /**
   * The number of publishes acknowledged in each third of the benchmark's planned duration. The report
   * compares them to show how steady the rate was.
   */
  readonly thirds: readonly number[];
  readonly elapsedMs: number;
}

/**
 * Runs concurrent publishers and records their latencies. Throws `ClientFailure` as soon as a publish is
 * rejected permanently or gets no response.
 */
async function measure(url: URL, { clients, time, size, signal }: Run): Promise<Measured> {
  const pool = { keepAlive: true, maxSockets: clients, noDelay: true, ...clientTls().options };
  const agent = url.protocol === "https:" ? new (await import("node:https")).Agent(pool) : new Agent(pool);
  // Destroying the agent aborts the requests in flight.
  signal.addEventListener("abort", () => agent.destroy());
  const payload = Buffer.alloc(size, "x");
  const times: number[] = [];
  const thirds = [0, 0, 0];
  const begunMs = performance.now();
  const endsAtMs = begunMs + time;
  const progress = new ProgressLine(() => ({
    published: times.length,
    fraction: Math.min((performance.now() - begunMs) / time, 1),
  }));
  const proof = credentialsFor(url);
  let limited: ClientFailure | undefined;
  const publisher = async (): Promise<void> => {
    while (performance.now() < endsAtMs && !signal.aborted) {
      const askedMs = performance.now();
      try {
        await publish(proof, payload, agent);
        times.push(performance.now() - askedMs);
        const third = Math.floor((3 * (performance.now() - begunMs)) / time);
        if (third < 3) thirds[third] = (thirds[third] ?? 0) + 1;
      } catch (failure) {
        if (!(failure instanceof ClientFailure && failure.asksToWait)) throw failure;
        limited = failure;
        await sleep(LIMITED_WAIT_MS);
      }
    }
  };
  try {
    await Promise.all(Array.from({ length: clients }, publisher));
  } catch (failure) {
    if (!signal.aborted) throw failure;
  } finally {
    progress.end();
    agent.destroy();
  }
  if (limited !== undefined && times.length === 0) throw limited;
  if (limited !== undefined) note(`a limit slowed this run: ${limited.message}`);
  return { times, thirds, elapsedMs: performance.now() - begunMs };
}

/**
 * Publishes one message. Uses `node:http` directly, so that the timers and checks of the CLI's usual HTTP
 * client are not measured.
 */
function publish(
  { url, headers: authHeaders }: ConnectionCredentials,
  payload: Buffer,
  agent: Agent,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const headers = { ...authHeaders, "content-length": payload.length };
    const asked = send(url, { method: "POST", timeout: SILENCE_MS_MAX, agent, headers }, (response) => {
      if (response.statusCode === 201) response.resume().once("end", resolve);
      else failureOfResponse({ head: response, body: response }).then(reject, reject);
    });
    asked.once("error", (error) => reject(connectionFailure(error, url)));
    asked.once("timeout", () => {
      reject(timeoutFailure(url));
      asked.destroy();
    });
    asked.end(payload);
  });
}

/**
 * Checks that the benchmark's topic has received at least as many messages as the node has `acknowledged`.
 * Returns the text to print: "ok", the number of lost messages, or `UNCHECKED` if the topic cannot be read,
 * as for a user with only write permission.
 */
async function prove(base: URL, path: string, acknowledged: number): Promise<string> {
  try {
    const { nextOffset } = await call<Wire.Topic>(base, `GET ${path}`, { nextOffset: "number" }, CLOSING);
    return nextOffset >= acknowledged ? "ok" : `LOST ${formatNumber(acknowledged - nextOffset)}`;
  } catch {
    return UNCHECKED;
  }
}

const QUANTILES = [0.5, 0.9, 0.99, 0.999] as const;

function report(
  { clients, size, signal }: Run,
  { times, thirds, elapsedMs }: Measured,
  proof: string,
): string {
  const sorted = [...times].sort((one, other) => one - other);
  const at = (quantile: number): number =>
    sorted[Math.min(sorted.length - 1, Math.floor(quantile * sorted.length))] ?? 0;
  const quantiles = QUANTILES.map((quantile) => `p${quantile * 100} ${formatSpan(at(quantile))}`).join(", ");
  const rate = formatNumber(Math.round((times.length * 1_000) / elapsedMs));
  const [least = 0, middle = 0, most = 0] = [...thirds].sort((one, other) => one - other);
  const spread = signal.aborted || middle === 0 ? "-" : `${Math.round((100 * (most - least)) / middle)}%`;
  const work = `${formatNumber(clients)} ${clients === 1 ? "publisher" : "publishers"}, ${formatNumber(size)} B, window 1`;
  return [
    `${formatNumber(times.length)} published, ${rate}/s`,
    `${quantiles}, slowest ${formatSpan(at(1))}`,
    `HTTP, ${work}: ${rate} publishes/s, spread ${spread}, proof ${proof}`,
    `\n${histogram(sorted)}`,
  ].join("\n");
}

/** Formats sorted latencies as a text histogram, with one line per power-of-two bucket. */
function histogram(sorted: readonly number[]): string {
  const counts = new Map<number, number>();
  for (const ms of sorted) {
    const step = Math.ceil(Math.log2(Math.max(ms, 1 / 16)));
    counts.set(step, (counts.get(step) ?? 0) + 1);
  }
  const most = Math.max(...counts.values());
  return [...counts]
    .map(([step, number]) => {
      const bar = "#".repeat(Math.ceil((number / most) * BAR_WIDTH));
      return `up to ${formatSpan(2 ** step).padEnd(9)}${bar} ${formatNumber(number)}\n`;
    })
    .join("");
}
