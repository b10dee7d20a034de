/**
 * Checks versions, transactions, schedules and requests after a restore. Whatever is in the backup must keep working.
 * Versions, idempotency keys and job receipts from after the backup must not be accepted.
 */
import { strict as assert } from "node:assert";
import { recordsOf } from "../../lib/ask-cluster.ts";
import type { Cluster } from "../../lib/cluster.ts";
import {
  type Ask,
  bodyOf,
  type Committed,
  committing,
  expectConflict,
  type Held,
  patching,
  readValue,
  repeatable,
  writing,
} from "../../lib/retained-api.ts";
import {
  addJobs,
  askAt,
  checkRequests,
  checkSchedules,
  scheduling,
  takeJob,
  waitForTransactions,
} from "../harness/probes.ts";

export const PREFIX = "shop/";
const VALUE = `${PREFIX}value`;
const RESULTS = `${PREFIX}results`;
const TICKS = `${PREFIX}ticks`;
const CONSUMER = "shop";
const KEPT = repeatable(
  committing({
    if: [{ topic: VALUE, absent: true }],
    publish: [{ topic: VALUE, payload: '{"a":1}', retain: true }],
  }),
);
/** A transaction that is made after the backup. It takes so many positions that a write after the restore is sure to reuse one of them. */
const LOST = repeatable(
  committing({ publish: Array(1_000).fill({ topic: VALUE, payload: "{}", retain: true }) }),
);

const versionsIn = ({ published }: Committed): string[] => published.map(({ id }) => id);
const positionOf = (version = ""): number => Number.parseInt(version, 10);

export class Transactions {
  readonly #kept: Committed;
  /** All job receipts that were issued before the restore. */
  readonly #receipts: Held[];
  #lostVersions: readonly string[] = [];

  private constructor(kept: Committed, held: Held) {
    this.#kept = kept;
    this.#receipts = [held];
  }

  /** Creates the state that the backup will contain. Call this before the backup. */
  static async begin(cluster: Cluster): Promise<Transactions> {
    await waitForTransactions(cluster);
    const ask = askAt(await cluster.leader());
    for (const request of scheduling(TICKS)) bodyOf(await ask(request), 201);
    await addJobs(ask, CONSUMER, `${PREFIX}jobs`, 2);
    return new Transactions(bodyOf(await ask(KEPT), 201), await takeJob(ask, CONSUMER));
  }

  /** Creates versions, an idempotency key and a job receipt that the restore will lose. */
  async goBeyondBackup(cluster: Cluster): Promise<void> {
    const ask = askAt(await cluster.leader());
    this.#lostVersions = versionsIn(bodyOf(await ask(LOST), 201));
    this.#receipts.push(await takeJob(ask, CONSUMER));
  }

  /** Checks the restored or recovered cluster, and resolves with a line for the log. */
  async check(cluster: Cluster): Promise<string> {
    const sinceMs = Date.now();
    const [version = ""] = versionsIn(this.#kept);
    for (const ask of cluster.nodes.map(askAt)) {
      assert.deepEqual(bodyOf(await ask(KEPT), 201), this.#kept);
      assert.deepEqual(await readValue(ask, VALUE), { version, payload: '{"a":1}' });
    }
    const ask = askAt(await cluster.leader());
    for (const lost of this.#lostVersions.slice(0, 1))
      expectConflict(await ask(writing(VALUE, "{}", { version: lost })), { version });
    assert.equal(bodyOf(await ask(patching(VALUE, '{"b":2}', { version })), 200).payload, '{"a":1,"b":2}');
    const lost = this.#lostVersions.length > 0 ? await this.#checkLostVersions(ask) : "";
    await this.#checkReceipts(ask, cluster);
    await checkRequests(cluster, `${PREFIX}calls`);
    await checkSchedules(cluster, TICKS, sinceMs);
    return `a version, a repeated transaction, schedules and requests work; old receipts refused: ${this.#receipts.length}${lost}`;
  }

  async #checkLostVersions(ask: Ask): Promise<string> {
    const write = async (): Promise<string> => bodyOf(await ask(writing(VALUE, "{}")), 201).id;
    let version = await write();
    while (positionOf(version) < positionOf(this.#lostVersions[0])) version = await write();
    const twin = this.#lostVersions.find((lost) => positionOf(lost) === positionOf(version));
    assert(twin, `no lost version has the position of ${version}`);
    expectConflict(await ask(writing(VALUE, "{}", { version: twin })), { version });
    expectConflict(await ask(patching(VALUE, "{}", { version: twin })), { version });
    expectConflict(await ask(committing({ if: [{ topic: VALUE, version: twin }] })), { version });
    // The transaction's idempotency key was lost too, so the transaction is applied again.
    const again = versionsIn(bodyOf(await ask(LOST), 201));
    assert(!again.some((one) => this.#lostVersions.includes(one)), "a lost version came again");
    return `; the lost ${twin} does not match ${version}`;
  }

  /** Checks that job receipts from before the restore are refused, even while the same job is leased again. */
  async #checkReceipts(ask: Ask, cluster: Cluster): Promise<void> {
    const fresh = await takeJob(ask, CONSUMER);
    for (const held of this.#receipts) {
      for (const list of ["if", "done"]) {
        const answer = await ask(
          committing({ [list]: [held], publish: [{ topic: RESULTS, payload: "stale" }] }),
        );
        expectConflict(answer, { code: "lease_lost", part: `${list}[0]` });
      }
    }
    bodyOf(await ask(committing({ done: [fresh], publish: [{ topic: RESULTS, payload: "fresh" }] })), 201);
    assert.deepEqual(
      (await recordsOf(cluster, RESULTS)).map(({ payload }) => payload),
      ["fresh"],
    );
  }
}
