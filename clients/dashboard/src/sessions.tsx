/** Sessions of the whole group, the furthest behind first. */
import type { VNode } from "preact";
import { formatNumber, formatSpan } from "../../format.js";
import { node, ROWS_MAX, type Session } from "./api.js";
import { LAG, USER } from "./columns.js";
import { ConfirmButton } from "./confirm-button.js";
import { type Column, columnsFor, Grid } from "./grid.js";
import { Name } from "./name.js";
import { useRunAction } from "./notice.js";
import { usePolled } from "./use-polled.js";

export function Sessions({ mayAct }: { readonly mayAct: boolean }): VNode {
  const runAction = useRunAction();
  const { answer, failure, refresh } = usePolled(node.sessions);
  const forget = async (id: string): Promise<void> => {
    if (await runAction(() => node.forget(id), `forgot ${id}`)) refresh();
  };
  const columns: readonly Column<Session>[] = [
    { name: "Client", cell: ({ clientId }) => <Name text={clientId} /> },
    LAG,
    USER,
    { name: "Is", cell: connectionText },
    { name: "On their way", isNumber: true, cell: ({ inFlight }) => formatNumber(inFlight) },
    {
      name: "Subscriptions",
      isNumber: true,
      cell: ({ kept, subscriptions }) => (kept ? formatNumber(subscriptions) : "-"),
    },
    { name: "Ends", cell: ({ endsAt }) => (endsAt === null ? "-" : `in ${formatSpan(endsAt - Date.now())}`) },
    {
      name: "Actions",
      cell: ({ clientId }) => (
        <ConfirmButton
          label="Forget"
          question={`Forget ${clientId}? Its subscriptions, and what it has not got yet, are gone.`}
          onSure={() => forget(clientId)}
        />
      ),
    },
  ];
  return (
    <section aria-labelledby="sessions">
      <h2 id="sessions">Sessions</h2>
      {failure === null ? null : <p class="failure">{failure}</p>}
      <Grid
        caption={
          answer?.length === ROWS_MAX
            ? `${ROWS_MAX} of the group's sessions`
            : "MQTT sessions of the group, the furthest behind first"
        }
        columns={columnsFor(mayAct, columns)}
        rows={answer ?? []}
        keyOf={({ clientId }) => clientId}
        empty={answer === null ? "…" : "No MQTT client has a session."}
      />
    </section>
  );
}

function connectionText({ connected, node: at, since }: Session): string {
  const span = formatSpan(Date.now() - since);
  return connected ? `at node ${at} for ${span}` : `away for ${span}`;
}
