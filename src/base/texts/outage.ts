/** Words the time and the length of a client's outage, for the command line and the dashboard. */
import { formatSpan } from "../../../common/format.ts";

/** The causes of a disconnect that is recorded only when it is noticed, which may be much later. */
const NOTICED_LATER: readonly string[] = ["node_down", "keep_alive_timeout", "connection_lost"];

interface ClientEvent {
  readonly cause: string;
  readonly lastAt: number;
  readonly reconnectedAt?: number | undefined;
}

/** Returns whether the connection may have broken before the time of this event. */
export function isNoticedLater({ cause }: Pick<ClientEvent, "cause">): boolean {
  return NOTICED_LATER.includes(cause);
}

/** Returns what is known about the outage that an event began, or "" if nothing is. */
export function outageText(event: ClientEvent): string {
  const { lastAt, reconnectedAt } = event;
  const span = reconnectedAt === undefined ? undefined : formatSpan(reconnectedAt - lastAt);
  if (!isNoticedLater(event)) return span === undefined ? "" : `It was back after ${span}.`;
  const outage = span === undefined ? "may have begun earlier" : `lasted at least ${span}`;
  return `The time is when the cluster noticed, so the outage ${outage}.`;
}
