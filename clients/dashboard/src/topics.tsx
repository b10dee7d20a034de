/** The topics with their rates, sizes and retention, and links to their history. */
import type { Retention } from "@jangada/client";
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";
import { formatBytes, formatNumber, formatSpan } from "../../format.js";
import { jangada, node, type RatedTopic, ROWS_MAX } from "./api.js";
import { rateColumn, TOPIC } from "./columns.js";
import { ConfirmButton } from "./confirm-button.js";
import { DeleteByPrefix } from "./delete-by-prefix.js";
import { FormButton } from "./dialog.js";
import type { Values } from "./form.js";
import { type Column, Grid, type ListProps } from "./grid.js";
import { useRunAction } from "./notice.js";
import { hashOf } from "./route.js";
import { usePolled } from "./use-polled.js";

const HOUR_MS = 3_600_000;
const MIB = 1024 * 1024;

const COLUMNS: readonly Column<RatedTopic>[] = [
  TOPIC,
  rateColumn("In/s", "messagesIn"),
  rateColumn("Bytes/s", "bytesIn"),
  { name: "Messages", sort: "messages", isNumber: true, cell: ({ messages }) => formatNumber(messages) },
  { name: "Size", sort: "bytes", isNumber: true, cell: ({ bytes }) => formatBytes(bytes) },
  { name: "Published", isNumber: true, cell: ({ nextOffset }) => formatNumber(nextOffset) },
  { name: "Kept", cell: ({ retention }) => keptFor(retention) },
];

export function Topics({ mayAct, sort = "name" }: ListProps): VNode {
  const runAction = useRunAction();
  const [prefix, setPrefix] = useState("");
  const load = useCallback(() => node.topics(sort, prefix), [sort, prefix]);
  const { answer, failure, refresh } = usePolled(load, 5_000);
  const act = async (task: () => Promise<unknown>, done: string): Promise<void> => {
    if (await runAction(task, done)) refresh();
  };
  const all = mayAct ? "All topics" : "Topics that you may read";
  const columns: readonly Column<RatedTopic>[] = [
    ...COLUMNS,
    {
      name: "Actions",
      cell: ({ name, messages, retention }) => (
        <div class="line">
          <a href={hashOf("messages", { topic: name, from: "earliest" })}>Replay</a>
          {mayAct && (
            <>
              <Keep
                retention={retention}
                name={name}
                onKeep={(change) => act(() => jangada.topics.retain(name, change), `${name} is kept so`)}
              />
              <ConfirmButton
                label="Delete"
                question={`Delete ${name} with its ${formatNumber(messages)} messages?`}
                onSure={() => act(() => jangada.topics.delete(name), `deleted ${name}`)}
              />
            </>
          )}
        </div>
      ),
    },
  ];
  return (
    <section aria-labelledby="topics">
      <h2 id="topics">Topics</h2>
      <div class="row">
        <label>
          Begins with
          <input
            type="search"
            autocapitalize="none"
            value={prefix}
            onInput={({ currentTarget }) => setPrefix(currentTarget.value)}
          />
        </label>
        {mayAct && <DeleteByPrefix prefix={prefix} onDeleted={(done) => act(async () => undefined, done)} />}
        {mayAct && <Create onCreate={(name) => act(() => jangada.topics.create(name), `created ${name}`)} />}
      </div>
      {failure === null ? null : <p class="failure">{failure}</p>}
      <Grid
        caption={answer?.length === ROWS_MAX ? `The first ${ROWS_MAX} topics` : all}
        columns={columns}
        sorting={{ view: "topics", by: sort }}
        rows={answer ?? []}
        keyOf={({ name }) => name}
        empty={answer === null ? "…" : "No topic was found. The first publish creates one."}
      />
    </section>
  );
}

function keptFor({ ageMs, bytes }: Retention): string {
  const limits = [
    ageMs === undefined ? "" : formatSpan(ageMs),
    bytes === undefined ? "" : formatBytes(bytes),
  ];
  return limits.filter((limit) => limit !== "").join(", ") || "default";
}

function Create({ onCreate }: { readonly onCreate: (name: string) => void }): VNode {
  const [name, setName] = useState("");
  const create = (event: Event): void => {
    event.preventDefault();
    onCreate(name);
    setName("");
  };
  return (
    <form class="row" onSubmit={create}>
      <label>
        New topic
        <input required value={name} onInput={({ currentTarget }) => setName(currentTarget.value)} />
      </label>
      <button type="submit">Create</button>
    </form>
  );
}

interface KeepProps {
  readonly name: string;
  readonly retention: Retention;
  readonly onKeep: (retention: { ageMs: number | null; bytes: number | null }) => Promise<void>;
}

function Keep({ name, retention: { ageMs, bytes }, onKeep }: KeepProps): VNode {
  const keep = (value: Values): Promise<void> => {
    const amount = (field: string, unit: number): number | null =>
      Math.round(Number(value(field)) * unit) || null;
    return onKeep({ ageMs: amount("hours", HOUR_MS), bytes: amount("mib", MIB) });
  };
  return (
    <FormButton label="Retention" title={`Retention of ${name}`} action="Keep" onSubmit={keep}>
      <p class="hint">An empty field restores the node's default.</p>
      <div class="pairs">
        <Amount label="Hours" name="hours" value={ageMs} unit={HOUR_MS} />
        <Amount label="MiB" name="mib" value={bytes} unit={MIB} />
      </div>
    </FormButton>
  );
}

interface AmountProps {
  readonly label: string;
  readonly name: string;
  readonly value: number | undefined;
  /** The field's unit, in units of `value`. */
  readonly unit: number;
}

function Amount({ label, name, value, unit }: AmountProps): VNode {
  return (
    <label>
      {label}
      <input
        name={name}
        type="number"
        min="0"
        step="any"
        size={5}
        defaultValue={value === undefined ? "" : String(value / unit)}
      />
    </label>
  );
}
