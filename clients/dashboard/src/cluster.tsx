/** The members with their roles and lag, and the transfer of leadership. */
import type { VNode } from "preact";
import { formatBytes, formatNumber, formatSpan } from "../../format.js";
import { type CatchUp, type ClusterView, type Member, node } from "./api.js";
import { type Column, columnsFor, Grid } from "./grid.js";
import { Name } from "./name.js";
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
          {answer.members.map(({ id, catchUp }) => catchUp && <Progress key={id} id={id} {...catchUp} />)}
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

export function Fact({ name, value }: { readonly name: string; readonly value: string }): VNode {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{value}</dd>
    </div>
  );
}

function Progress({ id, by, bytesLeft, bytesTotal, secondsLeft }: CatchUp & { readonly id: string }): VNode {
  return (
    <label class="progress">
      Node {id} catches up from {by === "log" ? "the log" : "a snapshot"}: {formatBytes(bytesLeft)} of{" "}
      {formatBytes(bytesTotal)} left
      {secondsLeft !== null && `, about ${formatSpan(Math.max(1, Math.round(secondsLeft)) * 1_000)}`}
      <progress max={bytesTotal} value={bytesTotal - bytesLeft} />
    </label>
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
    {
      name: "Node",
      cell: ({ id }) => (
        <div class="line">
          <Name text={id} />
          {id === nodeId && <small> (this one)</small>}
        </div>
      ),
    },
    { name: "Role", cell: ({ role }) => role },
    {
      name: "State",
      cell: ({ alive, catchUp }) =>
        catchUp ? (
          <span class="warning">catching up</span>
        ) : (
          <span class={alive ? "alive" : "failure"}>{alive ? "alive" : "not heard"}</span>
        ),
    },
    { name: "Log", isNumber: true, cell: (member) => known(member, member.matchIndex) },
    {
      name: "Behind",
      isNumber: true,
      cell: (member) => known(member, Math.max(0, commitIndex - member.matchIndex)),
    },
    { name: "Address", cell: ({ peer }) => <Name text={peer ?? "-"} /> },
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
