/** Tests transactions. Clients at any node compete for a counter, an expiring lock, the fields of one document, and short job leases. */

import { deepStrictEqual } from "node:assert";
import { connectAsync } from "mqtt";
import type { Pulled, PulledJob } from "../../../lib/consumer-api.ts";
import {
  type Ask,
  bodyOf,
  CONFLICT,
  committing,
  expectConflict,
  MQTT_CONFLICT,
  patching,
  readValue,
  repeatable,
  writeOverMqtt,
  writing,
} from "../../../lib/retained-api.ts";
import { delay, inParallel } from "../../../lib/support.ts";
import { until } from "../../harness/campaign.ts";
import { Bank } from "../bank.ts";
import { audit, countFenced, type Entry, type Outcome, resultsIn } from "../bank-audit.ts";
import { SLOTS } from "../site.ts";
import { allOf, type Feature, isPassing, type Stage } from "../stage.ts";
import { expectWaited } from "../timetable.ts";

const RIVALS = ["a", "b"] as const;
/** How long the lock lasts, and also how long a job's lease lasts. */
const HOLD_SECONDS = 3;
const BURST = { jobs: 500, workers: 8 } as const;
const OVERSLEEP_MS = (HOLD_SECONDS + 1) * 1000;

export async function begin(stage: Stage): Promise<Feature> {
  const ask: Ask = (request) => stage.insist(request);
  return allOf(
    await Promise.all([counter, lock, patches, jobs, oldVersions].map((part) => part(stage, ask))),
  );
}

/** Clients increment a counter with compare-and-swap. Of two writes based on the same version, exactly one must succeed. */
async function counter(stage: Stage, ask: Ask): Promise<Feature> {
  const topic = "transactions/counter";
  let [stored, increments] = [-1, 0];
  await stage.follow(topic, (payload) => {
    if (Number(payload) !== stored + 1)
      stage.report("wrong_answer", `the counter went from ${stored} to ${payload}`);
    stored = Number(payload);
  });
  await stage.publish(topic, "0", "?retain=true");
  stage.repeat(600, async () => {
    const { version, payload } = await readValue(ask, topic);
    const increment = writing(topic, String(Number(payload) + 1), { version });
    const answers = await Promise.all(RIVALS.map(() => ask(repeatable(increment))));
    const statuses = answers.map(({ status }) => status).sort();
    if (String(statuses) !== `201,${CONFLICT}`)
      stage.report("wrong_answer", `two writes with the version ${version} got ${statuses}`);
    increments += 1;
  });
  return {
    work: () => ({ increments }),
    check: () => until(`the counter is ${increments}`, () => stored === increments),
  };
}

/** Clients compete for a lock. It may change hands only after a release or expiry, and only its current holder's writes may succeed. */
async function lock(stage: Stage, ask: Ask): Promise<Feature> {
  const [topic, guarded] = ["transactions/lock/holder", "transactions/lock/guarded"];
  // Each acquisition also publishes a message that does not expire, because a lagging reader would not see an expired lock.
  const takings = "transactions/lock/taken";
  let [writes, expired, refused] = [0, 0, 0];
  // A holder's name is the time at which it asked for the lock.
  let holder = "";
  await stage.follow("transactions/lock/#", (payload, from) => {
    if (from === guarded) {
      if (payload !== holder) stage.report("forbidden", `${payload} wrote, while the holder was "${holder}"`);
      writes += 1;
      return;
    }
    if (from === topic && payload !== "") return;
    if (payload !== "" && holder !== "") {
      expectWaited(stage.report, "the lock was taken over", Number(holder), HOLD_SECONDS * 1000);
      expired += 1;
    }
    holder = payload;
  });
  let holds = 0;
  const hold = async (): Promise<void> => {
    const payload = String(performance.now());
    const publish = [
      { topic, payload, retain: true, expires: HOLD_SECONDS },
      { topic: takings, payload },
    ];
    const taken = await ask(repeatable(committing({ if: [{ topic, absent: true }], publish })));
    if (taken.status === CONFLICT) return;
    const version = bodyOf<{ published: [{ id: string }] }>(taken, 201).published[0].id;
    if (++holds % 8 === 0) await delay(OVERSLEEP_MS);
    const write = committing({ if: [{ topic, version }], publish: [{ topic: guarded, payload }] });
    for (const request of [write, writing(topic, "", { version })]) {
      const answer = await ask(repeatable(request));
      if (answer.status === CONFLICT) refused += 1;
      else bodyOf(answer, 201);
    }
  };
  for (const _ of RIVALS) stage.repeat(800, hold);
  return {
    work: () => ({ "writes under the lock": writes }),
    figures: () => ({ "locks expired": expired, "writes of former holders refused": refused }),
  };
}

/** Each client increments its own field of a shared document. Each version in the log must differ from the previous by one increment. */
async function patches(stage: Stage, ask: Ask): Promise<Feature> {
  const topic = "transactions/shadow";
  let last: Readonly<Record<string, number>> = {};
  let [stored, acknowledged] = [0, 0];
  await stage.follow(topic, (payload) => {
    const next: typeof last = JSON.parse(payload);
    const steps = RIVALS.map((field) => (next[field] ?? 0) - (last[field] ?? 0));
    if (String(steps.sort()) !== "0,1")
      stage.report("wrong_answer", `a patch made ${payload} of ${JSON.stringify(last)}`);
    last = next;
    stored += 1;
  });
  for (const field of RIVALS) {
    stage.repeat(800, async (number) => {
      bodyOf(await ask(repeatable(patching(topic, JSON.stringify({ [field]: number + 1 })))), 200);
      acknowledged += 1;
    });
  }
  return {
    work: () => ({ patches: acknowledged }),
    check: () => until(`${acknowledged} patches are stored`, () => stored === acknowledged),
  };
}

/** A version from before the first fault must allow exactly one conditional write after the last, through each interface. */
async function oldVersions(stage: Stage, ask: Ask): Promise<Feature> {
  const store = async (name: string): Promise<{ topic: string; version: string }> => {
    const topic = `transactions/old/${name}`;
    return { topic, version: bodyOf(await ask(repeatable(writing(topic, "{}"))), 201).id };
  };
  const values = await Promise.all([store("write"), store("patch"), store("commit"), store("mqtt")]);
  const [write, patch, commit, mqtt] = values;
  const payload = '{"new":1}';
  const changes = [
    writing(write.topic, payload, write),
    patching(patch.topic, payload, patch),
    committing({ if: [commit], publish: [{ topic: commit.topic, payload, retain: true }] }),
  ].map(repeatable);
  const check = async (): Promise<void> => {
    const answers = await Promise.all(changes.map(ask));
    for (const slot of SLOTS.toReversed()) {
      const node = stage.nodeAt(slot);
      const askThere: Ask = (request) => stage.insist(request, () => stage.http(node));
      // A repeated request has the same Idempotency-Key, so it must get the same response.
      deepStrictEqual(await Promise.all(changes.map(askThere)), answers);
      const { name: username, password } = stage.login;
      const client = await connectAsync({ ...node.mqtt, protocolVersion: 5, username, password });
      const answer = await writeOverMqtt(client, { topic: mqtt.topic, payload }, mqtt);
      await client.endAsync();
      deepStrictEqual(answer?.reasonCode, node.isEdge ? 0 : MQTT_CONFLICT);
      for (const old of values) {
        const present = await readValue(askThere, old.topic);
        deepStrictEqual(present.payload, payload);
        expectConflict(await askThere(writing(old.topic, "late", old)), { version: present.version });
      }
    }
  };
  return { work: () => ({}), check };
}

/** Jobs that move amounts between accounts (bank.ts). Now and then a worker sleeps beyond its lease. */
async function jobs(stage: Stage, ask: Ask): Promise<Feature> {
  const bank = new Bank("transactions", 8);
  const path = `/consumers/${bank.consumer}`;
  const settings = { ackWaitSeconds: HOLD_SECONDS, maxAttempts: 100, backoffSeconds: [1] };
  await stage.manage("PUT", path, { ...settings, filters: [bank.jobs], as: stage.login.name });
  await bank.open(ask);
  const journal: Entry[] = [];
  const outcomes: Outcome[] = [];
  let [published, committed] = [0, 0];
  const compareMembers = await stage.follow(bank.journal, (payload) => journal.push(JSON.parse(payload)));
  stage.repeat(1_500, async (job) => {
    await stage.publish(bank.jobs, String(job));
    published += 1;
  });
  const pull = async (): Promise<Pulled["messages"]> => {
    const answer = await stage.tryAt(stage.http(), ["POST", `${path}/pull?max=1&wait=1`]);
    return isPassing(answer) ? [] : bodyOf<Pulled>(answer, 200).messages;
  };
  const work = async (): Promise<void> => {
    for (const job of await pull()) {
      if (stage.goesOn && job.attempt === 1 && Number(job.payload) % 11 === 5) await delay(OVERSLEEP_MS);
      const outcome = await bank.work(ask, job);
      outcomes.push(outcome);
      if (outcome.isCommitted) committed += 1;
    }
  };
  for (const _ of RIVALS) stage.repeat(200, work);
  const check = async (): Promise<void> => {
    // One worker sleeps until another has finished its job, so that every run has a late result that must be refused.
    await stage.publish(bank.jobs, String(published++));
    const overslept: PulledJob[] = [];
    await until("a job is leased", async () => overslept.push(...(await pull())) > 0);
    await until("all transfers are done", () => work().then(() => resultsIn(journal).length >= published));
    for (const job of overslept) outcomes.push(await bank.work(ask, job));
    if (countFenced(journal, outcomes) === 0) stage.report("forbidden", "no replaced worker was refused");
    await stage.expectConsumer(path, { done: published });
    await compareMembers();
    for (const node of stage.site.cluster.nodes) {
      const balances = await bank.balances((request) => stage.insist(request, () => stage.http(node)));
      for (const { kind, detail } of audit({ published, journal, balances, outcomes }))
        stage.report(kind, `node ${node.id}: ${detail}`);
    }
  };
  return {
    work: () => ({ transfers: committed }),
    figures: () => ({ "results of replaced workers refused": countFenced(journal, outcomes) }),
    check,
    async close() {
      await stage.publishAll(
        bank.jobs,
        Array.from({ length: BURST.jobs }, () => published++),
      );
      await Promise.all([inParallel(BURST.jobs, BURST.workers, work), stage.killLeader()]);
      await check();
    },
  };
}
