/**
 * `npm run campaign transfers -- [--jobs 20000] [--rounds 8] [--seed N]`: four worker processes move amounts between retained values on three
 * nodes, with one transaction for each job. Each round stops two workers until their leases are over, and kills the leader. Exit code 1
 * unless each result is there once, every balance is right at every node, and a paused worker was refused.
 */
import { askJson, publishBatch, withJson } from "../../lib/ask-cluster.js";
import { Cluster } from "../../lib/cluster.js";
import type { ConsumerView } from "../../lib/consumer-api.js";
import { HttpConnection, readHistory } from "../../lib/http-client.js";
import { Loader } from "../../lib/loader.js";
import { Options } from "../../lib/options.js";
import { delay, runMain, seededRandom, setDeadline, waitUntil } from "../../lib/support.js";
import { formatNumber } from "../../lib/table.js";
import { LoopbackTerrain } from "../../lib/terrain.js";
import { Campaign, inDirectory, waitForMore } from "../harness/campaign.js";
import { lastLine } from "../harness/node-ends.js";
import { AnyNode } from "../jobs/any-node.js";
import { audit, countFenced, type Entry, OPENING_BALANCE, resultsIn, sumOf } from "./audit.js";
import { Bank } from "./bank.js";
import type { Note, WorkArgs } from "./worker.js";

const ACCOUNTS = 200;
const BANK = new Bank("transfers", ACCOUNTS);
const PATH = `/consumers/${BANK.consumer}`;
const LEASE_MS = 3_000;
const SETTINGS = {
  filters: [BANK.jobs],
  ackWaitSeconds: LEASE_MS / 1000,
  maxAttempts: 100,
  backoffSeconds: [1],
};
const WORKERS = 4;
const BATCH = 5_000;
const PATIENCE_MS = 180_000;

class Transfers extends Campaign {
  figures: Readonly<Record<string, number>> = {};
  readonly #cluster: Cluster;
  readonly #random: () => number;
  readonly #workers: Loader[] = [];
  readonly #notes: Note[] = [];
  #published = 0;

  constructor(cluster: Cluster, random: () => number) {
    super(console.log);
    this.#cluster = cluster;
    this.#random = random;
  }

  async carryOut(jobs: number, rounds: number): Promise<void> {
    const nodes = this.#cluster.nodes.map(({ http }) => http);
    await this.step(async () => {
      const client = new AnyNode(nodes);
      await BANK.open((request) => client.insist(0, request)).finally(() => client.close());
      await askJson(this.#cluster, PATH, withJson("PUT", SETTINGS));
      while (this.#workers.length < WORKERS)
        await this.#hire({ nodes, name: BANK.consumer, accounts: ACCOUNTS });
    });
    await this.run(rounds, (round) => this.#round(round, Math.ceil((jobs * round) / rounds)));
    await this.step(() => this.#untilQuiet());
    await Promise.all(this.#workers.map((worker) => worker.stop()));
    await this.step(() => this.#check());
  }

  async #hire(args: WorkArgs): Promise<void> {
    const worker = await Loader.start("load/campaigns/transfers/worker.js");
    this.#workers.push(worker);
    worker.child.onLine((line) => {
      if (line.startsWith('{"outcome"')) this.#notes.push(JSON.parse(line) as Note);
    });
    void worker.child.exited.then((code) => {
      if (code !== null) this.report("wrong_answer", `a worker gave up: ${lastLine(worker.child.tail)}`);
    });
    await worker.ask("work", args);
  }

  /** One worker wakes soon after its leases end, and races its successors. The other wakes when its jobs are done. */
  async #round(round: number, goal: number): Promise<string> {
    const fresh = goal - this.#published;
    const someWork = (): Promise<void> =>
      waitForMore(
        fresh * (0.05 + 0.15 * this.#random()),
        [["leases ended", () => this.#notes.length]],
        PATIENCE_MS,
      );
    const [early, late] = [round, round + 1].map((seat) => this.#workers[seat % WORKERS]?.child);
    while (this.#published < goal) {
      const length = Math.min(BATCH, goal - this.#published);
      await publishBatch(
        this.#cluster,
        BANK.jobs,
        Array.from({ length }, () => String(this.#published++)),
      );
    }
    await someWork();
    for (const child of [early, late]) child?.signal("SIGSTOP");
    await someWork();
    const leader = await this.#cluster.leader();
    await leader.kill();
    // A new leader renews all leases.
    await this.#cluster.leader();
    await Promise.all([
      leader.start(),
      delay(LEASE_MS * (1 + this.#random() / 2)).then(() => early?.signal("SIGCONT")),
    ]);
    const view = (): Promise<ConsumerView> => askJson(this.#cluster, PATH);
    if (!(await waitUntil(async () => (await view()).lag === 0, PATIENCE_MS + 20 * fresh, 200)))
      throw new Error(`jobs are left: ${JSON.stringify(await view())}`);
    late?.signal("SIGCONT");
    return `two workers paused and the leader, node ${leader.id}, killed; ${formatNumber(goal)} jobs done`;
  }

  /** The worker that woke last still tries its old jobs. */
  async #untilQuiet(): Promise<void> {
    for (let heard = -1; heard < this.#notes.length; await delay(LEASE_MS)) heard = this.#notes.length;
  }

  async #check(): Promise<void> {
    const behind = await this.#cluster.waitUntilEqual(PATIENCE_MS);
    if (behind !== null) throw new Error(behind);
    const published = this.#published;
    const outcomes = this.#notes.map(({ outcome }) => outcome);
    const ofPaused = this.#notes.filter(({ wasPaused }) => wasPaused).map(({ outcome }) => outcome);
    const { done } = await askJson<ConsumerView>(this.#cluster, PATH);
    if (done !== published)
      this.report("wrong_answer", `the consumer counts ${done} of ${published} as done`);
    for (const { id, http } of this.#cluster.nodes) {
      const connection = new HttpConnection(http);
      const journal: Entry[] = [];
      await readHistory(connection, BANK.journal, ({ payload = "" }) => journal.push(JSON.parse(payload)));
      const balances = await BANK.balances((request) => connection.ask(...request));
      connection.close();
      this.reportAll(`node ${id}`, audit({ published, journal, balances, outcomes }));
      const fenced = countFenced(journal, ofPaused);
      if (fenced === 0) this.report("stuck", "no paused worker was refused, so the run proves nothing");
      this.figures = {
        jobs: published,
        results: resultsIn(journal).length,
        "sum before": ACCOUNTS * OPENING_BALANCE,
        "sum after": sumOf(balances),
        "conflicts of versions": sumOf(outcomes.map(({ conflicts }) => conflicts)),
        "results of paused workers refused": fenced,
        "leaders killed": this.rounds,
      };
      if (this.violations.length > 0) return;
    }
  }
}

runMain(async () => {
  const given = new Options(["jobs", "rounds", "seed"]);
  const rounds = given.number("rounds", 8);
  const [jobs, seed] = [given.number("jobs", 20_000, 250 * rounds), given.seed()];
  setDeadline((rounds + 2) * PATIENCE_MS + 20 * jobs, "transfers campaign");
  console.log(`transfers campaign: ${formatNumber(jobs)} jobs, ${rounds} rounds, --seed ${seed}`);
  const { figures, violations } = await inDirectory("transfers", async (directory) => {
    const cluster = await Cluster.start({ size: 3, terrain: new LoopbackTerrain(directory) });
    const campaign = new Transfers(cluster, seededRandom(seed));
    await campaign.carryOut(jobs, rounds);
    await cluster.close();
    return campaign;
  });
  for (const [name, value] of Object.entries(figures)) console.log(`${name}: ${formatNumber(value)}`);
  console.log(`violations: ${violations.length}`);
  return violations.length === 0 ? 0 : 1;
});
