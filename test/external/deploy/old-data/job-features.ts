/** The stored features that deliver later: delayed messages, schedules, consumers, webhooks and bridges. */
import { expect } from "vitest";
import type { PulledJob } from "../../../../load/lib/consumer-api.ts";
import { freePort } from "../../../../load/lib/support.ts";
import { type Site, SLOWLY, type StoredFeature } from "./site.ts";

async function pull(site: Site, consumer: string): Promise<PulledJob> {
  return (await site.json("POST", `/consumers/${consumer}/pull?max=1&wait=20`)).messages[0];
}

async function delayedOf(site: Site, topic: string): Promise<{ readonly due: number }[]> {
  return (await site.json("GET", `/delayed?topic=${topic}`)).delayed;
}

/** Stores a delayed message or schedule, and returns the check that it is still pending. */
async function writePending(site: Site, id: string, query: string) {
  await site.publish(id, "later", `key=k&${query}`);
  const [pending] = await delayedOf(site, id);
  expect(pending).toMatchObject({ key: "k" });
  return async (site: Site) => {
    // A restart may correct the cluster's dates by a fraction of a second.
    expect(await delayedOf(site, id)).toMatchObject([{ ...pending, due: expect.closeTo(pending!.due, -4) }]);
    expect(await site.payloads(id)).toEqual([]);
  };
}

/** Stores a paused consumer that sends to `to`, with one job, and returns the check that it is unchanged. */
async function writeSender(site: Site, id: string, settings: object) {
  await site.json("PUT", `/consumers/${id}`, { filters: [id], ...settings });
  await site.json("PATCH", `/consumers/${id}`, { paused: true });
  await site.publish(id, "job");
  const { to } = await site.json("GET", `/consumers/${id}`);
  return async (site: Site) => {
    const expected = { ...settings, to, filters: [id], paused: true, lag: 1 };
    await expect.poll(() => site.json("GET", `/consumers/${id}`), SLOWLY).toMatchObject(expected);
  };
}

export const JOB_FEATURES: readonly StoredFeature[] = [
  {
    name: "a delayed message",
    of: "delays",
    since: 6,
    write: (site, id) => writePending(site, id, "delay=7200"),
  },
  {
    name: "a consumer with a completed job, a dead letter, a leased job and a waiting one",
    of: "consumers",
    since: 6,
    async write(site, id) {
      await site.json("PUT", `/consumers/${id}`, { filters: [id], ackWaitSeconds: 3_600 });
      for (const payload of ["done", "dead", "leased", "waiting"]) await site.publish(id, payload);
      for (const outcome of ["done", "dead"])
        await site.json("POST", `/consumers/${id}/ack`, { [outcome]: [(await pull(site, id)).receipt] });
      const { receipt } = await pull(site, id);
      return async (site, origin) => {
        const counts = { done: 1, dead: 1, open: 1, lag: 2 };
        expect(await site.json("GET", `/consumers/${id}`)).toMatchObject(counts);
        expect(await site.payloads(`$dead/${id}`)).toEqual(["dead"]);
        // A restored cluster keeps the lease, but accepts no receipt of the original cluster.
        const { stale } = await site.json("POST", `/consumers/${id}/ack`, { done: [receipt] });
        expect(stale).toEqual(origin === "backup" ? [receipt] : []);
        expect(await pull(site, id)).toMatchObject({ payload: "waiting" });
        await site.json("POST", `/consumers/${id}/redrive`);
        expect(await pull(site, id)).toMatchObject({ payload: "dead" });
      };
    },
  },
  {
    name: "a webhook",
    of: "webhooks",
    since: 6,
    write: async (site, id) =>
      writeSender(site, id, { to: `http://127.0.0.1:${await freePort()}/hook`, body: "payload" }),
  },
  {
    name: "a bridge",
    of: "bridges",
    since: 6,
    write: async (site, id) =>
      writeSender(site, id, { to: `mqtt://127.0.0.1:${await freePort()}`, prefix: "site/", clientId: id }),
  },
  {
    name: "a cron schedule",
    of: "schedules",
    since: 7,
    write: (site, id) => writePending(site, id, "cron=0+3+29+2+*&zone=Europe/Berlin"),
  },
  {
    name: "an interval schedule",
    of: "schedules",
    since: 7,
    async write(site, id) {
      await site.publish(id, "tick", "key=k&every=2s");
      return async (site) => {
        const { length } = await site.payloads(id);
        await expect.poll(async () => (await site.payloads(id)).length, SLOWLY).toBeGreaterThan(length);
      };
    },
  },
  {
    name: "a consumer that drops jobs when it is full",
    of: "consumers",
    since: 12,
    async write(site, id) {
      await site.json("PUT", `/consumers/${id}`, { filters: [id], whenFull: "drop" });
      return async (site) =>
        expect(await site.json("GET", `/consumers/${id}`)).toMatchObject({ whenFull: "drop" });
    },
  },
];
