/** Tests consumers in the state machine. */
import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import type { Command, ConsumerSettings, JobAcknowledgement } from "../../../src/state-machine/command.ts";
import type { Applied, Lease } from "../../../src/state-machine/effects.ts";
import { Machine, type MachineOptions } from "../../../src/state-machine/machine.ts";
import { change, grant, revoke, user } from "../access/changes.ts";
import { type Driver, story } from "../state-machine/driver.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { answer, LETTER, put, started } from "./script.ts";

const PUSHED = { destination: "somewhere" };

function setUp(settings: Partial<ConsumerSettings> = {}, options: MachineOptions = {}) {
  const driver = started(options);
  driver.apply(put(driver.machine, "c", settings));
  const view = () => driver.machine.consumers.byName("c")!;
  const consumer = view().number;
  let pulls = 0;
  const pullOf = (max: number, waitMs = 0): Command => ({
    kind: "pull",
    consumer,
    pull: ++pulls,
    max,
    waitMs,
  });
  return {
    driver,
    view,
    consumer,
    pullOf,
    send: (...topics: string[]) => driver.apply(...topics.map((topic) => publish(`jobs/${topic}`))),
    pull: (max = 100) => (driver.result(pullOf(max)) as { leases: readonly Lease[] }).leases,
    /** Acknowledges jobs, and returns the indexes of the stale acknowledgements. */
    ack: (...acks: JobAcknowledgement[]) =>
      (driver.result({ kind: "ack", consumer, acks }) as { stale: readonly number[] }).stale,
    pass(ms: number) {
      driver.timeMs += ms;
      return driver.apply({ kind: "tick" });
    },
    fillOf(after: number, through: number, ...positions: number[]): Command {
      const jobs = positions.map((position) => ({ position, topicId: 1, lane: 1, bytes: 1 }));
      const { revision } = view();
      return { kind: "fill", consumer, revision, isRedrive: false, after, through, trimmedThrough: 0, jobs };
    },
  };
}

/** Formats each leased job as "position#attempt". */
const short = (leases: Iterable<Lease>) => [...leases].map((it) => `${it.position}#${it.attempt}`).join(" ");
const given = ({ effects }: Applied) =>
  effects.flatMap((it) => (it.kind === "leased" ? `${it.to.node}/${it.pull}: ${short(it.leases)}` : []));

describe("a consumer", () => {
  it.each<[string, Partial<ConsumerSettings>, RegExp]>([
    ["a/b", {}, /name/],
    ["c", { filters: [] }, /filters/],
    ["c", { filters: ["a/#/b"] }, /not a topic filter/],
    ["c", { filters: ["$SYS/#"] }, /no stored topics/],
    ["c", { maxOpen: 0 }, /maxOpen/],
    ["c", { backoffMs: [limits.consumerWaitMsMax + 1] }, /at most/],
  ])("is refused with the name %s and %j", (name, settings, detail) => {
    const driver = started();
    expect(driver.result(put(driver.machine, name, settings))).toMatchObject({
      code: "invalid_request",
      detail: expect.stringMatching(detail),
    });
  });

  it("accepts only one of two changes that were made from the same revision", () => {
    const { driver, view } = setUp();
    const { results } = driver.apply(
      put(driver.machine, "c", { maxOpen: 1 }),
      put(driver.machine, "c", { maxOpen: 2 }),
    );
    expect(results).toMatchObject([{ kind: "done" }, { code: "consumer_changed" }]);
    expect(view().settings.maxOpen).toBe(1);
  });

  it("leaves no stored record, memory use or timer behind when it is deleted", () => {
    const { driver, consumer, send, pull } = setUp();
    const empty = started();
    for (const it of [driver, empty]) it.apply(publish("jobs/a"));
    send("a");
    pull();
    driver.checkpoint();
    driver.apply({ kind: "delete-consumer", consumer });
    expect(driver.checkpoint()).toContain("-c/00000001");
    expect(driver.machine.nextDueMs()).toBe(0);
    expect(driver.machine.size.memoryBytes).toBe(empty.machine.size.memoryBytes);
  });
});

describe("a job's lease", () => {
  it("is granted to one pull request at a time, oldest job first, up to maxOpen jobs", () => {
    const { driver, send, pull, ack } = setUp({ maxOpen: 3 });
    driver.apply(publish("other"));
    send("a", "b", "a", "b");
    const first = pull(2);
    expect([short(first), short(pull()), short(pull())]).toEqual(["2#1 3#1", "4#1", ""]);
    expect(ack(answer(first[0]!, "done"))).toEqual([]);
    expect(short(pull())).toBe("5#1");
  });

  it("ends after ackWait, unless it is extended", () => {
    const { driver, send, pull, ack, pass } = setUp();
    send("a", "b");
    const [a, b] = pull();
    expect(driver.machine.nextDueMs()).toBe(driver.timeMs + 30_000);
    pass(29_999);
    expect(short(pull())).toBe("");
    ack(answer(b!, "extend"));
    pass(1);
    expect(short(pull())).toBe("1#2");
    expect(ack(answer(a!, "done"), answer(b!, "done"), answer(b!, "done"))).toEqual([0, 2]);
  });

  it('still accepts a late "done" after it has expired, if the job was not leased again', () => {
    const { driver, send, pull, ack, pass, view } = setUp({ maxAttempts: 1 });
    send("a");
    const [a] = pull();
    pass(30_000);
    expect(view().dying.size).toBe(1);
    expect(ack(answer(a!, "extend"), answer(a!, "retry"), answer(a!, "done"))).toEqual([0, 1]);
    expect(view()).toMatchObject({ size: 0, counts: { done: 1 } });
    expect(driver.machine.nextDueMs()).toBe(0);
  });

  it("does not count as a delivery attempt if the worker releases it", () => {
    const { send, pull, ack } = setUp();
    send("a");
    const [a] = pull();
    expect(ack(answer(a!, "release"), answer(a!, "done"))).toEqual([1]);
    expect(short(pull())).toBe("1#1");
  });

  it("is granted again after the retry backoff, or after the delay that the worker requests", () => {
    const { send, pull, ack, pass } = setUp({ maxAttempts: 9 });
    send("a");
    let [job] = pull();
    for (const [afterMs, restMs] of [
      [null, 1_000],
      [null, 5_000],
      [null, 5_000],
      [70, 70],
    ] as const) {
      ack(answer(job!, "retry", { afterMs }));
      pass(restMs - 1);
      expect(pull()).toEqual([]);
      pass(1);
      [job] = pull();
    }
    expect(job!.attempt).toBe(5);
  });

  it("covers at most pullBytesMax per pull, or a single larger message", () => {
    const { driver, pull } = setUp();
    for (const share of [0.4, 0.4, 0.4, 1.1])
      driver.apply(publish("jobs/a", { payload: new Uint8Array(Math.round(share * limits.pullBytesMax)) }));
    expect([pull(), pull(), pull()].map(short)).toEqual(["1#1 2#1", "3#1", "4#1"]);
  });

  it("is granted for only one message per topic at a time, if the consumer is ordered by topic", () => {
    const { send, pull, ack } = setUp({ order: "topic" });
    send("a", "a", "b", "b");
    const [a, b] = pull();
    expect(short([a!, b!])).toBe("1#1 3#1");
    ack(answer(a!, "retry"), answer(b!, "done"));
    expect(short(pull())).toBe("4#1");
  });
});

describe("a worker's pull request that waits for jobs", () => {
  it("gets new messages as part of the log entry that publishes them", () => {
    const { driver, send, pullOf, consumer } = setUp();
    driver.applyFrom("2", pullOf(2, 5_000));
    driver.applyFrom("3", pullOf(2, 5_000));
    const applied = send("a", "a", "a");
    expect(given(applied)).toEqual(["2/1: 1#1 2#1", "3/2: 3#1"]);
    expect(story(applied)).toMatch(new RegExp(`jobs/a@3] leased ${consumer}`));
  });

  it("gets a job whose lease has ended", () => {
    const { driver, send, pull, pullOf, pass } = setUp();
    send("a");
    pull();
    driver.apply(pullOf(1, 60_000));
    expect(given(pass(30_000))).toEqual(["1/2: 1#2"]);
  });

  it("gets nothing after it times out, is cancelled, or its node fails or restarts", () => {
    const { driver, send, pullOf, pass, consumer } = setUp();
    for (const node of ["2", "3"]) driver.applyFrom(node, { kind: "node-up", mqtt: "" }, pullOf(1, 60_000));
    driver.apply(pullOf(1, 1_000), pullOf(1, 60_000), pullOf(1, 60_000));
    driver.apply({ kind: "pull", consumer, pull: 4, max: 0, waitMs: 0 });
    driver.apply({ kind: "node-down", node: "2", incarnation: 1 });
    driver.startAgain("3");
    driver.applyFrom("3", { kind: "node-up", mqtt: "" });
    pass(1_000);
    expect(given(send("a", "a"))).toEqual(["1/5: 1#1"]);
  });

  it("gets nothing while the consumer is paused", () => {
    const { driver, send, pullOf } = setUp();
    driver.apply(put(driver.machine, "c", {}, { isPaused: true }), pullOf(1, 5_000));
    expect(given(send("a"))).toEqual([]);
    expect(given(driver.apply(put(driver.machine, "c", {}, { isPaused: false })))).toEqual(["1/1: 1#1"]);
  });
});

describe("a consumer's backlog", () => {
  it("holds the messages that exceed the job limit, and turns each into a job exactly once", () => {
    const { driver, view, send, pull, fillOf } = setUp({}, { jobsMax: 2 });
    send("a", "a", "a", "a");
    expect(view()).toMatchObject({ size: 2, backlog: { after: 2, through: 4 }, wanted: 0 });
    pull();
    expect(view().wanted).toBe(2);
    const { results } = driver.apply(fillOf(2, 3, 3), fillOf(2, 4, 3, 4), fillOf(3, 4, 4));
    expect(results.map(({ kind }) => kind)).toEqual(["done", "failed", "done"]);
    expect(short(pull())).toBe("3#1 4#1");
    send("a");
    expect([view().backlog, short(pull())]).toEqual([null, "5#1"]);
  });

  it("rejects messages that were read from the store before the consumer's filters changed", () => {
    const { driver, send, fillOf } = setUp();
    send("a");
    driver.apply(put(driver.machine, "c", {}, { seek: 0 }));
    const fill = fillOf(0, 1, 1);
    driver.apply(put(driver.machine, "c", { filters: ["#"] }));
    expect(driver.result(fill)).toMatchObject({ code: "consumer_changed" });
  });

  it("is protected from retention, starting at the oldest unfinished job", () => {
    const { driver, send, pull, ack } = setUp({}, { jobsMax: 2 });
    const held = () => [...driver.machine.consumers.cursors()].map((it) => `${it.filter} ${it.position}`);
    expect(held()).toEqual(["jobs/# Infinity", "$dead/c 1"]);
    send("a", "a", "a");
    const [first, second] = pull();
    ack(answer(second!, "done"));
    expect(held()[0]).toBe("jobs/# 1");
    ack(answer(first!, "done"));
    expect(held()[0]).toBe("jobs/# 3");
  });

  it("is discarded along with the open jobs when the consumer seeks to another position", () => {
    const { driver, view, send, pull, ack } = setUp({}, { jobsMax: 1 });
    send("a", "a");
    const [a] = pull();
    driver.apply(put(driver.machine, "c", {}, { seek: 99 }));
    expect([view().size, view().backlog, ack(answer(a!, "done"))]).toEqual([0, null, [0]]);
  });
});

describe("a consumer's count of lost messages", () => {
  it.each([
    ["is not recorded for messages that retention removed before a seek back", [2, 2], false],
    ["is recorded for messages that retention removes after a seek back", [2, 3], true],
  ])("%s", (_, trims, isLoss) => {
    const { driver, view, send, fillOf } = setUp();
    send("a", "a", "a", "a");
    driver.apply(put(driver.machine, "c", {}, { seek: 0 }));
    for (const [after, trimmedThrough] of trims.entries())
      driver.apply({ ...fillOf(after, after + 1), trimmedThrough } as Command);
    expect([view().backlog?.after, view().lostAtMs > 0]).toEqual([2, isLoss]);
  });

  it("does not include the jobs of a deleted topic", () => {
    const { driver, view, send, pull } = setUp({ order: "topic" });
    send("a", "b", "a", "c");
    pull(1);
    driver.apply({ kind: "delete-topic", topic: "jobs/a" }, { kind: "delete-topic", topic: "jobs/c" });
    expect([short(pull()), view().size, view().lostAtMs]).toEqual(["2#1", 1, 0]);
  });
});

describe("a dead letter", () => {
  it("is published exactly once, and the next job of the same topic then proceeds", () => {
    const { driver, view, consumer, send, pull, pullOf, ack } = setUp({ order: "topic", maxAttempts: 1 });
    send("a", "a");
    const [a] = pull();
    ack(answer(a!, "retry", { reason: "no luck" }));
    expect([...view().dying]).toMatchObject([{ position: 1, attempt: 1, reason: "no luck" }]);
    driver.apply(pullOf(1, 5_000));
    const bury: Command = { kind: "bury", consumer, job: a!.number, letter: LETTER };
    const applied = driver.apply(bury, bury);
    expect(story(applied)).toContain("+$dead/c [$dead/c@3]");
    expect(given(applied)).toEqual(["1/2: 2#1"]);
    expect(view().counts).toMatchObject({ dead: 1, buried: 1 });
  });

  it.each([
    ["reaches consumers of $dead/#, and not those of #", ["jobs/#"], [0, 0, 1]],
    ["from a consumer that itself reads $dead/# reaches no consumer", ["jobs/#", "$dead/#"], [0, 0, 0]],
  ])("%s", (_, filters, sizes) => {
    const { driver, view, consumer, send, pull, ack } = setUp({ filters });
    send("a");
    driver.apply(
      put(driver.machine, "all", { filters: ["#"] }),
      put(driver.machine, "dead", { filters: ["$dead/#"] }),
    );
    const [a] = pull();
    ack(answer(a!, "dead"));
    driver.apply({ kind: "bury", consumer, job: a!.number, letter: LETTER });
    expect([...driver.machine.consumers.all()].map(({ size }) => size)).toEqual(sizes);
    driver.apply({ kind: "delete-topic", topic: "$dead/c" });
    expect(view().counts).toMatchObject({ dead: 0, buried: 1 });
  });
});

describe("a consumer that runs as a user", () => {
  function asAnn() {
    const all = setUp();
    all.driver.apply(change(user("root", "@admins"), user("ann"), grant("ann", "read", "jobs/a")));
    all.driver.apply(put(all.driver.machine, "c", { user: "ann" }));
    return all;
  }

  it("gets only the topics that the user may read", () => {
    const { send, pull } = asAnn();
    send("b", "a");
    expect(short(pull())).toBe("2#1");
  });

  it("stops and keeps its backlog while the user may read nothing", () => {
    const { driver, view, send, pull } = asAnn();
    send("a");
    driver.apply(change(revoke("ann", "read", "jobs/a")));
    send("a");
    expect([view().isUnauthorized, view().wanted, pull()]).toEqual([true, 0, []]);
    driver.apply(change(grant("ann", "read", "jobs/#")));
    expect([short(pull()), view().backlog]).toEqual(["1#1", { after: 1, through: 2 }]);
  });

  it("loses all permissions when the user is removed, even if a new user takes the same name", () => {
    const { driver, view, send, pull } = asAnn();
    driver.apply(change(grant("@users", "read", "jobs/public"), { op: "remove-user", name: "ann" }));
    send("a");
    driver.apply(change(user("ann"), grant("ann", "read", "#")));
    expect(view()).toMatchObject({ isUnauthorized: true, settings: { user: "@removed" } });
    driver.apply(put(driver.machine, "c", { user: "ann" }));
    expect([pull(), view().backlog]).toEqual([[], { after: 0, through: 1 }]);
  });

  it("rejects a pull from a worker that has lost its own permission", () => {
    const { driver, send, pullOf } = asAnn();
    driver.apply(change(user("bob"), grant("bob", "read", "jobs/#")));
    const { revision } = driver.machine.access;
    const by = (name: string): Command => {
      const login = { by: "password", user: name, groups: [], issuer: "", revision, expiresAtMs: 0 } as const;
      return { ...pullOf(1), actor: { revision, identity: login } };
    };
    driver.apply(change(revoke("bob", "read", "jobs/#"), grant("bob", "read", "jobs/a")));
    send("a");
    expect(driver.apply(by("bob"), by("ann")).results).toMatchObject([
      { code: "not_authorized" },
      { leases: [{ position: 1 }] },
    ]);
  });
});

describe("a push consumer", () => {
  it("is run by the node that took it over last, and ignores reports from the previous node", () => {
    const { driver, view, consumer, send, pullOf } = setUp(PUSHED);
    send("a");
    expect(driver.result(pullOf(1))).toMatchObject({ code: "consumer_pushed" });
    driver.applyFrom("2", { kind: "claim-push", consumer });
    driver.applyFrom("3", { kind: "claim-push", consumer });
    expect([short(view().open), driver.machine.nextDueMs()]).toEqual(["1#1", 0]);
    const acks = [answer([...view().open][0]!, "done")];
    const gone: Command = {
      kind: "report-push",
      consumer,
      revision: view().revision,
      endpoint: "gone",
      reason: "410",
    };
    expect(driver.applyFrom("2", { kind: "ack", consumer, acks }, gone).results).toMatchObject([
      { stale: [0] },
      { kind: "failed" },
    ]);
    driver.applyFrom("3", { kind: "ack", consumer, acks }, gone);
    expect(view()).toMatchObject({ size: 0, isPaused: true, lastError: { message: "410" } });
  });

  it("is not paused when the cluster changes its event id tag after a crash", () => {
    const { driver, view } = setUp(PUSHED);
    driver.apply({ kind: "genesis", streamTag: "next", afterCrash: true });
    expect(driver.machine.streamTag).toBe("next");
    expect(view()).toMatchObject({ isPaused: false });
  });

  it.each<[string, (driver: Driver) => void]>([
    ["a restore", (driver) => driver.machine.leaveCluster()],
    ["a start from a copy", (driver) => driver.apply({ kind: "genesis", streamTag: "next", renews: "test" })],
  ])("is paused after %s, unlike a pull consumer", (_, copy) => {
    const { driver, consumer, send } = setUp(PUSHED);
    driver.apply(put(driver.machine, "pulled"), { kind: "claim-push", consumer });
    send("a");
    driver.checkpoint();
    copy(driver);
    driver.applyFrom("new", { kind: "tick" });
    driver.checkpoint();
    const consumers = [...Machine.load(driver.records()).consumers.all()];
    expect(consumers.map(({ isPaused, owner, open }) => [isPaused, owner, open.size])).toEqual([
      [true, null, 0],
      [false, null, 0],
    ]);
  });
});

it("a page of consumers follows its cursor, and examines few of the others", () => {
  const driver = started();
  const { consumers } = driver.machine;
  for (let nth = 0; nth < 1_000; nth += 1) driver.apply(put(driver.machine, `c${nth}`));
  const after = consumers.byName("c900")!.number;
  for (const name of ["c900", "c902"])
    driver.apply({ kind: "delete-consumer", consumer: consumers.byName(name)!.number });
  const examined = new Set<number>();
  for (const consumer of consumers.all()) {
    const { number } = consumer;
    Object.defineProperty(consumer, "number", { get: () => examined.add(number) && number });
  }
  expect(consumers.page(after, 3).map(({ name }) => name)).toEqual(["c901", "c903", "c904"]);
  expect(examined.size).toBeLessThan(20);
});
