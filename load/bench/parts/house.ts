/** Measures the disk writes, CPU usage and memory of a broker that serves the devices of one house. */
import { groupBy } from "../../lib/support.ts";
import { type Broker, type Contestant, mosquitto } from "../contestants.ts";
import type { Columns, Row } from "../report.ts";
import { contest, type Part, type Settings } from "../rounds.ts";
import { natsMqtt } from "../stores/nats.ts";
import { at } from "../stores/store.ts";
import { measureWrites, onCountedDisk, pairsOf, preallocatedNodes } from "./resources.ts";

const DEVICES = 50;
/** The length of a run, which is twice the 30 s after which Linux writes back a dirty page. */
const SECONDS = 60;

const TITLE = "A house";
const COLUMNS: Columns = {
  dailyGb: "disk writes a day",
  core: "CPU",
  flushes: "disk flushes a second",
  memory: "memory",
};
const TEXT = `${DEVICES} devices each send 64 bytes a second to a subscriber, for ${SECONDS} s. Writes are counted at the block device. Jangada stores every message; \`--durability acked\` syncs QoS 0 every five seconds. NATS stores only QoS 1, until it is delivered. Mosquitto keeps no history. A run is shorter than the time between saves of the state: 10 minutes for Jangada, and 30 for mosquitto.`;

const workOf = (qos: 0 | 1): string => `${DEVICES} messages/s at QoS ${qos}`;

function contestantsAt(settings: Settings, qos: 0 | 1): Contestant<Broker>[] {
  // Measure `--durability acked` only at QoS 0, because at QoS 1 it behaves like the default.
  const acked = qos === 0 ? preallocatedNodes(settings, ", durability acked", true) : [];
  return [
    ...preallocatedNodes(settings, ""),
    ...acked.map((node) => ({ ...node, syncs: false })),
    { ...natsMqtt({ pinned: false }), syncs: qos === 1 },
    mosquitto({ pinned: false, isPackaged: true }),
  ];
}

/** Runs all servers at once, since the load is light and each has its own disk. Each can fail separately. */
async function runRound(settings: Settings): Promise<Row[]> {
  const seconds = settings.given.number("duration", SECONDS);
  const runs = ([0, 1] as const).flatMap((qos) => {
    const measure = measureWrites({ ...pairsOf(DEVICES, DEVICES), isQos0: qos === 0 }, seconds);
    return contestantsAt(settings, qos).map((one) =>
      contest(
        { ...settings, rounds: 1 },
        { contestants: [onCountedDisk(one)], works: [[workOf(qos), measure]] },
      ),
    );
  });
  return (await Promise.all(runs)).flat();
}

/** Combines the rows of separate rounds into one row for each workload and server. */
export function mergeRounds(rows: readonly Row[]): Row[] {
  return Array.from(groupBy(rows, ({ work, name }) => `${work}\n${name}`).values(), (rounds) => ({
    ...at(rounds, 0),
    samples: rounds.flatMap(({ samples }) => samples),
    failure: rounds.find(({ failure }) => failure !== undefined)?.failure,
  }));
}

export const house: Part = {
  title: TITLE,
  columns: COLUMNS,
  note: `${TEXT} Check: every message arrives once.`,
  page: {
    title: TITLE,
    text: TEXT,
    columns: COLUMNS,
    headlines: [{ figure: "dailyGb" }, { figure: "memory" }],
  },
  async run(settings) {
    const rows: Row[] = [];
    for (let round = 0; round < settings.rounds; round++) rows.push(...(await runRound(settings)));
    return mergeRounds(rows);
  },
};
