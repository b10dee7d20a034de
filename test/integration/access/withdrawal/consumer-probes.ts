/** Probes for pull consumers, webhooks and bridges. */
import { expect } from "vitest";
import { receiver } from "../../../support/endpoints.ts";
import { eventually } from "../../../support/eventually.ts";
import { sideAt } from "../../bridge/support.ts";
import { payloadOf, type Visit, type Way } from "./visit.ts";

type Probe = Way["run"];
/** Returns the settings that decide who may pull from a consumer. */
type Workers = (visit: Visit) => Promise<object>;

export const ANY_USER: Workers = async () => ({ workers: ["@users"] });
export const NAMED_WORKER: Workers = async ({ guest }) => ({ workers: [guest.user] });
/** A consumer presents no token, so its user needs grants of its own. */
export const AS_GUEST: Workers = async (visit) => {
  const { user, root } = visit.guest;
  const grant = { to: user, rights: ["read", "write"], filter: `${root}/#` };
  await visit.once("grant", () => visit.stage.do("POST /access/grants", grant));
  return { as: user };
};

async function addConsumer(visit: Visit, name: string, settings: object): Promise<string> {
  await visit.admin(`PUT /consumers/${name}`, settings);
  visit.atEnd(() => visit.admin(`DELETE /consumers/${name}`));
  return `/consumers/${name}`;
}

/** Adds a consumer of both topics, and one of the neighbour alone, which no rule overlaps. */
async function addConsumers(visit: Visit, workers: Workers): Promise<string[]> {
  const settings = await workers(visit);
  const add = (filter: string, at: number): Promise<string> =>
    addConsumer(visit, `${visit.name}-${at}`, { filters: [filter], ...settings });
  return Promise.all([visit.filter, visit.topics[1]].map(add));
}

const pull = (visit: Visit, consumer: string): Promise<string> =>
  visit.textOf(visit.send(`POST ${consumer}/pull?max=10&wait=60`));

export const pullsBacklog =
  (workers: Workers): Probe =>
  async (visit) => {
    const consumers = await addConsumers(visit, workers);
    await visit.publish();
    await visit.meanwhile();
    return (await Promise.all(consumers.map((it) => pull(visit, it)))).join();
  };

/** Starts each pull before there is a job. */
export const pullsWaiting =
  (workers: Workers): Probe =>
  async (visit) => {
    const pulls = [];
    for (const consumer of await addConsumers(visit, workers)) {
      let isEnded = false;
      const end = (): boolean => (isEnded = true);
      const pulled = pull(visit, consumer);
      pulled.then(end, end);
      pulls.push(pulled);
      const isWaiting = async (): Promise<boolean> => (await visit.admin(`GET ${consumer}`)).waitingPulls > 0;
      await eventually(async () => expect(isEnded || (await isWaiting())).toBe(true), 50);
    }
    await visit.meanwhile();
    await visit.publish();
    return (await Promise.all(pulls)).join();
  };

interface Job {
  readonly topic: string;
  readonly receipt: string;
}

const leased = async (visit: Visit, consumer: string): Promise<Job[]> =>
  (await visit.admin(`POST ${consumer}/pull?max=10&wait=60`)).messages;

/** Redrives all dead letters. The request fails if one is of a denied topic, but it still offers the others. */
async function redrive(visit: Visit, consumer: string): Promise<void> {
  await visit.admin(`POST ${consumer}/redrive`).catch((error: unknown) => {
    if (!String(error).includes("job_undeliverable")) throw error;
  });
}

/** Pulls jobs that the administrator has already leased and given back, or declared dead and then redriven. */
export const pullsAgain =
  (outcome: "release" | "dead"): Probe =>
  async (visit) => {
    const consumers = await addConsumers(visit, AS_GUEST);
    await visit.publish();
    for (const consumer of consumers) {
      const receipts = (await leased(visit, consumer)).map(({ receipt }) => receipt);
      await visit.admin(`POST ${consumer}/ack`, { [outcome]: receipts });
    }
    await visit.meanwhile();
    if (outcome === "dead") for (const consumer of consumers) await redrive(visit, consumer);
    return (await Promise.all(consumers.map((it) => pull(visit, it)))).join();
  };

/** Completes the first job of each consumer with the administrator's receipt, and names the topics of those done. */
export const completes =
  (request: (consumer: string, receipt: string) => readonly [string, object]): Probe =>
  async (visit) => {
    const consumers = await addConsumers(visit, ANY_USER);
    await visit.publish();
    const done = [];
    for (const consumer of consumers) {
      const [{ topic, receipt }] = (await leased(visit, consumer)) as [Job];
      const answer = visit.send(...request(consumer.split("/").at(-1)!, receipt));
      // A worker that may still pull is told that it does not hold the denied job.
      if ((await answer).status !== 412) await visit.textOf(answer);
      if ((await visit.admin(`GET ${consumer}`)).done > 0) done.push(topic);
    }
    return done.join();
  };

/** Adds a webhook or a bridge, and returns what its destination has received. */
type Destination = (visit: Visit) => Promise<{ readonly consumer: string; readonly text: string }>;

export const WEBHOOK: Destination = async (visit) => {
  const { url, calls } = await receiver();
  const settings = { filters: [visit.filter], to: url, maxOpen: 1, ...(await AS_GUEST(visit)) };
  return {
    consumer: await addConsumer(visit, visit.name, settings),
    get text() {
      return calls.map(({ headers, body }) => `${JSON.stringify(headers)} ${body}`).join();
    },
  };
};

async function addBridge(visit: Visit, settings: object): Promise<string> {
  const consumer = await addConsumer(visit, visit.name, {
    to: visit.remote,
    ...settings,
    ...(await AS_GUEST(visit)),
  });
  await eventually(async () => expect((await visit.admin(`GET ${consumer}`)).link.connected).toBe(true), 50);
  return consumer;
}

export const BRIDGE: Destination = async (visit) => {
  const { heard } = await sideAt(visit.remote, visit.filter);
  return {
    consumer: await addBridge(visit, { filters: [visit.filter] }),
    get text() {
      return heard.join();
    },
  };
};

export const pushesLive =
  (add: Destination): Probe =>
  async (visit) => {
    const destination = await add(visit);
    await visit.meanwhile();
    await visit.publish();
    return visit.received(destination);
  };

export const pushesBacklog =
  (add: Destination): Probe =>
  async (visit) => {
    const destination = await add(visit);
    await visit.admin(`PATCH ${destination.consumer}`, { paused: true });
    await visit.publish();
    await visit.meanwhile();
    await visit.admin(`PATCH ${destination.consumer}`, { paused: false });
    return visit.received(destination);
  };

/** The endpoint fails the first attempt of each job, and the jobs are retried later. */
export const pushesAgain: Probe = async (visit) => {
  let isUp = false;
  const destination = { text: "" };
  const { url, calls } = await receiver(({ body }) => {
    if (isUp) destination.text += body;
    return isUp ? 204 : 422;
  });
  const settings = {
    filters: [visit.filter],
    to: url,
    maxAttempts: 1,
    maxOpen: 1,
    ...(await AS_GUEST(visit)),
  };
  const consumer = await addConsumer(visit, visit.name, settings);
  await visit.publish();
  await eventually(async () => {
    const { lag, dead } = await visit.admin(`GET ${consumer}`);
    expect([lag, dead, calls.at(-1)?.body.includes("porch")]).toEqual([0, calls.length, true]);
  }, 50);
  await visit.meanwhile();
  isUp = true;
  await redrive(visit, consumer);
  return visit.received(destination);
};

export const bridgesIn: Probe = async (visit) => {
  const far = await sideAt(visit.remote, "nothing");
  await addBridge(visit, { filters: [], in: [visit.filter] });
  await visit.meanwhile();
  for (const topic of visit.topics) await far.say(`${topic} ${payloadOf(topic)}`);
  await eventually(async () => expect(await visit.stored()).toContain(visit.topics[1]), 50);
  return visit.stored();
};
