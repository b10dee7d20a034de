/** A steady load from a few clients to two thousand, with processor and memory second by second. */
import { missingPrograms } from "../../lib/commands.js";
import { threadMeter } from "../../lib/machine.js";
import { delay } from "../../lib/support.js";
import { formatNumber } from "../../lib/table.js";
import { type Broker, type Group, jangada, mosquitto } from "../contestants.js";
import type { PacedArgs } from "../loaders/paced.js";
import type { Point, Row, Sample } from "../report.js";
import { contest, MARGIN_MS, type Measure, PAYLOAD_BYTES, type Part, withLoader } from "../rounds.js";

const REAL_CLIENTS_MAX = 100;
const DURATION_SECONDS = 30;
const STRETCHES = 3;
const lacking = missingPrograms("mosquitto_pub", "mosquitto_sub", "setpriv");
const topicsFor = (clients: number): number => (clients < 100 ? 1 : 32);

function workOf(clients: number): string {
  const [count, topics] = [formatNumber(clients), topicsFor(clients)];
  return clients === 0
    ? "at rest"
    : `${count} and ${count}, ${topics === 1 ? "1 topic" : `${topics} topics`}`;
}

async function watch(group: Group, seconds: number): Promise<Point[]> {
  const [meters, startedAt] = [group.pids.map(threadMeter), performance.now()];
  const series: Point[] = [];
  for (let second = 1; second <= seconds; second++) {
    await delay(startedAt + second * 1000 - performance.now());
    series.push({ core: meters.reduce((sum, read) => sum + read().core, 0), memory: group.memory });
  }
  return series;
}

function pacing(clients: number, seconds: number): Measure<Broker> {
  const load = {
    clients,
    topics: topicsFor(clients),
    isReal: clients <= REAL_CLIENTS_MAX && lacking.length === 0,
  };
  return ({ mqtt }, group) =>
    withLoader("paced", undefined, async (loader) => {
      const args: PacedArgs = { ...mqtt, ...load, payloadBytes: PAYLOAD_BYTES };
      await loader.ask("connect", args, MARGIN_MS);
      // The work that follows a start is no part of the rest.
      if (clients === 0) await delay(seconds * 1000);
      const publishing = loader.ask("publish", { seconds }, seconds * 1000 + MARGIN_MS);
      const [series] = await Promise.all([watch(group, seconds), publishing]);
      return { series, proof: await loader.ask<string>("prove") };
    });
}

/** The stretches of one run stand for rounds. */
function inStretches({ series: whole = [], proof }: Sample): Sample[] {
  return Array.from({ length: STRETCHES }, (_, at) => {
    const series = whole.slice((whole.length * at) / STRETCHES, (whole.length * (at + 1)) / STRETCHES);
    const mean = (figure: keyof Point): number =>
      series.reduce((sum, one) => sum + one[figure], 0) / series.length;
    return { proof, core: mean("core"), memory: mean("memory") };
  });
}

export const steady: Part = {
  title: "Steady load",
  columns: { core: "share of a core", memory: "memory" },
  hasOwnTime: true,
  note: [
    "So many publishers and subscribers, on all cores; each publisher sends a message a second at QoS 0. The thirds of one run stand for rounds. A run at rest follows a pause as long as itself.",
    lacking.length === 0
      ? `Up to ${REAL_CLIENTS_MAX} each client is a process of mosquitto_pub or mosquitto_sub.`
      : `All clients are raw sockets, for lack of ${lacking.join(", ")}.`,
    `The loads up to ${REAL_CLIENTS_MAX} run at the same time, each on servers of its own; a larger one has the machine to itself.`,
    "Proof: every subscriber gets each message of its topic once, in its publisher's order.",
  ].join(" "),
  async run(settings) {
    const { given, keys } = settings;
    const sizes = given.numbers("clients", [0, 1, 50, 100, 1000]);
    const seconds = given.number("duration", DURATION_SECONDS, STRETCHES);
    const contestants = [...jangada(settings, { pinned: false }), mosquitto({ pinned: false })];
    const isLight = (clients: number): boolean => clients <= REAL_CLIENTS_MAX;
    const measure = (clients: number): Promise<Row[]> => {
      const works = [[workOf(clients), pacing(clients, seconds)] as const];
      return contest<Broker>({ rounds: 1, keys }, { contestants, works, together: isLight(clients) });
    };
    const rows = (await Promise.all(sizes.filter(isLight).map(measure))).flat();
    for (const clients of sizes) if (!isLight(clients)) rows.push(...(await measure(clients)));
    return rows.map((row) => ({ ...row, samples: row.samples.flatMap(inStretches) }));
  },
};
