/** The chart of a topic: the choice of field and time, which the address holds, and the plot. */
import type { Topic } from "@jangada/client";
import type { VNode } from "preact";
import { useCallback, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { firstChoice, numericFieldsOf, WHOLE } from "../../../../common/fields.js";
import { formatNumber } from "../../../../common/format.js";
import { usePolled } from "../use-polled.js";
import { replaceHash } from "../view.js";
import { cut } from "./message.js";
import { Plot } from "./plot.js";
import { inTurn, LOOK_EVERY_MS, pagesOf, type Sight } from "./requests.js";
import { isRange, type Points, RANGES, type Range, Series } from "./series.js";

const FIELDS_MAX = 1_000;
const NAME_CHARACTERS_MAX = 80;

interface Choice {
  /** "" until the user has chosen one. */
  readonly field: string;
  readonly range: Range;
}

const queryOfHash = (): URLSearchParams => new URLSearchParams(location.hash.replace(/^[^?]*/, ""));

function keepInAddress(choice: Choice): void {
  const query = queryOfHash();
  for (const [name, value] of Object.entries(choice)) {
    if (value === "") query.delete(name);
    else query.set(name, value);
  }
  replaceHash(`${location.hash.replace(/\?.*/s, "")}?${query}`);
}

/** The choice outlasts a change of the address that stays on the topic, such as a search in the tree. */
function useChoice(topic: string): [Choice, (part: Partial<Choice>) => void] {
  const last = useRef<Choice>({ field: "", range: "" });
  const query = queryOfHash();
  const isOurs = query.get("topic") === topic;
  const isGiven = query.has("field") || query.has("range");
  if (isOurs && isGiven) {
    const range = query.get("range") ?? "";
    last.current = { field: query.get("field") ?? "", range: isRange(range) ? range : "" };
  }
  useLayoutEffect(() => {
    if (isOurs && !isGiven && last.current.field + last.current.range !== "") keepInAddress(last.current);
  });
  const choose = (part: Partial<Choice>): void => {
    last.current = { ...last.current, ...part };
    keepInAddress(last.current);
  };
  return [last.current, choose];
}

interface ChartProps {
  readonly info: Topic;
  readonly sight: Sight;
}

/** Shows nothing for a topic without numbers. */
export function Chart({ info, sight: { current, previous } }: ChartProps): VNode | null {
  const [{ field: chosen, range }, choose] = useChoice(info.name);
  // A device may send different fields in different messages, so the list has all that were seen.
  const [fields] = useState(() => new Map<string, string>());
  const first = useRef<string | undefined>(undefined);
  useMemo(() => {
    for (const message of [current, previous]) {
      for (const [path, value] of numericFieldsOf(message?.payload ?? "")) {
        if (fields.size < FIELDS_MAX && !fields.has(path)) fields.set(path, value);
      }
    }
    first.current ??= firstChoice(fields);
  }, [fields, current, previous]);
  const field = chosen || first.current;
  if (field === undefined) return null;
  const paths = [...new Set([...fields.keys(), field])];
  return (
    <section class="chart" aria-labelledby="chart">
      <div class="bar">
        <h3 id="chart">Chart</h3>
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
        <fieldset class="choice" aria-label="Time">
          {Object.keys(RANGES)
            .filter(isRange)
            .map((name) => (
              <button
                key={name}
                type="button"
                aria-pressed={name === range}
                onClick={() => choose({ range: name })}
              >
                {RANGES[name].title}
              </button>
            ))}
        </fieldset>
      </div>
      <Line key={`${range} ${field}`} info={info} field={field} range={range} />
    </section>
  );
}

function Line({ info, field, range }: Choice & Pick<ChartProps, "info">): VNode {
  const { name, newestId, bytes, messages } = info;
  const [series] = useState(() => new Series(pagesOf(name), field, range));
  const [points, setPoints] = useState<Points | null>(null);
  const messageBytes = bytes / Math.max(1, messages);
  const look = useCallback(
    async () => setPoints(await inTurn(() => series.look(newestId, messageBytes))),
    [series, newestId, messageBytes],
  );
  const { failure } = usePolled(look, LOOK_EVERY_MS);
  if (points === null || points.values.every((value) => value === null)) {
    const empty =
      range === "" ? "No recent message has this number." : "No message of this time has this number.";
    return <p class="hint no-plot">{failure ?? (points === null ? "…" : empty)}</p>;
  }
  const { values, cutAt } = points;
  return (
    <>
      <Plot points={points} isState={values.every((value) => value === null || value === 0 || value === 1)} />
      {cutAt !== null && (
        <p class="hint">The chart has the newest {formatNumber(cutAt)} messages of this time.</p>
      )}
      {values.includes(null) && <p class="hint">The line breaks where messages were passed over.</p>}
    </>
  );
}
