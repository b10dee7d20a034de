/**
 * The kill -9 campaign. Three kinds of publisher and two subscribers use one node. In every round, the node is killed
 * at a random moment and restarted on the same directory. All its messages are then checked through its public
 * interfaces.
 */

import { type Server, startServer } from "../../lib/server.ts";
import { delay, seededRandom, waitUntil } from "../../lib/support.ts";
import { Campaign, type Violation } from "../harness/campaign.ts";
import { checkStore, type StoredTopics } from "../harness/checker.ts";
import { Follower } from "../harness/follower.ts";
import { History } from "../harness/history.ts";
import { checkStreams, readStore } from "../harness/inspect.ts";
import { publisherMix, publishFor } from "../harness/publishers.ts";

export interface CampaignOptions {
  readonly rounds: number;
  /** The number of acknowledged publishes in each round, counted across the kill. */
  readonly publishes: number;
  /** The seed that decides when the node is killed. */
  readonly seed: number;
  readonly dataDir: string;
  readonly log: (line: string) => void;
}

export interface CampaignReport {
  readonly violations: readonly Violation[];
  readonly attempted: number;
  readonly acknowledged: number;
  readonly refused: number;
  readonly stored: number;
  /** Unacknowledged messages that were stored anyway. They are allowed, and show that the kills interrupted publishes. */
  readonly storedUnanswered: number;
  /** The number of acknowledged publishes, by kind of publisher. */
  readonly acknowledgedByKind: ReadonlyMap<string, number>;
  readonly restartMs: readonly number[];
}

const TOPICS = ["crash/a", "crash/b", "crash/c/deep/er", "crash/praça", "other", "crash/a/1"];
const EXACT_TOPIC = "crash/praça";
/** The node is killed when the round's progress is between these fractions, after a further random delay of up to `KILL_JITTER_MS`. */
const KILL_SHARES = [0.1, 0.9] as const;
const KILL_JITTER_MS = 20;
const PHASE_TIMEOUT_MS = 120_000;

export async function runCampaign({
  rounds,
  publishes,
  seed,
  dataDir,
  log,
}: CampaignOptions): Promise<CampaignReport> {
  const campaign = new Campaign(log);
  const history = new History();
  const random = seededRandom(seed);
  const publishers = publisherMix(12, 4);
  const restartMs: number[] = [];
  const followers: Follower[] = [];
  let store: StoredTopics = new Map();
  let server = await startServer({ dataDir });
  const publish = (goOn: () => boolean): Promise<void> =>
    publishFor(PHASE_TIMEOUT_MS, publishers, server, { history, topics: TOPICS, goOn });
  const follow = (name: string, filter: string, replays = false): Promise<void> => {
    const follower = new Follower(
      `${name} of ${filter}`,
      filter,
      () => server.http,
      campaign.report,
      replays,
    );
    followers.push(follower);
    return follower.stream.open();
  };
  const check = async (when: string): Promise<void> => {
    store = await readStore(server.http, TOPICS);
    campaign.reportAll(when, checkStore(history, store));
    campaign.reportAll(when, await checkStreams(history, followers, store));
  };
  for (const filter of ["#", EXACT_TOPIC]) await campaign.step(() => follow("subscriber", filter));
  await campaign.run(rounds, async (round) => {
    const [low, high] = KILL_SHARES;
    const due = history.acknowledgedCount + Math.floor(publishes * (low + random() * (high - low)));
    const killing = killWhen(server, () => history.acknowledgedCount >= due, random() * KILL_JITTER_MS);
    await Promise.all([killing, publish(() => !server.child.ended)]);
    server = await startServer({ dataDir, httpPort: server.http.port, mqttPort: server.mqtt.port });
    restartMs.push(server.readyMs);
    const killedAt = history.acknowledgedCount;
    await check(`round ${round} after the kill`);
    const isShort = (): boolean => history.acknowledgedCount < round * publishes;
    await publish(isShort);
    if (isShort()) throw new Error(`the publishers lost their connections\n${server.child.tail}`);
    return `killed with ${killedAt} acknowledged, ready again in ${server.readyMs.toFixed(0)} ms, ${history.acknowledgedCount} acknowledged`;
  });
  // A replay from the start has to give the order that the first subscriber saw live.
  await campaign.step(() => follow("replay", "#", true));
  await campaign.step(() => check("end"));
  for (const { stream } of followers) stream.stop();
  await server.child.stop("SIGKILL");
  const stored = [...store.values()].flat();
  return {
    violations: campaign.violations,
    attempted: history.attempted,
    acknowledged: history.acknowledgedCount,
    refused: history.refusedCount,
    acknowledgedByKind: countByKind(history),
    stored: stored.length,
    storedUnanswered: stored.filter(({ key }) => history.attempt(key)?.outcome === "unknown").length,
    restartMs,
  };
}

async function killWhen({ child }: Server, isDue: () => boolean, jitterMs: number): Promise<void> {
  const reached = await waitUntil(() => isDue() || child.ended, PHASE_TIMEOUT_MS, 1);
  await delay(jitterMs);
  if (!reached || child.ended)
    throw new Error(`the node ended by itself, or took no publishes\n${child.tail}`);
  await child.stop("SIGKILL");
}

/** A publisher's kind is its name up to the dash. */
function countByKind(history: History): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const { publisher, outcome } of history.attempts()) {
    const kind = publisher.slice(0, publisher.indexOf("-"));
    if (outcome === "ok") counts.set(kind, (counts.get(kind) ?? 0) + 1);
  }
  return counts;
}
