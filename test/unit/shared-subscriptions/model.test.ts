/**
 * A seeded model of one shared subscription. Workers come and go, lose permissions, refuse messages and crash,
 * while the leader's reads arrive late. Each message must be processed or become a dead letter, exactly once.
 */
import { expect, it } from "vitest";
import type { Command } from "../../../src/state-machine/command.ts";
import { Chance } from "../../sim/world/chance.ts";
import { sample } from "../../support/effort.ts";
import { GROUP, WORKERS, World } from "./world.ts";

const SEEDS = sample(40, 1_000);
/** The first level of each is the key of an ordered group. */
const TOPICS = ["1/x", "1/y", "2/x", "2/y", "3/x", "4/x", "5/x", "6/x"];

const numberOf = (payload: string): number => Number(payload.split(":")[1]);

class Run {
  readonly world: World;
  readonly chance: Chance;
  readonly isOrdered: boolean;
  readonly hasDenials: boolean;
  readonly published: string[] = [];
  readonly processed: string[] = [];
  readonly refused: string[] = [];
  readonly poison = new Set<string>();
  readonly denied = new Set<string>();
  /** The leader's commands that are still on their way. */
  late: Command[] = [];

  constructor(seed: number) {
    const chance = new Chance(seed);
    this.chance = chance;
    this.isOrdered = chance.of(0.6);
    this.hasDenials = chance.of(0.5);
    this.world = new World({ sharedWindowMax: chance.pick([1, 4, 12, 100]) }, this.isOrdered ? 2 : null);
    this.world.apply({ kind: "put-group", ...GROUP, workers: null, seek: null });
    this.world.onAssigned = (worker, item) =>
      expect(this.mayRead(worker, this.world.payloadOf(item))).toBe(true);
  }

  mayRead(worker: string, payload: string): boolean {
    return !this.denied.has(`${worker} ${payload.split(":")[0]}`);
  }

  isConnected(worker: string): boolean {
    return Boolean(this.world.session(worker)?.owner);
  }

  connect(worker: string): void {
    this.world.connect(worker, { window: this.chance.pick([1, 3, 256]) });
  }

  publish(count: number, mayBePoison: boolean): void {
    const payloads = this.world.publish(Array.from({ length: count }, () => this.chance.pick(TOPICS)));
    for (const payload of payloads) if (mayBePoison && this.chance.of(0.02)) this.poison.add(payload);
    this.published.push(...payloads);
  }

  /** Lets a worker handle up to `count` of its messages, in order. */
  work(worker: string, count: number): void {
    const { world } = this;
    for (const item of world.session(worker)!.shared.slice(0, count)) {
      const payload = world.payloadOf(item);
      if (this.poison.has(payload)) {
        world.disconnect(worker);
        return;
      }
      const isRefused = this.chance.of(0.02);
      (isRefused ? this.refused : this.processed).push(payload);
      world.report(worker, {
        done: [item.position],
        ...(isRefused && { setAside: [{ position: item.position, reason: "no" }] }),
      });
    }
  }

  toggleDenial(rule: string): void {
    const [worker = "", topic] = rule.split(" ");
    const wasDenied = this.denied.delete(rule);
    if (!wasDenied) this.denied.add(rule);
    this.world.access(wasDenied ? "undeny" : "deny", worker, `t/${topic}`);
  }

  async step(): Promise<void> {
    const { world, chance } = this;
    const worker = chance.pick(WORKERS);
    const action = chance.whole(0, 19);
    if (action < 4) this.publish(chance.pick([1, 1, 3, 12]), true);
    else if (action < 8) {
      world.submit(this.late);
      this.late = await world.leaderCommands();
    } else if (action === 8) world.restart();
    else if (action === 9) world.wait(chance.pick([100, 4_000, 130_000]));
    else if (action === 10 && this.hasDenials) {
      const topic = chance.pick(TOPICS.slice(0, 3));
      for (const name of chance.of(0.5) ? WORKERS : [worker]) this.toggleDenial(`${name} ${topic}`);
    } else if (!this.isConnected(worker)) this.connect(worker);
    else if (action === 11) {
      // The node returns what it has not sent, so a message that does not crash workers is rarely blamed.
      world.report(worker, { window: 0, begun: [] });
      world.disconnect(worker);
    } else this.work(worker, chance.pick([1, 5, 300]));
  }

  /** Runs the leader and all workers, with a trickle of new messages, until `isDone` holds. */
  async runUntil(isDone: () => boolean): Promise<void> {
    for (let round = 0; !isDone(); round += 1) {
      if (round === 400) throw new Error(`stuck with ${this.unfinished().join()}`);
      this.publish(round % 2, false);
      for (const worker of WORKERS) {
        if (!this.isConnected(worker)) this.connect(worker);
        await this.world.lead();
        this.work(worker, 300);
      }
      await this.world.lead();
    }
  }

  unfinished(): string[] {
    const finished = new Set([...this.processed, ...this.world.letters]);
    return this.published.filter((payload) => !finished.has(payload));
  }
}

it.each(Array.from({ length: SEEDS }, (_, seed) => seed))("seed %i", async (seed) => {
  const run = new Run(seed);
  const { world } = run;
  for (let step = 0; step < 150; step += 1) await run.step();

  // What anybody may read gets through, although the other topics wait.
  const before = new Set(run.published);
  const isDue = (payload: string): boolean =>
    before.has(payload) && WORKERS.some((worker) => run.mayRead(worker, payload));
  await run.runUntil(() => !run.unfinished().some(isDue));
  expect(world.group.waiting + world.steady.machine.shares.counts.held).toBe(run.unfinished().length);
  for (const rule of [...run.denied]) run.toggleDenial(rule);
  await run.runUntil(() => run.unfinished().length === 0);
  world.restart();

  expect([...run.processed, ...world.letters].sort()).toEqual([...run.published].sort());
  expect([...world.letters].sort()).toEqual([...run.poison, ...run.refused].sort());
  expect(Object.values(world.group.outcomes.dropped)).toEqual([0, 0, 0, 0, 0]);
  expect([
    world.group.waiting,
    world.group.stored.bookmarks.size,
    world.group.outcomes.suspects.heldBack(),
  ]).toEqual([0, 0, []]);
  if (!run.isOrdered) return;
  // A denied topic falls behind the others of its key.
  const keyOf = (payload: string): string => payload.slice(0, run.hasDenials ? 3 : 1);
  for (const key of new Set(run.processed.map(keyOf))) {
    const numbers = run.processed.filter((payload) => keyOf(payload) === key).map(numberOf);
    expect(numbers).toEqual(numbers.toSorted((a, b) => a - b));
  }
});
