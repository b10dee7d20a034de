/**
 * Checks that reads and writes of retained values are linearizable. Clients of three members and an edge compete for a
 * few values. In each round, every kind of fault hits the leader, a follower and the edge. The checker (Porcupine) must
 * accept every recorded history, and must detect each stale read that is inserted to test it.
 *
 *   npm run campaign linearizable -- [--rounds 1] [--only FAULTS] [--stale-reads] [--check-seconds 60] [--seed N]
 *
 * With `--stale-reads`, a member is also read with `consistency=local` while it is cut off. The checker must reject
 * those reads.
 */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { Options } from "../../lib/options.ts";
import { delay, runMain, seededRandom, setDeadline, waitUntil } from "../../lib/support.ts";
import { renderText } from "../../lib/table.ts";
import { Campaign, inDirectory, messageOf, PATIENCE_MS, pick, waitForMore } from "../harness/campaign.ts";
import { Faults, ROLES } from "../soak/faults.ts";
import { type Site, startSite } from "../soak/site.ts";
import { RETRY_MS } from "../soak/stage.ts";
import { Client } from "./client.ts";
import { History, HTTP_WRITES, type Kind, MQTT_WRITES } from "./history.ts";
import { buildChecker } from "./porcupine.ts";
import { checkWrites, judge, tableOf } from "./verdict.ts";

const FAULTS = ["kill", "pause", "cut", "one-way"] as const;
type Fault = (typeof FAULTS)[number];
/** The operations of each client of a node. One client only reads, so that reads continue while the writers are blocked. */
const REPERTOIRES: readonly (readonly Kind[])[] = [
  ["read", "list read"],
  ["read", ...HTTP_WRITES],
  ["read", ...MQTT_WRITES],
];
/** After this many operations, the clients move to new topics, because the check's cost grows exponentially with unknown outcomes. */
const HISTORY_LENGTH = 500;
const PAUSE_MS_MAX = 30;
/** The number of responses that each client has to get before and after a fault. */
const ANSWERS_BETWEEN = 50;

class Race extends Campaign {
  readonly histories: History[] = [];
  readonly #site: Site;
  readonly #seed: number;
  readonly #clients: Client[] = [];
  #goesOn = true;
  #readLocally: ClusterNode | undefined;

  constructor(site: Site, seed: number) {
    super(console.log);
    this.#site = site;
    this.#seed = seed;
  }

  async carryOut(rounds: number, kinds: readonly Fault[], readsStale: boolean): Promise<void> {
    const { cluster, edge } = this.#site;
    const nodes = [...cluster.nodes, edge];
    const load = nodes.flatMap((node) =>
      REPERTOIRES.map((repertoire) => this.#work(node, nodes, repertoire)),
    );
    const { report, log } = this;
    const random = seededRandom(this.#seed);
    const faults = new Faults({ site: this.#site, kinds, random, report, log, onStarted: () => undefined });
    await this.step(() => this.#expectAnswers());
    await this.run(rounds, async () => {
      for (const kind of kinds) {
        for (const role of ROLES) {
          const victim = role === "edge" ? edge : await cluster[role]();
          log(`${kind}: ${role} ${victim.id}, while node ${edge.memberId} feeds the edge`);
          if (readsStale && kind === "cut" && victim !== edge) this.#readLocally = victim;
          await faults.perform(kind, victim);
          this.#readLocally = undefined;
          await this.#expectAnswers();
        }
      }
      return `${kinds.length * ROLES.length} faults`;
    });
    this.#goesOn = false;
    await Promise.all(load);
    const readers = this.#clients.filter((_, at) => at % REPERTOIRES.length === 0);
    await this.step(async () => void (await Promise.all(readers.map((client) => this.#readAll(client)))));
    for (const client of this.#clients) client.close();
  }

  #currentHistory(): History {
    const last = this.histories.at(-1);
    if (last !== undefined && last.operations.length < HISTORY_LENGTH) return last;
    const next = new History(`race/${this.histories.length}`);
    this.histories.push(next);
    return next;
  }

  async #work(node: ClusterNode, nodes: readonly ClusterNode[], repertoire: readonly Kind[]): Promise<void> {
    const number = this.#clients.length;
    const random = seededRandom(this.#seed + 1 + number);
    const client = new Client(number, node, nodes, random);
    this.#clients.push(client);
    while (this.#goesOn) {
      const history = this.#currentHistory();
      const drawn = pick(repertoire, random);
      const kind = drawn.endsWith("read") && node === this.#readLocally ? "local read" : drawn;
      const isAnswered = await client
        .perform(history, history.invent(kind, random))
        .catch((error) => this.report("wrong_answer", `${kind} at node ${node.id}: ${messageOf(error)}`));
      await delay(isAnswered ? PAUSE_MS_MAX * random() : RETRY_MS);
    }
  }

  #expectAnswers(): Promise<void> {
    const counters = this.#clients.map(
      (client) => [`a client of node ${client.node.id}`, () => client.answered] as const,
    );
    return waitForMore(ANSWERS_BETWEEN, counters, PATIENCE_MS);
  }

  /** Ends each history with reads, which reveal whether a later fault has lost or changed a value. */
  async #readAll(client: Client): Promise<void> {
    for (const history of this.histories) {
      for (const topic of history.topics) {
        const read = (): Promise<boolean> =>
          client.perform(history, { kind: "read", topic, conditions: [], writes: [] });
        if (!(await waitUntil(read, PATIENCE_MS, RETRY_MS)))
          throw new Error(`node ${client.node.id} does not answer a read of ${topic}`);
      }
    }
  }
}

runMain(async () => {
  const given = new Options(["rounds", "only", "check-seconds", "seed"], ["stale-reads"]);
  const [rounds, kinds, seed] = [given.number("rounds", 1), given.words("only", FAULTS), given.seed()];
  const readsStale = given.has("stale-reads");
  if (readsStale && !kinds.includes("cut"))
    throw new Error("--stale-reads needs the fault cut: add it to --only");
  const deadline = setDeadline(
    (rounds * kinds.length * ROLES.length + 3) * PATIENCE_MS,
    "linearizable campaign",
  );
  console.log(`linearizable campaign: ${rounds} x ${kinds.join(", ")}, --seed ${seed}`);
  const { violations } = await inDirectory("linearizable", async (directory) => {
    const check = await buildChecker(directory, given.number("check-seconds", 60, 1e-6));
    const site = await startSite(directory);
    const race = new Race(site, seed);
    await race.carryOut(rounds, kinds, readsStale);
    await site.cluster.close();
    await site.testbed.close();
    clearTimeout(deadline);
    const operations = race.histories.flatMap((history) => history.operations);
    console.log(`\n${renderText(tableOf(operations))}\n`);
    checkWrites(operations, race.report);
    await judge(race.histories, race, { check, random: seededRandom(seed), readsStale });
    return race;
  });
  console.log(`violations: ${violations.length}`);
  return violations.length === 0 ? 0 : 1;
});
