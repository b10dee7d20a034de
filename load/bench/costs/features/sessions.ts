/** The rows for MQTT connections, subscriptions, persistent sessions and shared subscriptions. */
import type { IClientOptions } from "mqtt";
import { numbered } from "../../stores/store.ts";
import type { Context, Device } from "../context.ts";
import { DEVICES, type Feature, SESSIONS, type Setup, type Size } from "../feature.ts";
import { Inbox } from "../inbox.ts";
import { ALARMS, type Message, publishAll, USED } from "../used-node.ts";

const SUBSCRIPTIONS: Size = [400, "subscriptions of the client"];
/** The number of packets that are measured in a row, after which the client's subscriptions are as they were. */
const STEP = 20;
/** The Retain Handling with which a subscription gets no retained messages. */
const NO_RETAINED = 2;

const persistent = (clientId: string): IClientOptions => ({
  clientId,
  clean: false,
  properties: { sessionExpiryInterval: 86_400 },
});

/** Every third filter has a wildcard. */
const filtersOf = (c: Context, count: number): string[] =>
  Array.from({ length: count }, () => `${c.name}/${c.id()}/${c.pick(["set", "config", "+"])}`);

async function subscribe({ client }: Device, filters: string | string[]): Promise<boolean> {
  const granted = await client.subscribeAsync(filters, { qos: 1, rh: NO_RETAINED });
  return granted.length === [filters].flat().length && granted.every(({ qos }) => qos === 1);
}

/** Connects a client with these subscriptions. Its session is discarded when the feature ends. */
async function subscribed(c: Context, filters: string[], options = persistent(c.name)): Promise<Device> {
  c.atFeatureEnd(async () => (await c.mqtt({ clientId: options.clientId ?? c.id() })).client.endAsync());
  const device = await c.mqtt(options);
  if (!(await subscribe(device, filters))) throw new Error("a subscription was refused");
  return device;
}

const subscribing =
  (options?: IClientOptions): Setup =>
  async (c) => {
    let added = filtersOf(c, STEP);
    const device = await subscribed(c, [...filtersOf(c, c.size), ...added], options);
    return {
      count: STEP,
      before: () => device.client.unsubscribeAsync(added),
      async run() {
        added = filtersOf(c, STEP);
        for (const filter of added) if (!(await subscribe(device, filter))) return false;
        return true;
      },
    };
  };

/** Measures the return of a session that has missed messages. `missed` publishes them, and resolves with their payloads. */
async function resuming(c: Context, filters: string[], missed: () => Promise<string[]>) {
  const first = await subscribed(c, filters);
  await first.client.endAsync();
  let expected: string[] = [];
  return {
    async before() {
      expected = await missed();
    },
    async run() {
      const { client, inbox, isResumed } = await c.mqtt(persistent(c.name));
      const isComplete = await inbox.gets(...expected);
      // The client acknowledges a message after it has emitted it.
      await new Promise(setImmediate);
      await client.endAsync();
      return isResumed && isComplete;
    },
  };
}

async function publishTo(c: Context, topic: string, count: number): Promise<string[]> {
  const payloads = c.readings(count);
  await publishAll(
    c.host.address("mqtt"),
    payloads.map((payload) => [topic, payload]),
  );
  return payloads;
}

/** Publishes a reading of every device, with the alarms among them. */
async function publishAlarms(c: Context): Promise<string[]> {
  const { devices } = c.host;
  const alarms = c.readings(USED.alarms);
  const messages = devices.flatMap((id, nth): Message[] => {
    const rank = (nth * USED.alarms) / devices.length;
    const alarm = alarms[rank];
    const reading: Message = [`tele/${id}/power`, c.reading()];
    return alarm === undefined ? [reading] : [reading, [`tele/${devices[rank]}/alarm`, alarm]];
  });
  await publishAll(c.host.address("mqtt"), messages);
  return alarms;
}

const waking =
  (optionsOf: (id: string) => IClientOptions): Setup =>
  (c) =>
  async () => {
    const id = c.device();
    const options = optionsOf(id);
    const { client, isResumed } = await c.mqtt(options);
    await client.publishAsync(`tele/${id}/power`, c.reading(), { qos: 1 });
    await client.endAsync();
    return isResumed === (options.clean === false);
  };

/** Measures a publish at QoS 1 until `receive` has its payload. */
async function delivering(c: Context, topic: () => string, receive: (payload: string) => Promise<boolean>) {
  const { client } = await c.mqtt();
  return async () => {
    const payload = c.reading();
    await client.publishAsync(topic(), payload, { qos: 1 });
    return receive(payload);
  };
}

export const sessions: readonly Feature[] = [
  {
    name: "connect",
    of: "sessions",
    work: "connect, publish and disconnect",
    size: SESSIONS,
    mosquitto: true,
    mqtt: waking(() => ({})),
  },
  {
    name: "connect-persistent",
    of: "sessions",
    work: "the same with a persistent session",
    size: SESSIONS,
    mosquitto: true,
    mqtt: waking(persistent),
  },
  {
    name: "will",
    of: "sessions",
    work: "connect, break off, and deliver the will",
    size: SESSIONS,
    mosquitto: true,
    async mqtt(c) {
      const { inbox } = await subscribed(c, [c.topic], {});
      return async () => {
        const payload = c.reading();
        const { client } = await c.mqtt({ will: { topic: c.topic, payload, qos: 1 } });
        client.stream.destroy();
        return inbox.gets(payload);
      };
    },
  },
  {
    name: "subscribe",
    of: "sessions",
    work: "a SUBSCRIBE of a persistent session",
    size: SUBSCRIPTIONS,
    mosquitto: true,
    mqtt: subscribing(),
    targets: { mqtt: 4 },
  },
  {
    name: "subscribe-clean",
    of: "sessions",
    work: "the same with a clean session",
    size: SUBSCRIPTIONS,
    mosquitto: true,
    mqtt: subscribing({}),
  },
  {
    name: "unsubscribe",
    of: "sessions",
    work: "an UNSUBSCRIBE of a persistent session",
    size: SUBSCRIPTIONS,
    mosquitto: true,
    async mqtt(c) {
      const [device, added] = [await subscribed(c, filtersOf(c, c.size)), filtersOf(c, STEP)];
      return {
        count: STEP,
        before: () => subscribe(device, added),
        async run() {
          for (const filter of added) {
            const answer = await device.client.unsubscribeAsync(filter);
            if (answer?.cmd !== "unsuback" || answer.granted[0] !== 0) return false;
          }
          return true;
        },
      };
    },
  },
  {
    name: "resubscribe",
    of: "sessions",
    work: "repeat one of a session's subscriptions",
    size: SUBSCRIPTIONS,
    mosquitto: true,
    async mqtt(c) {
      const filters = filtersOf(c, c.size);
      const device = await subscribed(c, filters);
      return () => subscribe(device, c.pick(filters));
    },
  },
  {
    name: "deliver",
    of: "sessions",
    work: "publish to one persistent subscriber",
    size: SUBSCRIPTIONS,
    mosquitto: true,
    async mqtt(c) {
      const filters = filtersOf(c, c.size);
      const [{ inbox }, topics] = [await subscribed(c, filters), filters.slice(0, STEP)];
      return delivering(
        c,
        () => c.pick(topics).replace("+", "state"),
        (payload) => inbox.gets(payload),
      );
    },
  },
  {
    name: "resume-alarms",
    of: "sessions",
    work: "a session on `tele/+/alarm` returns to 100 alarms",
    size: DEVICES,
    mosquitto: true,
    mqtt: (c) => resuming(c, [ALARMS], () => publishAlarms(c)),
    targets: { mqtt: 2 },
  },
  {
    name: "resume-backlog",
    of: "sessions",
    work: "a session returns to its backlog",
    size: [100, "messages"],
    grows: true,
    mosquitto: true,
    mqtt: (c) => resuming(c, [c.topic], () => publishTo(c, c.topic, c.size)),
  },
  {
    name: "resume-subscriptions",
    of: "sessions",
    work: "a session returns, with its subscriptions, to one message",
    size: SUBSCRIPTIONS,
    mosquitto: true,
    mqtt: (c) => resuming(c, [c.topic, ...filtersOf(c, c.size)], () => publishTo(c, c.topic, 1)),
  },
  {
    name: "share",
    of: "shared-subscriptions",
    work: "publish to a shared subscription",
    size: [10, "workers"],
    mosquitto: true,
    async mqtt(c) {
      const inbox = new Inbox();
      for (const id of numbered(`${c.name}-`, c.size)) {
        const { client } = await subscribed(c, [`$share/workers/${c.topic}`], persistent(id));
        client.on("message", (_, payload) => inbox.push(payload.toString()));
      }
      return delivering(
        c,
        () => c.topic,
        (payload) => inbox.gets(payload),
      );
    },
  },
  {
    name: "share-backlog",
    of: "shared-subscriptions",
    work: "a group's worker returns to its backlog",
    size: [100, "messages"],
    grows: true,
    mosquitto: true,
    mqtt: (c) => resuming(c, [`$share/workers/${c.topic}`], () => publishTo(c, c.topic, c.size)),
  },
];
