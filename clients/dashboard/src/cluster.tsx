/**
 * The dashboard's tables of cluster members and edge nodes, which serve clients without being Raft members.
 * They show roles, lag and statistics, and have a button to transfer leadership.
 */
import type { VNode } from "preact";
import { formatBytes, formatNumber, formatSpan } from "../../../common/format.ts";
import { type CatchUp, type ClusterStatus, type Edge, type Member, node } from "./api.ts";
import { ageOf, formatRate } from "./columns.tsx";
import { type Column, columnsFor, Grid } from "./grid.tsx";
import { Name } from "./name.tsx";
import { useRunAction } from "./notice.tsx";
import type { Point, Report } from "./overview/use-report.ts";
import { usePolled } from "./use-polled.ts";

/**
 * The current statistics (`now`) and software build of each node. `now` is `null` for a node that did not
 * respond.
 */
type NodeStatistics = readonly Pick<Report["nodes"][number], "id" | "now" | "build">[];

interface MembersProps {
  readonly nodes: NodeStatistics;
  readonly mayAct: boolean;
}

export function Members({ nodes, mayAct }: MembersProps): VNode {
  const runAction = useRunAction();
  const { result, failure, refresh } = usePolled(node.cluster, 1_000);
  const lead = async (id: string): Promise<void> => {
    if (await runAction(() => node.lead(id), `node ${id} leads`)) refresh();
  };
  const edges = result?.edges ?? [];
  return (
    <>
      <section class="card" aria-labelledby="members">
        <div class="bar">
          <h2 id="members">Members</h2>
          {result !== null && <small>{positionOf(result)}</small>}
        </div>
        {failure === null ? null : <p class="failure">{failure}</p>}
        {result === null ? null : (
          <>
            {result.members.map(({ id, catchUp }) => catchUp && <Progress key={id} id={id} {...catchUp} />)}
            <Grid
              caption="Members"
              columns={columnsFor(mayAct, columnsOf(result, failure === null, nodes, lead))}
              rows={result.members}
              keyOf={({ id }) => id}
              empty="This node knows of no member."
            />
          </>
        )}
      </section>
      {edges.length > 0 && (
        <section class="card" aria-labelledby="edges">
          <div class="bar">
            <h2 id="edges">Edges</h2>
          </div>
          <Grid
            caption="Edges"
            columns={edgeColumns(nodes)}
            rows={edges}
            keyOf={({ name }) => name}
            empty=""
          />
        </section>
      )}
    </>
  );
}

function edgeColumns(nodes: NodeStatistics): readonly Column<Edge>[] {
  const isSilent = ({ name }: Edge): boolean => nodes.some(({ id, now }) => id === name && now === null);
  const figures = STATISTICS.filter(([, figure]) => figure !== "clients" && figure !== "diskP99Ms");
  return [
    { name: "Edge", cell: ({ name }) => <Name text={name} /> },
    { name: "Member", cell: ({ member }) => member },
    {
      name: "State",
      cell: (edge) =>
        isSilent(edge) ? <span class="failure">unreachable</span> : <span class="alive">alive</span>,
    },
    { name: "Lag", isNumber: true, cell: ({ lag }) => formatNumber(lag) },
    { name: "Clients", isNumber: true, cell: ({ clients }) => formatNumber(clients) },
    ...statisticsColumns(figures, nodes, ({ name }: Edge) => name),
    { name: "Version", cell: ({ version }) => version },
    { name: "MQTT", cell: ({ mqtt }) => <Name text={mqtt || "-"} /> },
    { name: "HTTP", cell: ({ http }) => <Name text={http || "-"} /> },
    { name: "Connected", isNumber: true, cell: ({ since }) => ageOf(since) },
  ];
}

function positionOf({ leaderId, term, commitIndex, appliedIndex }: ClusterStatus): string {
  const leader = leaderId === "" ? "No leader" : `Node ${leaderId} leads`;
  return `${leader} · term ${formatNumber(term)} · committed ${formatNumber(commitIndex)} · applied ${formatNumber(appliedIndex)}`;
}

const STATISTICS: readonly (readonly [name: string, figure: keyof Point, show: (value: number) => string])[] =
  [
    ["Clients", "clients", formatNumber],
    ["In/s", "messagesIn", formatRate],
    ["Out/s", "messagesOut", formatRate],
    ["Commit p99", "publishP99Ms", formatSpan],
    ["Disk p99", "diskP99Ms", formatSpan],
    ["Memory", "memoryBytes", formatBytes],
  ];

function statisticsColumns<Row>(
  figures: typeof STATISTICS,
  nodes: NodeStatistics,
  idOf: (row: Row) => string,
): readonly Column<Row>[] {
  return figures.map(([name, figure, show]) => ({
    name,
    isNumber: true,
    cell: (row) => {
      const value = nodes.find(({ id }) => id === idOf(row))?.now?.[figure];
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

const WORKERS: Column<Member> = {
  name: "Workers",
  isNumber: true,
  cell: ({ alive, workers = 0 }) => (alive ? formatNumber(workers) : "-"),
};

function columnsOf(
  { commitIndex, knowsAll, leaderId, members, nodeId }: ClusterStatus,
  isCurrent: boolean,
  nodes: NodeStatistics,
  lead: (id: string) => unknown,
): readonly Column<Member>[] {
  // Formats `entries`, a member's replication progress or lag, for a table cell. Shows a dash if the member's
  // Raft match index is unknown. Only the leader knows that index, and only for members that have responded
  // since its election.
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
        !isCurrent ? (
          "unknown"
        ) : catchUp ? (
          <span class="warning">catching up</span>
        ) : (
          <span class={alive ? "alive" : "failure"}>{alive ? "alive" : "unreachable"}</span>
        ),
    },
    { name: "Log", isNumber: true, cell: (member) => known(member, member.matchIndex) },
    {
      name: "Lag",
      isNumber: true,
      cell: (member) => known(member, Math.max(0, commitIndex - member.matchIndex)),
    },
    ...(members.some(({ workers = 0 }) => workers > 0) ? [WORKERS] : []),
    ...statisticsColumns(STATISTICS, nodes, ({ id }: Member) => id),
    { name: "Version", cell: (member) => nodes.find(({ id }) => id === member.id)?.build?.version ?? "-" },
    { name: "Address", cell: ({ peer }) => <Name text={peer ?? "-"} /> },
    {
      name: "Actions",
      cell: ({ id, role, alive }) =>
        isCurrent && leaderId !== "" && role === "voter" && alive ? (
          <button type="button" aria-label={`Make leader: node ${id}`} onClick={() => lead(id)}>
            Make leader
          </button>
        ) : null,
    },
  ];
}
