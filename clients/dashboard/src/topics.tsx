/** The topics with their sizes and retention, and links to their history. */
import type { Retention, Topic } from "@jangada/client";
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";
import { formatBytes, formatNumber, formatSpan } from "../../format.js";
import { jangada, ROWS_MAX } from "./api.js";
import { ConfirmButton } from "./confirm-button.js";
import { type Column, Grid } from "./grid.js";
import { useRunAction } from "./notice.js";
import { hashOf } from "./route.js";
import { usePolled } from "./use-polled.js";

const HOUR_MS = 3_600_000;
const MIB = 1024 * 1024;

async function topicsFrom(prefix: string): Promise<readonly Topic[]> {
  const topics: Topic[] = [];
  for await (const topic of jangada.topics.list(prefix)) {
    topics.push(topic);
    if (topics.length === ROWS_MAX) break;
  }
  return topics;
}

export function Topics({ mayAct }: { readonly mayAct: boolean }): VNode {
  const runAction = useRunAction();
  const [prefix, setPrefix] = useState("");
  const load = useCallback(() => topicsFrom(prefix), [prefix]);
  const { answer, failure, refresh } = usePolled(load, 5_000);
  const act = async (task: () => Promise<unknown>, done: string): Promise<void> => {
    if (await runAction(task, done)) refresh();
  };
  const all = mayAct ? "All topics" : "Topics that you may read";
  const columns: readonly Column<Topic>[] = [
    { name: "Topic", cell: ({ name }) => <a href={hashOf("messages", { topic: name })}>{name}</a> },
    { name: "Messages", isNumber: true, cell: ({ messages }) => formatNumber(messages) },
    { name: "Size", isNumber: true, cell: ({ bytes }) => formatBytes(bytes) },
    { name: "Published in all", isNumber: true, cell: ({ nextOffset }) => formatNumber(nextOffset) },
    { name: "Kept", cell: ({ retention }) => keptFor(retention) },
    {
      name: "Actions",
      cell: ({ name, messages, retention }) => (
        <div class="row">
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
            value={prefix}
            onInput={({ currentTarget }) => setPrefix(currentTarget.value)}
          />
        </label>
        {mayAct && <Create onCreate={(name) => act(() => jangada.topics.create(name), `created ${name}`)} />}
      </div>
      {failure === null ? null : <p class="failure">{failure}</p>}
      <Grid
        caption={answer?.length === ROWS_MAX ? `The first ${ROWS_MAX} topics` : all}
        columns={columns}
        rows={answer ?? []}
        keyOf={({ name }) => name}
        empty={answer === null ? "…" : "There is none yet: publish to one, and it appears."}
      />
    </section>
  );
}

function keptFor({ ageMs, bytes }: Retention): string {
  const limits = [
    ageMs === undefined ? "" : formatSpan(ageMs),
    bytes === undefined ? "" : formatBytes(bytes),
  ];
  return limits.filter((limit) => limit !== "").join(", ") || "as the node says";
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
  readonly onKeep: (retention: { ageMs: number | null; bytes: number | null }) => void;
}

/** An empty field restores the node's default. */
function Keep({ name, retention: { ageMs, bytes }, onKeep }: KeepProps): VNode {
  const [isOpen, setIsOpen] = useState(false);
  const keep = (event: Event): void => {
    event.preventDefault();
    if (!(event.currentTarget instanceof HTMLFormElement)) return;
    const given = new FormData(event.currentTarget);
    const amount = (field: string, unit: number): number | null =>
      Math.round(Number(given.get(field)) * unit) || null;
    onKeep({ ageMs: amount("hours", HOUR_MS), bytes: amount("mib", MIB) });
    setIsOpen(false);
  };
  if (!isOpen) {
    return (
      <button type="button" aria-label={`Retention of ${name}`} onClick={() => setIsOpen(true)}>
        Retention
      </button>
    );
  }
  return (
    <form class="row" onSubmit={keep}>
      <Amount label="Hours" name="hours" value={ageMs} unit={HOUR_MS} />
      <Amount label="MiB" name="mib" value={bytes} unit={MIB} />
      <button type="submit">Keep</button>
      <button type="button" onClick={() => setIsOpen(false)}>
        Cancel
      </button>
    </form>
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
