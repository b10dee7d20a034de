/** The connects, disconnects and refusals on a client's page. */
import type { VNode } from "preact";
import { formatNumber } from "../../../../common/format.ts";
import { outageText } from "../../../../src/base/texts/outage.ts";
import type { ClientEvent, ClientReport } from "./api.ts";
import { isRefusal, Sentences, Time, timeOf } from "./parts.tsx";

export function Events({ events, history }: ClientReport): VNode | null {
  if (events.length === 0 && !history?.remedy) return null;
  return (
    <section aria-labelledby="events">
      <h2 id="events">Last events</h2>
      {events.length > 0 && (
        <ol class="client-events">
          {events.map((event, at) => (
            <Row key={at} {...event} />
          ))}
        </ol>
      )}
      {history?.remedy && (
        <p class="hint">
          <Sentences text={history.remedy} />
        </p>
      )}
    </section>
  );
}

function Row(event: ClientEvent): VNode {
  const { topic, user, address, node, count, firstAt, lastAt, detail, reason } = event;
  const facts = [
    timeOf(lastAt),
    count > 1 && `${formatNumber(count)} times since ${timeOf(firstAt)}`,
    `node ${node}`,
    address !== "" && `from ${address}`,
  ];
  return (
    <li>
      <Time atMs={lastAt} />
      <p class={isRefusal(event) ? "failure" : undefined} title={detail}>
        <Sentences text={reason} /> {topic !== "" && <code>{topic}</code>}
        {outageText(event)}
      </p>
      <small>
        {facts.filter(Boolean).join(" · ")}
        {user !== "" && " · as "}
        <bdi>{user}</bdi>
      </small>
    </li>
  );
}
