/** The rows that compare the rates of three nodes with those of NATS. They use the loads of the benchmarks `cluster` and `consumers`. */
import { publishing, warmingUp } from "../parts/cluster.ts";
import { working } from "../parts/consumers.ts";
import { proofOf, type Row, rangeOf } from "../report.ts";
import { contest, PAYLOAD_BYTES, type Settings } from "../rounds.ts";
import { jangadaQueue, jangadaStore } from "../stores/jangada.ts";
import { nats, natsQueue } from "../stores/nats.ts";
import type { Line } from "./table.ts";

export interface Rate {
  readonly name: string;
  readonly work: string;
  /** The lowest acceptable rate, as a multiple of the rate of NATS. */
  readonly target: number;
  /** Resolves with the rows of the build and of NATS. `builds` lists the one of `settings.old` last. */
  measure(settings: Settings): Promise<Row[]>;
}

const jobs = (readsAhead: boolean) => (settings: Settings) =>
  contest(settings, {
    contestants: [...jangadaQueue(settings).slice(-1), natsQueue()],
    works: [["jobs", working(settings, 1, readsAhead)]],
  });

export const RATES: readonly Rate[] = [
  {
    name: "three-publish",
    work: "three nodes: publish one at a time",
    target: 1.2,
    measure: (settings) =>
      contest(settings, {
        contestants: [...jangadaStore(settings).slice(-1), nats()],
        warmUp: warmingUp(settings),
        works: [["publishes", publishing(settings, PAYLOAD_BYTES, 1)]],
      }),
  },
  { name: "three-jobs", work: "three nodes: a job of one worker", target: 2, measure: jobs(false) },
  { name: "three-jobs-ahead", work: "the same, reading ahead", target: 2, measure: jobs(true) },
];

/** Returns a line for the CPU time of all three nodes, and one for the elapsed time. */
export async function measureRate(
  { name, work, target, measure }: Rate,
  old: string,
  seconds: number,
): Promise<Line[]> {
  const given: Settings["given"] = {
    has: () => false,
    number: (_, usual) => usual,
    numbers: (_, usual) => usual,
  };
  const [ours, peer] = await measure({ old, seconds, rounds: 1, keys: [], given });
  if (ours === undefined || peer === undefined) throw new Error("a server has no row");
  const measured = nats().missing === undefined ? [ours, peer] : [ours];
  const wrong = measured.find((row) => proofOf(row) !== "ok");
  if (wrong !== undefined) throw new Error(`${wrong.name}: ${proofOf(wrong)}`);
  const lineOf = (msOf: (row: Row) => number) => ({
    ms: [msOf(ours)],
    peer: { name: "NATS", ms: measured.includes(peer) ? msOf(peer) : undefined },
  });
  return [
    { name, work, ...lineOf((row) => rangeOf(row, "cpuEach").value / 1_000) },
    {
      name: `${name} elapsed`,
      work: "",
      target: 1 / target,
      ...lineOf((row) => 1_000 / rangeOf(row, "rate").value),
    },
  ];
}
