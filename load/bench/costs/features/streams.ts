/** The rows for live delivery, retained messages, latest values and presence. */
import type * as Wire from "../../../../clients/js/src/wire.ts";
import { numbered } from "../../stores/store.ts";
import type { Context } from "../context.ts";
import { DEVICES, type Feature, type Setup, type Size, TOPICS } from "../feature.ts";
import { collect, type Inbox } from "../inbox.ts";
import { ALARMS, publishAll, USED } from "../used-node.ts";

const ALARMS_QUERY = `topic=${encodeURIComponent(ALARMS)}`;
const ONLINE: Size = [50, "users online"];

/** Returns a filter, and the number of retained messages that it matches. */
type Selection = (c: Context) => readonly [filter: string, count: number];

/** The rows that get the retained messages of a filter. */
function gettingRetained(select: Selection): Pick<Feature, "mqtt" | "http" | "js" | "mosquitto"> {
  return {
    mosquitto: true,
    async mqtt(c) {
      const { client, inbox } = await c.mqtt();
      return async () => {
        const [filter, count] = select(c);
        await client.subscribeAsync(filter, { qos: 0 });
        const payloads = await inbox.take(count);
        await client.unsubscribeAsync(filter);
        return payloads.every((payload) => payload.includes("power"));
      };
    },
    http: (c) => async () => {
      const [filter, count] = select(c);
      const path = `/retained?limit=1000&topic=${encodeURIComponent(filter)}`;
      return (await c.ask<Wire.RetainedPage>("GET", path)).messages.length === count;
    },
    js: (c) => async () => {
      const [filter, count] = select(c);
      return (await collect(c.js.retainedMessages(filter))).length === count;
    },
  };
}

/** The rows that open a stream, read `count` stored messages and close it. */
function opening(
  filter: string,
  count: number,
  query: string,
  options: object,
): Pick<Feature, "http" | "js"> {
  return {
    http: (c) => async () => {
      const { inbox, close } = await c.stream(`topic=${encodeURIComponent(filter)}&${query}`);
      return (await inbox.take(count).finally(close)).every((payload) => payload.includes("power"));
    },
    js: (c) => async () => (await collect(c.js.subscribe(filter, options), count)).length === count,
  };
}

/** The rows that publish over MQTT, and expect the message at each of `count` subscribers. */
function delivering(countOf: (c: Context) => number, latest?: string): Pick<Feature, "mqtt" | "http" | "js"> {
  const to =
    (open: (c: Context) => Promise<Inbox>): Setup =>
    async (c) => {
      const inboxes: Inbox[] = [];
      await c.times(async () => inboxes.push(await open(c)), countOf(c));
      const { client } = await c.mqtt();
      return async () => {
        const payload = c.reading();
        await client.publishAsync(c.topic, payload, { qos: 1 });
        return (await Promise.all(inboxes.map((inbox) => inbox.gets(payload)))).every(Boolean);
      };
    };
  return {
    mqtt: to(async (c) => {
      const { client, inbox } = await c.mqtt();
      const properties = latest === undefined ? {} : { userProperties: { "jangada-latest": latest } };
      await client.subscribeAsync(`${c.name}/+`, { qos: 0, properties });
      return inbox;
    }),
    http: to(async (c) => (await c.stream(`topic=${c.name}/%2B${latest ? `&latest=${latest}` : ""}`)).inbox),
    js: to(async (c) => c.follow(await c.newClient().subscribe(`${c.name}/+`, latest ? { latest } : {}))),
  };
}

const goOnline = (c: Context, user: string) => c.stream(`presence=${c.name}/${user}&grace=0`);
const fillRoom = (c: Context): Promise<void> => c.times((nth) => goOnline(c, `user-${nth}`));

export const streams: readonly Feature[] = [
  {
    name: "live",
    of: "streams",
    work: "publish to one subscriber",
    size: TOPICS,
    mosquitto: true,
    ...delivering(() => 1),
  },
  {
    name: "fan-out",
    of: "streams",
    work: "publish to many subscribers",
    size: [20, "subscribers"],
    grows: true,
    mosquitto: true,
    ...delivering((c) => c.size),
  },
  {
    name: "latest",
    of: "streams",
    work: "publish to one subscriber of latest values",
    size: TOPICS,
    ...delivering(() => 1, "10ms"),
  },
  {
    name: "latest-start",
    of: "streams",
    work: "open a stream with the latest 100 alarms",
    size: DEVICES,
    ...opening(ALARMS, USED.alarms, "latest=1s&from=earliest", { latest: "1s", from: "earliest" }),
  },
  {
    name: "stream-last",
    of: "streams",
    work: "open a stream with a topic's last 100 messages",
    size: [USED.readings, "stored readings"],
    ...opening("meter", 100, "last=100", { last: 100 }),
    cli: (c) => c.command("sub meter --last 100 --count 100", 100),
  },
  {
    name: "stream-alarms",
    of: "streams",
    work: "open a stream with the 100 retained alarms",
    size: DEVICES,
    ...opening(ALARMS, USED.alarms, "retained=true", { retained: true }),
    cli: (c) => c.command(`sub ${ALARMS} --retained --count ${USED.alarms}`, USED.alarms),
  },
  {
    name: "stream-resume",
    of: "streams",
    work: "resume a stream of alarms that has missed none",
    size: DEVICES,
    async http(c) {
      const from = await c.js.position(ALARMS);
      await publishAll(
        c.host.address("mqtt"),
        c.host.devices.map((id) => [`tele/${id}/power`, c.reading()]),
      );
      const [last = ""] = await c.publish();
      return async () => {
        const { inbox, close } = await c.stream(`${ALARMS_QUERY}&topic=${c.topic}&from=${from}`);
        return inbox.gets(last).finally(close);
      };
    },
  },
  {
    name: "retained",
    of: "retained",
    work: "get one retained value",
    size: TOPICS,
    ...gettingRetained((c) => [`tele/${c.device()}/state`, 1]),
    http: (c) => async () =>
      "power" in (await c.ask<object>("GET", `/topic/retained/payload?topic=tele/${c.device()}/state`)),
    js: (c) => async () => (await c.js.retained(`tele/${c.device()}/state`)) !== undefined,
  },
  {
    name: "retained-alarms",
    of: "retained",
    work: "get the 100 retained values of `tele/+/alarm`",
    size: DEVICES,
    ...gettingRetained(() => [ALARMS, USED.alarms]),
  },
  {
    name: "retained-many",
    of: "retained",
    work: "get the retained values below a prefix",
    size: [100, "values"],
    grows: true,
    prepare: (c) =>
      publishAll(
        c.host.address("mqtt"),
        numbered(`${c.name}/`, c.size).map((topic) => [topic, c.reading()]),
        true,
      ),
    ...gettingRetained((c) => [`${c.name}/#`, c.size]),
    mosquitto: false,
  },
  {
    name: "presence",
    of: "presence",
    work: "come online and leave, with one observer",
    size: ONLINE,
    async http(c) {
      await fillRoom(c);
      const { inbox } = await c.stream(`topic=${c.name}/guest`);
      return async () => {
        const { close } = await goOnline(c, "guest");
        const [arrival] = await inbox.take().finally(close);
        return arrival !== "" && inbox.gets("");
      };
    },
  },
  {
    name: "presence-list",
    of: "presence",
    work: "list who is online",
    size: ONLINE,
    grows: true,
    async js(c) {
      await fillRoom(c);
      return async () => {
        for await (const online of c.js.presences(`${c.name}/+`)) if (online.length === c.size) return true;
        return false;
      };
    },
  },
];
