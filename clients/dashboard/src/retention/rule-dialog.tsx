/**
 * The dialog that adds, edits or removes a retention rule. It makes a dry run first, and asks for
 * confirmation if the change would remove messages.
 */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type * as Api from "../../../js/src/wire.ts";
import { read, request } from "../api.ts";
import { Dialog } from "../dialog.tsx";
import { assertConfirmed, Field, Form, type Values } from "../form.tsx";
import { useRunAction } from "../notice.tsx";
import { lossText } from "../removals.ts";
import { TopicField } from "../topic-field.tsx";
import { unlessGone } from "../unchanged.ts";
import { AgeField, keptText } from "./age-field.tsx";
import { IMPORT_FILTER, ruleWarningText, sizeText } from "./limit-texts.ts";

type Rule = Api.RetentionRules["rules"][number];

const addressOf = (filter: string, more = {}): string =>
  `retention?${new URLSearchParams({ filter, ...more })}`;

function limitsOf(value: Values): object {
  const [age, bytes, last] = ["age", "bytes", "last"].map((name) => value(name).trim() || null);
  if (bytes && /^\d+$/.test(bytes)) throw new Error(`Give the budget a unit, such as ${bytes}MiB.`);
  return {
    age,
    bytes,
    last: last ? Number(last) : null,
    whenFull: value("refuse") === "" ? "drop" : "refuse",
  };
}

interface RuleButtonProps {
  readonly action: "Add" | "Edit" | "Remove";
  /** The button's text. Defaults to `action`. */
  readonly label?: string;
  /** The topic filter of the rule to edit or remove, or the one with which the form of a new rule begins. */
  readonly filter?: string;
  readonly onChanged: () => void;
}

export function RuleButton({ action, label = action, filter = "", onChanged }: RuleButtonProps): VNode {
  const runAction = useRunAction();
  const [opened, setOpened] = useState<{ readonly rule: Rule | undefined } | null>(null);
  const title =
    filter === "" ? label : `${label} the ${label === action ? "rule" : "retention of"} ${filter}`;
  const open = async (): Promise<void> => {
    const { rules = [] } = action === "Add" ? {} : await read<Api.RetentionRules>(addressOf(filter));
    if (action !== "Add" && rules.length === 0) throw new Error(`the rule ${filter} has been removed`);
    setOpened({ rule: rules[0] });
  };
  return (
    <>
      <button type="button" aria-label={title} onClick={() => runAction(open, "")}>
        {label}
      </button>
      {opened !== null && (
        <Dialog title={title} onClose={() => setOpened(null)}>
          {(close) => (
            <RuleForm
              rule={opened.rule}
              newFilter={filter}
              removes={action === "Remove"}
              close={close}
              onChanged={onChanged}
            />
          )}
        </Dialog>
      )}
    </>
  );
}

interface RuleFormProps {
  readonly rule: Rule | undefined;
  /** The filter with which the form begins if there is no `rule`. */
  readonly newFilter: string;
  readonly removes: boolean;
  readonly close: () => void;
  readonly onChanged: () => void;
}

function RuleForm({ rule, newFilter, removes, close, onChanged }: RuleFormProps): VNode {
  const runAction = useRunAction();
  const save = async (value: Values): Promise<void> => {
    const filter = rule?.filter ?? value("filter").trim();
    const [method, limits] = removes ? ["DELETE"] : ["PUT", limitsOf(value)];
    const tried = request(method, addressOf(filter, { dryRun: true }), limits);
    const gone = await unlessGone(tried, "rule_not_found", `there is no rule ${filter}`);
    if (gone !== undefined) {
      close();
      await runAction(async () => gone, "");
      return onChanged();
    }
    const trial: Api.RetentionChange = await (await tried).json();
    const loss = lossText(trial.removes, trial.messages);
    assertConfirmed(
      value,
      [filter, limits],
      [
        loss && keptText(value("age")),
        loss,
        rule === undefined && trial.previous !== null ? "This replaces the rule that the filter has." : "",
        ...trial.warnings.map(ruleWarningText),
      ],
    );
    await request(method, addressOf(filter), limits);
    close();
    await runAction(async () => onChanged(), `${removes ? "removed" : "set"} the rule ${filter}`);
  };
  return (
    <Form action={removes ? "Remove" : "Save"} isDangerous={removes} onSubmit={save} onCancel={close}>
      {removes ? (
        <p class="hint">Its topics fall to the next rule, or to the node's limits.</p>
      ) : rule?.filter === IMPORT_FILTER ? (
        <ImportBudget bytes={rule.bytes} />
      ) : (
        <Limits rule={rule} newFilter={newFilter} />
      )}
    </Form>
  );
}

function ImportBudget({ bytes }: Pick<Rule, "bytes">): VNode {
  return (
    <>
      <p class="hint">
        Imported readings are kept until you delete their topic, or run <code>jangada import rm</code>. When
        the budget is full, further imports are refused.
      </p>
      <Field label="Budget" name="bytes" hint="Such as 5GiB" defaultValue={sizeText(bytes)} required />
      <input type="hidden" name="age" value="forever" />
      <input type="hidden" name="refuse" value="on" />
    </>
  );
}

function Limits({ rule, newFilter }: Pick<RuleFormProps, "rule" | "newFilter">): VNode {
  return (
    <>
      {rule === undefined && (
        <TopicField
          label="Topic or filter"
          name="filter"
          hint="Such as home/meter, or sensors/#"
          defaultValue={newFilter}
          required
        />
      )}
      <AgeField hint="Such as 30d, 6 months, 10y or forever" saved={rule?.age ?? ""} />
      <Field
        label="Budget"
        name="bytes"
        hint="Optional. The most disk space that its topics may take, such as 1GiB."
        defaultValue={sizeText(rule?.bytes ?? null)}
      />
      <Field
        label="Last messages"
        name="last"
        type="number"
        hint="Of each topic"
        defaultValue={String(rule?.last ?? "")}
      />
      <label class="check">
        <input type="checkbox" name="refuse" defaultChecked={rule?.whenFull === "refuse"} />
        Refuse new messages when the budget is full
      </label>
    </>
  );
}
