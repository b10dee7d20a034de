/** Runs one comparison, in which mosquitto's bridge and Jangada's get the same configuration and the same events. */
import { join } from "node:path";
import { TcpProxy } from "../../lib/tcp-proxy.ts";
import { Campaign, type Log } from "../harness/campaign.ts";
import { type Broker, mosquittoIn, nodeIn } from "./brokers.ts";
import { Judge } from "./judge.ts";
import { bridgeLines, LINE_SETS, type Protocol, type SetName } from "./lines.ts";
import { Pair } from "./pair.ts";
import { type Fault, scriptOf, wordsOf } from "./script.ts";

export interface Plan {
  readonly set: SetName;
  readonly protocol: Protocol;
  readonly seed: number;
  readonly rounds: number;
  readonly faults: readonly Fault[];
  /** The built program that runs the node and the import. */
  readonly program: string;
}

async function pairOf(
  { set, protocol }: Plan,
  directory: string,
  nearIn: (directory: string, bridge: readonly string[]) => Promise<Broker>,
): Promise<Pair> {
  const far = await mosquittoIn(join(directory, "far"), []);
  const link = await TcpProxy.start({ host: "127.0.0.1", port: far.port }, 0);
  const near = await nearIn(
    join(directory, "near"),
    bridgeLines(LINE_SETS[set], protocol, link.address.port),
  );
  return new Pair({ near, far }, link, LINE_SETS[set]);
}

/** Runs a task for both bridges. It waits for both even if one fails, so that no process starts after the run has been closed. */
async function inBoth<Result>(pairs: readonly [Pair, Pair], act: (pair: Pair) => Promise<Result>) {
  const named = (name: string, pair: Pair): Promise<Result> =>
    act(pair).catch((error: Error) => Promise.reject(new Error(`with ${name}: ${error.message}`)));
  const acts = [named("mosquitto", pairs[0]), named("Jangada", pairs[1])] as const;
  await Promise.allSettled(acts);
  const [mosquitto, jangada] = await Promise.all(acts);
  return { mosquitto, jangada };
}

/** Runs the comparison. It stops at the first step with a violation, because the two bridges are in different states from then on. */
export async function compare(plan: Plan, directory: string, log: Log): Promise<Campaign> {
  const campaign = new Campaign(log);
  const pairs = [
    await pairOf(plan, join(directory, "mosquitto"), mosquittoIn),
    await pairOf(plan, join(directory, "jangada"), (home, bridge) => nodeIn(home, bridge, plan.program)),
  ] as const;
  const judge = new Judge(LINE_SETS[plan.set], plan.protocol);
  const better = new Map<string, number>();
  await campaign.step(async () => void (await inBoth(pairs, (pair) => pair.begin())));
  for (const step of scriptOf(plan.seed, plan.rounds, plan.faults))
    await campaign.step(async () => {
      const found = judge.compare(step, await inBoth(pairs, (pair) => pair.run(step)));
      campaign.rounds += 1;
      for (const { better: reason, detail } of found) {
        if (reason === null) campaign.report("diverged", detail);
        else better.set(reason, (better.get(reason) ?? 0) + 1);
      }
      const events = [...step.before.map(wordsOf), step.fault ?? "link up", ...step.publishes.map(wordsOf)];
      if (campaign.violations.length > 0) log(`  in step ${campaign.rounds}: ${events.join("; ")}`);
    });
  await inBoth(pairs, (pair) => pair.close());
  const counts = [...better].map(([reason, count]) => `${reason} ${count}`).join(", ");
  log(`  ${campaign.rounds} steps; Jangada was better in: ${counts || "none"}`);
  return campaign;
}
