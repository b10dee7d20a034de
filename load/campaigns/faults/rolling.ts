/** A scenario that restarts each node in turn with SIGTERM, under load. A failed publish must succeed when it is retried at another node. */

import { delay } from "../../lib/support.ts";
import { payloadOf } from "../harness/history.ts";
import { stopCleanly } from "../harness/node-ends.ts";
import { isSuccess, settleSingle, tryPublish } from "../harness/publishers.ts";
import { type Conditions, runCourse, type ScenarioReport } from "../harness/scenario.ts";
import { LOAD_TOPICS, type Trial } from "../harness/trial.ts";

/** The number of acknowledged publishes between two restarts. */
const BETWEEN_ACKNOWLEDGED = 200;
const RETRIERS = 3;
const RETRIER_PAUSE_MS = 10;

export function runRolling(conditions: Conditions): Promise<ScenarioReport> {
  return runCourse(conditions, async (course, round) => {
    const { trial, cluster, figures } = course;
    let goesOn = true;
    const retriers = Array.from({ length: RETRIERS }, (_, at) =>
      publishWithOneRetry(trial, `retry-${round}-${at}`, at, () => goesOn),
    );
    trial.beginStall([]);
    try {
      for (const node of cluster.nodes) {
        await stopCleanly(node, trial.report);
        await node.start();
        await cluster.leader();
        await trial.waitForAcknowledged(BETWEEN_ACKNOWLEDGED);
      }
    } finally {
      goesOn = false;
    }
    const stallMs = course.endStall();
    const retried = (await Promise.all(retriers)).reduce((sum, count) => sum + count, 0);
    figures["retried"] = (figures["retried"] ?? 0) + retried;
    return `all restarted, ${retried} requests were retried once, stall ${stallMs.toFixed(0)} ms`;
  });
}

/** Publishes a message, and retries once at another node if that fails. Resolves with the number of retries. */
async function publishWithOneRetry(
  { cluster, history, report }: Trial,
  name: string,
  shift: number,
  goesOn: () => boolean,
): Promise<number> {
  let retried = 0;
  for (let sequence = 0; goesOn(); sequence++) {
    const topic = LOAD_TOPICS[(sequence + shift) % LOAD_TOPICS.length] ?? "";
    const attempt = history.invoke(name, sequence, topic);
    const first = cluster.nodes[(sequence + shift) % cluster.nodes.length];
    const second = cluster.running.find((node) => node !== first);
    const publish = {
      topic,
      key: attempt.key,
      body: payloadOf(attempt.key, sequence),
      type: "application/json",
    };
    let answer = await tryPublish(first, publish);
    const before = `${attempt.key}: node ${first?.id}: ${answer.status} ${answer.body}`;
    if (!isSuccess(answer)) {
      retried += 1;
      answer = await tryPublish(second, publish);
    }
    if (isSuccess(answer)) settleSingle(history, attempt, answer.body);
    else report("wrong_answer", `${before}; then node ${second?.id}: ${answer.status} ${answer.body}`);
    await delay(RETRIER_PAUSE_MS);
  }
  return retried;
}
