/** The drop-down lists that choose how a chart shows its values, below the chart and in its dialog. */
import type { VNode } from "preact";
import { CONVERSIONS } from "../factor.ts";
import { CALENDAR_UNITS } from "../periods.ts";
import { type ChartSpec, KINDS, type Kind } from "../pins.ts";
import { cut } from "./message.tsx";

const OPTION_CHARACTERS_MAX = 80;
export const UNIT_CHARACTERS_MAX = 12;

type Options = readonly (readonly [value: string, text: string])[];

const KIND_TITLES: Readonly<Record<Kind, string>> = {
  reading: "readings",
  counter: "a meter",
  sum: "sums",
  state: "a state",
};
export const KIND_OPTIONS: Options = KINDS.map((kind) => [kind, `as ${KIND_TITLES[kind]}`]);
export const BAR_OPTIONS: Options = [
  ["", "automatic bars"],
  ...CALENDAR_UNITS.map((unit) => [unit, `by ${unit}`] as const),
];

interface ChoiceProps {
  readonly label: string;
  readonly value: string;
  readonly options: Options;
  readonly onChoose: (value: string) => void;
}

export function Choice({ label, value, options, onChoose }: ChoiceProps): VNode {
  return (
    <select aria-label={label} value={value} onInput={({ currentTarget }) => onChoose(currentTarget.value)}>
      {options.map(([option, text]) => (
        <option key={option} value={option}>
          {cut(text, OPTION_CHARACTERS_MAX)}
        </option>
      ))}
    </select>
  );
}

type Conversion = Required<Pick<ChartSpec, "unit" | "factor">>;

interface ConversionProps extends Conversion {
  readonly onChoose: (conversion: Conversion) => void;
}

/** Sets a chart's unit and factor together. A factor that the user has typed is listed too. */
export function ConversionChoice({ unit, factor, onChoose }: ConversionProps): VNode {
  const named = CONVERSIONS.map((one) => ({ ...one, text: `${one.from} to ${one.unit}` }));
  const known = named.find((one) => one.unit === unit && one.factor === factor);
  const current = known ?? { unit, factor, text: `multiplied by ${factor}` };
  const none = { unit: "", factor: "", text: "not converted" };
  const all = [none, ...named, ...(factor === "" || known ? [] : [current])];
  const choose = (text: string): void => {
    const chosen = all.find((one) => one.text === text) ?? none;
    onChoose({ unit: chosen.unit, factor: chosen.factor });
  };
  return (
    <Choice
      label="Conversion"
      value={factor === "" ? none.text : current.text}
      options={all.map(({ text }) => [text, text])}
      onChoose={choose}
    />
  );
}
