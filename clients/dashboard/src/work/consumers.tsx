/** The list of consumers, webhooks and bridges. */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { formatNumber } from "../../../../common/format.ts";
import { type Consumer, HIDDEN, work } from "../consumers/api.ts";
import {
  ago,
  FirstCommands,
  filtersText,
  kindOf,
  PauseButton,
  State,
  usePaged,
} from "../consumers/parts.tsx";
import { AddWebhook } from "../consumers/webhook-buttons.tsx";
import { type Column, columnsFor, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { mayManage } from "../permissions.ts";
import { hashOf } from "../route.ts";
import { LookUp } from "./look-up.tsx";

const FIRST_COMMANDS = {
  "A queue for workers": "consumer add jobs 'jobs/#'",
  "A webhook": "consumer add crm 'orders/#' --to http://127.0.0.1:8000/hook",
  "A bridge": "consumer add cloud 'sensors/#' --to mqtt://127.0.0.1:1884",
};

const COLUMNS: readonly Column<Consumer>[] = [
  { name: "Name", cell: ({ name }) => <Name text={name} href={hashOf("work", { consumer: name })} /> },
  { name: "State", cell: (consumer) => <State consumer={consumer} /> },
  { name: "Lag", isNumber: true, cell: ({ lag, lagExact }) => `${lagExact ? "" : "~"}${formatNumber(lag)}` },
  {
    name: "Dead",
    isNumber: true,
    cell: ({ dead }) => <span class={dead > 0 ? "failure" : undefined}>{formatNumber(dead)}</span>,
  },
  { name: "Open", isNumber: true, cell: ({ open }) => formatNumber(open) },
  { name: "Done", isNumber: true, cell: ({ done }) => formatNumber(done) },
  { name: "Kind", cell: kindOf },
  {
    name: "Topics",
    cell: ({ filters, in: brought }) => <Name text={filtersText([...filters, ...(brought ?? [])]) || "-"} />,
  },
  {
    name: "Last error",
    cell: ({ lastError }) =>
      lastError === null ? (
        "-"
      ) : (
        <div class="last-error wrapping">
          <small>{ago(lastError.at)}</small> {lastError.message !== HIDDEN && <bdi>{lastError.message}</bdi>}
        </div>
      ),
  },
];

function OpenByName(): VNode {
  return (
    <LookUp label="Name of a consumer" action="Open" hashFor={(consumer) => hashOf("work", { consumer })} />
  );
}

export function Consumers({ identity }: { readonly identity: Identity }): VNode {
  const { result, failure, refresh, isFirst, pager } = usePaged(work.consumers);
  const mayAct = mayManage(identity);
  const actions: Column<Consumer> = {
    name: "Actions",
    cell: (consumer) => <PauseButton consumer={consumer} onChanged={refresh} />,
  };
  return (
    <section class="card consumers" aria-labelledby="consumers">
      <div class="bar">
        <h2 id="consumers">Consumers, webhooks and bridges</h2>
        {(!isFirst || result?.next) && <OpenByName />}
        {mayAct && <AddWebhook onAdded={refresh} />}
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      {result === null ? null : isFirst && result.rows.length === 0 ? (
        <>
          <p class="hint">
            There are none yet. A consumer hands each message of some topics to a worker, a web address or
            another broker, and tries again when that fails.{" "}
            {mayAct ? "Add one:" : "An administrator can add one."}
          </p>
          {mayAct && <FirstCommands commands={FIRST_COMMANDS} user={identity.user} />}
        </>
      ) : (
        <Grid
          caption="Consumers, webhooks and bridges"
          columns={columnsFor(mayAct, [...COLUMNS, actions])}
          rows={result.rows}
          keyOf={({ name }) => name}
          empty="There are no more consumers."
        />
      )}
      {pager}
    </section>
  );
}

/**
 * A form that opens a consumer by name, for users who may view the consumers that they pull from but may not
 * list all consumers.
 */
export function OwnConsumers(): VNode {
  return (
    <section class="card" aria-labelledby="consumers">
      <div class="bar">
        <h2 id="consumers">Consumers</h2>
        <OpenByName />
      </div>
      <p class="hint">
        You can open a consumer that you may pull from by its name. The list of all consumers is for
        administrators, and for users who may read <code>$SYS/#</code>.
      </p>
    </section>
  );
}
