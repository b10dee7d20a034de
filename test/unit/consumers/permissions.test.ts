/**
 * Changes permissions at random while messages flow through a consumer, and compares its deliveries with a model:
 * nobody gets what it may not read, what may be read is not held up, and in the end each message has arrived once.
 */
import { describe, expect, it } from "vitest";
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import type { JobDelivery } from "../../../src/services/consumers/consumers.ts";
import type { ConsumerSettings } from "../../../src/state-machine/command.ts";
import { sample } from "../../support/effort.ts";
import { change, deny, grant, loginOf, revoke, undeny, user } from "../access/changes.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { Node } from "./played-node.ts";
import { chance, started } from "./script.ts";

const WINDOW = 6;
const TOPICS = ["jobs/a/1", "jobs/a/2", "jobs/b/1", "jobs/b/2", "jobs/c"];
const FILTERS = ["jobs/#", "jobs/a/#", "jobs/+/1", "jobs/b/2", "jobs/c"];
const WORKERS = ["bob", "eve"];

async function nodeWith(
  settings: Partial<ConsumerSettings>,
  granted = "jobs/#",
  version?: number,
): Promise<Node> {
  const node = new Node(undefined, started({ jobsMax: WINDOW }, version));
  const users = [user("root", "@admins"), user("ann"), ...WORKERS.map((name) => user(name))];
  await node.run(change(...users, grant("ann", "read", granted)));
  await node.put({ user: "ann", workers: WORKERS, ...settings });
  if (node.consumer.settings.destination !== "") await node.run();
  return node;
}

function startPull(node: Node, worker: string, max: number, waitMs = 0) {
  return node.service.pulls.pull(node.consumer, { max, waitMs, identity: loginOf(worker) }).deliveries;
}

function finish(node: Node, worker: string, jobs: readonly JobDelivery[]): Promise<readonly string[]> {
  const acks = jobs.map(({ receipt }) => ({ receipt, outcome: "done" as const }));
  return node.settled(node.service.pulls.ack(node.consumer, acks, loginOf(worker)));
}

/** Pulls and completes jobs until none is left for the worker. */
async function drain(node: Node, worker: string): Promise<JobDelivery[]> {
  const all: JobDelivery[] = [];
  for (;;) {
    const jobs = await node.settled(startPull(node, worker, 4));
    if (jobs.length === 0) return all;
    expect(await finish(node, worker, jobs)).toEqual([]);
    all.push(...jobs);
  }
}

const topicsOf = (jobs: readonly Pick<JobDelivery, "message">[]) =>
  jobs.map(({ message }) => message.topic.name);
const many = (count: number, topic: (at: number) => string) =>
  Array.from({ length: count }, (_, at) => publish(topic(at)));

/** The expected state, which shares no code with the product's permissions. */
class Model {
  readonly granted = new Set<string>();
  readonly denied = new Map(["ann", ...WORKERS].map((name) => [name, new Set<string>()]));
  readonly done = new Set<number>();
  readonly #newest = new Map<string, number>();
  readonly #isOrdered: boolean;
  isBlocked = false;

  constructor(granted: string, isOrdered: boolean) {
    this.granted.add(granted);
    this.#isOrdered = isOrdered;
  }

  mayGet(worker: string, topic: string): boolean {
    const matches = (filters: Iterable<string> = []) => [...filters].some((it) => filterMatches(it, topic));
    const isDenied = matches(this.denied.get("ann")) || matches(this.denied.get(worker));
    return !this.isBlocked && matches(this.granted) && !isDenied;
  }

  delivered(
    worker: string,
    { message: { topic, position }, attempt }: Pick<JobDelivery, "message" | "attempt">,
  ): void {
    expect(this.mayGet(worker, topic.name), `${worker} may get ${topic.name}`).toBe(true);
    expect([position, attempt, this.done.has(position)]).toEqual([position, 1, false]);
    if (this.#isOrdered) expect(position).toBeGreaterThanOrEqual(this.#newest.get(topic.name) ?? 0);
    this.#newest.set(topic.name, position);
  }
}

function toggle(set: Set<string>, filter: string): boolean {
  if (!set.delete(filter)) set.add(filter);
  return set.has(filter);
}

const SEEDS = Array.from({ length: sample(24, 600) }, (_, seed) => seed + 1);

it.each(SEEDS)("each message waits for its permission, and holds up no other (seed %i)", async (seed) => {
  const { below, of } = chance(seed * 7_919);
  const isPushed = seed % 4 === 0;
  const order = of(["none", "topic"] as const);
  const first = of(FILTERS);
  const node = await nodeWith({ order, maxOpen: 5, destination: isPushed ? "somewhere" : "" }, first);
  const model = new Model(first, order === "topic");
  const seen = new Set<unknown>();
  let held: { worker: string; jobs: readonly JobDelivery[] } | null = null;

  const run: Node["run"] = async (...commands) => {
    await node.run(...commands);
    for (const call of node.calls) if (!seen.has(call) && seen.add(call)) model.delivered("", call);
  };
  const finishHeld = async (): Promise<void> => {
    const { worker, jobs } = held ?? { worker: "", jobs: [] };
    const stale = await finish(node, worker, jobs);
    for (const { receipt, message } of jobs) {
      const isDenied = [...model.denied.get(worker)!].some((it) => filterMatches(it, message.topic.name));
      expect(stale.includes(receipt)).toBe(isDenied);
      if (!isDenied) model.done.add(message.position);
    }
    held = null;
  };
  const catchUp = async (worker: string): Promise<void> => {
    await finishHeld();
    while (node.calls.length > 0) {
      const { calls } = node;
      for (const call of calls) call.answer({ kind: "done" });
      for (const { message } of calls) model.done.add(message.position);
      await run();
    }
    for (const job of isPushed ? [] : await drain(node, worker)) {
      model.delivered(worker, job);
      model.done.add(job.message.position);
    }
    const left = node.messages.filter(
      (it) => !model.done.has(it.position) && model.mayGet(worker, it.topic.name),
    );
    expect(left.map(({ position, topic }) => `${position} ${topic.name}`)).toEqual([]);
  };

  for (let step = 0; step < 80; step += 1) {
    const dice = below(100);
    const worker = isPushed ? "" : of(WORKERS);
    if (dice < 35) await run(...many(of([1, 1, 3, 3 * WINDOW]), () => of(TOPICS)));
    else if (dice < 47) {
      const filter = of(FILTERS);
      await run(change((toggle(model.granted, filter) ? grant : revoke)("ann", "read", filter)));
    } else if (dice < 64) {
      const [name, filter] = [of(["ann", worker || "ann", worker || "ann"]), of(FILTERS.slice(1))];
      await run(change((toggle(model.denied.get(name)!, filter) ? deny : undeny)(name, "read", filter)));
    } else if (dice < 68 || (model.isBlocked && dice < 80)) {
      model.isBlocked = !model.isBlocked;
      await run(change({ op: "set-user", name: "ann", blocked: model.isBlocked, password: `pw${step}` }));
    } else if (dice < 84 && !isPushed) {
      await finishHeld();
      held = { worker, jobs: await node.settled(startPull(node, worker, 1 + below(4))) };
      for (const job of held.jobs) model.delivered(worker, job);
    } else await catchUp(worker);
    expect(node.consumer.size + node.consumer.withheldJobs).toBeLessThan(12 * WINDOW);
  }

  await finishHeld();
  const lifted = [...model.denied].flatMap(([name, all]) => [...all].map((it) => undeny(name, "read", it)));
  for (const all of model.denied.values()) all.clear();
  model.granted.add("#");
  model.isBlocked = false;
  await run(change(...lifted, grant("ann", "read", "#"), { op: "set-user", name: "ann", blocked: false }));
  await catchUp(isPushed ? "" : "bob");
  expect(model.done.size).toBe(node.messages.length);
  expect(node.consumer).toMatchObject({ size: 0, backlog: null, counts: { retried: 0, lost: 0, dead: 0 } });
});

describe("a consumer whose user may read only a part", () => {
  it("needs no memory for the topics that the user never could read", async () => {
    const node = await nodeWith({}, "jobs/c");
    await node.run(publish("jobs/c"));
    const before = node.consumer.memoryBytes;
    await node.run(...many(200, (at) => `jobs/other/${at}`));
    expect(node.consumer.memoryBytes).toBe(before);
    await node.run(change(grant("ann", "read", "jobs/other/#")));
    expect(await drain(node, "bob")).toHaveLength(201);
  });

  it("keeps a withheld topic for a week, without pinning the others or refusing publishes", async () => {
    const node = await nodeWith({});
    await node.run(change(deny("ann", "read", "jobs/x")), ...many(50, () => "jobs/x"), publish("jobs/c"));
    await drain(node, "bob");
    const needed = () =>
      [...node.driver.machine.consumers.cursors()].filter(
        ({ filter, position }) => filter[0] === "j" && position < 99,
      );
    expect(needed()).toEqual([
      { filter: "jobs/x", position: 1, reader: node.consumer.number, user: "ann", isWithheld: true },
    ]);
    await node.pass(7 * 86_400_000);
    expect(needed()).toEqual([]);
  });

  it("forgets the grants of topics that are gone", async () => {
    const node = await nodeWith({}, "jobs/c");
    for (let at = 0; at < 100; at += 1)
      await node.run(change(grant("ann", "read", `jobs/${at}/#`), revoke("ann", "read", `jobs/${at - 1}/#`)));
    expect(node.consumer.permissions.tracked?.filters.length).toBeLessThan(40);
  });

  it("skips the messages below cluster version 12, but not those that are queued at the upgrade", async () => {
    const node = await nodeWith({}, "jobs/#", 11);
    await node.run(
      publish("jobs/x"),
      change(deny("ann", "read", "jobs/x")),
      publish("jobs/x"),
      publish("jobs/c"),
    );
    await node.run({ kind: "adopt-behaviour", clusterVersion: 12 }, publish("jobs/x"));
    expect(topicsOf(await drain(node, "bob"))).toEqual(["jobs/c"]);
    await node.run(change(undeny("ann", "read", "jobs/x")));
    expect((await drain(node, "bob")).map(({ message }) => message.position)).toEqual([1, 4]);
  });
});

describe("a worker with a deny rule", () => {
  async function denied(settings: Partial<ConsumerSettings> = {}, version?: number): Promise<Node> {
    const node = await nodeWith({ user: "", ...settings }, "jobs/#", version);
    await node.run(change(deny("bob", "read", "jobs/x/#")));
    return node;
  }

  it("is refused if the rule covers all filters, or below cluster version 12", async () => {
    for (const node of [await denied({ filters: ["jobs/x/1"] }), await denied({}, 11)]) {
      await node.run(publish("jobs/x/1"));
      await expect(node.settled(startPull(node, "bob", 1))).rejects.toMatchObject({ code: "not_authorized" });
    }
  });

  it("gets past more denied topics than the window holds", async () => {
    const node = await denied();
    await node.run(...many(20 * WINDOW, (at) => `jobs/x/${at}`), publish("jobs/c"));
    expect(topicsOf(await drain(node, "bob"))).toEqual(["jobs/c"]);
    expect(node.consumer).toMatchObject({ size: 0, withheldJobs: WINDOW });
    expect(await drain(node, "eve")).toHaveLength(20 * WINDOW);
  });

  it("does not hold up a waiting pull behind its own, and gets what waited when the rule is removed", async () => {
    const node = await denied();
    const [ofBob, ofEve] = [startPull(node, "bob", 1, 9_000), startPull(node, "eve", 1, 9_000)];
    await node.run(publish("jobs/x/1"), publish("jobs/x/2"));
    expect(topicsOf(await ofEve)).toEqual(["jobs/x/1"]);
    await node.run(change(undeny("bob", "read", "jobs/x/#")));
    expect(await ofBob).toMatchObject([{ attempt: 1, message: { position: 2 } }]);
  });

  it("gets no job of a topic that is denied while it waits", async () => {
    const node = await denied();
    const pulled = startPull(node, "eve", 1, 9_000);
    await node.run();
    await node.run(change(deny("eve", "read", "jobs/y")), publish("jobs/y"));
    await node.run(publish("jobs/c"));
    expect(topicsOf(await pulled)).toEqual(["jobs/c"]);
    expect(await drain(node, "bob")).toMatchObject([{ attempt: 1, message: { position: 1 } }]);
  });

  it("gets no redriven dead letter of a denied topic, even if the topic is gone", async () => {
    const node = await denied();
    await node.run(publish("jobs/x/1"), publish("jobs/x/2"), publish("jobs/c"));
    await node.ack(...(await node.pull()).map(({ receipt }) => ({ receipt, outcome: "dead" as const })));
    await node.run({ kind: "delete-topic", topic: "jobs/x/2" });
    await node.put({}, { redrives: true });
    expect(topicsOf(await drain(node, "bob"))).toEqual(["jobs/c"]);
    expect(topicsOf(await drain(node, "eve"))).toEqual(["jobs/x/1"]);
    expect(node.consumer.counts.dead).toBe(1);
  });
});

it("a grant repeats no job of the topics that new filters have let an unauthorized consumer read", async () => {
  const ofAnn = { user: "ann", workers: WORKERS };
  const node = await nodeWith({ filters: ["jobs/a/#"] }, "jobs/a/#");
  await node.run(change(revoke("ann", "read", "jobs/a/#")), change(grant("ann", "read", "jobs/b/#")));
  await node.put({ ...ofAnn, filters: ["jobs/b/#"] });
  await node.run(...many(3, () => "jobs/b/1"));
  expect(await drain(node, "bob")).toHaveLength(3);
  await node.run(change(grant("ann", "read", "jobs/c")));
  expect(await drain(node, "bob")).toEqual([]);
});
