/** The field for a retention age. It spells the age out, so that `6m` is seen to be minutes and not months. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { monthsAsDays, readDuration, spellDuration } from "../../../../common/units.ts";
import { Field } from "../form.tsx";

/** Spells out an age such as `6m`. Returns "" if the text is not a duration. */
function spelledAge(text: string): string {
  return spellDuration(readDuration(monthsAsDays(text), {}, () => undefined) ?? 0);
}

/** Returns a sentence that says how long an age keeps messages, or "" if the text is not a duration. */
export function keptText(age: string): string {
  const spelled = spelledAge(age);
  return spelled && `Messages are kept for ${spelled}.`;
}

export function AgeField({ hint, saved }: { readonly hint: string; readonly saved: string }): VNode {
  const [age, setAge] = useState(saved);
  return <Field label="Age" name="age" hint={keptText(age) || hint} defaultValue={saved} onText={setAge} />;
}
