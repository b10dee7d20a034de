/** A tile that shows one pinned or suggested chart on the home page. */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { WHOLE } from "../../../../common/fields.js";
import { ChartFoot } from "../alarms/chart-rules.js";
import { partsOf } from "../pins.js";
import { LINES_OPENING, openingRange, type Range } from "../ranges.js";
import { mayReadTopic } from "../rights.js";
import { hashOf } from "../route.js";
import { Chart } from "../topic/chart.js";
import { cut } from "../topic/message.js";
import type { Stored } from "../topic/pages.js";
import { PinButton } from "../topic/pinning.js";
import { inTurn, pagesOf, watcherOf } from "../topic/requests.js";
import { hasLines } from "../topic/series.js";
import type { TimeAxis } from "../topic/time-axis.js";
import { usePolled } from "../use-polled.js";

const LOOK_EVERY_MS = 2_000;
const NAME_CHARACTERS_MAX = 200;

interface TileProps {
  readonly pin: string;
  /** The time range that the user selected, or `undefined` to use the default. */
  readonly chosen: Range | undefined;
  readonly axis: TimeAxis;
  readonly identity: Identity;
}

export function Tile(props: TileProps): VNode {
  const { pin, chosen: range, identity } = props;
  const { topic, field, kind, unit } = partsOf(pin);
  return (
    <li class="tile chart">
      <div class="tile-head">
        <h3>
          <a href={hashOf("topics", { topic, field, unit, range, ...(kind !== "reading" && { kind }) })}>
            <bdi>{cut(topic, NAME_CHARACTERS_MAX)}</bdi>
          </a>{" "}
          {field !== WHOLE && <bdi class="field">{cut(field, NAME_CHARACTERS_MAX)}</bdi>}
        </h3>
        <PinButton pin={pin} />
      </div>
      {/* Partial permission is enough: the node returns only the topics that the user may read. */}
      {mayReadTopic(identity, topic) ? (
        <Watched {...props} />
      ) : (
        <p class="no-plot">You may not read this topic.</p>
      )}
      <ChartFoot subject={partsOf(pin)} />
    </li>
  );
}

/**
 * The topic state that a tile polls for its chart. `key` changes when the topic is deleted, which resets the
 * chart.
 */
interface Glance {
  readonly newest: Stored | undefined;
  readonly nowMs: number;
  readonly opening: Range;
  readonly key: number;
}

function glanceAt(topic: string): () => Promise<Glance> {
  const watch = watcherOf(topic);
  return async () => {
    if (hasLines(topic)) {
      const { messages, nowMs } = await pagesOf(topic)("messages", { last: 1 });
      return { newest: messages[0], nowMs, opening: LINES_OPENING, key: 0 };
    }
    const { info, current, nowMs, deletions } = await watch();
    return { newest: info && current, nowMs, opening: openingRange(info?.messages ?? 0), key: deletions };
  };
}

function Watched({ pin, chosen, axis }: TileProps): VNode {
  const subject = partsOf(pin);
  const look = useMemo(() => {
    const glance = glanceAt(subject.topic);
    return () => inTurn(glance);
  }, [subject.topic]);
  const { answer, failure } = usePolled(look, LOOK_EVERY_MS);
  if (answer === null) return <p class="no-plot">{failure ?? "…"}</p>;
  const { newest, nowMs, opening, key } = answer;
  if (newest === undefined) return <p class="no-plot">This topic has no message at the moment.</p>;
  return (
    <>
      <Chart
        key={key}
        {...{ subject, axis, newest, nowMs }}
        opening={chosen === undefined ? opening : undefined}
      />
      {failure !== null && <p class="failure">{failure}</p>}
    </>
  );
}
