/** Samples the members' resource usage during the soak test, and judges whether it still grows at the end. */
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { describeGrowth, judgeGrowth, type Trend, trendTable } from "../../lib/growth.ts";
import { delay } from "../../lib/support.ts";
import type { Table } from "../../lib/table.ts";
import type { Report } from "../harness/campaign.ts";
import { FIGURES, type Figure, GAIN_MAX, type Sample } from "./figures.ts";
import { sampleAll, sampleHeld } from "./samples.ts";
import { LASTING_NODE } from "./site.ts";

const SAMPLE_MS = 5_000;
/** The interval between samples of live memory. Each forces a garbage collection, which stops the node for about 100 ms. */
const HELD_SAMPLE_MS = 10_000;
/** The pause between samples, as a multiple of the time that a garbage collection took. A busy node needs that time to catch up. */
const REST_FACTOR = 10;

/** Samples are grouped by the node's uptime, in steps of this length. All longer uptimes share the last group, since caches are full by then. */
const AGE_SECONDS = 30;
const AGE_GROUPS = 6;
const SAMPLES_MIN = 6;

/** Computes a figure's trend. A restarted node uses fewer resources, so only samples of the same node with a similar uptime are compared. */
export function trendOf(samples: readonly Sample[], name: Figure, seconds: number): Trend {
  const points = samples.flatMap(({ node, atSeconds, ageSeconds, values }) => {
    const y = values[name];
    const age = Math.min(AGE_GROUPS, Math.floor(ageSeconds / AGE_SECONDS));
    return y === undefined ? [] : [{ group: `${node}/${age}`, x: atSeconds, y }];
  });
  return judgeGrowth(
    points,
    seconds,
    { name, gainMax: GAIN_MAX[name], byLows: name === "fastest publish, ms" },
    SAMPLES_MIN,
  );
}

export class Growth {
  readonly samples: Sample[] = [];
  readonly #bornMs = new Map<number, number>();

  readonly onStarted = ({ id }: ClusterNode): void => {
    this.#bornMs.set(id, performance.now());
  };

  /** Starts sampling the cluster. `seconds` returns the time since the load began. */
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

  /** Reports a violation for each figure that grows or has too few samples. */
  judge(seconds: number, report: Report): readonly Trend[] {
    return FIGURES.map((figure) => {
      const trend = trendOf(this.samples, figure, seconds);
      if (!trend.isFlat) report(trend.gain > trend.gainMax ? "grows" : "stuck", describeGrowth(trend));
      return trend;
    });
  }
}

export function tableOf(trends: readonly Trend[], minutes: number): Table {
  return {
    ...trendTable(trends),
    title: `What nodes take, second half of ${minutes} minutes`,
    notes: [
      `By the slope within samples of the same node and age. Node ${LASTING_NODE}, which is never restarted, is asked what it holds after a collection;`,
      "descriptors, sockets, disk and rss are those of all nodes. Handles, descriptors and sockets are without those of connected clients, and without one for each file of messages.",
    ],
  };
}
