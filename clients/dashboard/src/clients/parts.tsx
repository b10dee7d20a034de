/** Components and helpers shared by the client list and the client detail page. */
import type { VNode } from "preact";
import { ageOf } from "../columns.tsx";
import { ConfirmButton } from "../confirm-button.tsx";
import { useRunAction } from "../notice.tsx";
import { Prose } from "../prose.tsx";
import {
  type ClientEvent,
  type ClientName,
  type DeliveryState,
  disconnect,
  forget,
  type ResponseCoverage,
  type State,
} from "./api.ts";

export const PROTOCOL_LABELS = { mqtt: "MQTT", sse: "SSE", http: "HTTP" } as const;

export const isRefusal = (event: ClientEvent | null): boolean => event?.kind.endsWith("_refused") === true;

/** The display text for each client state that the API reports. */
const STATE_LABELS = {
  refused: "refused",
  connected: "connected",
  away: "offline",
  left: "closed",
  unknown: "never seen",
} as const;

export function StateMark({ state }: { readonly state: State | "unknown" }): VNode {
  return <span class={`client-state ${state}`}>{STATE_LABELS[state]}</span>;
}

export const DELIVERY_LABELS = {
  pending: "pending",
  acknowledged: "acknowledged",
  dropped: "dropped",
  not_subscribed: "not subscribed",
  unknown: "unknown",
} as const satisfies Record<DeliveryState, string>;

export function DeliveryMark({ state }: { readonly state: DeliveryState }): VNode {
  return <span class={`client-state ${state}`}>{DELIVERY_LABELS[state]}</span>;
}

/** Renders text from the node, formatting the commands and flags between backticks as code. */
export function Sentences({ text }: { readonly text: string }): VNode {
  const parts = text
    .split("`")
    .map((part, at) => (at % 2 === 1 ? <code key={at}>{part}</code> : <Prose key={at} text={part} />));
  return <>{parts}</>;
}

export const timeOf = (atMs: number): string =>
  new Date(atMs).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });

export function Time({ atMs }: { readonly atMs: number }): VNode {
  return (
    <time dateTime={new Date(atMs).toISOString()} title={timeOf(atMs)}>
      {ageOf(atMs)} ago
    </time>
  );
}

export function UnresponsiveNodes({ unanswered }: ResponseCoverage): VNode | null {
  if (unanswered.length === 0) return null;
  return (
    <p class="warning">
      {unanswered.length === 1 ? "Node" : "Nodes"} {unanswered.join(", ")} did not respond, so streams, rates
      and refusals from there are missing. A node that is down or busy cannot respond.
    </p>
  );
}

interface ActionProps {
  readonly client: ClientName;
  readonly onDone: () => void;
}

/**
 * Returns whether a client can be disconnected. An HTTP publisher cannot, because it has no dedicated
 * connection.
 */
export const mayDisconnect = ({ edge }: ClientName): boolean => edge !== "http";

export function Disconnect({ client, onDone }: ActionProps): VNode {
  const runAction = useRunAction();
  return (
    <ConfirmButton
      label="Disconnect"
      question={`Disconnect ${client.id}? It may come back.`}
      {...(client.edge === "mqtt" && { removing: { connection: client.id } })}
      onConfirm={async () =>
        (await runAction(() => disconnect(client), `disconnected ${client.id}`)) && onDone()
      }
    />
  );
}

export function Forget({ client: { id }, onDone }: ActionProps): VNode {
  const runAction = useRunAction();
  return (
    <ConfirmButton
      label="Forget"
      question={`Forget ${id}? Its subscriptions, and the messages that wait for it, are lost.`}
      removing={{ session: id }}
      onConfirm={async () => (await runAction(() => forget(id), `forgot ${id}`)) && onDone()}
    />
  );
}
