/** The dialog in which the user picks a year, a month, a day or any other period for the charts. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "../dialog.tsx";
import { Form, type Values } from "../form.tsx";
import {
  calendarSpan,
  calendarUnitOf,
  isoDate,
  isWhole,
  parsePeriod,
  periodText,
  periodTitle,
  type Span,
  YEARS,
} from "../periods.ts";
import type { Range } from "../ranges.ts";
import { formatClock } from "../time-of-day.ts";

interface PickerProps {
  /** The period on display, or `undefined` for a range that ends now. */
  readonly period: Span | undefined;
  readonly onChoose: (range: Range) => void;
}

export function PeriodDialog({
  period,
  onChoose,
  onClose,
}: PickerProps & { readonly onClose: () => void }): VNode {
  return (
    <Dialog title="Pick dates" onClose={onClose}>
      {(close) => {
        const choose = (range: Range): void => {
          close();
          onChoose(range);
        };
        return (
          <>
            <Months period={period} onChoose={choose} />
            <Form action="Show" onSubmit={async (value) => choose(enteredRange(value))} onCancel={close}>
              <Dates period={period ?? calendarSpan(Date.now(), "day")} />
            </Form>
          </>
        );
      }}
    </Dialog>
  );
}

/** Buttons for a year and its months. Firefox and Safari on the desktop have no `<input type="month">`. */
function Months({ period, onChoose }: PickerProps): VNode {
  const [year, setYear] = useState(
    new Date((period ?? calendarSpan(Date.now(), "month", -1)).sinceMs).getFullYear(),
  );
  const months = Array.from({ length: 12 }, (_, month) =>
    calendarSpan(new Date(year, month).getTime(), "month"),
  );
  const shown = period && periodText(period);
  return (
    <div class="months">
      <button type="button" aria-label="Earlier year" onClick={() => setYear(Math.max(YEARS.min, year - 1))}>
        ‹
      </button>
      <button type="button" aria-pressed={shown === String(year)} onClick={() => onChoose(String(year))}>
        All of {year}
      </button>
      <button type="button" aria-label="Later year" onClick={() => setYear(Math.min(YEARS.max, year + 1))}>
        ›
      </button>
      {months.map((month) => (
        <button
          key={month.sinceMs}
          type="button"
          aria-label={periodTitle(month)}
          aria-pressed={shown === periodText(month)}
          disabled={month.sinceMs > Date.now()}
          onClick={() => onChoose(periodText(month))}
        >
          {new Date(month.sinceMs).toLocaleDateString("en-GB", { month: "long" })}
        </button>
      ))}
    </div>
  );
}

function Dates({ period }: { readonly period: Span }): VNode {
  const { sinceMs, endMs } = period;
  const hasTimes = !isWhole(period, "day");
  const timeOf = (atMs: number): string => (hasTimes ? formatClock(new Date(atMs)).slice(0, 5) : "");
  const lastDay = calendarUnitOf(period) === "day" ? "" : isoDate(hasTimes ? endMs : endMs - 1);
  const limits = { min: `${YEARS.min}-01-01`, max: `${YEARS.max}-12-31` };
  return (
    <div class="dates">
      <label>
        First day
        <input type="date" name="first" defaultValue={isoDate(sinceMs)} required {...limits} />
      </label>
      <label>
        Last day
        <input type="date" name="last" defaultValue={lastDay} {...limits} />
      </label>
      <label>
        Start time
        <input type="time" name="start" defaultValue={timeOf(sinceMs)} />
      </label>
      <label>
        End time
        <input type="time" name="end" defaultValue={timeOf(endMs)} />
      </label>
      <small>For one whole day, fill in only the first day.</small>
    </div>
  );
}

function enteredRange(value: Values): Range {
  const bound = (day: string, time: string): string => (time === "" ? day : `${day}T${time}`);
  const first = bound(value("first"), value("start"));
  const last = bound(value("last") || value("first"), value("end"));
  const period = parsePeriod(`${first}..${last}`);
  if (period === undefined) throw new Error("The period must end after it starts. Choose a later end.");
  return periodText(period);
}
