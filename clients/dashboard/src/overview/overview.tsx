/**
 * The Cluster tab. It shows problems, traffic statistics, members, this node's charts, and the busiest
 * clients and topics.
 */
import type { VNode } from "preact";
import { formatNumber, formatSpan } from "../../../../common/format.ts";
import { writeName } from "../clients/api.ts";
import { Fact, Members } from "../cluster.tsx";
import { formatRate, LAG, rateColumn, TOPIC } from "../columns.tsx";
import { type Column, Grid, type GridProps } from "../grid.tsx";
import { Name } from "../name.tsx";
import { hashOf } from "../route.ts";
import type { Polled } from "../use-polled.ts";
import { Backup } from "./backup.tsx";
import { NodeCharts } from "./node-charts.tsx";
import { Problems } from "./problems.tsx";
import type { ClientOfNode, Report } from "./use-report.ts";

/** The number of rows in each ranking of clients or topics. Each ranking links to the full list. */
const RANKS = 5;

const CLIENT: Column<ClientOfNode> = {
  name: "Client",
  sort: "id",
  cell: (client) => <Name text={client.id} href={hashOf("clients", { client: writeName(client) })} />,
};

const SLOWED: Column<ClientOfNode> = {
  name: "Waits for its turn",
  cell: ({ slowedRatio = 0 }) => `${Math.round(100 * slowedRatio)}% of the time`,
};

interface ClusterViewProps {
  readonly report: Polled<Report | null>;
  readonly mayAct: boolean;
}

export function ClusterView({ report: { result, failure }, mayAct }: ClusterViewProps): VNode {
  return (
    <div class="stack">
      {failure !== null ? (
        <section class="problems" data-severity="critical" aria-labelledby="problems">
          <h2 id="problems">No current statistics</h2>
          <p role="alert">{failure}</p>
          {result !== null && (
            <p class="hint">Those below are from {new Date(result.at).toLocaleString()}.</p>
          )}
        </section>
      ) : result === null ? (
        <p>…</p>
      ) : (
        <Problems problems={result.problems} />
      )}
      {result !== null && <Traffic report={result} />}
      <Members nodes={[...(result?.nodes ?? []), ...(result?.edges ?? [])]} mayAct={mayAct} />
      {mayAct && <Backup />}
      {result !== null && <NodeCharts report={result} />}
      {result !== null && <Rankings {...result} />}
      <p class="hint">
        Retention rules are on <a href={hashOf("retention")}>their own tab</a>.
      </p>
    </div>
  );
}

function Traffic({ report }: { readonly report: Report }): VNode {
  const { at, now, nodes, edges = [], lastBackupAt, tolerance } = report;
  const sum = (figure: "messagesOut" | "clients"): number =>
    [...nodes, ...edges].reduce((total, node) => total + (node.now?.[figure] ?? 0), 0);
  return (
    <section class="traffic" aria-label="Traffic">
      <dl class="facts">
        <Fact name="Published" value={`${formatRate(now.published)}/s`} />
        <Fact name="Delivered" value={`${formatRate(sum("messagesOut"))}/s`} />
        <Fact name="Clients" value={formatNumber(sum("clients"))} />
        <Fact
          name="Members alive"
          value={`${nodes.filter(({ alive }) => alive).length} of ${nodes.length}`}
        />
        {edges.length > 0 && <Fact name="Edges" value={formatNumber(edges.length)} />}
        {lastBackupAt !== undefined && (
          <Fact
            name="Last backup"
            value={lastBackupAt === null ? "none" : `${formatSpan(Math.max(1_000, at - lastBackupAt))} ago`}
          />
        )}
      </dl>
      {tolerance !== undefined && <p class="hint tolerance">{tolerance.summary}</p>}
    </section>
  );
}

function Rankings({
  nodes,
  edges = [],
  publishers,
  subscribers,
  slow,
  slowed = [],
  shares,
  topics,
}: Report): VNode {
  const place: readonly Column<ClientOfNode>[] =
    nodes.length + edges.length > 1 ? [{ name: "Node", cell: ({ node }) => <Name text={node} /> }] : [];
  const keyOf = ({ node, edge, id }: ClientOfNode): string => `${node} ${edge} ${id}`;
  const ratesIn = [rateColumn("In/s", "messagesIn"), rateColumn("Bytes/s", "bytesIn")] as const;
  return (
    <div class="cards">
      <Card
        caption="Busiest publishers"
        href={hashOf("clients", { sort: "messagesIn" })}
        columns={[CLIENT, ...ratesIn, ...place]}
        rows={publishers.slice(0, RANKS)}
        keyOf={keyOf}
        empty="No client is publishing."
      />
      {slowed.length > 0 && (
        <Card
          caption="Slowed publishers"
          href={hashOf("clients", { sort: "messagesIn" })}
          columns={[CLIENT, SLOWED, ...place]}
          rows={slowed.slice(0, RANKS)}
          keyOf={keyOf}
          empty=""
        />
      )}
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
        href={hashOf("clients", { sort: "messagesOut" })}
        columns={[CLIENT, rateColumn("Out/s", "messagesOut"), rateColumn("Bytes/s", "bytesOut"), ...place]}
        rows={subscribers.slice(0, RANKS)}
        keyOf={keyOf}
        empty="No client is receiving."
      />
      <Card
        caption="Furthest behind"
        href={hashOf("clients", { sort: "lag" })}
        columns={[CLIENT, LAG, ...place]}
        rows={slow.slice(0, RANKS)}
        keyOf={keyOf}
        empty="Every connected client keeps up."
      />
      {shares.length > 0 && (
        <Card
          caption="Shared subscriptions"
          columns={[
            {
              name: "Subscription",
              cell: ({ name }) => <Name text={name} href={hashOf("work", { consumer: name })} />,
            },
            LAG,
          ]}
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
      {grid.rows?.length === 0 ? <p class="hint">{grid.empty}</p> : <Grid {...grid} />}
    </section>
  );
}
