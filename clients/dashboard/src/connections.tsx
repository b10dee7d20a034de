/** The clients connected to this node, the slowest first. */
import type { VNode } from "preact";
import { formatNumber, formatSpan } from "../../format.js";
import { type ConnectedClient, node, ROWS_MAX } from "./api.js";
import { ConfirmButton } from "./confirm-button.js";
import { type Column, columnsFor, Grid } from "./grid.js";
import { useRunAction } from "./notice.js";
import { usePolled } from "./use-polled.js";

const slowestFirst = async (): Promise<readonly ConnectedClient[]> =>
  [...(await node.clients())].sort(
    (one, other) => other.lag - one.lag || one.connectedAt - other.connectedAt,
  );

export function Connections({ mayAct }: { readonly mayAct: boolean }): VNode {
  const runAction = useRunAction();
  const { answer, failure, refresh } = usePolled(slowestFirst);
  const disconnect = async (id: string): Promise<void> => {
    if (await runAction(() => node.disconnect(id), `disconnected ${id}`)) refresh();
  };
  const columns: readonly Column<ConnectedClient>[] = [
    { name: "Client", cell: ({ id }) => id },
    { name: "User", cell: ({ user }) => user || "-" },
    { name: "By", cell: ({ edge }) => (edge === "mqtt" ? "MQTT" : "event stream") },
    { name: "Behind", isNumber: true, cell: ({ lag }) => formatNumber(lag) },
    { name: "Follows", cell: ({ subscriptions }) => subscriptions.join(", ") },
    { name: "From", cell: ({ address }) => address },
    { name: "Since", cell: ({ connectedAt }) => formatSpan(Date.now() - connectedAt) },
    {
      name: "Actions",
      cell: ({ id }) => (
        <ConfirmButton
          label="Disconnect"
          question={`Disconnect ${id}? It may come back.`}
          onSure={() => disconnect(id)}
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
            ? `${ROWS_MAX} of this node's clients`
            : "Clients of this node, the slowest first"
        }
        columns={columnsFor(mayAct, columns)}
        rows={answer ?? []}
        keyOf={({ id }) => id}
        empty={answer === null ? "…" : "Nobody is connected to this node."}
      />
    </section>
  );
}
