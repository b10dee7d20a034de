/** The members with their roles and lag, and the transfer of leadership. */
import type { VNode } from "preact";
import { formatNumber } from "../../format.js";
import { type ClusterView, type Member, node } from "./api.js";
import { type Column, columnsFor, Grid } from "./grid.js";
import { useRunAction } from "./notice.js";
import { usePolled } from "./use-polled.js";

export function Cluster({ mayAct }: { readonly mayAct: boolean }): VNode {
  const runAction = useRunAction();
  const { answer, failure, refresh } = usePolled(node.cluster, 1_000);
  const lead = async (id: string): Promise<void> => {
    if (await runAction(() => node.lead(id), `node ${id} leads`)) refresh();
  };
  return (
    <section aria-labelledby="cluster">
      <h2 id="cluster">Cluster</h2>
      {failure === null ? null : <p class="failure">{failure}</p>}
      {answer === null ? null : (
        <>
          <dl class="facts">
            <Fact name="Leader" value={answer.leaderId === "" ? "none" : `node ${answer.leaderId}`} />
            <Fact name="Term" value={formatNumber(answer.term)} />
            <Fact name="Committed" value={formatNumber(answer.commitIndex)} />
            <Fact name="Applied" value={formatNumber(answer.appliedIndex)} />
          </dl>
          <Grid
            caption="Members"
            columns={columnsFor(mayAct, columnsOf(answer, lead))}
            rows={answer.members}
            keyOf={({ id }) => id}
            empty="This node knows of no member."
          />
        </>
      )}
    </section>
  );
}

function Fact({ name, value }: { readonly name: string; readonly value: string }): VNode {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{value}</dd>
    </div>
  );
}

function columnsOf(
  { commitIndex, knowsAll, nodeId }: ClusterView,
  lead: (id: string) => unknown,
): readonly Column<Member>[] {
  // A new leader does not know the progress of a member that is down.
  const known = ({ alive, matchIndex }: Member, entries: number): string =>
    knowsAll && (alive || matchIndex !== 0) ? formatNumber(entries) : "-";
  return [
    { name: "Node", cell: ({ id }) => (id === nodeId ? `${id} (this one)` : id) },
    { name: "Role", cell: ({ role }) => role },
    {
      name: "State",
      cell: ({ alive }) => <span class={alive ? "alive" : "failure"}>{alive ? "alive" : "not heard"}</span>,
    },
    { name: "Log", isNumber: true, cell: (member) => known(member, member.matchIndex) },
    {
      name: "Behind",
      isNumber: true,
      cell: (member) => known(member, Math.max(0, commitIndex - member.matchIndex)),
    },
    { name: "Address", cell: ({ peer }) => peer ?? "-" },
    {
      name: "Actions",
      cell: ({ id, role, alive }) =>
        role === "voter" && alive ? (
          <button type="button" aria-label={`Make node ${id} the leader`} onClick={() => lead(id)}>
            Make leader
          </button>
        ) : null,
    },
  ];
}
