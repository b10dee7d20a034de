/**
 * Lists every way in and out of the broker. Each row is tried with a denied topic and with a revoked token.
 *
 * The name of a route's row starts with its request. There, TOPIC and {topic} stand for each of the two topics, FILTER
 * and PREFIX cover both, and {name} and {id} are "keeper", a consumer and an MQTT client that read both. A topic is
 * percent-encoded, unless the name says "with slashes".
 */
import * as consumer from "./consumer-probes.ts";
import * as http from "./http-probes.ts";
import * as mqtt from "./mqtt-probes.ts";
import * as stream from "./stream-probes.ts";
import { MARKS, payloadOf, type Visit, type Way } from "./visit.ts";

/** The prefix of two topics that have a retained message, imported readings, an alarm, a dead letter and more. */
export const KEPT = "kept/0";

type Options = Omit<Way, "rights" | "run">;

const into = (run: Way["run"], options: Options = {}): Way => ({ rights: ["write"], run, ...options });
const out = (run: Way["run"], options: Options = {}): Way => ({ rights: ["read"], run, ...options });
const kept = (run: Way["run"], options: Options = {}): Way => out(run, { prefix: KEPT, ...options });

/** Gives a row to both forms of a topic's route. `route` is the method, and the path after the topic. */
function ofTopic(route: string, way: Way): Record<string, Way> {
  const [, method, path, query, note] = /^(\w+) ?([^?,]*)\??([^,]*)(.*)$/.exec(route)!;
  return {
    [`${method} /topics/{topic}${path}${query && `?${query}`}${note}`]: way,
    [`${method} /topic${path}?topic=TOPIC${query && `&${query}`}${note}`]: way,
  };
}

const DEAD = { closesAll: "dead letters can hold any topic, so a rule hides all of them" };
const ONE_TOPIC = "a client cannot choose this topic, so it has no neighbour";
const REPLY = { rule: { ...MARKS, filter: "$reply/#" }, closesAll: ONE_TOPIC };
const PINS = { rule: { ...MARKS, filter: "$pins/#" }, closesAll: ONE_TOPIC };
const REPLY_IN = { withoutTopic: "the requester gets its reply without reading a topic" };
const GRACE = { withoutTopic: "as when a grant is revoked, the grace period still applies" };
const BRIDGE_STATE = {
  rule: { filter: "$SYS/broker/connection/north/state", denied: ["north"], neighbour: ["south"] },
};
const PUSHED = { withoutToken: "it runs as a user, without a token" };
const CACHED = { alone: "a new topic would invalidate the cached result" };
const APP = { alone: "an app ends its stream if the broker, busy with all other ways, takes five seconds" };
const SYS = { rule: { filter: "$SYS/broker/version", denied: ["/version"], neighbour: ["/uptime"] } };

const LATEST = { qos: 0, userProperties: { "jangada-latest": "10ms" } } as const;
const HISTORY = { userProperties: { "jangada-last": "10" } };
const PUBLISHERS = { userProperties: { "jangada-publisher": "true" } };
const MQTT_31 = { protocolId: "MQIsdp", protocolVersion: 3 } as const;
const IF_ABSENT = { "if-none-match": "*" };

const record = (topic: string) => ({ payload: String(payloadOf(topic)) });
const patch = (topic: string) => ({ value: payloadOf(topic) });
const readings = (topic: string) => ({ readings: [{ time: Date.UTC(2021, 0, 1), value: payloadOf(topic) }] });
const transaction = (topic: string) => ({ publish: [{ topic, ...record(topic) }] });
const delayedTransaction = (topic: string) => ({ publish: [{ topic, ...record(topic), delay: "1h" }] });
const condition = (topic: string, { fresh }: Visit) => ({
  if: [{ topic, absent: false }],
  publish: [{ topic: fresh, payload: "1" }],
});

const HTTP_IN: Record<string, Way> = {
  ...ofTopic("POST /messages", into(http.writesEach())),
  ...ofTopic("POST /records", into(http.writesEach(record))),
  ...ofTopic("POST /requests?timeout=60", into(http.sendsRequests)),
  ...ofTopic("POST /imported", into(http.writesEach(readings))),
  ...ofTopic("PATCH /retained", into(http.writesEach(patch))),
  "POST /topic/messages?topic=TOPIC&retain=true": into(http.writesEach()),
  "POST /topic/messages?topic=TOPIC&delay=1h": into(http.delaysEach()),
  "POST /topic/messages?topic=TOPIC&every=1s&key=k": into(http.schedulesEach),
  "POST /topic/messages?topic=TOPIC, with a cookie": into(http.writesWithCookie),
  "POST /topic/messages?topic=TOPIC, over HTTP/2": into(http.writesEach(), { http2: true }),
  "POST /topics/{topic}/messages, with slashes": into(http.writesEach()),
  "POST /topics/{topic}/messages, with slashes, over HTTP/2": into(http.writesEach(), { http2: true }),
  "POST /topics/{topic}/messages, with slashes, on the fast path": into(http.writesOnFastPath),
  "PATCH /topics/{topic}/retained, with slashes": into(http.writesEach(patch)),
  "POST /topic/messages?topic=TOPIC, on the fast path": into(http.writesOnFastPath),
  "POST /topic/messages?topic=TOPIC, with a slow upload": into(http.uploadsSlowly),
  "POST /topic/messages, as a reply": into(http.replies, REPLY),
  "POST /topic/records?topic=TOPIC&separate=true": into(
    http.writesEach((topic) => ({ message: record(topic) })),
  ),
  "POST /transactions": into(http.writesEach(transaction)),
  "POST /transactions, with a delay": into(http.delaysEach(delayedTransaction)),
  "DELETE /delayed?topic=TOPIC&key=k": into(http.cancelsEach),
  "DELETE /delayed/all?topic=FILTER": into(http.cancelsEach),
  "GET /stream?presence=TOPIC&grace=0": into(stream.announcesEach),
  "GET /stream?presence=TOPIC&grace=1h": into(stream.announcesEach, GRACE),
  "PUT /pins": into(http.writesPins, PINS),
};

const HTTP_OUT: Record<string, Way> = {
  ...ofTopic("GET", kept(http.readsEach)),
  ...ofTopic("GET /messages", kept(http.readsEach)),
  ...ofTopic("GET /retained", kept(http.readsEach)),
  ...ofTopic("GET /retained/payload", kept(http.readsEach)),
  ...ofTopic("GET /series", kept(http.readsEach)),
  ...ofTopic("GET /imported", kept(http.readsEach)),
  "GET /topics/{topic}/messages, with slashes": kept(http.readsEach),
  "GET /topics/{topic}/retained, with slashes": kept(http.readsEach),
  "GET /messages?topic=FILTER": kept(http.reads),
  "GET /messages?topic=FILTER&last=10": kept(http.reads),
  "GET /messages?topic=FILTER&before=now": kept(http.reads),
  "GET /messages?topic=FILTER&since=1h": kept(http.reads),
  "GET /messages?topic=FILTER, with a cookie": kept(http.readsWithCookie),
  "GET /messages?topic=FILTER&publisher=true": kept(http.reads),
  "GET /messages?topic=%2B/0/%2B, among many topics": kept(http.reads),
  "GET /messages?topic=TOPIC": kept(http.readsEach),
  "GET /retained?topic=FILTER": kept(http.reads),
  "GET /retained?topic=TOPIC": kept(http.readsEach),
  "GET /series?topic=FILTER": kept(http.reads),
  "GET /series?topic=FILTER&format=csv": kept(http.reads),
  "GET /series?topic=TOPIC": kept(http.readsEach),
  "GET /imported?topic=FILTER": kept(http.reads),
  "GET /topics?prefix=PREFIX": kept(http.reads),
  "GET /topics?prefix=PREFIX&sort=messages": kept(http.reads),
  "GET /topics?prefix=PREFIX/&sort=messages, on the next page": out(http.readsNextPage),
  "GET /tree?branch=PREFIX": kept(http.reads, CACHED),
  "GET /tree?search=PREFIX": kept(http.reads, CACHED),
  "GET /delayed?topic=FILTER": { run: http.listsDelayed, rights: ["read", "write"] },
  "GET /pins": out(http.readsPins, PINS),
  "GET /trace?topic=TOPIC": kept(http.readsEach),
  "GET /trace, by event id": out(http.readsTrace),
  "POST /topic/requests, with a reply on a topic": out(http.awaitsTopicReplies),
  "POST /topic/requests, with a reply": out(http.awaitsReply, REPLY_IN),
  // The result of each of these writes tells what the topic holds.
  "PATCH /topic/retained?topic=TOPIC, as a reader": out(http.writesEach(patch)),
  "POST /topic/messages?topic=TOPIC&retain=true, if absent": out(http.writesEach(payloadOf, IF_ABSENT)),
  "POST /topic/imported?topic=TOPIC, as a reader": out(http.writesEach(readings)),
  "POST /transactions, with a condition": kept(http.asksEach(condition)),
};

const MONITORING: Record<string, Way> = {
  "GET /overview": kept(http.readsInTime),
  "GET /sessions/{id}": kept(http.reads),
  "GET /session?id=keeper": kept(http.reads),
  "GET /clients?limit=1000": kept(http.reads),
  "GET /clients/{id}": kept(http.reads),
  "GET /client?id=keeper": kept(http.reads),
  "GET /cluster/clients?search=keeper": kept(http.reads),
  "GET /consumers?limit=1": kept(http.reads),
  "GET /consumers/{name}": kept(http.reads),
  "GET /shares?limit=1000": kept(http.reads),
  "GET /share?group=$share/keeper/TOPIC": kept(http.readsEach),
  "GET /metrics": kept(http.readsMetrics),
  "GET /retention": kept(http.reads),
  "GET /retention/why?topic=TOPIC": kept(http.readsEach),
  "GET /schemas": kept(http.reads),
};

const SSE: Record<string, Way> = {
  ...ofTopic("GET /stream", out(stream.followsEach)),
  "GET /topics/{topic}/stream, with slashes": out(stream.followsEach),
  "GET /stream?topic=FILTER": out(stream.followsLive()),
  "GET /stream?topic=FILTER&format=raw": out(stream.followsLive()),
  "GET /stream?topic=FILTER&waitForAccess=true": out(stream.followsLive()),
  "GET /stream?topic=FILTER&latest=10ms": out(stream.followsLive()),
  "GET /stream?topic=FILTER&latest=10ms&from=earliest": kept(stream.followsStored()),
  "GET /stream?topic=FILTER&from=earliest": kept(stream.followsStored()),
  "GET /stream?topic=%2B/0/%2B&from=earliest, among many topics": kept(stream.followsStored()),
  "GET /stream?topic=%2B/0/%2B&from=earliest&latest=10ms, among many topics": kept(stream.followsStored()),
  "GET /stream?topic=FILTER&publisher=true": out(stream.followsLive()),
  "GET /stream?topic=FILTER&last=10": kept(stream.followsStored()),
  "GET /stream?topic=FILTER&retained=true": kept(stream.followsStored()),
  "GET /stream?topic=FILTER, over HTTP/2": out(stream.followsLive(), { http2: true }),
  "GET /stream?topic=FILTER, resumed": out(stream.resumes),
  "GET /stream?topic=FILTER, with a cookie": out(stream.followsLive(stream.byCookie)),
  "GET /stream, with an earlier ticket": out(stream.followsLive(stream.byOldTicket)),
  "POST /tickets": kept(stream.followsNewTicket()),
  "POST /tickets, with since": kept(stream.followsNewTicket({ since: "1h" })),
  "POST /stream": out(stream.followsLive(stream.byBody)),
  "POST /stream, with a start for each filter": kept(stream.followsStored(stream.byBodyWithStart)),
  "POST /streams": out(stream.followsLive(stream.byPart)),
  "GET /stream?topic=FILTER&watch=true": kept(stream.followsStored()),
  "GET /stream?topic=FILTER&watch=true, with changes": out(stream.followsLive(undefined, "&retain=true")),
  "an app's watch": out(stream.followsLive(stream.byStreamResponse({ watch: true }), "&retain=true"), APP),
  "an app's sendStream": out(stream.followsLive(stream.bySendStream), APP),
  "an app's Fastify route": out(stream.followsLive(stream.byFastify), APP),
  "an app's streamResponse": out(stream.followsLive(stream.byStreamResponse()), APP),
  "an app's stream of latest values": out(
    stream.followsLive(stream.byStreamResponse({ latest: "10ms" })),
    APP,
  ),
  "an app's stream of history": kept(
    stream.followsStored(stream.byStreamResponse({ from: "earliest" })),
    APP,
  ),
  "an app's stream of retained messages": kept(
    stream.followsStored(stream.byStreamResponse({ retained: true })),
    APP,
  ),
};

const MQTT: Record<string, Way> = {
  "MQTT publish at QoS 0": into(mqtt.publishes({ qos: 0 })),
  "MQTT publish at QoS 1, retained": into(mqtt.publishes({ retain: true })),
  "MQTT publish at QoS 2": into(mqtt.publishes({ qos: 2 })),
  "MQTT publish in 3.1.1": into(mqtt.publishes({}, "3.1.1")),
  "MQTT publish over WebSocket": into(mqtt.publishes({}, "WebSocket")),
  "MQTT publish by topic alias": into(mqtt.publishesByAlias),
  "MQTT publish with a condition": out(mqtt.publishesIfAbsent),
  "MQTT publish with a renewed token": into(mqtt.publishesAfterRenewal),
  "MQTT publish under $delayed": into(mqtt.publishesDelayed),
  "MQTT schedule": into(mqtt.schedules),
  "MQTT reply": into(mqtt.repliesOverMqtt, REPLY),
  "MQTT will": into(mqtt.leavesWills),
  "MQTT will with a delay": into(mqtt.leavesDelayedWills),
  "MQTT presence": into(mqtt.announces("0")),
  "MQTT presence with a grace period": into(mqtt.announces("1h"), GRACE),
  "MQTT presence of a client that has left": into(mqtt.announces("1h", true), GRACE),
  "MQTT state report of a bridge": into(mqtt.reportsBridgeState, BRIDGE_STATE),
  "MQTT wide subscription at QoS 0": out(mqtt.receivesLive(mqtt.WIDE, { qos: 0 })),
  "MQTT wide subscription at QoS 1": out(mqtt.receivesLive(mqtt.WIDE)),
  "MQTT wide subscription at QoS 2": out(mqtt.receivesLive(mqtt.WIDE, { qos: 2 })),
  "MQTT wide subscription in 3.1.1": out(mqtt.receivesLive(mqtt.WIDE, { transport: "3.1.1" })),
  "GET /mqtt, a wide subscription over WebSocket": out(
    mqtt.receivesLive(mqtt.WIDE, { transport: "WebSocket" }),
  ),
  "MQTT wide subscription with publishers": out(mqtt.receivesLive(mqtt.WIDE, PUBLISHERS)),
  "MQTT wide subscription with a renewed token": out(mqtt.receivesAfterRenewal),
  "MQTT exact subscriptions": out(mqtt.receivesLive(mqtt.EXACT)),
  "MQTT exact subscriptions in 3.1": out(mqtt.receivesLive(mqtt.EXACT, { connect: MQTT_31 })),
  "MQTT shared subscriptions": out(mqtt.receivesLive(mqtt.SHARED)),
  "MQTT ordered shared subscriptions": out(mqtt.inOrder(mqtt.receivesLive(mqtt.SHARED))),
  "MQTT latest values": out(mqtt.receivesLive(mqtt.WIDE, LATEST)),
  "MQTT retained messages": kept(mqtt.receivesStored(mqtt.WIDE)),
  "MQTT retained messages of exact subscriptions": kept(mqtt.receivesStored(mqtt.EXACT)),
  "MQTT history replay": out(mqtt.replaysHistory),
  "MQTT $SYS": out(
    mqtt.receivesStored(() => ["$SYS/broker/+"]),
    SYS,
  ),
  "MQTT backlog of a wide subscription": out(mqtt.resumesBacklog(mqtt.WIDE)),
  "MQTT backlog of exact subscriptions": out(mqtt.resumesBacklog(mqtt.EXACT)),
  "MQTT backlog of shared subscriptions": out(mqtt.resumesBacklog(mqtt.SHARED)),
  "MQTT messages in flight at QoS 1": out(mqtt.resumesInFlight(mqtt.WIDE, 1)),
  "MQTT messages in flight at QoS 2": out(mqtt.resumesInFlight(mqtt.WIDE, 2)),
  "MQTT shared messages in flight at QoS 1": out(mqtt.resumesInFlight(mqtt.SHARED, 1)),
  "MQTT ordered shared messages in flight": out(mqtt.inOrder(mqtt.resumesInFlight(mqtt.SHARED, 1))),
  "MQTT shared messages in flight at QoS 2": out(mqtt.resumesInFlight(mqtt.SHARED, 2)),
};

const ALARMS: Record<string, Way> = {
  "alarms as they are raised": out(stream.followsAlarms),
  "GET /retained?topic=$alarms/keeper/#": kept(http.reads),
  "GET /messages?topic=$alarms/keeper/#": kept(http.reads),
  "GET /topics?prefix=$alarms/keeper/": kept(http.reads),
  "MQTT retained alarms": kept(mqtt.receivesStored(() => ["$alarms/keeper/#"])),
};

const CONSUMERS: Record<string, Way> = {
  "POST /consumers/{name}/pull, as one of @users": out(consumer.pullsBacklog(consumer.ANY_USER)),
  "POST /consumers/{name}/pull, as a named worker": out(consumer.pullsBacklog(consumer.NAMED_WORKER)),
  "POST /consumers/{name}/pull, as its user": out(consumer.pullsBacklog(consumer.AS_GUEST)),
  "POST /consumers/{name}/pull, waiting as one of @users": out(consumer.pullsWaiting(consumer.ANY_USER)),
  "POST /consumers/{name}/pull, waiting as a named worker": out(consumer.pullsWaiting(consumer.NAMED_WORKER)),
  "POST /consumers/{name}/pull, waiting as its user": out(consumer.pullsWaiting(consumer.AS_GUEST)),
  "POST /consumers/{name}/pull, of released jobs": out(consumer.pullsAgain("release")),
  "POST /consumers/{name}/pull, of redriven jobs": out(consumer.pullsAgain("dead")),
  "POST /consumers/{name}/ack": out(
    consumer.completes((name, receipt) => [`POST /consumers/${name}/ack`, { done: [receipt] }]),
  ),
  "POST /transactions, completing a job": out(
    consumer.completes((name, receipt) => ["POST /transactions", { done: [{ consumer: name, receipt }] }]),
  ),
  "GET /consumers/{name}/dead": kept(http.reads, DEAD),
  "GET /share/dead?group=$share/refusing/FILTER": kept(http.reads, DEAD),
  "GET /messages?topic=$dead/$share/refusing/%2B": kept(http.reads, DEAD),
  "GET /messages?topic=$dead/keeper": kept(http.reads, DEAD),
  "GET /stream?topic=$dead/keeper&from=earliest": kept(stream.followsStored(), DEAD),
  "MQTT dead letters": kept(
    mqtt.receivesStored(() => ["$dead/keeper"], HISTORY),
    DEAD,
  ),
  "a webhook": out(consumer.pushesLive(consumer.WEBHOOK), PUSHED),
  "a webhook's backlog": out(consumer.pushesBacklog(consumer.WEBHOOK), PUSHED),
  "a webhook's redriven jobs": out(consumer.pushesAgain, PUSHED),
  "a bridge, outwards": out(consumer.pushesLive(consumer.BRIDGE), PUSHED),
  "a bridge's backlog": out(consumer.pushesBacklog(consumer.BRIDGE), PUSHED),
  "a bridge, inwards": into(consumer.bridgesIn, PUSHED),
};

export const WAYS: readonly (readonly [row: string, way: Way])[] = [
  HTTP_IN,
  HTTP_OUT,
  MONITORING,
  SSE,
  MQTT,
  ALARMS,
  CONSUMERS,
].flatMap((ways) => Object.entries(ways));

/**
 * The routes that are open to others than administrators, and that neither read nor write a topic. The test checks that
 * their responses name no denied topic. A route for administrators needs no row here, because no deny rule applies to
 * them. A revoked token is tried on every route of ../matrix-table.ts.
 */
export const ROUTES_WITHOUT_TOPICS: readonly string[] = [
  "GET /healthz",
  "GET /readyz",
  "GET /openapi.json",
  "GET /login",
  "POST /login",
  "POST /logout",
  "POST /stream-key",
  "GET /node",
  "GET /cluster",
  "GET /sessions",
  "GET /presence/clients",
  "POST /cluster/check",
  "POST /cluster/members",
  "GET /access/revocations",
  "POST /access/revocations",
  "DELETE /access/revocations",
];
