/** A tile that shows one pinned or suggested chart on the home page. */

import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { numericFieldsOf, WHOLE } from "../../../../src/base/readings/fields.ts";
import type { ImportedTopicPage } from "../../../js/src/wire.ts";
import { ChartFoot } from "../alarms/chart-rules.tsx";
import { read } from "../api.ts";
import { mayReadTopic } from "../permissions.ts";
import { barUnitOf, chartedFields, parsePin, pinOf } from "../pins.ts";
import { BARS_DEFAULT_RANGES, defaultRange, FILTER_DEFAULT_RANGE, type Range } from "../ranges.ts";
import { hashOf } from "../route.ts";
import { Chart } from "../topic/chart.tsx";
import { CsvButton } from "../topic/csv-button.tsx";
import { Customize } from "../topic/customize.tsx";
import { cut } from "../topic/message.tsx";
import type { Stored } from "../topic/pages.ts";
import { PinButton, usePins } from "../topic/pinning.tsx";
import { hasTrimmed, inTurn, pagesOf, queryOf, watcherOf } from "../topic/requests.ts";
import { RetentionNote } from "../topic/retention-note.tsx";
import { hasLines } from "../topic/series.ts";
import { type TimeAxis, useTimeAxis } from "../topic/time-axis.ts";
import { usePolled } from "../use-polled.ts";

const POLL_INTERVAL_MS = 2_000;
const NAME_CHARACTERS_MAX = 200;
const FIELDS_MAX = 1_000;

interface TileProps {
  readonly pin: string;
  /** The time range that the user selected, or `undefined` to use the default. */
  readonly chosen: Range | undefined;
  readonly axis: TimeAxis;
  readonly identity: Identity;
}

export function Tile(props: TileProps): VNode {
  const subject = parsePin(props.pin);
  const bars = barUnitOf(subject);
  // Until the user selects a range, a chart of days, months or years has its own. The range that the other
  // charts share, such as 24 hours, would leave it with a single bar.
  const ownRange = props.chosen === undefined && bars ? BARS_DEFAULT_RANGES[bars] : undefined;
  const ownAxis = useTimeAxis(ownRange);
  const shown = ownRange === undefined ? props : { ...props, axis: ownAxis, hasOwnRange: true };
  return (
    <li class="tile chart">
      {/* For a topic filter, permission to read some of its topics is enough. The node omits the others. */}
      {mayReadTopic(props.identity, subject.topic) ? (
        <Watched {...shown} />
      ) : (
        <>
          <Head {...shown} newest={undefined} />
          <p class="no-plot">You may not read this topic.</p>
        </>
      )}
    </li>
  );
}

/**
 * Returns the link to a page with a tile's chart. A filter's own page has none, so its chart opens on the page of
 * one of its topics. That page offers only filters with one wildcard, and any other gets a board to itself.
 */
function linkOf(pin: string, newest: Stored | undefined, range: Range | undefined): string {
  const subject = parsePin(pin);
  const chart = { ...subject, range, kind: subject.kind === "reading" ? "" : subject.kind };
  if (!hasLines(subject.topic)) return hashOf("topics", chart);
  return newest !== undefined && subject.topic.split("+").length === 2
    ? hashOf("topics", { ...chart, topic: newest.topic, lines: subject.topic })
    : hashOf("topics", { pins: [pin], range });
}

function Head({ pin, chosen: range, axis, identity, newest }: TileProps & Pick<TileState, "newest">): VNode {
  const own = usePins();
  const subject = parsePin(pin);
  const { topic, field, title, where } = subject;
  const fields = chartedFields(subject).filter((path) => path !== WHOLE);
  // A field's name often has the device's unit, which a converted chart does not show.
  const conversion = subject.factor && subject.unit && `shown in ${subject.unit}`;
  const subtitle = [title && topic, fields.join(", "), conversion, where && `where ${where}`]
    .filter(Boolean)
    .join(" · ");
  const name = cut(title ?? pinOf(topic, field).replace("#", " "), NAME_CHARACTERS_MAX);
  return (
    <div class="tile-head">
      <h3>
        <a href={linkOf(pin, newest, range)}>
          <bdi>{cut(title ?? topic, NAME_CHARACTERS_MAX)}</bdi>
        </a>{" "}
        {subtitle !== "" && <bdi class="field">{cut(subtitle, NAME_CHARACTERS_MAX)}</bdi>}
      </h3>
      {mayReadTopic(identity, topic) && <CsvButton subject={subject} axis={axis} label="CSV" />}
      {own?.pins?.includes(pin) && (
        <Customize
          texts={{ label: "Edit", title: `Edit ${name}`, action: "Save" }}
          subject={subject}
          paths={[...numericFieldsOf(newest?.payload ?? "").keys()].slice(0, FIELDS_MAX)}
          newest={newest}
          onChoose={(settings) => own.replace(pin, pinOf(topic, field, settings))}
        />
      )}
      <PinButton pin={pin} />
    </div>
  );
}

/**
 * The latest polled data for one chart on the home page, such as its topic's newest message. `key` counts how
 * often the topic was deleted. It is used as the chart's Preact `key`, so that a deletion clears the chart.
 */
interface TileState {
  readonly newest: Stored | undefined;
  readonly hasImported: boolean;
  /** If the chart has no messages, whether retention has removed them. */
  readonly isTrimmed: boolean;
  readonly nowMs: number;
  readonly opening: Range;
  readonly key: number;
}

/** Returns whether a filter matches a topic with imported readings. */
function matchesImported(filter: string): Promise<boolean> {
  return read<ImportedTopicPage>(`imported?${queryOf({ topic: filter, limit: 1 })}`).then(
    ({ topics }) => topics.length > 0,
    () => false,
  );
}

function tilePoller(topic: string): () => Promise<TileState> {
  const watch = watcherOf(topic);
  return async () => {
    if (hasLines(topic)) {
      const { messages, nowMs } = await pagesOf(topic)("messages", { last: 1 });
      const hasImported = messages.length === 0 && (await matchesImported(topic));
      const opening = hasImported ? "all" : FILTER_DEFAULT_RANGE;
      const isTrimmed = messages.length === 0 && !hasImported && (await hasTrimmed(topic));
      return { newest: messages[0], hasImported, isTrimmed, nowMs, opening, key: 0 };
    }
    const { info, current, nowMs, deletions } = await watch();
    return {
      newest: info && current,
      hasImported: info?.imported !== undefined,
      isTrimmed: info !== undefined && info.nextOffset > info.messages,
      nowMs,
      opening: defaultRange(info?.messages ?? 0),
      key: deletions,
    };
  };
}

function Watched(props: TileProps & { readonly hasOwnRange?: boolean }): VNode {
  const { pin, chosen, axis, hasOwnRange = false } = props;
  const subject = parsePin(pin);
  const look = useMemo(() => {
    const glance = tilePoller(subject.topic);
    return () => inTurn(glance);
  }, [subject.topic]);
  const { result, failure } = usePolled(look, POLL_INTERVAL_MS);
  const hasReadings = result !== null && (result.newest !== undefined || result.hasImported);
  const placeholder = result === null ? (failure ?? "…") : "This topic has no message at the moment.";
  return (
    <>
      <Head {...props} newest={result?.newest} />
      {hasReadings ? (
        <Chart
          key={`${result.key} ${hasOwnRange}`}
          isTile
          subject={subject}
          axis={axis}
          newest={result.newest}
          nowMs={result.nowMs}
          opening={chosen === undefined && !hasOwnRange ? result.opening : undefined}
        />
      ) : (
        <p class="no-plot">{placeholder}</p>
      )}
      {!hasReadings && result?.isTrimmed && <RetentionNote topic={subject.topic} />}
      {hasReadings && failure !== null && <p class="failure">{failure}</p>}
      <ChartFoot subject={subject} newest={result?.newest} />
    </>
  );
}
