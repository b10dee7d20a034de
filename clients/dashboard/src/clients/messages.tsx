/** The pending and missed messages on a client's page, and its sessions that were discarded with a backlog. */
import type { VNode } from "preact";
import { formatMessageCount } from "../../../../common/format.ts";
import { hashOf } from "../route.ts";
import type { ClientReport } from "./api.ts";
import { DeliveryMark, Sentences, Time } from "./parts.tsx";

export function Messages(report: ClientReport): VNode | null {
  const { id: client, messages = [], discardedSessions = [], deliveryWarning } = report;
  if (messages.length + discardedSessions.length === 0 && !deliveryWarning) return null;
  return (
    <section aria-labelledby="messages">
      <h2 id="messages">Pending and missed messages</h2>
      {messages.length + discardedSessions.length > 0 && (
        <ol class="client-events client-messages">
          {messages.map((row) => (
            <li key={[row.topic, row.state, row.reason].join("\n")}>
              <Time atMs={row.timestamp} />
              <p>
                <DeliveryMark state={row.state} />{" "}
                {row.id === null || row.topic === null ? (
                  `${formatMessageCount(row)}, no longer stored`
                ) : (
                  <a href={hashOf("clients", { trace: row.id, topic: row.topic, client })}>
                    {formatMessageCount(row)} on <bdi>{row.topic}</bdi>
                  </a>
                )}
              </p>
              <small>
                <Sentences text={`${row.explanation} ${row.remedy ?? ""}`} />
              </small>
            </li>
          ))}
          {discardedSessions.map((row) => (
            <li key={row.endedAt}>
              <Time atMs={row.endedAt} />
              <p>Its session was discarded with a backlog of {formatMessageCount(row)}.</p>
              <small>
                <Sentences text={row.explanation} />
              </small>
            </li>
          ))}
        </ol>
      )}
      {deliveryWarning && (
        <p class="hint">
          <Sentences text={`${deliveryWarning.reason} ${deliveryWarning.remedy}`} />
        </p>
      )}
    </section>
  );
}
