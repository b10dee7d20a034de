/** The buttons that open the form of an alarm rule: below a chart, and in the list of rules. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { numericFieldsOf, WHOLE } from "../../../../src/base/readings/fields.ts";
import type { AlarmRule, Envelope } from "../../../js/src/wire.ts";
import { SavedRule } from "../consumers/notifications.tsx";
import { Dialog } from "../dialog.tsx";
import { useRunAction } from "../notice.tsx";
import { type ChartSpec, pinOf } from "../pins.ts";
import { RuleForm } from "./rule-form.tsx";
import { type RuleValues, valuesOfRule } from "./rule-values.ts";
import { isStateWord, type Trigger } from "./rules.ts";

const TITLE = "Tell me when";

interface TellMeWhenProps {
  readonly subject: ChartSpec;
  /** The newest message of the chart, whose value decides which kind of alarm is preselected. */
  readonly newest: Envelope | undefined;
  readonly onSaved: () => void;
}

function defaultTrigger({ kind, field }: ChartSpec, newest: Envelope | undefined): Trigger {
  if (kind === "counter") return "silent";
  return isStateWord(numericFieldsOf(newest?.payload ?? "").get(field) ?? "") ? "equal" : "above";
}

export function TellMeWhen({ subject, newest, onSaved }: TellMeWhenProps): VNode {
  const { topic, field, where, factor } = subject;
  const initial = (): RuleValues => ({
    kind: defaultTrigger(subject, newest),
    fields: { filter: topic, field: field === WHOLE ? "" : field, ...(where && { where }) },
  });
  const name = `${TITLE}: ${pinOf(topic, field).replace("#", " ")}`;
  const warning = factor && `Enter values as the device sends them, without the chart's factor of ${factor}.`;
  return <NewRule label={TITLE} name={name} warning={warning} isSmall initial={initial} onSaved={onSaved} />;
}

export function AddRule({ onSaved }: Pick<TellMeWhenProps, "onSaved">): VNode {
  const initial = (): RuleValues => ({ kind: "above", fields: { where: "" } });
  return <NewRule label="Add a rule" initial={initial} onSaved={onSaved} />;
}

interface NewRuleProps extends Pick<TellMeWhenProps, "onSaved"> {
  readonly label: string;
  /** The button's accessible name, if it differs from `label`. */
  readonly name?: string;
  /** A warning to show above the form. */
  readonly warning?: string | undefined;
  readonly isSmall?: boolean;
  /** Returns the values with which the form begins. */
  readonly initial: () => RuleValues;
}

function NewRule({ label, name, warning, isSmall = false, initial, onSaved }: NewRuleProps): VNode {
  const [opened, setOpened] = useState<RuleValues | null>(null);
  const [saved, setSaved] = useState<AlarmRule | null>(null);
  return (
    <>
      <button
        type="button"
        class={isSmall ? "small" : undefined}
        aria-label={name}
        onClick={() => setOpened(initial())}
      >
        {label}
      </button>
      {opened !== null && (
        <Dialog title={TITLE} onClose={() => setOpened(null)}>
          {(close) => (
            <>
              {warning && <p class="warning">{warning}</p>}
              <RuleForm
                initial={opened}
                onCancel={close}
                onSaved={(rule) => {
                  close();
                  setSaved(rule);
                  onSaved();
                }}
              />
            </>
          )}
        </Dialog>
      )}
      {saved !== null && <SavedRule rule={saved} onClose={() => setSaved(null)} />}
    </>
  );
}

export function EditRule({
  rule,
  onSaved,
}: {
  readonly rule: AlarmRule;
  readonly onSaved: () => void;
}): VNode {
  const runAction = useRunAction();
  // Keep the rule as it was when the form opened, so that a change by someone else is noticed before saving.
  const [edited, setEdited] = useState<AlarmRule | null>(null);
  const title = `Edit the rule ${rule.name}`;
  return (
    <>
      <button type="button" aria-label={title} onClick={() => setEdited(rule)}>
        Edit
      </button>
      {edited !== null && (
        <Dialog title={title} onClose={() => setEdited(null)}>
          {(close) => (
            <RuleForm
              initial={valuesOfRule(edited)}
              edited={edited}
              onCancel={close}
              onSaved={() => {
                close();
                void runAction(async () => onSaved(), `saved the rule ${rule.name}`);
              }}
            />
          )}
        </Dialog>
      )}
    </>
  );
}
