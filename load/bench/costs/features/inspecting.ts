/** The rows for the lists and reports that an operator, the dashboard or a monitoring system reads. */
import type * as Wire from "../../../../clients/js/src/wire.ts";
import { delay } from "../../../lib/support.ts";
import type { Context } from "../context.ts";
import { type Feature, SESSIONS, type Size, TOPICS } from "../feature.ts";
import { collect } from "../inbox.ts";
import { ALARMS, USED } from "../used-node.ts";

const CONNECTED: Size = [100, "connected clients"];
const GROUPS: Size = [20, "groups"];
const PAGE = 100;

const connectClients = (c: Context): Promise<void> =>
  c.times(async (nth) => (await c.mqtt()).client.subscribeAsync(`${c.name}/${nth}`, { qos: 1 }));

function addGroups(c: Context): Promise<void> {
  const pathOf = (nth: number): string => `/share?group=$share/group-${nth}/${c.name}/${nth}`;
  c.atFeatureEnd(() => c.times((nth) => c.ask("DELETE", pathOf(nth))));
  return c.times((nth) => c.ask("PUT", pathOf(nth), {}));
}

/** Publishes a command to an offline device, and returns the operation that `trace` makes for its topic. */
async function tracing(c: Context, trace: (topic: string) => Promise<unknown>) {
  const topic = `cmd/${c.device()}/set`;
  await c.ask("POST", `/topic/messages?topic=${topic}`, c.reading());
  return async () => JSON.stringify(await trace(topic)).includes("pending");
}

const metrics = (c: Context) =>
  c.get("/metrics", (text: string) => text.includes("jangada_messages_received_total"));
const overview = (c: Context) => c.get<Wire.Overview>("/overview", ({ nodes }) => nodes.length === 1);

export const inspecting: readonly Feature[] = [
  {
    name: "topic",
    of: "messages",
    work: "show one topic",
    size: TOPICS,
    http: (c) =>
      c.get<Wire.Topic>("/topics/camera", ({ messages }) => messages === USED.pictures * c.host.scale),
    js: (c) => async () => (await c.js.topics.get(`tele/${c.device()}/link`)).messages === 1,
    cli: (c) => c.command("topics show camera", /camera/),
  },
  {
    name: "topics",
    of: "messages",
    work: "list the first 100 topics",
    size: TOPICS,
    http: (c) => c.get<Wire.TopicPage>(`/topics?limit=${PAGE}`, ({ topics }) => topics.length === PAGE),
  },
  {
    name: "topics-prefix",
    of: "messages",
    work: "list one device's topics",
    size: TOPICS,
    http: (c) => async () =>
      (await c.ask<Wire.TopicPage>("GET", `/topics?prefix=tele/${c.device()}/`)).topics.length >=
      USED.sensors.length,
    js: (c) => async () =>
      (await collect(c.js.topics.list(`tele/${c.device()}/`))).length >= USED.sensors.length,
    cli: (c) => c.command(`topics ls --prefix tele/${c.device()}/`, /battery/),
  },
  {
    name: "topics-largest",
    of: "messages",
    work: "list the 100 largest topics",
    size: TOPICS,
    http: (c) =>
      c.get<Wire.TopicPage>(`/topics?sort=bytes&limit=${PAGE}`, ({ topics }) => topics[0]?.name === "camera"),
    js: (c) => async () =>
      (await collect(c.js.topics.list("", { sort: "bytes" }), PAGE))[0]?.name === "camera",
  },
  {
    name: "topics-count",
    of: "messages",
    work: "count what deleting one device's topics removes",
    size: TOPICS,
    http: (c) => async () =>
      (await c.ask<Wire.DeletedTopics>("DELETE", `/topics?prefix=tele/${c.device()}/&preview=true`)).topics >=
      USED.sensors.length,
  },
  {
    name: "tree",
    of: "messages",
    work: "list 100 rows of the tree",
    size: TOPICS,
    http: (c) => c.get<Wire.TreePage>(`/tree?open=tele&limit=${PAGE}`, ({ rows }) => rows.length === PAGE),
  },
  {
    name: "tree-search",
    of: "messages",
    work: "search the tree for `tele/+/alarm`",
    size: TOPICS,
    http: (c) =>
      c.get<Wire.TreePage>(
        `/tree?search=${encodeURIComponent(ALARMS)}`,
        ({ topics }) => topics === USED.alarms,
      ),
  },
  {
    name: "trace",
    of: "monitoring",
    work: "trace a command to an offline device",
    size: SESSIONS,
    http: (c) => tracing(c, (topic) => c.ask("GET", `/trace?topic=${topic}`)),
    js: (c) => tracing(c, (topic) => c.js.trace(topic)),
    cli: (c) => tracing(c, (topic) => c.cli(`trace ${topic}`)),
  },
  {
    name: "session",
    of: "sessions",
    work: "show one session",
    size: SESSIONS,
    http: (c) => async () =>
      (await c.ask<Wire.SessionDetails>("GET", `/sessions/${c.device()}`)).subscriptions === 1,
    cli: (c) => c.command(`sessions show ${c.device()}`, /cmd\//),
  },
  {
    name: "session-list",
    of: "sessions",
    work: "list the first 100 sessions",
    size: SESSIONS,
    http: (c) =>
      c.get<Wire.SessionPage>(`/sessions?limit=${PAGE}`, ({ sessions }) => sessions.length === PAGE),
  },
  {
    name: "session-lag",
    of: "sessions",
    work: "list the 100 sessions that lag most",
    size: SESSIONS,
    http: (c) =>
      c.get<Wire.SessionPage>(`/sessions?sort=lag&limit=${PAGE}`, ({ sessions }) => sessions.length === PAGE),
  },
  {
    name: "client",
    of: "monitoring",
    work: "explain one client's state",
    size: SESSIONS,
    http: (c) => async () =>
      (await c.ask<Wire.ClientReport>("GET", `/clients/${c.device()}`)).state === "away",
    cli: (c) => c.command(`clients show ${c.device()}`, /offline/),
  },
  {
    name: "client-list",
    of: "monitoring",
    work: "list 100 clients of the cluster",
    size: SESSIONS,
    http: (c) =>
      c.get<Wire.ClientList>(`/cluster/clients?limit=${PAGE}`, ({ clients }) => clients.length === PAGE),
    cli: (c) => c.command(`clients ls --limit ${PAGE} --json`, PAGE),
  },
  {
    name: "connections",
    of: "monitoring",
    work: "list 100 connections of the node",
    size: CONNECTED,
    http: (c) =>
      connectClients(c).then(() =>
        c.get<Wire.ClientPage>(`/clients?limit=${PAGE}`, ({ clients }) => clients.length === PAGE),
      ),
  },
  {
    name: "share-list",
    of: "shared-subscriptions",
    work: "list the shared subscriptions",
    size: GROUPS,
    grows: true,
    prepare: addGroups,
    http: (c) => c.get<Wire.SharePage>("/shares?limit=1000", ({ shares }) => shares.length >= c.size),
    js: (c) => async () => (await collect(c.js.shares.list())).length >= c.size,
    cli: (c) => c.command("share ls", new RegExp(`group-${c.size - 1}`)),
  },
  { name: "metrics", of: "monitoring", work: "get the metrics", size: SESSIONS, http: metrics },
  {
    name: "metrics-connected",
    of: "monitoring",
    work: "the same with connected clients",
    size: CONNECTED,
    http: (c) => connectClients(c).then(() => metrics(c)),
  },
  {
    name: "overview",
    of: "monitoring",
    work: "get the overview",
    size: SESSIONS,
    http: overview,
    cli: (c) => c.command("top --count 1", /clients/i),
  },
  {
    name: "cluster",
    of: "monitoring",
    work: "show the cluster's members",
    size: TOPICS,
    http: (c) => c.get<Wire.Cluster>("/cluster", ({ members }) => members.length === 1),
    cli: (c) => c.command("cluster status", /leader/),
  },
  {
    name: "doctor",
    of: "monitoring",
    work: "check the node's health",
    size: SESSIONS,
    cli: (c) => c.command("doctor", /\S/),
  },
  {
    name: "pins",
    of: "monitoring",
    work: "store and read the dashboard's pins",
    size: TOPICS,
    http: (c) => async () => {
      const pin = c.id();
      await c.ask("PUT", "/pins", { pins: [pin] });
      return (await c.ask<Wire.Pins>("GET", "/pins")).pins?.[0] === pin;
    },
  },
  {
    name: "ready",
    of: "monitoring",
    work: "a readiness probe",
    size: TOPICS,
    http: (c) => c.get<Wire.Readiness>("/readyz", ({ status }) => status === "ready"),
  },
  {
    name: "dashboard",
    of: "monitoring",
    work: "get the dashboard's page",
    size: TOPICS,
    http: (c) => c.get("/", (page: string) => page.includes("<html")),
  },
  {
    name: "idle",
    of: "monitoring",
    work: "do nothing for 100 ms",
    size: TOPICS,
    serve: (c) => () => delay(100).then(() => c.host.pids.length === 1),
  },
];
