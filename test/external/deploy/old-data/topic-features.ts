/** The stored features of topics: messages, their retention, transactions, and time series. */
import { expect } from "vitest";
import { BATCH_BODY } from "../../../../load/lib/consumer-api.ts";
import { committing, patching, repeatable, writing } from "../../../../load/lib/retained-api.ts";
import { SLOWLY, type StoredFeature } from "./site.ts";

const READINGS = Array.from({ length: 300 }, (_, at) => JSON.stringify({ at, text: "é".repeat(at) }));

export const TOPIC_FEATURES: readonly StoredFeature[] = [
  {
    name: "messages with their ids, offsets and times",
    of: "messages",
    since: 1,
    async write(site, id) {
      await site.publish(id, READINGS.join("\n"), "", BATCH_BODY);
      const records = await site.history(id);
      expect(records.map(({ payload }) => payload)).toEqual(READINGS);
      return async (site) => {
        await site.publish(id, "new");
        expect(await site.history(id)).toMatchObject([
          ...records,
          { offset: READINGS.length, payload: "new" },
        ]);
        const { messages } = await site.json("GET", `/topics/${id}/messages?after=${records.at(-1)?.id}`);
        expect(messages).toMatchObject([{ payload: "new" }]);
      };
    },
  },
  {
    name: "a replaced retained message and a cleared one",
    of: "retained",
    since: 1,
    async write(site, id) {
      for (const payload of ["old", "dim"]) await site.publish(id, payload, "retain=true");
      for (const payload of ["old", ""]) await site.publish(`${id}-cleared`, payload, "retain=true");
      return async (site) => {
        expect(await site.json("GET", `/topics/${id}/retained`)).toMatchObject({ payload: "dim" });
        expect((await site.ask("GET", `/topics/${id}-cleared/retained`)).status).toBe(404);
      };
    },
  },
  {
    name: "a topic with its own retention and a deleted one",
    of: "retention",
    since: 1,
    async write(site, id) {
      const retention = { ageMs: 7_200_000, bytes: 5_000_000 };
      await site.json("POST", "/topics", { name: id, retention });
      await site.publish(`${id}-deleted`, "secret");
      await site.json("DELETE", `/topics/${id}-deleted`);
      return async (site) => {
        expect(await site.json("GET", `/topics/${id}`)).toMatchObject({ retention });
        expect((await site.ask("GET", `/topics/${id}-deleted`)).status).toBe(404);
      };
    },
  },
  {
    name: "an idempotency key",
    of: "messages",
    since: 1,
    async write(site, id) {
      const key = { "idempotency-key": id };
      const { offset } = await site.publish(id, "once", "", key);
      return async (site) => {
        expect(await site.publish(id, "once", "", key)).toMatchObject({ offset });
        expect(await site.payloads(id)).toEqual(["once"]);
      };
    },
  },
  {
    name: "retention rules",
    of: "retention",
    since: 7,
    async write(site, id) {
      await site.json("PUT", `/retention?filter=${id}/last`, { last: 2 });
      for (const payload of "abcd") await site.publish(`${id}/last`, payload);
      await site.publish(`${id}/full`, "a");
      await site.json("PUT", `/retention?filter=${id}/full`, { bytes: 1, whenFull: "refuse" });
      return async (site) => {
        await site.publish(`${id}/last`, "e");
        await expect.poll(() => site.payloads(`${id}/last`), SLOWLY).toEqual(["d", "e"]);
        await expect.poll(() => site.tryPublish(`${id}/full`), SLOWLY).toBe(507);
      };
    },
  },
  {
    name: "a transaction with its idempotency key, and a patch",
    of: "transactions",
    since: 7,
    async write(site, id) {
      const publish = [{ topic: id, payload: '{"a":1}', retain: true }];
      const transaction = repeatable(committing({ if: [{ topic: id, absent: true }], publish }));
      const committed = await site.ask(...transaction);
      expect(committed.status).toBe(201);
      const { id: version } = JSON.parse((await site.ask(...patching(id, '{"b":2}'))).body);
      return async (site) => {
        expect(await site.ask(...transaction)).toEqual(committed);
        expect(await site.payloads(id)).toEqual(['{"a":1}', '{"a":1,"b":2}']);
        expect((await site.ask(...writing(id, "first", { version }))).status).toBe(201);
        expect((await site.ask(...writing(id, "second", { version }))).status).toBe(412);
      };
    },
  },
  {
    name: "a raised alarm and a muted rule",
    of: "alarms",
    since: 8,
    async write(site, id) {
      await site.json("PUT", `/alarms/${id}`, { filter: id, when: "t > 8" });
      await site.publish(id, '{"t":9}');
      await site.json("PUT", `/alarms/${id}-muted`, { filter: id, silent: "1h" });
      await site.json("POST", `/alarms/${id}-muted/mute`, { for: "8h" });
      const { mutedUntil } = await site.json("GET", `/alarms/${id}-muted`);
      return async (site) => {
        const muted = await site.json("GET", `/alarms/${id}-muted`);
        expect(muted).toMatchObject({ silent: "1h", watched: 1, mutedUntil: expect.closeTo(mutedUntil, -4) });
        // If the alarm's state were lost, the first reading would raise it again.
        for (const t of [10, 3]) await site.publish(id, JSON.stringify({ t }));
        const changes = await site.payloads(`$alarms/${id}/${id}`);
        expect(changes.map((change = "") => JSON.parse(change).state)).toEqual(["raised", "cleared"]);
      };
    },
  },
  {
    name: "imported readings",
    of: "series",
    since: 9,
    async write(site, id) {
      const readings = [1, 2, 3].map((t) => ({ time: 1_700_000_000_000 + t * 60_000, value: { t } }));
      await site.json("POST", `/topics/${id}/imported`, { readings });
      return async (site) =>
        expect(await site.json("GET", `/topics/${id}/imported`)).toMatchObject({ readings });
    },
  },
  {
    name: "a schema",
    of: "schemas",
    since: 12,
    async write(site, id) {
      await site.json("PUT", `/schemas?filter=${id}`, { type: "number" });
      return async (site) => {
        expect(await site.tryPublish(id)).toBe(422);
        expect(await site.publish(id, "21.5")).toMatchObject({ offset: 0 });
      };
    },
  },
  {
    name: "the dead letter of an invalid payload",
    of: "schemas",
    since: 12,
    async write(site, id) {
      await site.json("PUT", `/schemas?filter=${id}`, { type: "number" });
      const device = await site.connect(id);
      device.publish(id, "off", { qos: 0 });
      device.publish(id, "1", { qos: 1, messageId: 1 });
      await device.next("puback");
      await device.disconnect();
      return async (site) => {
        await site.json("PUT", `/schemas?filter=${id}`, {});
        const { jobs } = await site.json("GET", "/consumers/$schema/dead");
        const letter = jobs.find(({ topic }: { topic: string }) => topic === id);
        await site.json("POST", `/consumers/$schema/jobs/${letter.id}/redrive`, {});
        expect(await site.payloads(id)).toEqual(["1", "off"]);
      };
    },
  },
];
