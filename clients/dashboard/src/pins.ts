/** A pinned chart as text, for the address and the browser's storage. Pure. */
import { WHOLE } from "../../../common/fields.js";

/** Each one polls, and an address can come from a stranger. */
export const PINS_MAX = 24;

/** No topic has a `#`, so the first one ends the topic. */
export const pinOf = (topic: string, field: string): string =>
  field === WHOLE ? topic : `${topic}#${field}`;

export function partsOf(pin: string): { readonly topic: string; readonly field: string } {
  const [topic = "", ...rest] = pin.split("#");
  return { topic, field: rest.join("#") || WHOLE };
}

/** Leaves out repeats, and what is no pin. */
export function pinsIn(list: unknown): readonly string[] {
  if (!Array.isArray(list)) return [];
  return [...new Set(list)].filter((pin) => typeof pin === "string" && /^[^#]/.test(pin)).slice(0, PINS_MAX);
}
