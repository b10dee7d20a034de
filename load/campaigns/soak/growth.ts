/** Samples what the members take while the soak runs, and judges whether it still grows at the end. */
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { delay } from "../../lib/support.js";
import type { Table } from "../../lib/table.js";
import type { Report } from "../harness/campaign.js";
import { FIGURES, type Sample, type Trend, trendOf } from "./flatness.js";
import { sampleAll, sampleHeld } from "./samples.js";
import { LASTING_NODE } from "./site.js";

/** In a shorter run the nodes are still filling their caches and segments in the second half. */
export const GROWTH_MINUTES_MIN = 15;
const SAMPLE_MS = 5_000;
/** A collection stops the node for a tenth of a second. */
const HELD_SAMPLE_MS = 10_000;
/** On a busy machine a collection takes seconds, and the node needs time to catch up before the next. */
const REST_FACTOR = 10;

export class Growth {
  readonly samples: Sample[] = [];
  readonly #bornMs = new Map<number, number>();

  readonly onStarted = ({ id }: ClusterNode): void => {
    this.#bornMs.set(id, performance.now());
  };

  /** `seconds` gives the time since the load began. */
  async watch(cluster: Cluster, seconds: () => number, goesOn: () => boolean): Promise<void> {
    const ageOf = ({ id }: ClusterNode): number => (performance.now() - (this.#bornMs.get(id) ?? 0)) / 1000;
    const lasting = cluster.node(LASTING_NODE);
    const every = async (ms: number, sample: () => Sample[] | Promise<Sample[]>): Promise<void> => {
      while (goesOn()) {
        const sinceMs = performance.now();
        this.samples.push(...(await sample()));
        await delay(Math.max(ms, REST_FACTOR * (performance.now() - sinceMs)));
      }
    };
    await Promise.all([
      every(SAMPLE_MS, () => sampleAll(cluster, seconds(), ageOf)),
      every(HELD_SAMPLE_MS, () => sampleHeld(lasting, seconds(), ageOf(lasting))),
    ]);
  }

  /** A figure that grows or has too few samples is a violation. */
  judge(seconds: number, report: Report): readonly Trend[] {
    return FIGURES.flatMap((figure) => {
      const trend = trendOf(this.samples, figure, seconds);
      if (trend === null) report("stuck", `${figure}: too few samples`);
      else if (!trend.isFlat) report("grows", `${figure}: ${trend.gain.toFixed(1)} over the second half`);
      return trend ?? [];
    });
  }
}

export function tableOf(trends: readonly Trend[], minutes: number): Table {
  const fixed = (value: number): string => value.toFixed(1);
  return {
    title: `What nodes take, second half of ${minutes} minutes`,
    columns: ["", "mean", "gain over the half", "allowed", "per hour", "flat"],
    rows: trends.map(({ figure, mean, gain, gainMax, perHour, isFlat }) => [
      figure,
      ...[mean, gain, gainMax, perHour].map(fixed),
      isFlat ? "yes" : "no",
    ]),
    notes: [
      `By the slope within samples of the same node and age. Node ${LASTING_NODE}, which is never restarted, is asked what it holds after a collection;`,
      "descriptors, sockets, disk and rss are those of all nodes. Handles, descriptors and sockets are without those of connected clients, and without one for each file of messages.",
    ],
  };
}
