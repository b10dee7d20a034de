/** Converts between retention limits and the texts of the forms that edit them. */
import { parseBytes, readDuration } from "../../../../common/units.ts";
import { inPageWords } from "../wording.ts";

/** The filter of the rule for imported readings. Only its budget can be changed, and no topic has such a name. */
export const IMPORT_FILTER = "$imported/#";

const SIZES = [
  ["GiB", 2 ** 30],
  ["MiB", 2 ** 20],
  ["KiB", 2 ** 10],
  ["B", 1],
] as const;
const BARE_NUMBER = /^[\d.]+$/;

/**
 * Formats a size in the largest unit that divides it exactly. Rounding would change the size when the user
 * edits another field and saves the form.
 */
export function sizeText(bytes: number | null): string {
  const [unit, size] = SIZES.find(([, one]) => (bytes ?? 0) % one === 0) ?? ["B", 1];
  return bytes === null ? "" : `${bytes / size}${unit}`;
}

/** Parses a topic's own maximum age, which is `null` for an empty field. Throws an error with the remedy. */
export function ownAgeMsOf(text: string): number | null {
  if (text === "") return null;
  if (BARE_NUMBER.test(text)) throw new Error(`Give the age a unit, such as ${text}h, ${text}d or ${text}y.`);
  if (/^for ?ever$/i.test(text))
    throw new Error(
      "Only a rule can keep messages forever. Leave the age empty, and add one on the Retention tab.",
    );
  const ageMs = readDuration(text, {}, (warning) => {
    throw new Error(`The age ${text} ${warning}.`);
  });
  if (!ageMs) throw new Error("The age must be a duration above zero, such as 12h, 30d or 10y.");
  return ageMs;
}

/** Parses a topic's own maximum size, which is `null` for an empty field. Throws an error with the remedy. */
export function ownBytesOf(text: string): number | null {
  if (text === "") return null;
  if (BARE_NUMBER.test(text)) throw new Error(`Give the size a unit, such as ${text}MiB.`);
  const bytes = parseBytes(text);
  if (!bytes) throw new Error("The size must be above zero and have a unit, such as 500MiB or 1GiB.");
  return bytes;
}

/** Rewords the node's warning about a rule, and replaces the command that it recommends with the place in the dashboard. */
export function ruleWarningText(warning: string): string {
  const remedy = warning.includes("the topic's own retention")
    ? "To let the rule apply, open the topic, press its Retention button, and empty both fields."
    : "A topic's page shows which retention applies to it.";
  return inPageWords(warning).replace(/`jangada retention why TOPIC`.*/, remedy);
}
