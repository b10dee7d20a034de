/** The topics as a table, with their rates, sizes and retention, and links to their history. */
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";
import { formatBytes, formatNumber } from "../../../../common/format.ts";
import { node, type RatedTopic, ROWS_MAX } from "../api.ts";
import { rateColumn, TOPIC } from "../columns.tsx";
import { ConfirmButton } from "../confirm-button.tsx";
import { type Column, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { useRunAction } from "../notice.tsx";
import { mayManage } from "../permissions.ts";
import { limitsOf } from "../retention.tsx";
import { hashOf } from "../route.ts";
import { usePolled } from "../use-polled.ts";
import type { ViewProps } from "../view.ts";
import { DeleteByPrefix } from "./delete-by-prefix.tsx";
import { deleteTopic } from "./delete-topic.ts";
import { Toolbar } from "./toolbar.tsx";

const COLUMNS: readonly Column<RatedTopic>[] = [
  TOPIC,
  rateColumn("In/s", "messagesIn"),
  rateColumn("Bytes/s", "bytesIn"),
  { name: "Messages", sort: "messages", isNumber: true, cell: ({ messages }) => formatNumber(messages) },
  { name: "Size", sort: "bytes", isNumber: true, cell: ({ bytes }) => formatBytes(bytes) },
  { name: "Published", isNumber: true, cell: ({ nextOffset }) => formatNumber(nextOffset) },
  { name: "Retention", cell: ({ retentionInForce }) => retentionInForce && limitsOf(retentionInForce) },
  { name: "Rule", cell: ({ retentionInForce }) => <Name text={retentionInForce?.rule?.filter ?? "-"} /> },
];

export function TopicList({ route, identity }: ViewProps): VNode {
  const { sort = "name" } = route;
  const mayAct = mayManage(identity);
  const runAction = useRunAction();
  const [prefix, setPrefix] = useState("");
  const load = useCallback(() => node.topics(sort, prefix), [sort, prefix]);
  const { result, failure, refresh } = usePolled(load, 5_000);
  const act = async (task: () => Promise<unknown>, done: string): Promise<void> => {
    if (await runAction(task, done)) refresh();
  };
  const all = mayAct ? "All topics" : "Topics that you may read";
  const columns: readonly Column<RatedTopic>[] = [
    ...COLUMNS,
    {
      name: "Actions",
      cell: ({ name }) => (
        <div class="line">
          <a href={hashOf("topics", { topic: name, from: "earliest" })}>History</a>
          {mayAct && (
            <ConfirmButton
              label="Delete"
              question={`Delete ${name}?`}
              removing={{ topic: name }}
              onConfirm={() => act(() => deleteTopic(name), `deleted ${name}`)}
            />
          )}
        </div>
      ),
    },
  ];
  return (
    <section class="topic-list" aria-label="Topics">
      <Toolbar route={route} mayAct={mayAct}>
        <input
          type="search"
          aria-label="Begins with"
          placeholder="Begins with"
          autocapitalize="none"
          value={prefix}
          onInput={({ currentTarget }) => setPrefix(currentTarget.value)}
        />
        {mayAct && <DeleteByPrefix prefix={prefix} onDeleted={(done) => act(async () => undefined, done)} />}
      </Toolbar>
      {failure === null ? null : <p class="failure">{failure}</p>}
      <Grid
        caption={result?.length === ROWS_MAX ? `The first ${ROWS_MAX} topics` : all}
        columns={columns}
        sorting={{ view: "topics", by: sort }}
        rows={result ?? undefined}
        keyOf={({ name }) => name}
        empty="No topic was found. The first publish creates one."
      />
    </section>
  );
}
