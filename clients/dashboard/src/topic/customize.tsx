/** The dialog that sets a chart's title, further fields, condition, time field and meter options. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { FormButton } from "../dialog.js";
import { Field, type Values } from "../form.js";
import { type ChartSpec, conditionsOf, METER_TYPES, MORE_FIELDS_MAX } from "../pins.js";
import type { Route } from "../route.js";
import { messageOf } from "../use-polled.js";
import type { Stored } from "./pages.js";
import { seriesReader } from "./requests.js";
import { timeFieldsOf } from "./series.js";

interface CustomizeProps {
  readonly subject: ChartSpec;
  /** The numeric fields that the topic is known to have. */
  readonly paths: readonly string[];
  readonly newest: Stored | undefined;
  readonly onChoose: (
    settings: Pick<Route, "title" | "also" | "where" | "time" | "meter" | "maxIncrease">,
  ) => void;
}

/** Has the node check a condition with a small query, and throws its error in the terms of the dialog. */
async function checkCondition(topic: string, where: string): Promise<void> {
  try {
    await seriesReader()("series", { topic, last: "1", where: conditionsOf(where) });
  } catch (error) {
    throw new Error(
      messageOf(error)
        .replace("?where=", "The condition")
        .replace("repeat it for several", 'join several with "and"'),
    );
  }
}

interface TimeFieldProps extends Pick<CustomizeProps, "newest"> {
  readonly current: string;
}

/** Lets the user choose the payload field that holds a reading's time. It is hidden if there is none. */
function TimeField({ current, newest }: TimeFieldProps): VNode | null {
  const [chosen, setChosen] = useState(current);
  const [paths] = useState(() => [...new Set(["", current, ...timeFieldsOf(newest?.payload)])]);
  if (paths.length === 1) return null;
  return (
    <label>
      Time field
      <select name="time" value={chosen} onInput={({ currentTarget }) => setChosen(currentTarget.value)}>
        {paths.map((path) => (
          <option key={path} value={path}>
            {path || "None (the time of the message)"}
          </option>
        ))}
      </select>
    </label>
  );
}

/** Lets the user say what a meter's falls and large changes mean. */
function MeterFields({ meter = "", maxIncrease = "" }: ChartSpec): VNode {
  const [chosen, setChosen] = useState(meter);
  return (
    <>
      <label>
        Meter type
        <select name="meter" value={chosen} onInput={({ currentTarget }) => setChosen(currentTarget.value)}>
          <option value="">Decide from the readings</option>
          {[...METER_TYPES].map(([type, text]) => (
            <option key={type} value={type}>
              {text}
            </option>
          ))}
        </select>
      </label>
      <Field
        label="Largest increase"
        name="maxIncrease"
        defaultValue={maxIncrease}
        hint="A larger change between two readings is not counted."
      />
    </>
  );
}

/** Validates the largest increase as the user typed it, with a decimal point or comma. It may be empty. */
function maxIncreaseOf(text: string): string {
  if (text === "") return "";
  // A comma before three digits, as in 1,500, can also separate thousands.
  const size = /^[1-9]\d{0,2},\d{3}$/.test(text) ? Number.NaN : Number(text.replace(",", "."));
  if (size > 0 && Number.isFinite(size)) return String(size);
  throw new Error("Enter the largest increase as a number above 0 without a unit, such as 1500 or 2.5.");
}

export function Customize({ subject, paths, newest, onChoose }: CustomizeProps): VNode {
  const { topic, field, also = [], title = "", where = "", time = "" } = subject;
  const others = [...new Set([...paths, ...also])].filter((path) => path !== field);
  const apply = async (value: Values): Promise<void> => {
    const settings = {
      title: value("heading").trim(),
      also: others.filter((path) => value(`also ${path}`) !== ""),
      where: value("where").trim(),
      time: value("time"),
      meter: value("meter"),
      maxIncrease: maxIncreaseOf(value("maxIncrease").trim()),
    };
    if (settings.also.length > MORE_FIELDS_MAX)
      throw new Error(`Choose at most ${MORE_FIELDS_MAX} more fields.`);
    if (settings.where !== "") await checkCondition(topic, settings.where);
    onChoose(settings);
  };
  return (
    <FormButton label="Customize" action="Apply" onSubmit={apply}>
      <Field label="Title" name="heading" defaultValue={title} />
      {subject.kind === "counter" && <MeterFields {...subject} />}
      {others.length > 0 && (
        <fieldset class="more-fields">
          <legend>More fields</legend>
          {others.map((path) => (
            <label key={path}>
              <input type="checkbox" name={`also ${path}`} defaultChecked={also.includes(path)} />
              <bdi>{path}</bdi>
            </label>
          ))}
        </fieldset>
      )}
      <Field
        label="Only messages where"
        name="where"
        defaultValue={where}
        hint="For example: id = 7 and temperature < 80"
      />
      <TimeField current={time} newest={newest} />
    </FormButton>
  );
}
