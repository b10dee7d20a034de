/** The live chart of one field of a topic. */
import type { VNode } from "preact";
import { useMemo, useRef } from "preact/hooks";
import { numericFieldsOf } from "../../../../common/fields.js";
import type * as Api from "../answers.js";
import { read } from "../api.js";
import type { Range } from "../ranges.js";
import { usePolled } from "../use-polled.js";
import type { Stored } from "./pages.js";
import { Plot } from "./plot.js";
import { LOOK_EVERY_MS, pagesOf, queryOf, turns } from "./requests.js";
import { type Charted, Series, type SeriesSource } from "./series.js";

/** A long series must not hold up the values and the history. */
const inTurn = turns();
/** The node may have to read millions of messages. */
const PATIENCE_MS = 120_000;
/** A chart rests so many times as long as its last update took, so that a busy topic costs the node little. */
const REST = { times: 10, msMax: 10_000 } as const;

function sourceOf(topic: string, field: string, left: AbortSignal): SeriesSource {
  return {
    oldestMs: async () => (await pagesOf(topic)("messages", { limit: 1 })).messages[0]?.timestamp,
    async points({ sinceMs, beforeMs, stepMs }) {
      const [since, before] = [new Date(sinceMs).toISOString(), new Date(beforeMs).toISOString()];
      const query = queryOf({ topic, field, since, before, step: `${stepMs}ms` });
      const signal = AbortSignal.any([left, AbortSignal.timeout(PATIENCE_MS)]);
      return (await read<Api.Series>(`topic/series?${query}`, signal)).points;
    },
  };
}

interface ChartProps {
  readonly field: string;
  readonly range: Range;
  readonly newest: Stored;
  /** The node's time. */
  readonly nowMs: number;
}

/** It charts the field and the range of its first rendering. */
export function Chart(props: ChartProps): VNode {
  const { field, range, newest } = props;
  const latest = useRef(props);
  latest.current = props;
  const look = useMemo(() => {
    let series: Series | undefined;
    let charted: Charted | null = null;
    let restsUntil = 0;
    return (left: AbortSignal) =>
      inTurn(async () => {
        const startedAt = performance.now();
        if (startedAt < restsUntil) return charted;
        series ??= new Series(sourceOf(newest.topic, field, left), range);
        charted = await series.look(latest.current.newest, latest.current.nowMs);
        restsUntil = performance.now() + Math.min(REST.msMax, REST.times * (performance.now() - startedAt));
        return charted;
      });
  }, []);
  const { answer, failure } = usePolled(look, LOOK_EVERY_MS);
  const current = useMemo(() => {
    const text = numericFieldsOf(newest.payload ?? "")
      .get(field)
      ?.replaceAll('"', "");
    return text === undefined ? undefined : { text, atMs: newest.timestamp };
  }, [newest]);
  const empty =
    range === "all" ? "No kept message has this number." : "No message of this time has this number.";
  return (
    <>
      <Plot charted={answer} current={current} instead={answer === null ? (failure ?? "…") : empty} />
      {answer !== null && failure !== null && <p class="failure">{failure}</p>}
    </>
  );
}
