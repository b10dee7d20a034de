/** The trace of a message: what became of it at each session, shared subscription and consumer. */
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";
import { formatBytes } from "../../../../common/format.ts";
import { describePublisher } from "../../../../src/base/texts/publisher-text.ts";
import { hashOf, type Route } from "../route.ts";
import { usePolled } from "../use-polled.ts";
import { DELIVERY_STATES, type Delivery, type DeliveryState, type Trace, traceOf } from "./api.ts";
import { DELIVERY_LABELS, DeliveryMark, Sentences, timeOf } from "./parts.tsx";

interface TraceProps {
  readonly route: Route;
  /** Whether the user may see all receivers. Otherwise it has to name a client, and cannot open its report. */
  readonly seesAll: boolean;
}

export function TracePage({ route, seesAll }: TraceProps): VNode {
  const { trace: id, topic, client } = route;
  const state = DELIVERY_STATES.find((name) => name === route.search);
  const [cursor, setCursor] = useState<string | undefined>();
  const { result, failure } = usePolled(
    useCallback(
      async () => (seesAll || client !== "" ? traceOf({ id, topic, client, state, cursor }) : null),
      [seesAll, id, topic, client, state, cursor],
    ),
  );
  const next = result?.next ?? undefined;
  return (
    <div class="client-page">
      <section aria-labelledby="trace">
        <a href={hashOf("topics", { topic: result?.message.topic ?? topic })}>← Back to the topic</a>
        <div class="client-title">
          <h2 id="trace">Message trace</h2>
          {result?.previous && (
            <a href={hashOf("clients", { ...route, trace: result.previous })}>Previous message</a>
          )}
        </div>
        {failure !== null && <p class="failure">{failure}</p>}
        {result && <MessageFacts {...result.message} />}
      </section>
      <section aria-labelledby="deliveries">
        <h2 id="deliveries">Deliveries</h2>
        <Filters route={route} state={state} />
        {result && <Deliveries deliveries={result.deliveries} seesAll={seesAll} />}
        {result?.deliveries.length === 0 && !result.cleanSessions?.clients.length && (
          <p class="empty">
            {state === undefined
              ? "No session, shared subscription or consumer matches the topic."
              : `No delivery is ${DELIVERY_LABELS[state]}.`}
          </p>
        )}
        {(cursor !== undefined || next !== undefined) && (
          <button type="button" onClick={() => setCursor(next)}>
            {next === undefined ? "First page" : "Next page"}
          </button>
        )}
        {result?.cleanSessions && <CleanSessions {...result.cleanSessions} />}
        {client === "" && (
          <p class="hint">
            {seesAll
              ? "To trace an offline client with a clean session, or a client without a matching subscription, enter its id."
              : "Enter the id of a client whose topic under $clients/ you may read."}
          </p>
        )}
      </section>
    </div>
  );
}

function MessageFacts(message: Trace["message"]): VNode {
  const { id, topic, timestamp, qos, retain, bytes, preview, expiresAt, expired, publisher } = message;
  const isCut = preview !== undefined && new TextEncoder().encode(preview).length < bytes;
  const facts = [
    ["Topic", topic],
    ["Published", timeOf(timestamp)],
    ["Publisher", publisher && describePublisher(publisher)],
    ["QoS", `${qos}${retain ? ", retained" : ""}`],
    [expired ? "Expired" : "Expires", expiresAt !== undefined && timeOf(expiresAt)],
    ["Size", formatBytes(bytes)],
    ["Event id", id],
    ["Payload", preview && `${preview}${isCut ? "…" : ""}`],
  ] as const;
  return (
    <dl class="client-facts trace-facts">
      {facts
        .filter(([, value]) => value)
        .map(([name, value]) => (
          <div key={name} data-name={name}>
            <dt>{name}</dt>
            <dd>
              <bdi>{value}</bdi>
            </dd>
          </div>
        ))}
    </dl>
  );
}

interface FilterProps {
  readonly route: Route;
  readonly state: DeliveryState | undefined;
}

function Filters({ route, state: chosen }: FilterProps): VNode {
  const submit = (event: SubmitEvent & { currentTarget: HTMLFormElement }): void => {
    event.preventDefault();
    const client = String(new FormData(event.currentTarget).get("client"));
    location.hash = hashOf("clients", { ...route, client, search: "" });
  };
  return (
    <div class="client-search">
      <form class="row" onSubmit={submit}>
        <input
          type="search"
          name="client"
          aria-label="Client id"
          placeholder="Client id"
          autocapitalize="off"
          spellcheck={false}
          defaultValue={route.client}
        />
        <button type="submit">Trace</button>
      </form>
      <nav aria-label="States">
        {[undefined, ...DELIVERY_STATES].map((state) => (
          <a
            key={state}
            href={hashOf("clients", { ...route, search: state ?? "" })}
            aria-current={state === chosen ? "true" : undefined}
          >
            {state === undefined ? "all" : DELIVERY_LABELS[state]}
          </a>
        ))}
      </nav>
    </div>
  );
}

function CleanSessions({ clients, more, unanswered }: NonNullable<Trace["cleanSessions"]>): VNode {
  return (
    <>
      {clients.length > 0 && <h3>Subscribed now, with a clean session</h3>}
      <Deliveries deliveries={clients} seesAll />
      {clients.length > 0 && more && <p class="hint">There are more.</p>}
      {unanswered.length > 0 && (
        <p class="hint">
          Clean sessions may be missing, because these nodes did not respond: {unanswered.join(", ")}.
        </p>
      )}
    </>
  );
}

function Deliveries({
  deliveries,
  seesAll,
}: Pick<Trace, "deliveries"> & Pick<TraceProps, "seesAll">): VNode | null {
  if (deliveries.length === 0) return null;
  return (
    <ol class="client-events trace-deliveries">
      {deliveries.map((delivery, at) => (
        <li key={at}>
          <DeliveryMark state={delivery.state} />
          <p>
            {seesAll ? <Reader {...delivery} /> : <bdi>{delivery.client}</bdi>}
            {delivery.time !== undefined && <small> · {timeOf(delivery.time)}</small>}
          </p>
          {delivery.state !== "acknowledged" && (
            <small>
              <Sentences text={`${delivery.explanation} ${delivery.remedy ?? ""}`} />
            </small>
          )}
        </li>
      ))}
    </ol>
  );
}

function Reader({ kind, client, share, filter, consumer = "" }: Delivery): VNode {
  if (kind === "consumer")
    return (
      <>
        consumer{" "}
        <a href={hashOf("work", { consumer })}>
          <bdi>{consumer}</bdi>
        </a>
      </>
    );
  const name = `$share/${share}/${filter ?? "…"}`;
  const group = <bdi>{name}</bdi>;
  return (
    <>
      {kind === "shared" &&
        (filter === undefined ? group : <a href={hashOf("work", { consumer: name })}>{group}</a>)}
      {kind === "shared" && client !== undefined && ", held by "}
      {client !== undefined && (
        <a href={hashOf("clients", { client })}>
          <bdi>{client}</bdi>
        </a>
      )}
    </>
  );
}
