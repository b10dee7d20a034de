/** The controls that select the charts' time range, and step backwards and forwards from it. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import {
  CALENDAR_UNITS,
  type CalendarUnit,
  calendarSpan,
  isWhole,
  parsePeriod,
  periodText,
  periodTitle,
  shiftPeriod,
} from "../periods.ts";
import { RANGES, type Range } from "../ranges.ts";
import { PeriodDialog } from "./period-dialog.tsx";
import { showRange } from "./time-axis.ts";

export function RangeChoice({ range }: { readonly range: Range }): VNode {
  const [isOpen, setIsOpen] = useState(false);
  const [chosenUnit, setChosenUnit] = useState<CalendarUnit | undefined>(undefined);
  const period = parsePeriod(range);
  const wholeUnit = period && CALENDAR_UNITS.findLast((name) => isWhole(period, name));
  const unit = chosenUnit ?? wholeUnit ?? (range === "30d" ? "month" : "day");
  // A range that ends now steps back to yesterday, last month or last year.
  const step = (count: number): void =>
    showRange(periodText(shiftPeriod(period ?? calendarSpan(Date.now(), unit), unit, count)));
  const choose = (chosen: Range): void => {
    setChosenUnit(undefined);
    showRange(chosen);
  };
  return (
    <div class="range-choice">
      <fieldset class="choice" aria-label="Time">
        {Object.entries(RANGES).map(([name, { title }]) => (
          <button key={name} type="button" aria-pressed={name === range} onClick={() => choose(name)}>
            {title}
          </button>
        ))}
      </fieldset>
      <fieldset class="choice period" aria-label="Period">
        <button type="button" aria-label={`Previous ${unit}`} onClick={() => step(-1)}>
          ‹
        </button>
        <button
          type="button"
          class={period && "chosen"}
          aria-haspopup="dialog"
          aria-live="polite"
          onClick={() => setIsOpen(true)}
        >
          {period ? periodTitle(period) : "Pick dates"}
        </button>
        <button type="button" aria-label={`Next ${unit}`} disabled={!period} onClick={() => step(1)}>
          ›
        </button>
        <select
          aria-label="Step"
          value={unit}
          onInput={({ currentTarget }) => setChosenUnit(CALENDAR_UNITS[currentTarget.selectedIndex])}
        >
          {CALENDAR_UNITS.map((name) => (
            <option key={name} value={name}>
              ± 1 {name}
            </option>
          ))}
        </select>
      </fieldset>
      {isOpen && <PeriodDialog period={period} onChoose={choose} onClose={() => setIsOpen(false)} />}
    </div>
  );
}
