/** The buttons that select a chart's time range. */
import type { VNode } from "preact";
import { isRange, RANGES, type Range } from "../ranges.js";

interface RangeChoiceProps {
  readonly range: Range | undefined;
  readonly onChoose: (range: Range) => void;
}

export function RangeChoice({ range, onChoose }: RangeChoiceProps): VNode {
  return (
    <fieldset class="choice" aria-label="Time">
      {Object.keys(RANGES)
        .filter(isRange)
        .map((name) => (
          <button key={name} type="button" aria-pressed={name === range} onClick={() => onChoose(name)}>
            {RANGES[name].title}
          </button>
        ))}
    </fieldset>
  );
}
