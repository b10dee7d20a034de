/**
 * The detail page of a client: why it is or is not connected, its connection, its subscriptions and its
 * recent events.
 */
import type { ComponentChildren, VNode } from "preact";
import { useCallback } from "preact/hooks";
import { formatBytes, formatNumber, formatSpan } from "../../../../common/format.ts";
import { isNoticedLater } from "../../../../src/base/texts/outage.ts";
import { ageOf, formatRate, LAG } from "../columns.tsx";
import { Grid } from "../grid.tsx";
import { Prose } from "../prose.tsx";
import { hashOf, type Route } from "../route.ts";
import { usePolled } from "../use-polled.ts";
import {
  type ClientReport,
  type Connection,
  type FoundClient,
  findClients,
  parseClientName,
  reportOn,
  type Session,
  type Will,
} from "./api.ts";
import { CONNECTION_COLUMNS, keyOf, leadingColumns } from "./columns.tsx";
import { Events } from "./events.tsx";
import { Messages } from "./messages.tsx";
import {
  Disconnect,
  Forget,
  mayDisconnect,
  PROTOCOL_LABELS,
  Sentences,
  StateMark,
  UnresponsiveNodes,
} from "./parts.tsx";

const REFUSED_ROWS = 10;

/**
 * Loads the data for a client's detail page. `written` identifies the client, as written in the page's URL.
 *
 * If the cluster does not know the client, this also lists refused connections. The device that the user is
 * looking for may appear there, under its IP address or a misspelt client id.
 */
async function load(written: string): Promise<{ report: ClientReport; refused: readonly FoundClient[] }> {
  const report = await reportOn(parseClientName(written));
  if (report.state !== "unknown") return { report, refused: [] };
  const { clients } = await findClients({ text: "", state: "refused" }, "lag", REFUSED_ROWS);
  return { report, refused: clients.filter(({ state }) => state === "refused") };
}

export function ClientPage({ route, mayAct }: { readonly route: Route; readonly mayAct: boolean }): VNode {
  const client = parseClientName(route.client);
  const { result, failure, refresh } = usePolled(useCallback(() => load(route.client), [route.client]));
  const report = result?.report;
  return (
    <div class="client-page">
      <section aria-labelledby="client">
        <a href={hashOf("clients", { ...route, client: "" })}>← All clients</a>
        <div class="client-title">
          <h2 id="client">
            <bdi>{client.id}</bdi>
          </h2>
          {report && <StateMark state={report.state} />}
          {mayAct && report && (
            <div class="row">
              {report.state === "connected" && mayDisconnect(client) && (
                <Disconnect client={client} onDone={refresh} />
              )}
              {report.session !== null && <Forget client={client} onDone={refresh} />}
            </div>
          )}
        </div>
        {failure !== null && <p class="failure">{failure}</p>}
        {report && <Diagnosis {...report} />}
        {report && <UnresponsiveNodes {...report} />}
        {report && <Facts {...report} />}
      </section>
      {report && report.subscriptionCount > 0 && <Subscriptions {...report} />}
      {report && <Messages {...report} />}
      {report && <Events {...report} />}
      {result !== null && result.refused.length > 0 && (
        <section aria-labelledby="refused">
          <h2 id="refused">Is it one of these?</h2>
          <Grid
            caption="Clients that were refused"
            columns={[...leadingColumns(route), ...CONNECTION_COLUMNS]}
            rows={result.refused}
            keyOf={keyOf}
            empty=""
          />
        </section>
      )}
    </div>
  );
}

function Diagnosis({ diagnosis: { reason, remedy, isProblem }, state, events }: ClientReport): VNode {
  const tone = isProblem ? (state === "refused" ? "bad" : "doubtful") : state === "connected" ? "good" : "";
  const topic = isProblem
    ? events.find((event) => event.topic !== "" && reason.includes(event.reason))?.topic
    : undefined;
  return (
    <div class={`diagnosis ${tone}`}>
      <p>
        <Sentences text={reason} />
      </p>
      {topic !== undefined && (
        <p>
          The topic is <code>{topic}</code>.
        </p>
      )}
      {remedy !== "" && (
        <p>
          <Sentences text={remedy} />
        </p>
      )}
    </div>
  );
}

type Fact = readonly [name: string, value: ComponentChildren];

const searchLink = (text: string, search = text): VNode => (
  <a href={hashOf("clients", { search })}>
    <bdi>{text}</bdi>
  </a>
);

const topicLink = (filter: string): VNode => (
  <a href={hashOf("topics", { topic: filter.replace(/^\$share\/[^/]*\//, "") })}>
    <bdi>
      <Prose text={filter} />
    </bdi>
  </a>
);

function connectionFacts(edge: ClientReport["edge"], connection: Connection): Fact[] {
  const { protocol, encrypted, keepAliveSeconds, connectedAt, rates } = connection;
  const rate = (messages: number, bytes: number): string =>
    `${formatRate(messages)}/s, ${formatBytes(Math.ceil(bytes))}/s`;
  const version = protocol === null ? "" : edge === "mqtt" ? ` ${protocol}` : ` over ${protocol}`;
  return [
    ["Protocol", `${PROTOCOL_LABELS[edge]}${version}${encrypted ? " with TLS" : ""}`],
    [
      "Keep-alive",
      keepAliveSeconds === null ? null : keepAliveSeconds === 0 ? "off" : `${keepAliveSeconds} s`,
    ],
    ["Connected for", ageOf(connectedAt)],
    ["Publishes", rate(rates.messagesIn, rates.bytesIn)],
    ["Receives", rate(rates.messagesOut, rates.bytesOut)],
  ];
}

function describeExpiry({ kept, expirySeconds, endsAt }: Session): string {
  if (endsAt !== null) return `expires in ${formatSpan(Math.max(0, endsAt - Date.now()))}`;
  if (!kept) return "ends with the connection";
  return expirySeconds === null
    ? "persistent, no expiry"
    : `persistent for ${formatSpan(expirySeconds * 1_000)}`;
}

function WillText({ topic, payload, qos, retain, delaySeconds }: Will): VNode {
  const delay = delaySeconds > 0 ? `, after ${formatSpan(delaySeconds * 1_000)}` : "";
  return (
    <>
      {payload && <code>{payload}</code>} to{" "}
      {topic === null ? "a topic that you may not read" : topicLink(topic)}, QoS {qos}
      {retain ? ", retained" : ""}
      {delay}
    </>
  );
}

function Facts({ edge, connection, session, will, events: [last] }: ClientReport): VNode | null {
  const user = connection?.user ?? (last?.user || session?.user);
  const address = connection?.address ?? last?.address;
  const lagging = connection ?? session;
  const certificate = connection?.certificate ?? session?.certificate;
  const all: readonly Fact[] = [
    ["User", user ? searchLink(user) : connection && "none"],
    ["Certificate", certificate && `${certificate.serial}, from ${certificate.issuer}`],
    ["Address", address && searchLink(address, address.replace(/(?<=\.\d+):\d+$/, ""))],
    ["Node", connection?.node ?? session?.node ?? last?.node],
    [
      "Last seen",
      connection === null && last
        ? `${ageOf(last.lastAt)} ago${isNoticedLater(last) ? " or earlier" : ""}`
        : null,
    ],
    ...(connection === null ? [] : connectionFacts(edge, connection)),
    ["Lag", lagging && LAG.cell(lagging)],
    ["In flight", session && formatNumber(session.inFlight)],
    ["Session", session && describeExpiry(session)],
    ["Last will", will ? <WillText key="will" {...will} /> : connection && edge === "mqtt" ? "none" : null],
  ];
  const facts = all.filter(([, value]) => value);
  if (facts.length === 0) return null;
  return (
    <dl class="client-facts">
      {facts.map(([name, value]) => (
        <div key={name} data-name={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

function Subscriptions({ subscriptions, subscriptionCount }: ClientReport): VNode {
  const others = subscriptionCount - subscriptions.length;
  return (
    <section aria-labelledby="subscriptions">
      <h2 id="subscriptions">Subscriptions</h2>
      <ol class="client-filters">
        {subscriptions.map(({ filter, qos }) => (
          <li key={filter}>
            {topicLink(filter)}
            {qos !== null && <small>QoS {qos}</small>}
          </li>
        ))}
      </ol>
      {others > 0 && <p class="hint">It has {formatNumber(others)} more.</p>}
    </section>
  );
}
