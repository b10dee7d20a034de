/** Fan-out with and without TLS in the same rounds: MQTT beside mosquitto with TLS, and SSE. */
import { formatNumber, formatPercent, type Table } from "../lib/table.js";
import { makeCertificate } from "../lib/tls.js";
import { type Contestant, jangada, mosquitto, type Running } from "./contestants.js";
import { measureWithSubscribers } from "./http.js";
import { measureFanout } from "./mqtt.js";
import { type BenchOptions, cellOf, medianOf, ratioOf, runRounds, spreadOf } from "./rounds.js";
import { TLS_FANOUT_TARGETS } from "./targets.js";

/** Deliveries under way over MQTT, as in the plain table: 1,000 messages to 500 subscribers. */
const OUTSTANDING = 500_000;

interface Sample {
  readonly perSecond: number;
  readonly proof: string;
  readonly serverCpuShare: number;
  readonly loadCpuShare: number;
}

type Measure = (running: Running, subscribers: number) => Promise<Sample>;

const COLUMNS = [
  "broker",
  "subscribers",
  "median/s",
  "jangada with TLS is",
  "target",
  "spread",
  "proof",
  "server CPU",
  "load CPU",
];

const rate = ({ perSecond }: Sample): number => perSecond;
const describe = ({ perSecond, proof }: Sample): string => `${formatNumber(perSecond)}/s, proof ${proof}`;

/** `encrypted` is Jangada, then its peer if it has one. The rounds put the plain node before them. */
async function rowsOf(
  protocol: string,
  encrypted: readonly Contestant[],
  counts: readonly number[],
  options: BenchOptions,
  measure: Measure,
): Promise<string[][]> {
  const rows: string[][] = [];
  for (const count of counts.filter((one) => one > 0)) {
    const title = `${protocol}, ${count} subscribers`;
    const outcomes = await runRounds(
      title,
      encrypted,
      options,
      (running) => measure(running, count),
      describe,
    );
    const ours = outcomes.find(({ name }) => name === encrypted[0]?.name);
    for (const outcome of outcomes) {
      const target = outcome.name === encrypted[1]?.name ? TLS_FANOUT_TARGETS.get(count) : undefined;
      const proofs = outcome.samples.map(({ proof }) => proof);
      rows.push([
        outcome.name,
        formatNumber(count),
        cellOf(outcome, rate),
        outcome === ours ? "" : ratioOf(medianOf(ours, rate), medianOf(outcome, rate)),
        target === undefined ? "" : `${target}x`,
        spreadOf(outcome, rate),
        proofs.find((proof) => proof !== "ok") ?? outcome.failure ?? "ok",
        formatPercent(medianOf(outcome, (sample) => sample.serverCpuShare)),
        formatPercent(medianOf(outcome, (sample) => sample.loadCpuShare)),
      ]);
    }
  }
  return rows;
}

export async function runTlsMqtt(counts: readonly number[], options: BenchOptions): Promise<Table> {
  const certificate = await makeCertificate();
  const encrypted = [jangada(undefined, undefined, certificate), mosquitto({ certificate })];
  const measure: Measure = (running, count) =>
    measureFanout(running, count, Math.min(1_000, OUTSTANDING / count), options);
  return {
    title: "MQTT QoS 0, 1 publisher to N subscribers, plain and over TLS, deliveries/s",
    columns: COLUMNS,
    rows: await rowsOf("MQTT", encrypted, counts, options, measure),
    notes: [
      `Payloads and proof as in the plain MQTT table, with at most ${formatNumber(OUTSTANDING)} deliveries outstanding. Publisher and subscribers use TLS, with the same certificate for both brokers. The load decrypts every delivery: where its CPU is near 100%, it may have set the limit.`,
    ],
  };
}

export async function runTlsSse(counts: readonly number[], options: BenchOptions): Promise<Table> {
  const encrypted = [jangada(undefined, undefined, await makeCertificate())];
  const measure: Measure = async (running, count) => {
    if (running.http === null) throw new Error("does not speak HTTP");
    const sample = await measureWithSubscribers(running, running.http, count, options.seconds * 1000);
    return { ...sample, perSecond: sample.deliveriesPerSecond, loadCpuShare: sample.drainCpuShare };
  };
  return {
    title: "HTTP publishes to N SSE subscribers, plain and over TLS, deliveries/s",
    columns: COLUMNS,
    rows: await rowsOf("SSE", encrypted, counts, options, measure),
    notes: [
      "Publishes and proof as in the plain HTTP table. Publishers and subscribers use TLS. Load CPU is that of the subscribers, which decrypt every delivery and share their core with the publishers.",
    ],
  };
}
