/** How this node is doing: rates, latencies and memory over the last minutes. */
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Figures, figuresOf, quantileOf, rateOf, sumOf } from "../../figures.js";
import { formatBytes, formatNumber, formatSpan } from "../../format.js";
import { node } from "./api.js";
import { Chart } from "./chart.js";
import { usePolled } from "./use-polled.js";

const LOOK_EVERY_MS = 2_000;
const LOOKS_MAX = 150;
/** 1 MiB to 1 TiB. */
const MEMORY_STEPS = Array.from({ length: 21 }, (_, power) => 2 ** (20 + power));

/** The figures derived from two successive samples of the metrics. */
interface Moment {
  readonly at: number;
  readonly received: number;
  readonly delivered: number;
  readonly publishMedianMs: number | null;
  readonly publishSlowestMs: number | null;
  readonly syncMedianMs: number | null;
  readonly syncSlowestMs: number | null;
  readonly memory: number;
  readonly heap: number;
}

const look = async (): Promise<Figures> => figuresOf(await node.metrics(), Date.now());

function momentOf(before: Figures, now: Figures): Moment {
  const quantile = (name: string, share: number): number | null => quantileOf(before, now, name, share);
  return {
    at: now.atMs / 1_000,
    received: rateOf(before, now, "jangada_messages_received_total"),
    delivered: rateOf(before, now, "jangada_messages_delivered_total"),
    publishMedianMs: quantile("jangada_publish_seconds", 0.5),
    publishSlowestMs: quantile("jangada_publish_seconds", 0.99),
    syncMedianMs: quantile("jangada_log_append_seconds", 0.5),
    syncSlowestMs: quantile("jangada_log_append_seconds", 0.99),
    memory: sumOf(now, "process_resident_memory_bytes"),
    heap: sumOf(now, "nodejs_heap_size_used_bytes"),
  };
}

function useMoments(): { readonly moments: readonly Moment[]; readonly failure: string | null } {
  const { answer, failure } = usePolled(look, LOOK_EVERY_MS);
  const [{ moments }, setLooks] = useState<{ last: Figures | null; moments: readonly Moment[] }>({
    last: null,
    moments: [],
  });
  useEffect(() => {
    if (answer === null) return;
    setLooks(({ last, moments: before }) => ({
      last: answer,
      moments: last === null ? before : [...before, momentOf(last, answer)].slice(-LOOKS_MAX),
    }));
  }, [answer]);
  return { moments, failure };
}

export function NodeFigures(): VNode {
  const { moments, failure } = useMoments();
  const times = moments.map(({ at }) => at);
  const series = (name: string, of: (moment: Moment) => number | null) => ({ name, values: moments.map(of) });
  return (
    <section aria-labelledby="node">
      <h2 id="node">This node</h2>
      {failure === null ? null : <p class="failure">{failure}</p>}
      <div class="charts">
        <Chart
          title="Messages a second"
          times={times}
          series={[series("in", ({ received }) => received), series("out", ({ delivered }) => delivered)]}
          show={formatNumber}
        />
        <Chart
          title="From publish to commit"
          times={times}
          series={[
            series("median", ({ publishMedianMs }) => publishMedianMs),
            series("p99", ({ publishSlowestMs }) => publishSlowestMs),
          ]}
          show={formatSpan}
        />
        <Chart
          title="Writes to disk"
          times={times}
          series={[
            series("median", ({ syncMedianMs }) => syncMedianMs),
            series("p99", ({ syncSlowestMs }) => syncSlowestMs),
          ]}
          show={formatSpan}
        />
        <Chart
          title="Memory"
          times={times}
          series={[series("process", ({ memory }) => memory), series("heap", ({ heap }) => heap)]}
          show={formatBytes}
          steps={MEMORY_STEPS}
        />
      </div>
      <p>
        All figures, for Prometheus: <a href="metrics">/metrics</a>
      </p>
    </section>
  );
}
