/** A pinned chart as text, for the address and for storage. Pure. */
import { WHOLE } from "../../../common/fields.js";

/** Each one polls, and an address can come from a stranger. */
export const PINS_MAX = 24;

export const KINDS = ["reading", "counter", "state"] as const;
export type Kind = (typeof KINDS)[number];
export const kindOf = (name: string | null): Kind => KINDS.find((kind) => kind === name) ?? "reading";

/** What a chart shows. */
export interface Subject {
  /** With `+`, there is a line for each topic that matches. */
  readonly topic: string;
  readonly field: string;
  readonly kind: Kind;
  readonly unit: string;
}

/** No field ends like this: a key with a `#` stands in brackets and quotes. */
const OPTIONS = /#\?([\w%&=+.*-]*)$/;

/** No topic has a `#`, so the first one ends the topic. */
export function pinOf(
  topic: string,
  field: string,
  { kind = "reading", unit = "" }: Partial<Subject> = {},
): string {
  const options = new URLSearchParams({ ...(kind !== "reading" && { kind }), ...(unit !== "" && { unit }) });
  return topic + (field === WHOLE ? "" : `#${field}`) + (options.size === 0 ? "" : `#?${options}`);
}

export function partsOf(pin: string): Subject {
  const options = new URLSearchParams(OPTIONS.exec(pin)?.[1]);
  const [topic = "", ...rest] = pin.replace(OPTIONS, "").split("#");
  return {
    topic,
    field: rest.join("#") || WHOLE,
    kind: kindOf(options.get("kind")),
    unit: options.get("unit") ?? "",
  };
}

/** The given unit, or one that the field's name ends in. `temperature` alone could be in either scale. */
export function unitOf({ unit, field }: Subject): string {
  const named = /(?:^|[._])(k?Wh?|hPa|ppm|lux)$|_([CF])$/.exec(field);
  return unit || (named?.[2] === undefined ? (named?.[1] ?? "") : `°${named[2]}`);
}

/** Leaves out repeats, and what is no pin. */
export function pinsIn(list: unknown): readonly string[] {
  if (!Array.isArray(list)) return [];
  return [...new Set(list)].filter((pin) => typeof pin === "string" && /^[^#]/.test(pin)).slice(0, PINS_MAX);
}
