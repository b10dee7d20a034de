/** The opening page: problems first, then rates and latency, then the busiest clients and topics. */
import type { VNode } from "preact";
import { formatBytes, formatNumber, formatSpan } from "../../../format.js";
import { Fact } from "../cluster.js";
import { CLIENT, formatRate, LAG, rateColumn, TOPIC } from "../columns.js";
import { type Column, Grid, type GridProps } from "../grid.js";
import { Name } from "../name.js";
import { hashOf } from "../route.js";
import { Charts, TRAFFIC } from "./node-figures.js";
import { Problems } from "./problems.js";
import { type ClientOfNode, type Point, type Report, useReport } from "./use-report.js";

/** The full lists are one link away. */
const RANKS = 5;

export function Overview(): VNode {
  const { answer, failure } = useReport();
  return (
    <div class="overview">
      {failure !== null ? (
        <section class="problems" data-severity="critical" aria-labelledby="problems">
          <h2 id="problems">No current figures</h2>
          <p role="alert">{failure}</p>
          {answer !== null && (
            <p class="hint">Those below are from {new Date(answer.at).toLocaleString()}.</p>
          )}
        </section>
      ) : answer === null ? (
        <p>…</p>
      ) : (
        <Problems problems={answer.problems} />
      )}
      {answer !== null && (
        <>
          <Traffic report={answer} />
          <Rankings {...answer} />
          {answer.nodes.length > 1 && (
            <Card
              caption="Members"
              href={hashOf("cluster")}
              columns={NODE_COLUMNS}
              rows={answer.nodes}
              keyOf={({ id }) => id}
              empty=""
            />
          )}
        </>
      )}
    </div>
  );
}

function Traffic({ report }: { readonly report: Report }): VNode {
  const { nodeId, now, nodes } = report;
  const sum = (figure: "messagesOut" | "clients"): number =>
    nodes.reduce((total, node) => total + (node.now?.[figure] ?? 0), 0);
  return (
    <section aria-label="Traffic">
      <dl class="facts">
        <Fact name="Published" value={`${formatRate(now.published)}/s`} />
        <Fact name="Delivered" value={`${formatRate(sum("messagesOut"))}/s`} />
        <Fact name="Clients" value={formatNumber(sum("clients"))} />
        <Fact
          name="Members alive"
          value={`${nodes.filter(({ alive }) => alive).length} of ${nodes.length}`}
        />
      </dl>
      <div class="bar">
        <h2>The last hour{nodes.length > 1 && ` at node ${nodeId}`}</h2>
        <a href={hashOf("node")}>All charts</a>
      </div>
      <Charts kinds={TRAFFIC} report={report} />
    </section>
  );
}

function Rankings({ nodes, publishers, subscribers, slow, shares, topics }: Report): VNode {
  const place: readonly Column<ClientOfNode>[] =
    nodes.length > 1 ? [{ name: "Node", cell: ({ node }) => <Name text={node} /> }] : [];
  const keyOf = ({ node, edge, id }: ClientOfNode): string => `${node} ${edge} ${id}`;
  const ratesIn = [rateColumn("In/s", "messagesIn"), rateColumn("Bytes/s", "bytesIn")] as const;
  return (
    <div class="cards">
      <Card
        caption="Busiest publishers"
        href={hashOf("connections", { sort: "messagesIn" })}
        columns={[CLIENT, ...ratesIn, ...place]}
        rows={publishers.slice(0, RANKS)}
        keyOf={keyOf}
        empty="No client is publishing."
      />
      <Card
        caption="Busiest topics"
        href={hashOf("topics", { sort: "messagesIn" })}
        columns={[TOPIC, ...ratesIn]}
        rows={topics.slice(0, RANKS)}
        keyOf={({ name }) => name}
        empty="No topic that you may read has traffic."
      />
      <Card
        caption="Busiest subscribers"
        href={hashOf("connections", { sort: "messagesOut" })}
        columns={[CLIENT, rateColumn("Out/s", "messagesOut"), rateColumn("Bytes/s", "bytesOut"), ...place]}
        rows={subscribers.slice(0, RANKS)}
        keyOf={keyOf}
        empty="No client is receiving."
      />
      <Card
        caption="Furthest behind"
        href={hashOf("connections", { sort: "lag" })}
        columns={[CLIENT, LAG, ...place]}
        rows={slow.slice(0, RANKS)}
        keyOf={keyOf}
        empty="Every connected client keeps up."
      />
      {shares.length > 0 && (
        <Card
          caption="Shared subscriptions"
          columns={[{ name: "Share", cell: ({ name }) => <Name text={name} /> }, LAG]}
          rows={shares}
          keyOf={({ name }) => name}
          empty=""
        />
      )}
    </div>
  );
}

function Card<Row>({ href, ...grid }: GridProps<Row> & { readonly href?: string }): VNode {
  return (
    <section class="card" aria-label={grid.caption}>
      <div class="bar">
        <h2>{grid.caption}</h2>
        {href !== undefined && (
          <a href={href} aria-label={`More: ${grid.caption}`}>
            More
          </a>
        )}
      </div>
      {grid.rows.length === 0 ? <p class="hint">{grid.empty}</p> : <Grid {...grid} />}
    </section>
  );
}

type NodeColumn = Column<Report["nodes"][number]>;

function figureColumn(name: string, figure: keyof Point, show: (value: number) => string): NodeColumn {
  return {
    name,
    isNumber: true,
    cell: ({ now }) => (typeof now?.[figure] === "number" ? show(now[figure]) : "-"),
  };
}

const NODE_COLUMNS: readonly NodeColumn[] = [
  { name: "Node", cell: ({ id }) => <Name text={id} /> },
  {
    name: "State",
    cell: ({ role, alive, now }) =>
      !alive ? <span class="failure">not heard</span> : now === null ? `${role}, gave no figures` : role,
  },
  figureColumn("Clients", "clients", formatNumber),
  figureColumn("In/s", "messagesIn", formatRate),
  figureColumn("Out/s", "messagesOut", formatRate),
  figureColumn("Commit p99", "publishP99Ms", formatSpan),
  figureColumn("Disk p99", "diskP99Ms", formatSpan),
  figureColumn("Memory", "memoryBytes", formatBytes),
];
