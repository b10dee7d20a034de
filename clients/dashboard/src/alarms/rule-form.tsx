/**
 * The form that adds or edits an alarm rule. Submitting it once previews the alarms that the rule would raise,
 * and submitting it again saves the rule.
 */
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { formatNumber } from "../../../../common/format.ts";
import { numericFieldsOf, WHOLE } from "../../../../src/base/readings/fields.ts";
import type { AlarmChange, AlarmRule, HistoryPage } from "../../../js/src/wire.ts";
import { read } from "../api.ts";
import { Field, type FieldProps, Form, type Values, valuesOf } from "../form.tsx";
import { Prose } from "../prose.tsx";
import { TopicField, TYPING_PAUSE_MS } from "../topic-field.tsx";
import { alarms } from "./api.ts";
import { type RuleKind, type RuleValues, settingsOfForm } from "./rule-values.ts";
import { describeRule, suggestRuleName } from "./rules.ts";

const NAMED_MAX = 3;
const FIELDS_SHOWN_MAX = 8;

const TITLES: Readonly<Record<RuleKind, string>> = {
  above: "a value is above",
  below: "a value is below",
  equal: "a value is",
  missing: "a value is missing",
  silent: "a topic is silent",
  condition: "a condition holds",
};

interface RuleFormProps {
  /** The values with which the form begins. It offers conditions on the messages only if they have `where`. */
  readonly initial: RuleValues;
  /** The rule being edited, which keeps its name. Omitted when adding one. */
  readonly edited?: AlarmRule;
  readonly onCancel: () => void;
  readonly onSaved: (rule: AlarmRule) => void;
}

/**
 * Serializes the result of an alarm rule's dry run: the new rule, and the existing rule that it would
 * replace. The form repeats the dry run just before saving. It saves only if this string is the same as for
 * the preview that the user saw.
 */
const termsOf = ({ rule, previous }: AlarmChange): string => JSON.stringify([rule, previous]);

const settingsText = ({ filter, silent, when, for: lasting, until, where }: AlarmRule): string =>
  JSON.stringify([filter, silent, when, lasting, until, where]);

/** Returns a hint that names the fields of the topic's last message, if it has one. */
function useFieldHint(topic: string): string {
  const [names, setNames] = useState<readonly string[]>([]);
  useEffect(() => {
    setNames([]);
    if (topic === "" || /[+#]/.test(topic)) return undefined;
    const left = new AbortController();
    const look = (): Promise<void> =>
      read<HistoryPage>(`topic/messages?${new URLSearchParams({ topic, last: "1" })}`, left.signal).then(
        ({ messages }) => setNames([...numericFieldsOf(messages[0]?.payload ?? "").keys()]),
        // The topic need not exist yet.
        () => undefined,
      );
    const timer = setTimeout(look, TYPING_PAUSE_MS);
    return () => {
      clearTimeout(timer);
      left.abort();
    };
  }, [topic]);
  if (names.length === 0 || names.includes(WHOLE)) return "Leave it empty if the payload is not JSON";
  return `The last message has ${names.slice(0, FIELDS_SHOWN_MAX).join(", ")}${names.length > FIELDS_SHOWN_MAX ? ", …" : ""}`;
}

export function RuleForm({ initial, edited, onCancel, onSaved }: RuleFormProps): VNode {
  const { filter = "", field = "", where } = initial.fields;
  const [kind, setKind] = useState(initial.kind);
  const [watched, setWatched] = useState({ topic: filter, field });
  const [shown, setShown] = useState<AlarmChange | null>(null);
  const fieldHint = useFieldHint(watched.topic);
  const hasField = kind !== "silent" && kind !== "condition";
  const submit = async (value: Values): Promise<void> => {
    const name = edited?.name ?? value("name").trim();
    const settings = settingsOfForm(kind, value, edited);
    // Repeat the dry run before saving, because someone may have created a rule with this name since the
    // preview.
    const trial = await alarms.set(name, settings, true);
    if (shown === null || termsOf(shown) !== termsOf(trial)) return setShown(trial);
    await alarms.set(name, settings, false);
    onSaved(trial.rule);
  };
  // The suggested name follows the filter and the field, until the user edits the name.
  const updateWatched = ({ target }: Event): void => {
    const { form } = target as HTMLInputElement;
    if (form === null) return;
    const value = valuesOf(form);
    setWatched({ topic: value("filter"), field: hasField ? value("field") : field });
  };
  return (
    <Form action={shown === null ? "Check" : "Save"} onSubmit={submit} onCancel={onCancel}>
      <div class="rule-fields" onInput={() => setShown(null)}>
        <label>
          When
          <select value={kind} onInput={({ currentTarget }) => setKind(currentTarget.value as RuleKind)}>
            {Object.entries(TITLES).map(([option, text]) => (
              <option key={option} value={option}>
                {text}
              </option>
            ))}
          </select>
        </label>
        <Limits kind={kind} fields={initial.fields} />
        <div class="wide" onInput={updateWatched}>
          <TopicField label="Topic or filter" name="filter" defaultValue={filter} required />
          {hasField && <Field label="Field" name="field" hint={fieldHint} defaultValue={field} />}
          {where !== undefined && (
            <Field
              label="Only messages where"
              name="where"
              placeholder="Optional, such as id = 7"
              defaultValue={where}
            />
          )}
          {edited === undefined && (
            <Field
              label="Name of the rule"
              name="name"
              defaultValue={watched.topic && suggestRuleName(watched, kind === "condition" ? "equal" : kind)}
              required
            />
          )}
        </div>
      </div>
      <div class="findings" role="status">
        {shown !== null && <Findings key={termsOf(shown)} change={shown} edited={edited} />}
      </div>
    </Form>
  );
}

const UNTIL_LABELS = { above: "Until it is below", below: "Until it is above", equal: "Until it is" };

function Limits({ kind, fields }: RuleValues): VNode {
  const input = (name: string, props: Omit<FieldProps, "name">): VNode => (
    <Field key={name} name={name} defaultValue={fields[name] ?? ""} {...props} />
  );
  if (kind === "silent") return input("silent", { label: "Silent for", hint: "Such as 2h", required: true });
  if (kind === "missing")
    return (
      <>
        {input("for", { label: "Missing for", hint: "Such as 30m", required: true })}
        <p class="hint wide">
          Detects a failed sensor: the device still reports, but the field is absent, null, NaN or
          “unavailable”.
        </p>
      </>
    );
  return (
    <>
      {kind === "condition"
        ? input("when", { label: "Condition", hint: "Such as t >= 8", required: true })
        : input("value", { label: "Value", required: true })}
      {input("for", { label: "For", hint: "Optional, such as 10m" })}
      {kind === "condition"
        ? input("clearedBy", { label: "Until", hint: "Optional, such as t < 6" })
        : input("until", { label: UNTIL_LABELS[kind], hint: "Optional: what clears it" })}
    </>
  );
}

interface FindingsProps {
  readonly change: AlarmChange;
  readonly edited: AlarmRule | undefined;
}

function Findings({ change, edited }: FindingsProps): VNode {
  const { rule, previous, topics, raised, waiting, raisedTopics, warnings } = change;
  // Ask before replacing a rule that the user has not seen in this form.
  const seen = [rule, edited ?? rule].map(settingsText);
  const named = raisedTopics.slice(0, NAMED_MAX).join(", ") + (raised > NAMED_MAX ? ", …" : ".");
  const sentences = [
    topics === 1 ? "1 topic matches." : `${formatNumber(topics)} topics match.`,
    raised === 0 ? "None would be raised now." : `${formatNumber(raised)} would be raised now: ${named}`,
    waiting > 0 && `${formatNumber(waiting)} would be raised if the value stays so.`,
  ];
  return (
    <>
      {topics > 0 && (
        <p>
          <Prose text={sentences.filter(Boolean).join(" ")} />
        </p>
      )}
      {warnings.map((warning) => (
        <p key={warning} class="warning">
          <Prose text={warning} />
        </p>
      ))}
      {previous !== null && !seen.includes(settingsText(previous)) && (
        <label class="replace">
          <input type="checkbox" required />
          <span>
            <Prose text={`Replace the rule of this name (${previous.filter}: ${describeRule(previous)})`} />
          </span>
        </label>
      )}
    </>
  );
}
