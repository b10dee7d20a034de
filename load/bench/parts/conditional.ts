/** Measures conditional writes (compare-and-swap) on three nodes. */
import { delay } from "../../lib/support.ts";
import type { ConditionalArgs, ConditionalReport } from "../loaders/conditional.ts";
import { CPU, LATENCY } from "../report.ts";
import { contest, type Measure, type Part, runLoader, type Settings, timing, warmUpMsOf } from "../rounds.ts";
import { jangadaBuckets } from "../stores/jangada.ts";
import { natsBuckets } from "../stores/nats.ts";
import type { Buckets } from "../stores/store.ts";
import { SETTLE_MS } from "./cluster.ts";

let runs = 0;

function writing(settings: Settings, writers: number): Measure<Buckets> {
  return async ({ protocol, route, prove }, group) => {
    const bucket = `run-${runs++}`;
    const args: ConditionalArgs = {
      ...(await route(bucket)),
      ...timing(settings, group),
      protocol,
      bucket,
      writers,
    };
    const { figures, acknowledged } = await runLoader<ConditionalReport>("conditional", args);
    const proof = await prove(bucket, writers, acknowledged);
    await delay(SETTLE_MS);
    return { ...figures, proof };
  };
}

export const conditional: Part = {
  title: "Conditional writes on three nodes",
  columns: { rate: "writes/s", ...LATENCY, cpuEach: "CPU time each", ...CPU },
  note: "Each writer has its own key and connection to the leader, and sends the version from its last response. All servers have three replicas and sync before they acknowledge. No writer uses a client library. Proof: a stale version is refused for every key, and exactly the acknowledged writes are stored.",
  run(settings) {
    // Measure only this build, because an older build may ignore the conditions.
    const ours = { ...settings, old: undefined };
    return contest(settings, {
      contestants: [
        ...jangadaBuckets(ours, "mqtt"),
        ...jangadaBuckets(ours, "http"),
        natsBuckets(false),
        natsBuckets(true),
      ],
      // Warm up first, because V8 optimises the commit path only after thousands of commits.
      warmUp: writing({ ...settings, seconds: warmUpMsOf(settings.seconds) / 1000 }, 4),
      works: settings.given
        .numbers("writers", [1, 64])
        .map(
          (writers) =>
            [writers === 1 ? "1 writer" : `${writers} writers`, writing(settings, writers)] as const,
        ),
    });
  },
};
