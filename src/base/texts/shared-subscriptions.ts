/** Describes a shared subscription's state, in the same words for the command line, the dashboard and health checks. */

const END_CAUSES = {
  unsubscribed: "its last worker unsubscribed",
  session_expired: "its last worker's session expired",
  clean_start: "its last worker connected with a clean start",
  session_removed: "its last worker's session was removed",
  removed: "an operator removed it",
} as const;

/** Returns why a group ended, as a clause that can follow "because". */
export function endCauseText(reason: keyof typeof END_CAUSES): string {
  return END_CAUSES[reason];
}

const DROP_CAUSES = [
  ["backlogFull", "backlog full"],
  ["noWorker", "no worker"],
  ["workerLeft", "worker left"],
  ["undeliverable", "undeliverable"],
  ["skipped", "skipped by a seek"],
] as const;

/** Lists the causes for which a group has dropped messages, such as "worker left: 20". */
export function dropCauseTexts(drops: Readonly<Record<(typeof DROP_CAUSES)[number][0], number>>): string[] {
  return DROP_CAUSES.flatMap(([cause, words]) => (drops[cause] > 0 ? `${words}: ${drops[cause]}` : []));
}
