/** The processor time and the memory of a server that has no clients. */
import { delay } from "../../lib/support.js";
import { coreMeter } from "../clients/meter.js";
import { type Broker, jangada, mosquitto } from "../contestants.js";
import { contest, type Measure, type Part } from "../rounds.js";

const DURATION_SECONDS = 15;
const STRETCHES = 3;

export const steady: Part = {
  title: "At rest",
  columns: { core: "share of a core", memory: "memory" },
  hasOwnTime: true,
  note: "The servers run at the same time, without clients. The thirds of one run stand for rounds, and the run follows a pause as long as itself.",
  run(settings) {
    const ms = 1000 * settings.given.number("duration", DURATION_SECONDS);
    const rest: Measure<Broker> = async (_, group) => {
      const core = coreMeter(group.pids);
      await delay(ms / STRETCHES);
      return { core: core(), memory: group.memory, proof: "ok" };
    };
    return contest(
      { ...settings, rounds: 1 },
      {
        contestants: [...jangada(settings, { pinned: false }), mosquitto({ pinned: false })],
        // The work that follows a start must not count.
        warmUp: () => delay(ms),
        works: Array.from({ length: STRETCHES }, () => ["at rest", rest] as const),
        together: true,
      },
    );
  },
};
