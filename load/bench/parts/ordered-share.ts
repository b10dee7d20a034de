/** Compares the highest rate of an ordered shared subscription with that of an unordered one, in turns on one node. */
import { JSON_BODY } from "../../lib/consumer-api.ts";
import { formatNumber } from "../../lib/table.ts";
import { jangada, LOAD_CPU, type Node } from "../contestants.ts";
import type { ShareRateArgs, ShareRateReport } from "../loaders/share-rate.ts";
import { overloaded } from "../report.ts";
import { contest, type Measure, type Part, runLoader, warmUpMsOf } from "../rounds.ts";

const KEYS = 1_000;
const SUBSCRIBERS = 10;
/** How often the two kinds take turns in a round. */
const TURNS = 3;

export const orderedShare: Part = {
  title: "An ordered share",
  columns: { rate: "deliveries/s", ratio: "of the unordered rate", cpuEach: "CPU time each" },
  note: `MQTT at QoS 1, from ${formatNumber(KEYS)} topics to ${SUBSCRIBERS} subscribers, as fast as they acknowledge. Proof: every message arrives once, and in the ordered share after the previous one of its topic.`,
  run(settings) {
    let unorderedRate = Number.NaN;
    const measuring =
      (order: "none" | "topic", measureMs: number): Measure<Node> =>
      async ({ mqtt, http }, { pids }) => {
        const request = { method: "PUT", headers: JSON_BODY, body: JSON.stringify({ order }) };
        const answer = await fetch(`http://${http.host}:${http.port}/shares?name=all`, request);
        if (!answer.ok) throw new Error(`the order was refused: ${await answer.text()}`);
        const args: ShareRateArgs = { ...mqtt, keys: KEYS, subscribers: SUBSCRIBERS, measureMs, pids };
        const { rate, cpuEach, undelivered, reordered } = await runLoader<ShareRateReport>(
          "share-rate",
          args,
          LOAD_CPU,
        );
        const proof = undelivered < 0 ? "DOUBLED" : overloaded({ undelivered });
        if (order === "topic")
          return {
            rate,
            cpuEach,
            ratio: rate / unorderedRate,
            proof: reordered > 0 ? "OUT OF ORDER" : proof,
          };
        unorderedRate = rate;
        return { rate, cpuEach, proof };
      };
    const turn = [
      ["unordered", measuring("none", settings.seconds * 1000)],
      ["ordered", measuring("topic", settings.seconds * 1000)],
    ] as const;
    return contest<Node>(settings, {
      contestants: jangada(settings),
      async warmUp(node, group) {
        for (const order of ["none", "topic"] as const)
          await measuring(order, warmUpMsOf(settings.seconds) / 2)(node, group);
      },
      works: Array.from({ length: TURNS }, () => turn).flat(),
    });
  },
};
