/** The clients connected to this node, with their rates and lag. */
import type { VNode } from "preact";
import { useCallback } from "preact/hooks";
import { formatNumber, formatSpan } from "../../format.js";
import { type ConnectedClient, node, ROWS_MAX } from "./api.js";
import { CLIENT, LAG, rateColumn, USER } from "./columns.js";
import { ConfirmButton } from "./confirm-button.js";
import { type Column, columnsFor, Grid, type ListProps } from "./grid.js";
import { Name } from "./name.js";
import { useRunAction } from "./notice.js";
import { usePolled } from "./use-polled.js";

const EDGES = { mqtt: "MQTT", sse: "SSE", http: "HTTP" } as const;

export function Connections({ mayAct, sort = "lag" }: ListProps): VNode {
  const runAction = useRunAction();
  const { answer, failure, refresh } = usePolled(useCallback(() => node.clients(sort), [sort]));
  const disconnect = async (client: ConnectedClient): Promise<void> => {
    if (await runAction(() => node.disconnect(client), `disconnected ${client.id}`)) refresh();
  };
  const columns: readonly Column<ConnectedClient>[] = [
    CLIENT,
    rateColumn("In/s", "messagesIn"),
    rateColumn("Out/s", "messagesOut"),
    LAG,
    rateColumn("B/s in", "bytesIn"),
    rateColumn("B/s out", "bytesOut"),
    USER,
    { name: "Follows", cell: ({ subscriptions }) => <Name text={subscriptions.join(", ") || "-"} /> },
    { name: "By", cell: ({ edge }) => EDGES[edge] },
    { name: "From", cell: ({ address }) => <Name text={address} /> },
    { name: "Since", cell: ({ connectedAt }) => formatSpan(Date.now() - connectedAt) },
    {
      name: "Actions",
      cell: (client) =>
        client.edge !== "http" && (
          <ConfirmButton
            label="Disconnect"
            question={`Disconnect ${client.id}? It may come back.`}
            onSure={() => disconnect(client)}
          />
        ),
    },
  ];
  return (
    <section aria-labelledby="connections">
      <h2 id="connections">Connections</h2>
      {failure === null ? null : <p class="failure">{failure}</p>}
      <Grid
        caption={
          answer?.length === ROWS_MAX
            ? `The first ${formatNumber(ROWS_MAX)} of this node's clients`
            : "Clients of this node"
        }
        columns={columnsFor(mayAct, columns)}
        rows={answer ?? []}
        keyOf={({ edge, id }) => `${edge} ${id}`}
        sorting={{ view: "clients", by: sort }}
        empty={answer === null ? "…" : "No client is connected to this node."}
      />
    </section>
  );
}
