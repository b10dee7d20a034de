/** The members with their roles, lag and figures, and the transfer of leadership. */
import type { VNode } from "preact";
import { formatBytes, formatNumber, formatSpan } from "../../format.js";
import { type CatchUp, type ClusterView, type Member, node } from "./api.js";
import { formatRate } from "./columns.js";
import { type Column, columnsFor, Grid } from "./grid.js";
import { Name } from "./name.js";
import { useRunAction } from "./notice.js";
import type { Point, Report } from "./overview/use-report.js";
import { usePolled } from "./use-polled.js";

interface MembersProps {
  /** Their figures. */
  readonly nodes: Report["nodes"];
  readonly mayAct: boolean;
}

export function Members({ nodes, mayAct }: MembersProps): VNode {
  const runAction = useRunAction();
  const { answer, failure, refresh } = usePolled(node.cluster, 1_000);
  const lead = async (id: string): Promise<void> => {
    if (await runAction(() => node.lead(id), `node ${id} leads`)) refresh();
  };
  return (
    <section class="card" aria-labelledby="members">
      <div class="bar">
        <h2 id="members">Members</h2>
        {answer !== null && <small>{positionOf(answer)}</small>}
      </div>
      {failure === null ? null : <p class="failure">{failure}</p>}
      {answer === null ? null : (
        <>
          {answer.members.map(({ id, catchUp }) => catchUp && <Progress key={id} id={id} {...catchUp} />)}
          <Grid
            caption="Members"
            columns={columnsFor(mayAct, columnsOf(answer, nodes, lead))}
            rows={answer.members}
            keyOf={({ id }) => id}
            empty="This node knows of no member."
          />
        </>
      )}
    </section>
  );
}

function positionOf({ leaderId, term, commitIndex, appliedIndex }: ClusterView): string {
  const leader = leaderId === "" ? "No leader" : `Node ${leaderId} leads`;
  return `${leader} · term ${formatNumber(term)} · committed ${formatNumber(commitIndex)} · applied ${formatNumber(appliedIndex)}`;
}

const FIGURES: readonly (readonly [name: string, figure: keyof Point, show: (value: number) => string])[] = [
  ["Clients", "clients", formatNumber],
  ["In/s", "messagesIn", formatRate],
  ["Out/s", "messagesOut", formatRate],
  ["Commit p99", "publishP99Ms", formatSpan],
  ["Disk p99", "diskP99Ms", formatSpan],
  ["Memory", "memoryBytes", formatBytes],
];

function figureColumns(nodes: Report["nodes"]): readonly Column<Member>[] {
  return FIGURES.map(([name, figure, show]) => ({
    name,
    isNumber: true,
    cell: (member) => {
      const value = nodes.find(({ id }) => id === member.id)?.now?.[figure];
      return typeof value === "number" ? show(value) : "-";
    },
  }));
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
  nodes: Report["nodes"],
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
    ...figureColumns(nodes),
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
