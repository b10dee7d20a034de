/** Tests which topics are evicted when meters, jobs and orders share a node, under many ways of naming them. */
import { describe, expect, it } from "vitest";
import { publishOf } from "../commands/arbitrary-command.ts";
import { idOf, type Kind, NAMINGS, type Naming } from "./namings.ts";
import { DAY_MS, Stage, type StageOptions } from "./stage.ts";

const FLAT: Naming = (kind, n) => idOf(kind, n);
const PLAIN: Naming = (kind, n) => `${kind}/${n}/status`;
const MORE_NAMINGS: Record<string, Naming> = {
  ...NAMINGS,
  "three topics for each id": (kind, n) => `${kind}/${Math.floor(n / 3)}/part${n % 3}`,
  "many small branches": (kind, n) => (kind === "meters" ? `room${n}/gas/meter` : `${kind}${n % 100}/${n}`),
};

class Site extends Stage {
  readonly #nameOf: Naming;

  constructor(nameOf: Naming, options: StageOptions) {
    super(options);
    this.#nameOf = nameOf;
  }

  /** Publishes to the topics numbered from `from` up to `to`, and returns the number of refusals. */
  send(
    kind: Kind,
    from: number,
    to: number,
    { retain = false, user = undefined as string | undefined } = {},
  ): number {
    let refusals = 0;
    for (let n = from; n < to; n += 1) {
      if (this.submit(publishOf(this.#nameOf(kind, n), "x", {}, { retain }), user) !== "taken") refusals += 1;
      if (n % 10 === 0) this.commit();
    }
    this.commit();
    return refusals;
  }

  /** Reads the meters twice, `gapMs` apart, and then lets two days pass. */
  readMetersTwice(count: number, gapMs: number, user?: string): void {
    this.send("meters", 0, count, { user });
    this.wait(gapMs);
    this.send("meters", 0, count, { user });
    this.wait(2 * DAY_MS);
  }

  /** Returns how many of the topics numbered from `from` up to `to` have been evicted. */
  lost(kind: Kind, from: number, to: number): number {
    const names = Array.from({ length: to - from }, (_, n) => this.#nameOf(kind, from + n));
    return new Set(names).intersection(new Set(this.evicted)).size;
  }
}

describe.each(Object.entries(MORE_NAMINGS))("with %s", (_, nameOf) => {
  it("meters keep their first reading when jobs reach the topic limit", () => {
    const site = new Site(nameOf, { topicsMax: 100 });
    site.send("meters", 0, 20);
    expect([site.send("jobs", 0, 300), site.lost("meters", 0, 20)]).toEqual([0, 0]);
  });

  it("meters keep their history when retained jobs fill the memory", () => {
    const site = new Site(nameOf, { limitBytes: 2 ** 19 });
    site.readMetersTwice(30, 2 * DAY_MS);
    expect(site.send("jobs", 0, 500, { retain: true })).toBeGreaterThan(0);
    expect(site.evicted).toEqual([]);
  });

  it("orders that are updated for three days replace only jobs and finished orders", () => {
    const site = new Site(nameOf, { topicsMax: 400 });
    site.send("meters", 0, 5);
    site.send("jobs", 0, 500);
    for (let day = 0; day < 20; day += 1) {
      const [from, to] = [40 * Math.max(0, day - 3), 40 * (day + 1)];
      expect([site.send("orders", from, to), site.lost("orders", from, to)]).toEqual([0, 0]);
      site.wait(DAY_MS);
    }
    expect(site.lost("meters", 0, 5)).toBe(0);
  });
});

it.each([
  ["are retained", { retain: true }],
  ["are used once", {}],
])("with names of one level, a few meters keep their history beside jobs that %s", (_, options) => {
  const site = new Site(FLAT, { topicsMax: 400 });
  site.readMetersTwice(30, 2 * DAY_MS);
  site.send("jobs", 0, 600, options);
  expect(site.lost("meters", 0, 30)).toBe(0);
});

it("one user's year-old meters outlast another's jobs, although they are more", () => {
  const site = new Site(PLAIN, { topicsMax: 100, users: ["ana", "rui"] });
  site.readMetersTwice(70, 365 * DAY_MS, "ana");
  expect([site.send("jobs", 0, 100, { user: "rui" }), site.lost("meters", 0, 70)]).toEqual([0, 0]);
});

it("a new meter replaces a job, and not one of the more numerous year-old meters", () => {
  const site = new Site(PLAIN, { topicsMax: 100 });
  site.readMetersTwice(80, 365 * DAY_MS);
  site.send("jobs", 0, 20);
  expect([site.send("meters", 80, 81), site.evicted]).toEqual([0, ["jobs/0/status"]]);
});

it("a node that is full of long histories refuses a new branch", () => {
  const site = new Site(PLAIN, { topicsMax: 100 });
  site.readMetersTwice(100, 2 * DAY_MS);
  expect([site.publish("jobs/1/status"), site.evicted]).toEqual(["too_many_topics", []]);
});

it("the jobs of many small users count together against one user's meters", () => {
  const users = Array.from({ length: 30 }, (_, n) => `user${n}`);
  const site = new Site(PLAIN, { topicsMax: 100, users: ["ana", ...users] });
  site.send("meters", 0, 20, { user: "ana" });
  for (let n = 0; n < 150; n += 1) site.send("jobs", n, n + 1, { user: users[n % users.length] });
  expect(site.lost("meters", 0, 20)).toBe(0);
});

it("in a branch that two users share, the one with more idle topics loses them", () => {
  const site = new Site(PLAIN, { topicsMax: 100, users: ["ana", "rui"] });
  site.send("jobs", 0, 20, { user: "ana" });
  site.send("jobs", 20, 300, { user: "rui" });
  expect(site.lost("jobs", 0, 20)).toBe(0);
});

it("a monthly meter keeps its first reading on a node that has little room beyond the orders in progress", () => {
  const site = new Site(PLAIN, { topicsMax: 230 });
  site.send("meters", 0, 1);
  site.send("jobs", 0, 300);
  for (let day = 0; day < 40; day += 1) {
    expect(site.send("orders", 50 * Math.max(0, day - 3), 50 * (day + 1))).toBe(0);
    site.wait(DAY_MS);
  }
  expect(site.lost("meters", 0, 1)).toBe(0);
});
