/**
 * `npm run campaign webhooks -- [--only outage,neighbours] [--messages 20000] [--seconds 60] [--backlog N] [--backoff SECONDS]`: three
 * nodes push to a receiver that is down for `--seconds`, and the pushing node is killed. `--messages` is the size of `outage`.
 * In `neighbours`, one topic has a backlog, by default of 50 times `--messages`, and `--backoff` shortens the wait for dead letters.
 */
import { Cluster } from "../../lib/cluster.js";
import { Options } from "../../lib/options.js";
import { runMain, setDeadline, temporaryDirectory } from "../../lib/support.js";
import { LoopbackTerrain } from "../../lib/terrain.js";
import { neighbours } from "./neighbours.js";
import { outage } from "./outage.js";
import { PATIENCE_MS } from "./stage.js";

async function main(): Promise<number> {
  const given = new Options(["only", "messages", "seconds", "backlog", "backoff"]);
  const count = given.number("messages", 20_000, 2_000);
  const outageMs = 1_000 * given.number("seconds", 60, 2);
  const backlog = given.number("backlog", 50 * count, 10_000);
  const backoffSeconds = given.number("backoff", 0, 0);
  const scenarios = {
    outage: (cluster: Cluster) => outage(cluster, count, outageMs),
    neighbours: (cluster: Cluster) => neighbours(cluster, { backlog, outageMs, backoffSeconds }),
  };
  const names = given.words("only", ["outage", "neighbours"] as const);
  setDeadline(names.length * 3 * (PATIENCE_MS + outageMs), "webhooks");
  let isGood = true;
  for (const name of names) {
    const terrain = new LoopbackTerrain(temporaryDirectory("webhooks"));
    const cluster = await Cluster.start({ size: 3, terrain });
    const hasPassed = await scenarios[name](cluster);
    await cluster.close();
    console.log(`${name}: ${hasPassed ? "PASS" : "FAIL"}`);
    isGood &&= hasPassed;
  }
  return isGood ? 0 : 1;
}

runMain(main);
