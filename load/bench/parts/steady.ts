/** The processor time and the memory of a server that has no clients. */

import { delay } from "../../lib/support.js";
import { coreMeter } from "../clients/meter.js";
import { type Broker, jangada, mosquitto } from "../contestants.js";
import type { Figures } from "../report.js";
import { contest, type Measure, type Part } from "../rounds.js";

const DURATION_SECONDS = 15;
const STRETCHES = 3;

export const steady: Part = {
  title: "Idle",
  columns: { core: "share of a core", memory: "memory" },
  hasOwnTime: true,
  note: "The servers run at the same time, without clients. After startup, the benchmark waits for as long as it will measure. It then splits one run into three equal intervals, and reports their median and spread.",
  async run(settings) {
    const ms = 1000 * settings.given.number("duration", DURATION_SECONDS);
    // The stretches are one measurement, because the proof after each would wake the node to read its metrics.
    const rest: Measure<Broker> = async (_, group) => {
      // The work that follows a start must not count.
      await delay(ms);
      const core = coreMeter(group.pids);
      const stretches: Figures[] = [];
      while (stretches.length < STRETCHES) {
        await delay(ms / STRETCHES);
        stretches.push({ core: core(), memory: group.memory });
      }
      return { stretches, proof: "ok" };
    };
    const contestants = [...jangada(settings, { pinned: false }), mosquitto({ pinned: false })];
    const rows = await contest(
      { ...settings, rounds: 1 },
      { contestants, works: [["idle", rest]], together: true },
    );
    return rows.map((row) => ({
      ...row,
      samples: row.samples.flatMap(({ stretches = [], proof }) =>
        stretches.map((one) => ({ ...one, proof })),
      ),
    }));
  },
};
