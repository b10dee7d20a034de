/** The stored features of MQTT. A client that is not disconnected stays connected until its node is killed. */
import { expect } from "vitest";
import { SLOWLY, type StoredFeature } from "./site.ts";

export const MQTT_FEATURES: readonly StoredFeature[] = [
  {
    name: "a binary retained message with properties",
    of: "retained",
    since: 1,
    async write(site, id) {
      const payload = Buffer.from([0, 255, 128, 10]);
      const properties = {
        contentType: "image/x-test",
        responseTopic: "replies",
        correlationData: Buffer.from("42"),
        userProperties: { room: "café" },
      };
      const client = await site.connect(id);
      client.publish(id, payload, { retain: true, properties });
      await client.next("puback");
      await client.disconnect();
      return async (site) => {
        const reader = await site.connect(`${id}-reader`);
        await reader.subscribe(id);
        expect(await reader.next("publish")).toMatchObject({ payload, retain: true, properties });
      };
    },
  },
  {
    name: "an offline session with queued messages",
    of: "sessions",
    since: 1,
    async write(site, id) {
      const client = await site.connect(id);
      await client.subscribe(`${id}/+`);
      await client.disconnect();
      for (const payload of ["on", "off"]) await site.publish(`${id}/${payload}`, payload);
      return async (site) => {
        const client = await site.connect(id);
        await site.publish(`${id}/new`, "new");
        expect([client.isResumed, ...(await client.take(3))]).toEqual([true, "on", "off", "new"]);
      };
    },
  },
  {
    name: "a session with one acknowledged message and one in flight",
    of: "sessions",
    since: 1,
    async write(site, id) {
      const client = await site.connect(id);
      await client.subscribe(id);
      for (const payload of ["acknowledged", "in flight"]) await site.publish(id, payload);
      await client.take(1);
      const { messageId } = await client.next("publish");
      await client.disconnect();
      return async (site) => {
        const resent = await (await site.connect(id)).next("publish");
        expect(resent).toMatchObject({ payload: Buffer.from("in flight"), messageId });
      };
    },
  },
  {
    name: "a QoS 2 delivery that awaits its PUBCOMP",
    of: "sessions",
    since: 1,
    async write(site, id) {
      const client = await site.connect(id);
      await client.subscribe(id, 2);
      await site.publish(id, "once", "qos=2");
      const { messageId = 0 } = await client.next("publish");
      client.send({ cmd: "pubrec", messageId });
      await client.next("pubrel");
      return async (site) => {
        const client = await site.connect(id);
        expect(await client.next("pubrel")).toMatchObject({ messageId });
        client.send({ cmd: "pubcomp", messageId });
        await site.publish(id, "new");
        expect(await client.take(1)).toEqual(["new"]);
      };
    },
  },
  {
    name: "a QoS 2 publish that awaits its PUBREL",
    of: "sessions",
    since: 1,
    async write(site, id) {
      const client = await site.connect(id);
      client.publish(id, "once", { qos: 2, messageId: 7 });
      await client.next("pubrec");
      return async (site, origin) => {
        const client = await site.connect(id);
        // A restore forgets these packet identifiers, because the client may have reused them since the backup.
        if (origin === "directories") {
          client.publish(id, "once", { qos: 2, messageId: 7, dup: true });
          await client.next("pubrec");
        }
        expect(await site.payloads(id)).toEqual(["once"]);
      };
    },
  },
  {
    name: "the will of a connected client",
    of: "sessions",
    since: 1,
    async write(site, id) {
      await site.connect(id, { will: { topic: id, payload: Buffer.from("gone"), qos: 1, retain: false } });
      return (site) => expect.poll(() => site.payloads(id), SLOWLY).toEqual(["gone"]);
    },
  },
  {
    name: "a shared subscription with a backlog",
    of: "shared-subscriptions",
    since: 1,
    async write(site, id) {
      const worker = await site.connect(id);
      await worker.subscribe(`$share/${id}/${id}`);
      await worker.disconnect();
      for (const payload of ["1", "2", "3"]) await site.publish(id, payload);
      return async (site) => {
        const worker = await site.connect(id);
        await site.publish(id, "4");
        expect((await worker.take(4)).sort()).toEqual(["1", "2", "3", "4"]);
      };
    },
  },
  {
    name: "the presence of a connected client",
    of: "presence",
    since: 6,
    async write(site, id) {
      await site.connect(id, { clean: true, properties: { userProperties: { "jangada-presence": id } } });
      await expect.poll(() => site.payloads(id), SLOWLY).toHaveLength(1);
      const [arrival] = await site.payloads(id);
      return (site) => expect.poll(() => site.payloads(id), SLOWLY).toEqual([arrival, ""]);
    },
  },
  {
    name: "the events of clients",
    of: "presence",
    since: 6,
    async write(site, id) {
      await site.json("PUT", "/presence/clients", { enabled: true });
      await site.connect(id);
      const events = await site.history(`$clients/${id}`);
      expect(events).toHaveLength(1);
      return async (site) => {
        expect(await site.json("GET", "/presence/clients")).toMatchObject({ enabled: true });
        await expect.poll(() => site.history(`$clients/${id}`), SLOWLY).toMatchObject([...events, {}]);
      };
    },
  },
  {
    name: "the publisher of a message",
    of: "publishers",
    since: 10,
    async write(site, id) {
      const client = await site.connect(id);
      client.publish(id, "signed");
      await client.next("puback");
      await client.disconnect();
      return async (site) => {
        const publisher = { user: "root", clientId: id };
        expect(await site.history(id, "&publisher=true")).toMatchObject([{ publisher }]);
      };
    },
  },
  {
    name: "an ordered shared subscription",
    of: "shared-subscriptions",
    since: 11,
    async write(site, id) {
      await site.json("PUT", `/shares?name=${id}`, { order: "topic", levels: 2 });
      const worker = await site.connect(id);
      await worker.subscribe(`$share/${id}/${id}/#`);
      await worker.disconnect();
      for (const payload of ["1", "2", "3"]) await site.publish(`${id}/key/${payload}`, payload);
      return async (site) => {
        const { shares } = await site.json("GET", "/shares?limit=100");
        expect(shares).toContainEqual(expect.objectContaining({ name: id, order: "topic", levels: 2 }));
        expect(await (await site.connect(id)).take(3)).toEqual(["1", "2", "3"]);
      };
    },
  },
  ...([1, 2] as const).map(
    (qos): StoredFeature => ({
      name: `an ordered shared subscription with QoS ${qos} messages in flight`,
      of: "shared-subscriptions",
      since: 11,
      async write(site, id) {
        await site.json("PUT", `/shares?name=${id}`, { order: "topic" });
        const worker = await site.connect(id, {
          properties: { sessionExpiryInterval: 86_400, receiveMaximum: 2 },
        });
        await worker.subscribe(`$share/${id}/${id}`, qos);
        for (const payload of "1234") await site.publish(id, payload, `qos=${qos}`);
        await worker.next("publish");
        return async (site) => {
          await site.publish(id, "5", `qos=${qos}`);
          expect(await (await site.connect(id)).take(5)).toEqual([..."12345"]);
        };
      },
    }),
  ),
  {
    name: "a shared subscription without workers, with a dead letter and a backlog",
    of: "shared-subscriptions",
    since: 12,
    async write(site, id) {
      const group = `$share/${id}/${id}`;
      const query = `?group=${encodeURIComponent(group)}`;
      const { deadTopic } = await site.json("PUT", `/share${query}`, {});
      const worker = await site.connect(id, { clean: true, properties: {} });
      await worker.subscribe(group);
      await site.publish(id, "rejected");
      const { messageId = 0 } = await worker.next("publish");
      worker.send({ cmd: "puback", messageId, reasonCode: 0x80 });
      await expect.poll(() => site.payloads(deadTopic), SLOWLY).toEqual(["rejected"]);
      await worker.disconnect();
      await site.publish(id, "waiting");
      return async (site) => {
        const worker = await site.connect(id);
        await worker.subscribe(group);
        expect(await worker.take(1)).toEqual(["waiting"]);
        expect(await site.json("POST", `/share/redrive${query}`)).toEqual({ redriven: 1 });
        expect(await worker.take(1)).toEqual(["rejected"]);
      };
    },
  },
];
