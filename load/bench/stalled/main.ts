/**
 * Checks that subscribers that stop reading neither fill the node's memory nor slow down the other subscribers. At
 * first all subscribers read. Then more subscribers join without reading, and finally those start to read too. This
 * process runs the stalled subscribers and a timed sample of the others. The rest run in separate processes, and only
 * count bytes.
 *
 *   npm run bench stalled -- [--sse 1000] [--mqtt 1000] [--stalled 20] [--seconds 60] [--baseline 15] [--rate 10] [--bytes 16384]
 */
import { canPin } from "../../lib/children.ts";
import { JSON_BODY } from "../../lib/consumer-api.ts";
import { HttpConnection, topicPath } from "../../lib/http-client.ts";
import { Loader } from "../../lib/loader.ts";
import { peakResidentMib } from "../../lib/machine.ts";
import { Options } from "../../lib/options.ts";
import { type Server, startServer } from "../../lib/server.ts";
import { delay, runMain, setDeadline, temporaryDirectory, waitUntil } from "../../lib/support.ts";
import { formatMs, formatNumber, renderText } from "../../lib/table.ts";
import { MEASURED_BASE, numberedPayload } from "../clients/sequence.ts";
import { LOAD_CPU, SERVER_CPU } from "../contestants.ts";
import type { MqttDrainReport } from "../loaders/mqtt-drain.ts";
import type { SseDrainReport } from "../loaders/sse-drain.ts";
import { MARGIN_MS } from "../rounds.ts";
import {
  isAsFast,
  kernelHeldShare,
  latencyOf,
  openReceivers,
  type PhaseLatency,
  type Stallable,
  TOPIC,
} from "./receivers.ts";

const RESIDENT_MIB_MAX = 400;
const CATCH_UP_MS_MAX = 60_000;
const SETTLE_MS = 5_000;
const OVERHEAD_SECONDS_MAX = 300;
/** The first messages run unoptimised code on both sides, so they are not timed. */
const WARM_UP_SECONDS = 2;
const SAMPLED = { sse: 5, mqtt: 5 };
const CROWD_AT_QOS_1 = 100;

const given = new Options(["sse", "mqtt", "stalled", "seconds", "baseline", "rate", "bytes"]);
const all = { sse: given.number("sse", 1000, 10), mqtt: given.number("mqtt", 1000, 10) };
const stalledCount = given.number("stalled", 20, 0);
const stalled = { sse: Math.floor(stalledCount / 2), mqtt: Math.ceil(stalledCount / 2) };
const payloadBytes = given.number("bytes", 16 * 1024, 40);
const rate = given.number("rate", 10);
const baselineSeconds = given.number("baseline", 15);
const stalledSeconds = given.number("seconds", 60);
const sentAtMs: number[] = [];

type Check = readonly [name: string, measured: string | number, limit: string, passes: boolean];

const percent = (share: number): string => `${(share * 100).toFixed(1)}%`;

function settle(subscribers: readonly Stallable[], timeoutMs: number): Promise<boolean> {
  return waitUntil(() => subscribers.every(({ receiver }) => receiver.isSettled), timeoutMs);
}

/** Connects the subscribers that only count bytes. Resolves with a function that checks and stops them. */
async function openCrowd({ http, mqtt }: Server): Promise<() => Promise<Check[]>> {
  const countOf = (kind: "sse" | "mqtt"): number => Math.max(0, all[kind] - stalled[kind] - SAMPLED[kind]);
  const streams = await Loader.start("load/bench/loaders/sse-drain.ts", LOAD_CPU);
  const clients = await Loader.start("load/bench/loaders/mqtt-drain.ts", LOAD_CPU);
  const path = `${topicPath(TOPIC)}/stream`;
  await streams.ask("connect", { ...http, path, count: countOf("sse"), samples: 0 }, MARGIN_MS);
  const crowd = { prefix: "crowd", filter: TOPIC, count: countOf("mqtt"), qos1: CROWD_AT_QOS_1 };
  await clients.ask("connect", { ...mqtt, ...crowd }, MARGIN_MS);
  return async () => {
    const ofSse = await streams.ask<SseDrainReport>("report");
    const ofMqtt = await clients.ask<MqttDrainReport>("report");
    await Promise.all([streams.stop(), clients.stop()]);
    // This figure counts only payloads. The received bytes also include headers, so they must be at least this large.
    const due = sentAtMs.length * payloadBytes * (countOf("sse") + countOf("mqtt"));
    const [share, closed] = [(ofSse.drainedBytes + ofMqtt.bytes) / due, ofSse.closed + ofMqtt.closed];
    return [
      ["bytes that the crowd received, of those due", percent(share), ">= 100%", share >= 1],
      ["connections of the crowd that were closed", closed, "0", closed === 0],
    ];
  };
}

/** Throws when a publish is not acknowledged. */
async function publishFor({ http }: Server, seconds: number): Promise<void> {
  const [connection, startedAt] = [new HttpConnection(http), performance.now()];
  let lateMs = 0;
  for (let at = 0; at < Math.round(seconds * rate); at++) {
    const earlyMs = startedAt + (at * 1000) / rate - performance.now();
    if (earlyMs > 0) await delay(earlyMs);
    lateMs = Math.max(lateMs, -earlyMs);
    const payload = numberedPayload(MEASURED_BASE + sentAtMs.length, payloadBytes);
    sentAtMs.push(performance.now());
    const answer = await connection.ask("POST", `${topicPath(TOPIC)}/messages`, payload, JSON_BODY);
    if (answer.status !== 201) throw new Error(`a publish was answered ${answer.status} ${answer.body}`);
  }
  connection.close();
  console.log(`published for ${seconds} s, at most ${formatMs(lateMs)} behind schedule`);
}

/** Returns and clears the latencies measured since the last call. */
function takeLatencies(sampled: readonly Stallable[]): Record<"sse" | "mqtt", PhaseLatency> {
  const taken = { sse: latencyOf(sampled, "-sse-"), mqtt: latencyOf(sampled, "-mqtt-") };
  for (const { receiver } of sampled) receiver.latencies.clear();
  return taken;
}

function checkLatency(protocol: string, baseline: PhaseLatency, during: PhaseLatency): Check {
  const format = ({ p50Ms, p99Ms }: PhaseLatency): string => `${formatMs(p50Ms)} / ${formatMs(p99Ms)}`;
  const name = `${protocol} latency p50 / p99, with stalled ones`;
  return [name, format(during), `without: ${format(baseline)}`, isAsFast(baseline, during)];
}

async function run(server: Server): Promise<Check[]> {
  const checkCrowd = await openCrowd(server);
  const sampled = await openReceivers(server, "sampled", SAMPLED, sentAtMs);
  await publishFor(server, WARM_UP_SECONDS);
  takeLatencies(sampled);
  await publishFor(server, baselineSeconds);
  const baseline = takeLatencies(sampled);
  // These subscribers stall from the start. Once a socket has been read for a while, the kernel grows its buffers to
  // megabytes, which would absorb the whole run without backpressure on the server.
  const stallers = await openReceivers(server, "stalled", stalled, sentAtMs);
  for (const staller of stallers) staller.pause();
  await publishFor(server, stalledSeconds);
  await settle(sampled, SETTLE_MS);
  const during = takeLatencies(sampled);
  const inKernel = kernelHeldShare(stallers, stalledSeconds * rate * payloadBytes);
  for (const staller of stallers) staller.resume();
  await settle(stallers, CATCH_UP_MS_MAX);
  const served = stallers.filter(({ receiver }) => receiver.fault === undefined).length;
  console.log(`${stallers.filter(({ receiver }) => receiver.gaps > 0).length} were told of a gap`);
  const faults = [...sampled, ...stallers].flatMap(({ receiver }) => receiver.fault ?? []);
  for (const fault of faults) console.log(fault);
  const peakMib = peakResidentMib(server.child.pid);
  return [
    ["peak of resident MiB", formatNumber(peakMib), `< ${RESIDENT_MIB_MAX}`, peakMib < RESIDENT_MIB_MAX],
    checkLatency("SSE", baseline.sse, during.sse),
    checkLatency("MQTT", baseline.mqtt, during.mqtt),
    ["stalled ones that got everything or a gap", served, String(stalledCount), served === stalledCount],
    ["of a stalled one's bytes, held by the kernel", percent(inKernel), "< 90%", inKernel < 0.9],
    ["faults of sampled and stalled subscribers", faults.length, "0", faults.length === 0],
    ...(await checkCrowd()),
  ];
}

runMain(async () => {
  setDeadline(((baselineSeconds + stalledSeconds) * 3 + OVERHEAD_SECONDS_MAX) * 1000, "stalled subscribers");
  if (!canPin()) console.log("No taskset or only one core: server and load share all cores.");
  const server = await startServer({ dataDir: temporaryDirectory("stalled"), cpu: SERVER_CPU });
  const checks = await run(server);
  await server.child.stop("SIGTERM");
  const rows = checks.map(([name, value, limit, passes]) => [
    name,
    `${value}`,
    limit,
    passes ? "PASS" : "FAIL",
  ]);
  const title = `${all.sse} SSE and ${all.mqtt} MQTT subscribers, ${stalledCount} stalled, ${payloadBytes} bytes at ${rate}/s for ${stalledSeconds} s`;
  console.log(`\n${renderText({ title, columns: ["", "measured", "limit", ""], rows })}`);
  const passed = checks.every(([, , , passes]) => passes);
  console.log(passed ? "PASS" : "FAIL");
  return passed ? 0 : 1;
});
