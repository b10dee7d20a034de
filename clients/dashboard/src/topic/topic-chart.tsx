/**
 * The chart on a topic's page, with controls for its field and time range. The selection is stored in the
 * URL.
 */

import type { VNode } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import {
  changingPaths,
  type FieldsByPath,
  sortByInterest,
} from "../../../../src/base/readings/changing-fields.ts";
import { numericFieldsOf, WHOLE } from "../../../../src/base/readings/fields.ts";
import type { ImportedReadingPage } from "../../../js/src/wire.ts";
import { ChartFoot } from "../alarms/chart-rules.tsx";
import { type RatedTopic, read } from "../api.ts";
import { factorText } from "../factor.ts";
import { barUnitOf, hasBars, kindOf, pinOf, unitOf } from "../pins.ts";
import { BARS_DEFAULT_RANGES, defaultRange, FILTER_DEFAULT_RANGE } from "../ranges.ts";
import { hashOf, type Route } from "../route.ts";
import { replaceHash, type ViewProps } from "../view.ts";
import { Chart } from "./chart.tsx";
import {
  BAR_OPTIONS,
  Choice,
  ConversionChoice,
  KIND_OPTIONS,
  UNIT_CHARACTERS_MAX,
} from "./chart-options.tsx";
import { CsvButton } from "./csv-button.tsx";
import { Customize } from "./customize.tsx";
import { cut } from "./message.tsx";
import { countWithin, newestPage, type Stored } from "./pages.ts";
import { PinButton } from "./pinning.tsx";
import { RangeChoice } from "./range-choice.tsx";
import { inTurn, pagesOf, queryOf, type TopicSnapshot } from "./requests.ts";
import { useTimeAxis } from "./time-axis.ts";

const FIELDS_MAX = 1_000;
const NAME_CHARACTERS_MAX = 80;
/**
 * Limits how many of a topic's recent messages the page reads in order to choose a payload field to chart. It
 * compares those messages to find the fields whose values change.
 */
const SAMPLE = { bytes: 128 * 1024, messages: 100 } as const;

const numbersOf = (message?: Stored): FieldsByPath => numericFieldsOf(message?.payload ?? "");

/** Returns the numeric fields of the topic's recent messages, newest first, or `null` while they load. */
function useSample({ name, bytes, messages }: RatedTopic): readonly FieldsByPath[] | null {
  const [sample, setSample] = useState<readonly FieldsByPath[] | null>(null);
  useEffect(() => {
    const count = countWithin(SAMPLE.bytes, bytes / Math.max(1, messages), SAMPLE.messages);
    inTurn(() => newestPage(pagesOf(name), count)).then(
      (page) => setSample(page.messages.map(numbersOf).reverse()),
      // Ignore a failure to load the topic's recent messages. They only help to choose which payload field to
      // chart. The choice then relies on the topic's two newest messages, which the page loads separately.
      () => setSample([]),
    );
  }, [name]);
  return sample;
}

/** Returns the numeric fields of a sample of the topic's imported readings, the changing ones first. */
function useImportedPaths({ name, imported }: RatedTopic): readonly string[] {
  const [paths, setPaths] = useState<readonly string[]>([]);
  useEffect(() => {
    if (imported === undefined) return setPaths([]);
    inTurn(() =>
      read<ImportedReadingPage>(`topic/imported?${queryOf({ topic: name, sample: "true" })}`),
    ).then(
      ({ readings }) => {
        const payloads = readings.map(({ value }) => numericFieldsOf(JSON.stringify(value)));
        const all = new Set(payloads.flatMap((fields) => [...fields.keys()]));
        setPaths(sortByInterest(all, changingPaths(payloads)).slice(0, FIELDS_MAX));
      },
      // The fields of live messages can still be charted if the sample fails to load.
      () => undefined,
    );
  }, [name, imported]);
  return paths;
}

/**
 * Returns the numeric payload fields that the user can choose to chart. A field stays listed once it has been
 * seen, because a device may not send every field in every message.
 *
 * Fields whose values vary, such as a temperature, come before constant ones. Sorting stops once a varying
 * field is at the top, so that new messages do not keep reordering the choices.
 */
function usePaths(
  sample: readonly FieldsByPath[] | null,
  { current, previous }: TopicSnapshot,
): readonly string[] {
  const known = useRef({ paths: [] as readonly string[], isSettled: false });
  return useMemo(() => {
    const payloads = [numbersOf(current), numbersOf(previous), ...(sample ?? [])];
    const all = new Set([...known.current.paths, ...payloads.flatMap((fields) => [...fields.keys()])]);
    const changing = changingPaths(payloads);
    const { isSettled } = known.current;
    const paths = (isSettled ? [...all] : sortByInterest(all, changing)).slice(0, FIELDS_MAX);
    if (sample !== null) known.current = { paths, isSettled: isSettled || changing.has(paths[0] ?? "") };
    return paths;
  }, [sample, current, previous]);
}

interface TopicChartProps extends Pick<ViewProps, "route"> {
  readonly info: RatedTopic;
  readonly sight: TopicSnapshot;
}

/** Returns every filter that results from replacing one level of `topic` with `+`. */
function filtersAround(topic: string): string[] {
  const levels = topic.split("/");
  return levels.map((_, at) => levels.with(at, "+").join("/")).reverse();
}

/** Renders a topic's chart and its controls, or nothing if the topic has no numeric values. */
export function TopicChart({ route, info, sight }: TopicChartProps): VNode | null {
  const sample = useSample(info);
  const known = [...usePaths(sample, sight), ...useImportedPaths(info)];
  const [ownOpening] = useState(defaultRange(info.messages));
  const filters = filtersAround(info.name);
  const lines = filters.includes(route.lines) ? route.lines : "";
  const kind = kindOf(route.kind);
  const bars = barUnitOf({ kind, bars: route.bars });
  const opening = lines === "" ? ownOpening : FILTER_DEFAULT_RANGE;
  const axis = useTimeAxis(route.range ?? (bars ? BARS_DEFAULT_RANGES[bars] : opening));
  const field = route.field || known[0];
  if (field === undefined || (sight.current === undefined && info.imported === undefined)) return null;
  const { unit, title, where, time, meter, maxIncrease, hold } = route;
  const also = route.also.filter((other) => other !== field);
  const subject = {
    topic: lines || info.name,
    field,
    kind,
    unit,
    title,
    also,
    where,
    time,
    meter,
    maxIncrease,
    hold,
    bars: bars ?? "",
    factor: factorText(route.factor),
  };
  const paths = [...new Set([...known, field])];
  const choose = (part: Partial<Route>): void => replaceHash(hashOf("topics", { ...route, ...part }));
  return (
    <div class="chart">
      <div class="bar">
        <h3>
          <bdi>{cut(title, NAME_CHARACTERS_MAX) || "Chart"}</bdi>
        </h3>
        {(paths.length > 1 || field !== WHOLE) && (
          <Choice
            label="Field"
            value={field}
            options={paths.map((path) => [path, path])}
            onChoose={(chosen) =>
              choose({
                field: chosen,
                kind: "",
                unit: "",
                factor: "",
                bars: "",
                hold: "",
                meter: "",
                maxIncrease: "",
              })
            }
          />
        )}
        <PinButton pin={pinOf(subject.topic, field, subject)} />
        <CsvButton subject={subject} axis={axis} label="Download CSV" />
      </div>
      <RangeChoice range={axis.range} />
      {where !== "" && (
        <p class="hint condition">
          Only messages where <bdi>{where}</bdi>
        </p>
      )}
      <Chart {...{ subject, axis }} opening={undefined} newest={sight.current} nowMs={sight.nowMs} />
      <div class="chart-options">
        <Choice
          label="Kind of value"
          value={subject.kind}
          options={KIND_OPTIONS}
          onChoose={(chosen) => choose({ kind: chosen, field })}
        />
        {hasBars(kind) && (
          <Choice
            label="Bars"
            value={subject.bars}
            options={BAR_OPTIONS}
            onChoose={(chosen) => choose({ bars: chosen, field })}
          />
        )}
        <ConversionChoice
          unit={unit}
          factor={subject.factor}
          onChoose={(chosen) => choose({ ...chosen, field })}
        />
        <Choice
          label="Lines"
          value={lines}
          options={[["", "this topic"], ...filters.map((filter) => [filter, `all of ${filter}`] as const)]}
          onChoose={(chosen) => choose({ lines: chosen, field })}
        />
        <input
          aria-label="Unit"
          placeholder={unitOf({ ...subject, unit: "" }) || "unit"}
          size={5}
          maxLength={UNIT_CHARACTERS_MAX}
          autocapitalize="none"
          value={route.unit}
          onInput={({ currentTarget }) => choose({ unit: currentTarget.value, field })}
        />
        <Customize
          texts={{ label: "Customize", action: "Apply" }}
          subject={subject}
          paths={paths}
          newest={sight.current}
          onChoose={(settings) => choose({ ...settings, field })}
        />
        <ChartFoot subject={subject} newest={sight.current} />
      </div>
    </div>
  );
}
