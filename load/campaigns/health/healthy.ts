/** Runs a healthy cluster under load, with a rolling restart halfway. No alert may fire, and no leader may step down for a slow disk. */

import { openSse } from "../../lib/sse-stream.ts";
import { delay } from "../../lib/support.ts";
import { watchAlerts } from "../harness/alerts.ts";
import { messageOf, until } from "../harness/campaign.ts";
import { stopCleanly } from "../harness/node-ends.ts";
import { diagnosisAt, problemsOf } from "./diagnosis.ts";
import { Outcome, waitUntilHealthy } from "./scenario.ts";
import type { Site } from "./site.ts";

const POLL_MS = 2_000;

export async function runHealthy(site: Site, durationMs: number): Promise<Outcome> {
  const outcome = new Outcome(console.log);
  const { cluster } = site;
  const fired = new Set<string>();
  const listed = new Set<string>();
  let isRestarting = false;
  try {
    const readAlerts = await watchAlerts(site);
    await until("Prometheus responds", async () => (await readAlerts()) !== null);
    await waitUntilHealthy(site);
    let polls = 0;
    site.every(POLL_MS, async () => {
      for (const name of (await readAlerts()) ?? []) {
        if (!fired.has(name)) outcome.report("wrong_answer", `${name} fires`);
        fired.add(name);
      }
      // Read the members' problems too. They are not violations, but they show whether an alert was justified.
      const problems = problemsOf(await diagnosisAt(cluster.node(1 + (polls++ % cluster.nodes.length)).http));
      for (const { kind, cause } of problems) {
        const name = isRestarting ? `${kind} (restart)` : kind;
        if (!listed.has(name)) outcome.log(`  ${name}: ${cause}`);
        listed.add(name);
      }
    });
    const loadHalf = async (): Promise<void> => {
      for (const { http } of cluster.nodes) {
        const stream = await openSse(http, "/topics/load/stream", null, { onEvent() {}, onClose() {} });
        site.atClose(() => stream.close());
      }
      const before = site.acknowledged;
      await delay(durationMs / 2);
      if (site.acknowledged === before) throw new Error("no publish was acknowledged");
    };
    await loadHalf();
    isRestarting = true;
    for (const node of cluster.nodes) {
      await stopCleanly(node, outcome.report);
      await node.start();
    }
    await waitUntilHealthy(site);
    isRestarting = false;
    await loadHalf();
    if ((await readAlerts()) === null) throw new Error("Prometheus has stopped responding");
  } catch (error) {
    outcome.report("stuck", messageOf(error));
  }
  outcome.handovers = site.handovers;
  if (outcome.handovers > 0) outcome.report("wrong_answer", `${outcome.handovers} handovers for a slow disk`);
  outcome.diagnosis = `${site.acknowledged} publishes, ${fired.size} alerts; listed: ${[...listed].join(", ") || "nothing"}`;
  return outcome;
}
