/** Compares the collections of ready and leased jobs with a sorted array and a `Set`. */
import { expect, test } from "vitest";
import { JobList, OldestFirst } from "../../../src/state-machine/consumers/job-lists.ts";
import { seededRandom } from "../../support/seeded-random.ts";

interface Job {
  readonly number: number;
  place: number;
}

test.each([1, 2, 3])("with random leases, retries and removals (seed %i), both keep their order", (seed) => {
  const { unit } = seededRandom(seed);
  const pick = (jobs: readonly Job[]): Job | undefined => jobs[Math.floor(unit() * jobs.length)];
  const [ready, open] = [new OldestFirst<Job>(), new JobList<Job>()];
  let expectedReady: Job[] = [];
  const expectedOpen = new Set<Job>();
  let lastNumber = 0;
  const leaveReady = (job: Job): void => {
    ready.delete(job);
    expectedReady = expectedReady.filter((other) => other !== job);
  };
  for (let step = 0; step < 4_000; step += 1) {
    const chance = unit();
    const [oldest] = expectedReady;
    const leased = pick([...expectedOpen]);
    // Phases without new jobs alternate with the others, so that the collections both grow and become empty.
    if (chance < 0.4 && step % 2_000 < 1_400) {
      lastNumber += 1;
      const job = { number: lastNumber, place: 0 };
      ready.add(job);
      expectedReady.push(job);
    } else if (chance < 0.45 && oldest !== undefined) leaveReady(pick(expectedReady)!);
    else if (chance < 0.75 && oldest !== undefined) {
      leaveReady(oldest);
      open.add(oldest);
      expectedOpen.add(oldest);
    } else if (leased !== undefined) {
      open.delete(leased);
      expectedOpen.delete(leased);
      if (unit() < 0.3) {
        ready.add(leased);
        expectedReady = [...expectedReady, leased].sort((one, other) => one.number - other.number);
      }
    }
    expect(ready.first).toBe(expectedReady[0]);
    expect([ready.size, open.size]).toEqual([expectedReady.length, expectedOpen.size]);
    if (step % 50 === 0) expect([...open]).toEqual([...expectedOpen]);
  }
});

test("jobs that arrive in order are taken with a constant number of comparisons each", () => {
  const ready = new OldestFirst<Job>();
  let reads = 0;
  for (let number = 1; number <= 10_000; number += 1)
    ready.add({
      place: 0,
      get number() {
        reads += 1;
        return number;
      },
    });
  for (let job = ready.first; job !== undefined; job = ready.first) ready.delete(job);
  expect(reads).toBe(2 * 10_000);
});

test("when one job stays leased while many others pass, the list does not grow", () => {
  const open = new JobList<Job>();
  open.add({ number: 0, place: 0 });
  let highest = 0;
  for (let number = 1; number <= 10_000; number += 1) {
    const job = { number, place: 0 };
    open.add(job);
    highest = Math.max(highest, job.place);
    open.delete(job);
  }
  expect(highest).toBeLessThan(300);
  expect([...open]).toEqual([{ number: 0, place: 0 }]);
});
