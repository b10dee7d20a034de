/**
 * The table of alarm rules, and the table of topics whose alarm is raised or pending, or whose value is
 * unreadable.
 */
import type { VNode } from "preact";
import { formatNumber } from "../../../../common/format.ts";
import type { Alarm, AlarmTopic } from "../../../js/src/wire.ts";
import { ConfirmButton } from "../confirm-button.tsx";
import { spanOf } from "../consumers/parts.tsx";
import { FormButton } from "../dialog.tsx";
import { Field } from "../form.tsx";
import { type Column, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { useRunAction } from "../notice.tsx";
import { Prose } from "../prose.tsx";
import { hashOf } from "../route.ts";
import { usePolled } from "../use-polled.ts";
import { alarms } from "./api.ts";
import { describeRule, stateOf } from "./rules.ts";
import { AddRule, EditRule } from "./tell-me-when.tsx";

const TOPICS = { ofRule: 10, max: 100 } as const;

const look = (): ReturnType<typeof alarms.list> => alarms.list(TOPICS.ofRule);

type Listed = AlarmTopic & { readonly rule: string };
/**
 * Runs a `task` that changes an alarm rule, then reloads the rules. The status line shows the text `done` on
 * success, and the error otherwise.
 */
type Change = (task: () => Promise<unknown>, done: string) => Promise<void>;

function State(rule: Alarm): VNode {
  const { complete, mutedUntil } = rule;
  const { text, look } = stateOf(rule);
  return (
    <div class="line">
      <span class={`badge ${look}`}>{text}</span>
      {mutedUntil !== null && <span class="badge warning">muted for {spanOf(mutedUntil - Date.now())}</span>}
      {!complete && <span class="badge warning">incomplete: set it again</span>}
    </div>
  );
}

const RULE_COLUMNS: readonly Column<Alarm>[] = [
  { name: "Name", cell: ({ name }) => <Name text={name} /> },
  { name: "State", cell: (rule) => <State {...rule} /> },
  {
    name: "Filter",
    cell: ({ filter }) => <Name text={filter} href={hashOf("topics", { search: filter })} />,
  },
  {
    name: "When",
    cell: (rule) => (
      <span class="wrapping">
        <Prose text={describeRule(rule)} />
      </span>
    ),
  },
  { name: "Watched", isNumber: true, cell: ({ watched }) => formatNumber(watched) },
  { name: "Unreadable", isNumber: true, cell: ({ unreadable }) => formatNumber(unreadable) },
];

const TOPIC_COLUMNS: readonly Column<Listed>[] = [
  { name: "Topic", cell: ({ topic }) => <Name text={topic} href={hashOf("topics", { topic })} /> },
  {
    name: "State",
    cell: ({ state, unreadable }) => (
      <span class={state === "raised" ? "failure" : "warning"}>
        {[state !== "normal" && state, unreadable && "unreadable"].filter(Boolean).join(", ")}
      </span>
    ),
  },
  { name: "Rule", cell: ({ rule }) => <Name text={rule} /> },
  { name: "Value", cell: ({ value }) => (value === null ? null : <Name text={String(value)} />) },
];

interface RuleActionsProps {
  readonly rule: Alarm;
  readonly change: Change;
  readonly refresh: () => void;
}

function RuleActions({ rule, change, refresh }: RuleActionsProps): VNode {
  const { name, mutedUntil } = rule;
  const mute = async (time: string): Promise<void> => {
    await alarms.mute(name, time);
    await change(async () => undefined, `muted ${name}`);
  };
  return (
    <div class="line">
      <EditRule rule={rule} onSaved={refresh} />
      {mutedUntil === null ? (
        <FormButton
          label="Mute"
          title={`Mute ${name}`}
          action="Mute"
          onSubmit={(value) => mute(value("for"))}
        >
          <p class="hint">A muted rule raises nothing. What is still wrong afterwards is raised then.</p>
          <Field label="For" name="for" defaultValue="8h" required />
        </FormButton>
      ) : (
        <button
          type="button"
          aria-label={`Unmute ${name}`}
          onClick={() => change(() => alarms.mute(name, "0"), `unmuted ${name}`)}
        >
          Unmute
        </button>
      )}
      <ConfirmButton
        label="Remove"
        question={`Remove the rule ${name}, and clear its alarms?`}
        onConfirm={() => change(() => alarms.remove(name), `removed the rule ${name}`)}
      />
    </div>
  );
}

function Topics({ rules, change }: { readonly rules: readonly Alarm[]; readonly change: Change }): VNode {
  const all = rules.flatMap(({ name, topics }) => topics.map((topic) => ({ ...topic, rule: name })));
  const rows = all
    .toSorted((one, other) => Number(other.state === "raised") - Number(one.state === "raised"))
    .slice(0, TOPICS.max);
  const isCut = rows.length < all.length || rules.some(({ topics }) => topics.length === TOPICS.ofRule);
  const forget = ({ rule, topic }: Listed): VNode => (
    <ConfirmButton
      label="Forget"
      question={`Stop watching ${topic} by the rule ${rule} until its next message?`}
      onConfirm={() => change(() => alarms.forget(rule, topic), `forgot ${topic}`)}
    />
  );
  return (
    <details class="alarm-topics">
      <summary>Topics that are raised, unreadable or waiting</summary>
      <Grid
        caption="Topics of alarm rules"
        columns={[...TOPIC_COLUMNS, { name: "Actions", cell: forget }]}
        rows={rows}
        keyOf={({ rule, topic }) => `${rule}/${topic}`}
        empty="There are none."
      />
      {isCut && (
        <p class="hint">
          These are the first of each rule. <code>jangada alarm ls NAME</code> lists more.
        </p>
      )}
    </details>
  );
}

export function AlarmRules(): VNode | null {
  const runAction = useRunAction();
  const { result: rules, failure, refresh } = usePolled(look);
  if (rules === null && failure === null) return null;
  const change: Change = (task, done) => runAction(task, done).then(refresh);
  const actions: Column<Alarm> = {
    name: "Actions",
    cell: (rule) => <RuleActions {...{ rule, change, refresh }} />,
  };
  return (
    <section class="card" aria-labelledby="alarm-rules">
      <div class="bar">
        <h2 id="alarm-rules">Alarm rules</h2>
        <AddRule onSaved={refresh} />
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      {rules === null ? null : rules.length === 0 ? (
        <p class="hint">
          There are none yet. A rule raises an alarm when a value is too high or too low, or a device falls
          silent.
        </p>
      ) : (
        <>
          <Grid
            caption="Alarm rules"
            columns={[...RULE_COLUMNS, actions]}
            rows={rules}
            keyOf={({ name }) => name}
            empty=""
          />
          <Topics rules={rules} change={change} />
        </>
      )}
    </section>
  );
}
