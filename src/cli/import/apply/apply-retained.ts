/**
 * Copies retained messages from mosquitto to a Jangada node. mosquitto has already sent these messages over
 * its bridges. To avoid duplicates at the remote brokers, imported bridges that have not been started yet are
 * told to skip them.
 */

import { ANONYMOUS, EVERYONE, USERS } from "../../../base/access/model.ts";
import { filterMatches } from "../../../base/topic-names/topic-name.ts";
import { counted, noteWarning } from "../../base/output.ts";
import type { Plan } from "../plan/plan.ts";
import { findConsumer, isWaiting } from "./apply-bridges.ts";
import type { ImportedMessage } from "./connection.ts";
import type { Retained } from "./read-retained.ts";
import { abbreviateNames, type ImportRun } from "./run.ts";
import { sortRetained, writeRetained } from "./write-retained.ts";

/**
 * Returns warnings if the import may have missed some of mosquitto's retained messages. mosquitto's ACL may
 * hide topics from `user`, as whom they were read, or mosquitto may have dropped messages while sending them.
 */
export function missingRetainedWarnings(
  { auth, rules }: Plan,
  user: string | undefined,
  { isComplete }: Retained,
): readonly string[] {
  const subjects = user === undefined ? [ANONYMOUS, EVERYONE] : [user, USERS, EVERYONE];
  const reads = rules?.changes.filter(
    (one) => "right" in one && one.right === "read" && subjects.includes(one.to),
  );
  const readsAll =
    reads?.some((one) => one.op === "grant" && one.filter === "#") &&
    !reads.some((one) => one.op === "deny" && !one.filter.startsWith("$"));
  const warnings: string[] = [];
  if (auth.hasUnknownRules || (auth.acl !== undefined && !readsAll))
    warnings.push(
      `mosquitto's ACL may hide retained messages from ${user === undefined ? "a client without a name" : JSON.stringify(user)}; to bring all, name a user with "topic read #" and no deny line in --from`,
    );
  if (!isComplete)
    warnings.push(
      "mosquitto's lists of retained messages did not agree, so some may be missing: clients keep adding topics, or it drops what the link cannot take; set max_queued_messages 0 there, reload it, and run the import again",
    );
  return warnings;
}

export async function applyRetained(
  run: ImportRun,
  { bridges }: Plan,
  messages: readonly ImportedMessage[],
): Promise<void> {
  const { fresh, kept } = await sortRetained(run.base, messages, run.replaces);
  if (kept.length > 0)
    noteWarning(
      `the node has another retained message in ${abbreviateNames(kept)}, which stays; --replace takes mosquitto's`,
    );
  if (fresh.length === 0) return;
  const idle = await idleBridges(
    run,
    bridges.map(({ name }) => name),
    fresh,
  );
  if (run.isDry) return await run.did(`would bring ${counted(fresh.length, "retained message")}`);
  const refused = await writeRetained(run.base, fresh).finally(async () => {
    for (const name of idle) await run.consumers.change(name, { seek: "latest" });
  });
  if (fresh.length > refused.size)
    await run.did(`brought ${counted(fresh.length - refused.size, "retained message")}`);
  for (const cause of new Set(refused.values())) {
    const topics = [...refused].flatMap(([topic, own]) => (own === cause ? [topic] : []));
    run.fail(`input_failed: the retained message of ${abbreviateNames(topics)} was not stored: ${cause}`);
  }
}

/**
 * Returns the MQTT bridges in `names` that can safely skip the imported retained `messages`, which mosquitto
 * has already forwarded.
 *
 * Skipping empties a bridge's whole queue, so it is safe only if the bridge was never started and has nothing
 * queued. For the others, this warns that they will send duplicates.
 */
async function idleBridges(
  run: ImportRun,
  names: readonly string[],
  messages: readonly ImportedMessage[],
): Promise<readonly string[]> {
  const idle: string[] = [];
  for (const name of names) {
    const present = await findConsumer(run, name);
    const sent = messages.filter(({ topic }) =>
      present?.filters.some((filter) => filterMatches(filter, topic)),
    );
    if (present === undefined || sent.length === 0) continue;
    if (isWaiting(present) && present.lag === 0) idle.push(name);
    else
      noteWarning(
        `the bridge ${name} is in use already, so it sends ${sent.length} of the retained messages to the other side again`,
      );
  }
  return idle;
}
