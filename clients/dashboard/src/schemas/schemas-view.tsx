/** The Schemas tab: each schema with the count and the last of its refusals. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { formatNumber } from "../../../../common/format.ts";
import type * as Api from "../../../js/src/wire.ts";
import { Time } from "../clients/parts.tsx";
import { ConfirmButton } from "../confirm-button.tsx";
import { REFUSED_QUEUE, REFUSED_TOPIC } from "../consumers/api.ts";
import { CopyDialog } from "../dialog.tsx";
import { type Column, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { useRunAction } from "../notice.tsx";
import { mayManage, mayReadTopic } from "../permissions.ts";
import { Prose } from "../prose.tsx";
import { hashOf } from "../route.ts";
import { usePolled } from "../use-polled.ts";
import type { ViewProps } from "../view.ts";
import { type Draft, readSchemas, removeSchema } from "./api.ts";
import { SchemaButton } from "./schema-dialog.tsx";
import { CheckButton } from "./trial.tsx";

const POLL_INTERVAL_MS = 5_000;

const load = (): Promise<readonly Api.TopicSchema[]> => readSchemas({ consistency: "local" });

/** Links to the publisher's page. An HTTP publisher has no client id, so its user is searched for. */
function Publisher({ bridge, clientId, user }: Api.SchemaRefusal): VNode | null {
  if (bridge) return <Name text={`bridge ${bridge}`} href={hashOf("work", { consumer: bridge })} />;
  if (clientId) return <Name text={clientId} href={hashOf("clients", { client: clientId })} />;
  return user ? <Name text={`user ${user}`} href={hashOf("clients", { search: user })} /> : null;
}

const COLUMNS: readonly Column<Api.TopicSchema>[] = [
  {
    name: "Filter",
    cell: ({ filter }) => <Name text={filter} href={hashOf("topics", { search: filter })} />,
  },
  { name: "Refused", isNumber: true, cell: ({ refused }) => formatNumber(refused) },
  { name: "Last", cell: ({ lastRefusal: last }) => last && <Time atMs={last.at} /> },
  { name: "From", cell: ({ lastRefusal: last }) => last && <Publisher {...last} /> },
  {
    name: "Topic",
    cell: ({ lastRefusal: last }) =>
      last && <Name text={last.topic} href={hashOf("topics", { topic: last.topic })} />,
  },
  {
    name: "Reason",
    cell: ({ refused, lastRefusal: last }) =>
      last ? (
        <span class="wrapping failure">
          <Prose text={last.reason} />
        </span>
      ) : (
        refused > 0 && <span class="hint">Hidden, because you may not read its topic.</span>
      ),
  },
];

/** Shows a schema to a user who may not edit it. */
function ShowButton({ filter, schema }: Draft): VNode {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <button type="button" aria-label={`Show the schema for ${filter}`} onClick={() => setIsOpen(true)}>
        Show
      </button>
      {isOpen && (
        <CopyDialog
          title={`The schema for ${filter}`}
          text={JSON.stringify(schema)}
          onClose={() => setIsOpen(false)}
        />
      )}
    </>
  );
}

function Actions({ filter, schema, onChanged }: Draft & { readonly onChanged: () => void }): VNode {
  const runAction = useRunAction();
  return (
    <div class="line">
      <SchemaButton filter={filter} onChanged={onChanged} />
      <CheckButton filter={filter} schema={schema} />
      <ConfirmButton
        label="Remove"
        question={`Remove the schema for ${filter}? Its topics then accept any payload, unless another schema matches them.`}
        onConfirm={() =>
          runAction(() => removeSchema(filter), `removed the schema for ${filter}`).then(onChanged)
        }
      />
    </div>
  );
}

export function SchemasView({ identity }: ViewProps): VNode {
  const { result, failure, refresh } = usePolled(load, POLL_INTERVAL_MS);
  const mayAct = mayManage(identity);
  const actions: Column<Api.TopicSchema> = {
    name: "Actions",
    cell: (row) => (mayAct ? <Actions {...row} onChanged={refresh} /> : <ShowButton {...row} />),
  };
  return (
    <section class="card" aria-labelledby="schemas">
      <div class="bar">
        <h2 id="schemas">Schemas</h2>
        {mayAct && <SchemaButton onChanged={refresh} />}
      </div>
      {failure !== null && (
        <p class="failure">
          The schemas could not be {result === null ? "loaded" : "updated"}: {failure}
        </p>
      )}
      {result === null && failure === null && <p class="hint">Loading the schemas…</p>}
      {result?.length === 0 && failure === null && <p>There are no schemas, so topics accept any payload.</p>}
      {result !== null && result.length > 0 && (
        <Grid
          caption="Refusals since each schema was set"
          columns={[...COLUMNS, actions]}
          rows={result}
          keyOf={({ filter }) => filter}
          empty=""
        />
      )}
      <p class="hint schemas-note">
        A payload must match the JSON Schema with the most specific filter for its topic, or it is refused. If
        its publisher cannot be told, as at QoS 0, it is kept as a dead letter in{" "}
        {mayReadTopic(identity, REFUSED_TOPIC) ? (
          <a href={hashOf("work", { consumer: REFUSED_QUEUE })}>{REFUSED_TOPIC}</a>
        ) : (
          <code>{REFUSED_TOPIC}</code>
        )}
        .
      </p>
    </section>
  );
}
