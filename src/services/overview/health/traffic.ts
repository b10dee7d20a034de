/** Reports a node that has refused requests or dropped messages in the last minute. */
import { formatCount } from "../../../../common/format.ts";
import type { OverviewProblem } from "../base/report.ts";
import type { History } from "../statistics/history.ts";
import { MINUTE_MS, problem, whole } from "./problems.ts";

/**
 * In how many of the last minute's samples a node must have refused requests to count as overloaded. A single
 * burst, such as the one during an election, falls into at most two.
 */
const OVERLOADED_STEPS_MIN = 3;
const DROPPED = "messages_dropped ";
/**
 * These drops are no problem: MQTT keeps no QoS 0 message for an offline session, a publisher asks for expiry, and an
 * operator agrees to skip messages.
 */
const EXPECTED_DROPS = [`${DROPPED}offline`, `${DROPPED}expired`, `${DROPPED}skipped`];

export function* overloadProblems(
  node: string,
  history: Pick<History, "eventsByStep">,
): Iterable<OverviewProblem> {
  const counts = history.eventsByStep(MINUTE_MS).flatMap((events) => events["refused overloaded"] ?? []);
  if (counts.length < OVERLOADED_STEPS_MIN) return;
  const refused = counts.reduce((sum, count) => sum + count, 0);
  yield problem("overloaded", false, {
    node,
    cause: `In the last minute node ${node} refused ${formatCount(refused, "request")} because it was overloaded.`,
    remedy: "Publish in batches, spread clients over the nodes, and check the disks.",
  });
}

export function* droppedProblems(node: string, history: Pick<History, "events">): Iterable<OverviewProblem> {
  const drops = Object.entries(history.events(MINUTE_MS))
    .filter(([counter]) => counter.startsWith(DROPPED) && !EXPECTED_DROPS.includes(counter))
    .sort(([, one], [, other]) => other - one)
    .map(([counter, count]) => `${whole(count)} for the reason ${counter.slice(DROPPED.length)}`);
  if (drops.length === 0) return;
  yield problem("messages_dropped", false, {
    node,
    cause: `In the last minute node ${node} dropped MQTT messages: ${drops.join(", ")}.`,
    remedy:
      "Search the node's log for the reason, to find the clients. QoS 0 and MQTT 3.1.1 cannot report a refused message, and an MQTT 3.1.1 client may stall without its acknowledgements.",
  });
}
