/** The cost of presence: the time in which many event streams open, each with a presence of its own or without one. */
import { formatNumber } from "../../lib/table.js";
import { cpuMeter } from "../clients/meter.js";
import { type Contestant, LOAD_CPU, type Node, SERVER_CPU } from "../contestants.js";
import type { SseConnectArgs } from "../loaders/sse-connections.js";
import { OURS } from "../report.js";
import { contest, MARGIN_MS, type Measure, type Part, withLoader } from "../rounds.js";

type Entrance = Node & { readonly hasPresence: boolean };

const WARM_UP_STREAMS = 1_000;

function contestantOf(hasPresence: boolean): Contestant<Entrance> {
  return {
    key: "jangada",
    name: `${OURS}, ${hasPresence ? "with" : "without"} presence`,
    start: async (group) => ({ ...(await group.serve({ cpu: SERVER_CPU })), hasPresence }),
  };
}

function opening(count: number, prefix: string): Measure<Entrance> {
  return ({ http, hasPresence }, group) =>
    withLoader("sse-connections", LOAD_CPU, async (loader) => {
      const args: SseConnectArgs = { ...http, count, presences: hasPresence ? prefix : null };
      const used = cpuMeter(group.pids);
      const entry = await loader.ask<number>("connect", args, MARGIN_MS);
      return { entry, cpuEach: (used() / count) * 1e6, memory: group.memory, proof: "ok" };
    });
}

export const presence: Part = {
  title: "Event streams with presence",
  columns: { entry: "all open after", cpuEach: "processor each", memory: "memory" },
  note: "Streams of one topic, 200 opening at a time. With presence each holds a new topic of its own, and the time runs until one more stream has got the last arrival. Proof: every stream answers 200, and every presence arrives.",
  run(settings) {
    const count = settings.given.number("connections", 10_000);
    return contest(settings, {
      contestants: [true, false].map(contestantOf),
      warmUp: opening(Math.min(count, WARM_UP_STREAMS), "warm-up"),
      works: [[`${formatNumber(count)} streams`, opening(count, "online")]],
    });
  },
};
