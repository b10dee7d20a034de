/** The chart on a topic's page, with the choice of its field and time, which the address holds. */

import type { VNode } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { byInterest, changingPaths, type Fields } from "../../../../common/changing-fields.js";
import { numericFieldsOf, WHOLE } from "../../../../common/fields.js";
import type { RatedTopic } from "../api.js";
import { pinOf } from "../pins.js";
import { openingRange } from "../ranges.js";
import { hashOf, type Route } from "../route.js";
import { replaceHash, type ViewProps } from "../view.js";
import { Chart } from "./chart.js";
import { cut } from "./message.js";
import { countWithin, newestPage, type Stored } from "./pages.js";
import { PinButton } from "./pinning.js";
import { RangeChoice } from "./range-choice.js";
import { inTurn, pagesOf, type Sight } from "./requests.js";

const FIELDS_MAX = 1_000;
const NAME_CHARACTERS_MAX = 80;
/** What is read to learn which fields change. */
const SAMPLE = { bytes: 128 * 1024, messages: 100 } as const;

const numbersOf = (message?: Stored): Fields => numericFieldsOf(message?.payload ?? "");

/** The numbers of the topic's recent messages, newest first; `null` until the node has answered. */
function useSample({ name, bytes, messages }: RatedTopic): readonly Fields[] | null {
  const [sample, setSample] = useState<readonly Fields[] | null>(null);
  useEffect(() => {
    const count = countWithin(SAMPLE.bytes, bytes / Math.max(1, messages), SAMPLE.messages);
    inTurn(() => newestPage(pagesOf(name), count)).then(
      (page) => setSample(page.messages.map(numbersOf).reverse()),
      // The two newest messages, which the page has, are enough for a chart.
      () => setSample([]),
    );
  }, [name]);
  return sample;
}

/** A device may send different fields in different messages, so the list has all that were seen. It keeps its order once a field has changed. */
function usePaths(sample: readonly Fields[] | null, { current, previous }: Sight): readonly string[] {
  const known = useRef({ paths: [] as readonly string[], isSettled: false });
  return useMemo(() => {
    const payloads = [numbersOf(current), numbersOf(previous), ...(sample ?? [])];
    const all = new Set([...known.current.paths, ...payloads.flatMap((fields) => [...fields.keys()])]);
    const changing = changingPaths(payloads);
    const { isSettled } = known.current;
    const paths = (isSettled ? [...all] : byInterest(all, changing)).slice(0, FIELDS_MAX);
    if (sample !== null) known.current = { paths, isSettled: isSettled || changing.has(paths[0] ?? "") };
    return paths;
  }, [sample, current, previous]);
}

interface TopicChartProps extends ViewProps {
  readonly info: RatedTopic;
  readonly sight: Sight;
}

/** Shows nothing for a topic without numbers. */
export function TopicChart({ route, identity, info, sight }: TopicChartProps): VNode | null {
  const sample = useSample(info);
  const known = usePaths(sample, sight);
  const [opening] = useState(openingRange(info.messages));
  const field = route.field || known[0];
  if (field === undefined || sight.current === undefined) return null;
  const range = route.range ?? opening;
  const paths = [...new Set([...known, field])];
  const choose = (part: Partial<Route>): void => replaceHash(hashOf("topics", { ...route, ...part }));
  return (
    <div class="chart">
      <div class="bar">
        <h3>Chart</h3>
        {(paths.length > 1 || field !== WHOLE) && (
          <select
            aria-label="Field"
            value={field}
            onInput={({ currentTarget }) => choose({ field: currentTarget.value })}
          >
            {paths.map((path) => (
              <option key={path} value={path}>
                {cut(path, NAME_CHARACTERS_MAX)}
              </option>
            ))}
          </select>
        )}
        <PinButton pin={pinOf(info.name, field)} user={identity.user} />
        <RangeChoice range={range} onChoose={(chosen) => choose({ range: chosen })} />
      </div>
      <Chart
        key={`${range} ${field}`}
        field={field}
        range={range}
        newest={sight.current}
        nowMs={sight.nowMs}
      />
    </div>
  );
}
