/**
 * The dialog that adds, edits or removes a retention rule. It makes a dry run first, and asks for
 * confirmation if the change would remove messages.
 */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { formatNumber } from "../../../../common/format.js";
import type * as Api from "../../../js/src/wire.js";
import { read, request } from "../api.js";
import { Dialog } from "../dialog.js";
import { Field, Form, type Values } from "../form.js";
import { useRunAction } from "../notice.js";

type Rule = Api.RetentionRules["rules"][number];

const SIZES = [
  ["GiB", 2 ** 30],
  ["MiB", 2 ** 20],
  ["KiB", 2 ** 10],
  ["B", 1],
] as const;

/**
 * Formats a size in the largest unit that divides it exactly. Rounding would change the size when the user
 * edits another field and saves the form.
 */
function sizeText(bytes: number | null): string {
  const [unit, size] = SIZES.find(([, one]) => (bytes ?? 0) % one === 0) ?? ["B", 1];
  return bytes === null ? "" : `${bytes / size}${unit}`;
}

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
  readonly label: "Add a rule" | "Edit" | "Remove";
  /** The topic filter of the rule to edit or remove. Omitted when adding a rule. */
  readonly filter?: string;
}

export function RuleButton({ label, filter }: RuleButtonProps): VNode {
  const runAction = useRunAction();
  const [opened, setOpened] = useState<{ readonly rule: Rule | undefined } | null>(null);
  const title = filter === undefined ? label : `${label} the rule ${filter}`;
  const open = async (): Promise<void> => {
    const { rules = [] } = filter === undefined ? {} : await read<Api.RetentionRules>(addressOf(filter));
    if (filter !== undefined && rules.length === 0) throw new Error(`the rule ${filter} has been removed`);
    setOpened({ rule: rules[0] });
  };
  return (
    <>
      <button type="button" aria-label={title} onClick={() => runAction(open, "")}>
        {label}
      </button>
      {opened !== null && (
        <Dialog title={title} onClose={() => setOpened(null)}>
          {(close) => <RuleForm rule={opened.rule} removes={label === "Remove"} close={close} />}
        </Dialog>
      )}
    </>
  );
}

interface RuleFormProps {
  readonly rule: Rule | undefined;
  readonly removes: boolean;
  readonly close: () => void;
}

function RuleForm({ rule, removes, close }: RuleFormProps): VNode {
  const runAction = useRunAction();
  // A risky retention change is saved only after the user ticks a confirmation checkbox. `doubted` is the
  // change that the checkbox confirms, as JSON. It is compared with the submitted form, so that the tick does
  // not also confirm a later edit.
  const [doubted, setDoubted] = useState<string | null>(null);
  const save = async (value: Values): Promise<void> => {
    const filter = rule?.filter ?? value("filter").trim();
    const [method, limits] = removes ? ["DELETE"] : ["PUT", limitsOf(value)];
    const trial: Api.RetentionChange = await (
      await request(method, addressOf(filter, { dryRun: true }), limits)
    ).json();
    const doubts = [
      trial.removes.messages > 0 &&
        `This removes up to ${formatNumber(trial.removes.messages)} of ${formatNumber(trial.messages)} messages for good.`,
      rule === undefined && trial.previous !== null && "This replaces the rule that the filter has.",
      ...trial.warnings,
    ].filter(Boolean);
    const change = JSON.stringify([filter, limits]);
    if (doubts.length > 0 && value("sure") !== change) {
      setDoubted(change);
      throw new Error(`${doubts.join(" ")} Nothing was changed yet.`);
    }
    await request(method, addressOf(filter), limits);
    close();
    await runAction(async () => undefined, `${removes ? "removed" : "set"} the rule ${filter}`);
  };
  return (
    <Form action={removes ? "Remove" : "Save"} isDangerous={removes} onSubmit={save} onCancel={close}>
      {removes ? (
        <p class="hint">Its topics fall to the next rule, or to the node's limits.</p>
      ) : (
        <Limits rule={rule} />
      )}
      {doubted !== null && (
        <label class="check" key={doubted}>
          <input type="checkbox" name="sure" value={doubted} />
          Go ahead all the same
        </label>
      )}
    </Form>
  );
}

function Limits({ rule }: Pick<RuleFormProps, "rule">): VNode {
  return (
    <>
      {rule === undefined && <Field label="Filter" name="filter" hint="Such as sensors/#" required />}
      <Field label="Age" name="age" hint="Such as 30d, or forever" defaultValue={rule?.age ?? ""} />
      <Field
        label="Budget"
        name="bytes"
        hint="On disk, for all its topics, such as 500MiB"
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
