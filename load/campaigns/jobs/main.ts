/**
 * `npm run campaign jobs -- [--jobs 20000] [--rounds 6] [--seed N]`: four workers pull from one consumer on three nodes, and each round kills
 * workers and the leader. Exit code 1 when a job is not done, comes again after its acknowledgement, or is not dead exactly when it must be.
 */
import { Cluster } from "../../lib/cluster.js";
import { BATCH_BODY, type ConsumerView, JSON_BODY } from "../../lib/consumer-api.js";
import { HttpConnection, readHistory, topicPath } from "../../lib/http-client.js";
import { Loader } from "../../lib/loader.js";
import { Options } from "../../lib/options.js";
import { delay, runMain, seededRandom, setDeadline, waitUntil } from "../../lib/support.js";
import { formatNumber, renderText } from "../../lib/table.js";
import { LoopbackTerrain } from "../../lib/terrain.js";
import { Campaign, inDirectory, waitForMore } from "../harness/campaign.js";
import { AnyNode } from "./any-node.js";
import { Ledger, type Note } from "./ledger.js";
import type { WorkArgs } from "./worker.js";

const CONSUMER = "jobs";
const PATH = `/consumers/${CONSUMER}`;
/** A good job would have to meet a kill in each of its attempts to become a dead letter. */
const SETTINGS = {
  filters: ["jobs/#"],
  from: "earliest",
  ackWaitSeconds: 2,
  maxAttempts: 8,
  backoffSeconds: [1],
};
const WORKERS = 4;
const TOPICS = 7;
const BATCH = 50;
const BATCH_PAUSE_MS = 50;
/** Published before the consumer exists. At full size this is more than the replicated table holds, so new leaders have to refill it. */
const BACKLOG_SHARE = 0.6;
const PATIENCE_MS = 180_000;

class Jobs extends Campaign {
  readonly ledger = new Ledger();
  published = 0;
  workersKilled = 0;
  letters = 0;
  readonly #cluster: Cluster;
  readonly #client: AnyNode;
  readonly #random: () => number;
  readonly #workers = new Map<number, Loader>();

  constructor(cluster: Cluster, random: () => number) {
    super(console.log);
    this.#cluster = cluster;
    this.#client = new AnyNode(cluster.nodes.map(({ http }) => http));
    this.#random = random;
  }

  async carryOut(jobs: number, rounds: number): Promise<void> {
    const backlog = Math.floor(jobs * BACKLOG_SHARE);
    await this.step(async () => {
      await this.#publishUpTo(backlog, 0);
      await this.#client.ask(0, "PUT", PATH, JSON.stringify(SETTINGS), JSON_BODY);
      for (let seat = 0; seat < WORKERS; seat++) await this.#hire(seat);
    });
    await this.run(rounds, async (round) => {
      const goal = backlog + Math.ceil(((jobs - backlog) * round) / rounds);
      const fresh = goal - this.published;
      const [told] = await Promise.all([this.#kill(round, fresh), this.#publishUpTo(goal, BATCH_PAUSE_MS)]);
      // This spreads the rounds over the whole run, so that the last ones meet workers that have caught up.
      await this.#waitForWork((0.9 * jobs * round) / rounds - this.ledger.count("worked"));
      return told;
    });
    await this.step(() => this.#check());
    for (const seat of [...this.#workers.keys()]) await this.#dismiss(seat);
    this.#client.close();
  }

  /** A batch that is sent again has the same Idempotency-Key, so each job is stored once. */
  async #publishUpTo(goal: number, pauseMs: number): Promise<void> {
    for (let batch = 0; this.published < goal; batch++) {
      const first = this.published;
      const jobs = Array.from({ length: Math.min(BATCH, goal - first) }, (_, at) => first + at);
      const headers = { ...BATCH_BODY, "idempotency-key": `from-${first}` };
      const path = `${topicPath(`jobs/${batch % TOPICS}`)}/messages`;
      await this.#client.ask(batch, "POST", path, jobs.join("\n"), headers);
      this.published += jobs.length;
      await delay(pauseMs);
    }
  }

  async #hire(seat: number): Promise<void> {
    const worker = await Loader.start("load/campaigns/jobs/worker.js");
    this.#workers.set(seat, worker);
    worker.child.onLine((line) => {
      // A kill may cut the last line short.
      if (line.startsWith('{"kind"') && line.endsWith("}")) this.ledger.add(JSON.parse(line) as Note);
    });
    void worker.child.exited.then((code) => {
      if (code !== null)
        this.report("wrong_answer", `a worker gave up: ${worker.child.tail.split("\n").at(-1)}`);
    });
    const args: WorkArgs = {
      nodes: this.#cluster.nodes.map(({ http }) => http),
      home: seat,
      consumer: CONSUMER,
    };
    await worker.ask("work", args);
  }

  async #dismiss(seat: number): Promise<void> {
    await this.#workers.get(seat)?.stop();
    this.#workers.delete(seat);
  }

  #waitForWork(count: number): Promise<void> {
    return waitForMore(count, [["jobs done", () => this.ledger.count("worked")]], PATIENCE_MS);
  }

  /** Kills a worker at its work, and a little later the leader together with another worker. */
  async #kill(round: number, fresh: number): Promise<string> {
    const seats = [round % WORKERS, (round + 1) % WORKERS] as const;
    const leader = await this.#cluster.leader();
    await this.#waitForWork(fresh * 0.2 * this.#random());
    await this.#dismiss(seats[0]);
    await this.#waitForWork(fresh * 0.2 * this.#random());
    const done = this.ledger.count("worked");
    await Promise.all([leader.kill(), this.#dismiss(seats[1])]);
    this.workersKilled += seats.length;
    await Promise.all(seats.map((seat) => this.#hire(seat)));
    await this.#cluster.leader();
    await leader.start();
    return `two workers and the leader, node ${leader.id}, killed at ${formatNumber(done)} jobs done`;
  }

  async #view(node: number): Promise<ConsumerView> {
    return (await this.#client.ask<ConsumerView>(node, "GET", PATH)).json;
  }

  async #check(): Promise<void> {
    if (!(await waitUntil(async () => (await this.#view(0)).lag === 0, PATIENCE_MS, 200)))
      throw new Error(`jobs are left: ${JSON.stringify(await this.#view(0))}`);
    // A job whose lease had outlived its acknowledgement would come again within this time.
    await delay(2 * SETTINGS.ackWaitSeconds * 1000);
    for (const seat of [...this.#workers.keys()]) await this.#dismiss(seat);
    const behind = await this.#cluster.waitUntilEqual(PATIENCE_MS);
    if (behind !== null) throw new Error(behind);
    for (const [at, { id, http }] of this.#cluster.nodes.entries()) {
      const letters: number[] = [];
      const connection = new HttpConnection(http);
      await readHistory(connection, `$dead/${CONSUMER}`, ({ payload }) => letters.push(Number(payload)));
      connection.close();
      this.letters = letters.length;
      const outcome = { published: this.published, letters, counts: await this.#view(at) };
      this.reportAll(`node ${id}`, this.ledger.judge({ ...outcome, maxAttempts: SETTINGS.maxAttempts }));
      if (this.violations.length > 0) return;
    }
  }
}

runMain(async () => {
  const given = new Options(["jobs", "rounds", "seed"]);
  const rounds = given.number("rounds", 6);
  const [jobs, seed] = [given.number("jobs", 20_000, 100 * rounds), given.seed()];
  setDeadline((rounds + 2) * PATIENCE_MS + 10 * jobs, "jobs campaign");
  console.log(`jobs campaign: ${formatNumber(jobs)} jobs, ${rounds} rounds, --seed ${seed}`);
  const run = await inDirectory("jobs", async (directory) => {
    const cluster = await Cluster.start({ size: 3, terrain: new LoopbackTerrain(directory) });
    const campaign = new Jobs(cluster, seededRandom(seed));
    await campaign.carryOut(jobs, rounds);
    await cluster.close();
    return campaign;
  });
  const figures = {
    published: run.published,
    done: run.ledger.count("worked"),
    "dead letters": run.letters,
    "acknowledgement answered": run.ledger.count("acknowledged"),
    "offered again": run.ledger.offeredAgain,
    "workers killed": run.workersKilled,
    "leaders killed": run.rounds,
    violations: run.violations.length,
  };
  const rows = [Object.values(figures).map(formatNumber)];
  const notes = [
    "One job in a hundred always fails. A job is offered again when its lease ends without an answer.",
  ];
  console.log(`\n${renderText({ title: "Jobs through kills", columns: Object.keys(figures), rows, notes })}`);
  return run.violations.length === 0 ? 0 : 1;
});
