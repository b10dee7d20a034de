/** The dialog with all settings of a chart, on a topic's page and on a pinned chart. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { FormButton } from "../dialog.tsx";
import { factorText, parseDecimal, parseFactor } from "../factor.ts";
import { Field, type Values } from "../form.tsx";
import {
  barUnitOf,
  type ChartSpec,
  conditionsOf,
  hasBars,
  kindOf,
  METER_TYPES,
  MORE_FIELDS_MAX,
} from "../pins.ts";
import { messageOf } from "../use-polled.ts";
import {
  BAR_OPTIONS,
  Choice,
  ConversionChoice,
  KIND_OPTIONS,
  UNIT_CHARACTERS_MAX,
} from "./chart-options.tsx";
import type { Stored } from "./pages.ts";
import { seriesReader } from "./requests.ts";
import { timeFieldsOf } from "./series.ts";

type Settings = Required<Omit<ChartSpec, "topic" | "field">>;

interface CustomizeProps {
  /** The texts of the button that opens the dialog, of the dialog's title, and of its submit button. */
  readonly texts: { readonly label: string; readonly title?: string; readonly action: string };
  readonly subject: ChartSpec;
  /** The numeric fields that the topic is known to have. */
  readonly paths: readonly string[];
  readonly newest: Stored | undefined;
  readonly onChoose: (settings: Settings) => Promise<void> | void;
}

/** Has the node check the settings that it parses, and throws its error in the terms of the dialog. */
async function checkOnNode(topic: string, { where, hold }: Settings): Promise<void> {
  if (where === "" && hold === "") return;
  try {
    const query = { topic, last: "1", where: conditionsOf(where), ...(hold && { kind: "state", hold }) };
    await seriesReader()("series", query);
  } catch (error) {
    throw new Error(
      messageOf(error)
        .replace("?where=", "The condition")
        .replace("?hold=", "“Hold for”")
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
        hint="A larger change between two readings, in the device's unit, is not counted."
      />
    </>
  );
}

/** Validates the largest increase as the user typed it, with a decimal point or comma. It may be empty. */
function maxIncreaseOf(text: string): string {
  if (text === "") return "";
  const size = parseDecimal(text);
  if (size > 0 && Number.isFinite(size)) return String(size);
  throw new Error("Enter the largest increase as a number above 0 without a unit, such as 1500 or 2.5.");
}

/** Validates the factor as the user typed it. It may be empty. */
function factorOf(text: string): string {
  if (text === "" || parseFactor(text) !== undefined) return factorText(text);
  throw new Error("Enter the factor as a number other than 0 without a unit, such as 0.001, 1000 or 1/60.");
}

/** Lets the user choose the kind of value, the settings that depend on it, and the unit. */
function ValueFields({ subject }: Pick<CustomizeProps, "subject">): VNode {
  const [kind, setKind] = useState(subject.kind);
  const [bars, setBars] = useState<string>(barUnitOf(subject) ?? "");
  const [{ unit, factor }, setConversion] = useState({ unit: subject.unit, factor: subject.factor ?? "" });
  return (
    <>
      <div class="chart-options">
        <Choice
          label="Kind of value"
          value={kind}
          options={KIND_OPTIONS}
          onChoose={(name) => setKind(kindOf(name))}
        />
        {hasBars(kind) && <Choice label="Bars" value={bars} options={BAR_OPTIONS} onChoose={setBars} />}
        <ConversionChoice unit={unit} factor={factor} onChoose={setConversion} />
        <input type="hidden" name="kind" value={kind} />
        <input type="hidden" name="bars" value={bars} />
      </div>
      <div class="conversion">
        <label>
          Unit
          <input
            name="unit"
            maxLength={UNIT_CHARACTERS_MAX}
            autocapitalize="none"
            value={unit}
            onInput={({ currentTarget }) => setConversion({ unit: currentTarget.value, factor })}
          />
        </label>
        <label>
          Factor
          <input
            name="factor"
            placeholder="1"
            autocomplete="off"
            value={factor}
            onInput={({ currentTarget }) => setConversion({ unit, factor: currentTarget.value })}
          />
        </label>
      </div>
      {kind === "counter" && <MeterFields {...subject} />}
      {kind === "state" && (
        <Field
          label="Hold for"
          name="hold"
          defaultValue={subject.hold ?? ""}
          hint="The longest time for which a value counts without a new reading, such as 1h."
        />
      )}
    </>
  );
}

export function Customize({ texts, subject, paths, newest, onChoose }: CustomizeProps): VNode {
  const { topic, field, also = [], title = "", where = "", time = "" } = subject;
  const others = [...new Set([...paths, ...also])].filter((path) => path !== field);
  const apply = async (value: Values): Promise<void> => {
    const settings = {
      title: value("heading").trim(),
      kind: kindOf(value("kind")),
      bars: value("bars"),
      unit: value("unit").trim(),
      factor: factorOf(value("factor").trim()),
      also: others.filter((path) => value(`also ${path}`) !== ""),
      where: value("where").trim(),
      time: value("time"),
      hold: value("hold").trim(),
      meter: value("meter"),
      maxIncrease: maxIncreaseOf(value("maxIncrease").trim()),
    };
    if (settings.also.length > MORE_FIELDS_MAX)
      throw new Error(`Choose at most ${MORE_FIELDS_MAX} more fields.`);
    await checkOnNode(topic, settings);
    await onChoose(settings);
  };
  return (
    <FormButton {...texts} onSubmit={apply}>
      <Field label="Title" name="heading" defaultValue={title} />
      <ValueFields subject={subject} />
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
