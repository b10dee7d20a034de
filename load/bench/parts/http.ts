/**
 * Measures HTTP publishes while event streams listen, with the server on one core and the load on another. A
 * few of the streams are parsed, to check that the messages are really delivered.
 */

import type { Loader } from "../../lib/loader.ts";
import { exitedChildrenCpuSeconds } from "../../lib/machine.ts";
import type { Address } from "../../lib/server.ts";
import { waitUntil } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import { cpuMeter } from "../clients/meter.ts";
import type { PostRoute } from "../clients/post.ts";
import { MEASURED_BASE, ordersDiffer, type SequenceReport, WARM_UP_BASE } from "../clients/sequence.ts";
import { hasWrk, runWrk } from "../clients/wrk.ts";
import { fastify, jangada, LOAD_CPU } from "../contestants.ts";
import type { Answers, HttpLoadArgs, HttpLoadReport } from "../loaders/http-load.ts";
import type { SseDrainReport } from "../loaders/sse-drain.ts";
import { LATENCY, overloaded } from "../report.ts";
import {
  type Contest,
  contestEach,
  MARGIN_MS,
  type Measure,
  PAYLOAD_BYTES,
  type Part,
  runLoader,
  type Settings,
  warmUpMsOf,
  withLoader,
} from "../rounds.ts";

const TOPIC = "/topics/bench%2Fhttp";
const CONNECTIONS = 50;
const SAMPLES = 3;
const GRACE_MS = 15_000;
const SETTLE_MS = 30_000;
/** The tolerance for the streams' byte counts, which are not all read at the same moment. */
const UNEVEN_SHARE = 0.02;

export interface Site {
  readonly publish: PostRoute;
  readonly stream: Address & { readonly path: string; readonly http2Streams?: number | undefined };
}

function publish(route: PostRoute, base: number, measureMs: number): Promise<HttpLoadReport> {
  const args: HttpLoadArgs = {
    ...route,
    connections: CONNECTIONS,
    payloadBytes: PAYLOAD_BYTES,
    base,
    measureMs,
  };
  return hasWrk() ? runWrk(args, LOAD_CPU) : runLoader("http-load", args, LOAD_CPU);
}

function fewestReceived(report: SseDrainReport): number {
  return report.samples.reduce((least, sample) => Math.min(least, sample.received), Number.POSITIVE_INFINITY);
}

/** Waits until the sampled subscribers receive nothing more for a while. */
async function settle(drain: Loader): Promise<SseDrainReport> {
  let before = -1;
  let report = await drain.ask<SseDrainReport>("report");
  await waitUntil(
    async () => {
      report = await drain.ask<SseDrainReport>("report");
      const now = fewestReceived(report);
      const quiet = now === before;
      before = now;
      return quiet;
    },
    SETTLE_MS,
    400,
  );
  return report;
}

/**
 * Checks the event streams whose messages were parsed. Gaps in a stream's numbers mean loss, while missing messages at
 * the end mean that the stream has fallen behind. Such a stream may also have up to `inFlight` gaps, because concurrent
 * publishes can overtake each other.
 */
export function judgeSamples(report: SseDrainReport, answered: number, inFlight = CONNECTIONS): string {
  const { samples, closed } = report;
  if (samples.length === 0) return "ok";
  const expected = Math.max(answered, ...samples.map(({ received, doubled }) => received - doubled));
  const lostBy = ({ largest, received }: SequenceReport): number => {
    const reached = largest - MEASURED_BASE + 1;
    const gaps = reached - received;
    if (gaps > inFlight) return gaps;
    return reached >= expected ? expected - received : 0;
  };
  const faults: string[] = [];
  const lost = Math.max(...samples.map(lostBy));
  if (lost > 0) faults.push(`LOST ${formatNumber(lost)}`);
  if (samples.some(({ doubled }) => doubled > 0)) faults.push("DOUBLED");
  if (ordersDiffer(samples)) faults.push("ORDER DIFFERS");
  const undelivered = expected - fewestReceived(report);
  const proof = faults.join(", ") || overloaded({ undelivered, disconnected: closed });
  if (proof !== "ok") return proof;
  const sampledMean = report.sampledBytes / samples.length;
  const drainedMean = report.drainedBytes / report.drainedStreams;
  return Math.abs(drainedMean / sampledMean - 1) > UNEVEN_SHARE ? "UNEVEN" : "ok";
}

/** Combines the publishers' outcome with the result of `judgeSamples`. A broken connection counts as overload. */
export function judgePublishes({ refused, disconnected }: Answers, streams: string): string {
  if (refused > 0) return `${formatNumber(refused)} REFUSED, streams ${streams}`;
  return streams === "ok" ? overloaded({ disconnected }) : streams;
}

/** Waits for the last deliveries, and checks them. */
export async function proveStreams(
  drain: Loader,
  answers: Answers,
  inFlight?: number,
): Promise<SseDrainReport & { proof: string }> {
  const { answered } = answers;
  let report = await settle(drain);
  // Keep waiting, because a busy server can pause for longer than `settle` waits before it has written to all streams.
  const deadline = performance.now() + GRACE_MS;
  while (judgeSamples(report, answered, inFlight) !== "ok" && performance.now() < deadline)
    report = await settle(drain);
  return { ...report, proof: judgePublishes(answers, judgeSamples(report, answered, inFlight)) };
}

/** Publishes as fast as the server responds, while `count` streams listen. */
export function streaming(
  { seconds }: Settings,
  count: number,
  warmUpMs = warmUpMsOf(seconds),
): Measure<Site> {
  return (site, group) =>
    withLoader("sse-drain", LOAD_CPU, async (drain) => {
      const received = async (): Promise<number> => fewestReceived(await drain.ask("report"));
      await drain.ask("connect", { ...site.stream, count, samples: SAMPLES }, MARGIN_MS);
      if (warmUpMs > 0) {
        await publish(site.publish, WARM_UP_BASE, warmUpMs);
        await settle(drain);
      }
      await drain.ask("begin", { base: MEASURED_BASE });
      const [server, subscribers] = [cpuMeter(group.pids), cpuMeter([drain.child.pid])];
      const exitedBefore = exitedChildrenCpuSeconds();
      const load = await publish(site.publish, MEASURED_BASE, seconds * 1000);
      const publisherCpuSeconds = exitedChildrenCpuSeconds() - exitedBefore;
      if (load.answered === 0) throw new Error("no publish was answered");
      const figures = {
        rate: load.answered / load.seconds,
        p50: load.p50Ms,
        p99: load.p99Ms,
        p999: load.p999Ms,
        serverCpu: server() / load.seconds,
        loadCpu: (subscribers() + publisherCpuSeconds) / load.seconds,
        memory: group.memory,
        deliveries: count === 0 ? 0 : ((await received()) * count) / load.seconds,
      };
      return { ...figures, proof: (await proveStreams(drain, load)).proof };
    });
}

function worksOf(settings: Settings, counts: readonly number[]): Contest<{ http: Address }>["works"] {
  const siteAt = (http: Address): Site => ({
    publish: { ...http, path: `${TOPIC}/messages` },
    stream: { ...http, path: `${TOPIC}/stream` },
  });
  return settings.given
    .numbers("subs", counts)
    .map((count) => [
      `${formatNumber(count)} event streams`,
      ({ http }, group) => streaming(settings, count)(siteAt(http), group),
    ]);
}

export const http: Part = {
  title: "HTTP publishes",
  columns: { rate: "publishes/s", ...LATENCY, deliveries: "deliveries/s", serverCpu: "server CPU" },
  note: `${CONNECTIONS} publishers, window 1, from ${hasWrk() ? "wrk" : "load/bench/loaders/http-load.ts"}. Fastify, with @fastify/sse, stores nothing. Proof: no publish is refused; ${SAMPLES} parsed streams get every acknowledged publish once and in the same order, and the other streams get the same number of bytes.`,
  run: (settings) =>
    contestEach(settings, {
      contestants: [...jangada(settings), fastify()],
      works: worksOf(settings, [50, 1000]),
    }),
};
