/** Checks the rules of docs/internals/replication.md, "Who should lead", on clusters with seeded faults. */
import { expect, test } from "vitest";
import { sample } from "../../../support/effort.ts";
import { seededRandom } from "../../../support/seeded-random.ts";
import { type Faults, ModelCluster, type Move } from "./model.ts";
import { policyOfThisBuild } from "./this-build.ts";

const SEEDS = Array.from({ length: sample(150, 3_000) }, (_, seed) => seed + 1);

const pathOf = ({ moves }: ModelCluster): string => ["1", ...moves.map(({ to }) => to)].join(" ");

function drawFaults(unit: () => number): Faults[] {
  const faults = Array.from({ length: unit() < 0.5 ? 3 : 5 }, (): Faults => {
    const isSlow = unit() < 0.35;
    return {
      isFull: unit() < 0.15,
      isDamaged: unit() < 0.35,
      keepsMore: unit() < 0.3,
      ...(isSlow && { slow: unit() < 0.7 ? "always" : "as leader" }),
    };
  });
  const absences: Faults[] = [{}, {}, { isDown: true }, { isBehind: true }, { needsSnapshot: true }];
  Object.assign(faults.at(-1)!, absences[Math.floor(absences.length * unit())]);
  return faults;
}

function expectFitSuccessor({ faults: { from, to } }: Move, story: string): void {
  expect(Boolean(to.isDown || to.isFull || to.needsSnapshot), story).toBe(false);
  if (!from.isFull) expect(Boolean(to.isDamaged), story).toBe(false);
}

test.each<[string, Faults[], string]>([
  ["a slow leader passes over a damaged member", [{ slow: "always" }, { isDamaged: true }, {}], "1 3"],
  ["a slow leader passes over a full member", [{ slow: "always" }, { isFull: true }, {}], "1 3"],
  [
    "a slow leader stays if all others are damaged",
    [{ slow: "always" }, { isDamaged: true }, { isDamaged: true }],
    "1",
  ],
  [
    "disks that are slow only under a leader's load are each tried once",
    [{ slow: "as leader" }, { slow: "as leader" }, { slow: "as leader" }],
    "1 2 3",
  ],
  [
    "a slow leader with the longest retention hands over only after it has sent the snapshot",
    [{}, { slow: "always", keepsMore: true }, {}, {}, { needsSnapshot: true }],
    "1 2 3",
  ],
])("%s", async (_title, faults, path) => {
  const cluster = new ModelCluster(faults, policyOfThisBuild);
  await cluster.run(600);
  expect(pathOf(cluster)).toBe(path);
});

test("while the faults stay the same, leadership settles on a member that is as fit as any", async () => {
  for (const seed of SEEDS) {
    const faults = drawFaults(seededRandom(seed).unit);
    const cluster = new ModelCluster(faults, policyOfThisBuild);
    await cluster.run(300);
    const story = `seed ${seed}, leaders ${pathOf(cluster)}, faults ${JSON.stringify(faults)}`;
    expect(new Set(cluster.moves.map(({ from }) => from)).size, story).toBe(cluster.moves.length);
    for (const move of cluster.moves) expectFitSuccessor(move, story);
    const leader = cluster.faultsOf(cluster.leaderId);
    const withSpace = cluster.ids.filter(
      (id) => !cluster.faultsOf(id).isFull && !cluster.faultsOf(id).isDown,
    );
    const intact = withSpace.filter((id) => cluster.isCaughtUp(id) && !cluster.faultsOf(id).isDamaged);
    if (2 * withSpace.length > faults.length) expect(leader.isFull, story).toBe(false);
    if (intact.length > 0) expect(leader.isDamaged, story).toBe(false);
  }
});

test("while faults come and go, only a full disk makes a member hand over twice within a minute", async () => {
  for (const seed of SEEDS) {
    const { unit } = seededRandom(seed);
    const cluster = new ModelCluster([{}, {}, {}], policyOfThisBuild);
    for (let round = 0; round < 20; round += 1) {
      const leader = cluster.leaderId;
      const isFull = unit() < 0.3;
      for (const id of cluster.ids)
        Object.assign(cluster.faultsOf(id), { isFull: isFull && id === leader, isDamaged: unit() < 0.5 });
      await cluster.run(1);
      if (isFull) expect(cluster.leaderId, `seed ${seed}`).not.toBe(leader);
      await cluster.run(Math.floor(20 * unit()));
    }
    const lastAt = new Map<string, number>();
    for (const { from, second, faults } of cluster.moves) {
      if (!faults.from.isFull)
        expect(second - (lastAt.get(from) ?? -60), `seed ${seed}`).toBeGreaterThanOrEqual(60);
      lastAt.set(from, second);
    }
  }
});
