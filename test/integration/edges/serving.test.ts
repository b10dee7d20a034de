/** Tests how an edge serves its clients. */
import { readdirSync } from "node:fs";
import { connect } from "mqtt";
import { expect, it, onTestFinished, vi } from "vitest";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { mqttAt, startTlsNode } from "../tls/support.ts";
import {
  asLocalAdministrator,
  clientAt,
  edgeOf,
  post,
  secretFile,
  started,
  streamAt,
  subscribed,
  threeMembers,
} from "./stage.ts";

const JSON_TYPE = { "content-type": "application/json" };

it("an edge serves MQTT, streams and messages from before its start, and writes no file", async () => {
  const member = await started();
  await post(member, "a/1", "before");
  await (await clientAt(member)).publishAsync("a/2", "retained", { qos: 1, retain: true });
  const [first, second] = await Promise.all([edgeOf([member]), edgeOf([member])]);
  const got = await subscribed(await clientAt(first), "a/#");
  const stream = await streamAt(second, "topic=a/1&from=earliest");

  await (await clientAt(second)).publishAsync("a/1", "by MQTT", { qos: 2 });
  expect((await post(first, "a/1", "by HTTP")).status).toBe(201);

  await eventually(() => expect(got).toEqual(["retained", "by MQTT", "by HTTP"]));
  expect((await stream.count(3)).data).toEqual(["before", "by MQTT", "by HTTP"]);
  expect(readdirSync(first.dataDir)).toEqual([]);
});

it("an edge replays with last or since, even when only its member has the messages", async () => {
  const member = await started();
  for (const payload of ["1", "2", "3"]) await post(member, "a/1", payload);
  const edge = await edgeOf([member]);
  await post(edge, "a/1", "4");
  expect((await (await streamAt(edge, "topic=a/1&last=3")).count(3)).data).toEqual(["2", "3", "4"]);
  expect((await (await streamAt(edge, "topic=a/1&since=1h")).count(4)).data).toEqual(["1", "2", "3", "4"]);
});

it("an edge lets its member scan a long time series, and repeats it from its cache until the topic is deleted", async () => {
  const member = await started();
  const lines = Array.from({ length: 1_000 }, (_, nth) =>
    JSON.stringify({ v: nth, w: nth % 2, pad: "x".repeat(60) }),
  );
  const fill = () => post(member, "a", lines.join("\n"), { "content-type": "application/x-ndjson" });
  for (let times = 0; times < 5; times += 1) await fill();
  const edge = await edgeOf([member]);
  const chart = async ({ url }: typeof edge) =>
    (await fetch(`${url}/topics/a/series?field=v&where=w=1&step=100y`)).json();
  const expected = await chart(member);
  expect(expected).toMatchObject({ points: [{ count: 2_500 }], unselected: 2_500 });

  const scans = vi.spyOn(SegmentStore.prototype, "scan");
  const reads = vi.spyOn(SegmentStore.prototype, "read");
  onTestFinished(() => void vi.restoreAllMocks());
  expect(await chart(edge)).toEqual(expected);
  expect(scans).toHaveBeenCalled();
  scans.mockClear();
  reads.mockClear();
  expect(await chart(edge)).toEqual(expected);
  expect(scans).not.toHaveBeenCalled();
  expect(reads.mock.calls.length).toBeLessThanOrEqual(1);

  await fetch(`${edge.url}/topic?topic=a`, { method: "DELETE" });
  for (let times = 0; times < 2; times += 1) await fill();
  await expect.poll(() => chart(edge)).toMatchObject({ points: [{ count: 1_000 }] });
});

it("an edge returns the same time series and history ranges as its member", async () => {
  const member = await started();
  for (const payload of ["1", "2", "x"]) await post(member, "a", payload);
  const edge = await edgeOf([member]);
  const { id } = (await (await post(edge, "a", "4")).json()) as { id: string };
  const searches = vi.spyOn(SegmentStore.prototype, "startOfHistory");
  onTestFinished(() => searches.mockRestore());
  const answerAt = async (url: string, path: string) => (await fetch(`${url}/topic/${path}&topic=a`)).json();
  for (const [path, expected] of [
    ["series?since=1h&step=100y", { points: [{ count: 3, last: 4 }], skipped: 1 }],
    [`series?before=${id}&step=100y`, { points: [{ count: 2, last: 2 }] }],
    [`messages?before=${id}&limit=1`, { messages: [{ payload: "x" }], previous: expect.any(String) }],
    ["messages?before=1h", { messages: [], previous: null }],
  ] as const)
    for (const { url } of [edge, member]) expect(await answerAt(url, path)).toMatchObject(expected);
  expect(searches.mock.calls[0]?.[0].last).toBe(Number.POSITIVE_INFINITY);
});

it("a stream and a session resume at another edge when theirs has stopped", async () => {
  const member = await started();
  const [first, second] = await Promise.all([edgeOf([member]), edgeOf([member])]);
  const kept = { clientId: "kept", clean: false, properties: { sessionExpiryInterval: 60 } };
  await (await clientAt(first, kept)).subscribeAsync("a", { qos: 1 });
  const stream = await streamAt(first, "topic=a");
  await post(member, "a", "1");
  const last = (await stream.count(1)).events[0]?.id ?? "";
  await first.stop();
  await post(member, "a", "2");

  const resumed = await streamAt(second, "topic=a", { "last-event-id": last });
  expect((await resumed.count(1)).data).toEqual(["2"]);
  const got: string[] = [];
  // For a second after a stall, a node dates each CONNECT to the start of that stall. If that is before the session
  // began, it refuses the CONNECT as outdated. MQTT.js tries again only with this option.
  const retry = { reconnectOnConnackError: true };
  const back = connect(`mqtt://${second.node.mqtt}`, { ...kept, ...retry, protocolVersion: 5 });
  onTestFinished(() => void back.end(true));
  back.on("message", (_topic, payload) => got.push(String(payload)));
  await eventually(() => expect(got.at(-1)).toBe("2"));
});

it("an edge switches to another member when its own stops, and its clients stay connected", async () => {
  const members = await threeMembers({ electionTimeoutMs: 500 });
  const edge = await edgeOf(members, { electionTimeoutMs: 500 });
  const client = await clientAt(edge);
  const got = await subscribed(client, "a");
  const fedBy = () => edge.lines.findLast(({ msg }) => msg === "a member feeds this edge")?.["memberId"];
  const first = fedBy();

  const stopped = members.find(({ node }) => node.nodeId === first)?.stop();
  const sent = Array.from({ length: 50 }, (_, at) => String(at));
  for (const payload of sent) await client.publishAsync("a", payload, { qos: 2 });
  await stopped;
  await client.publishAsync("a", "last", { qos: 2 });

  await eventually(() => expect(got).toEqual([...sent, "last"]));
  expect(fedBy()).not.toBe(first);
});

it("an edge forwards management requests as the client's user, and applies a revoked permission before the next message", async () => {
  const clusterSecretFile = secretFile();
  const member = await started({ clusterSecretFile });
  const edge = await edgeOf([member], { clusterSecretFile });
  const manage = (url: string, headers: object, method: string, path: string, body?: object) =>
    fetch(`${url}${path}`, { method, headers: { ...headers, ...JSON_TYPE }, body: JSON.stringify(body) });
  const basic = (name: string) => ({ authorization: `Basic ${btoa(`${name}:correct horse`)}` });
  const password = "correct horse";
  const local = asLocalAdministrator(member);
  await manage(member.url, local, "POST", "/access/users", { name: "root", password, groups: ["@admins"] });
  await eventually(async () => expect((await fetch(`${edge.url}/topics`)).status).toBe(401));

  const atEdge = manage.bind(null, edge.url, basic("root"));
  expect((await atEdge("POST", "/access/users", { name: "ann", password })).status).toBe(201);
  await atEdge("POST", "/access/grants", { to: "ann", rights: ["read"], filter: "a" });
  await atEdge("POST", "/access/grants", { to: "ann", rights: ["read"], filter: "b" });
  expect((await manage(edge.url, basic("ann"), "GET", "/access/users")).status).toBe(403);
  expect(member.lines).toContainEqual(expect.objectContaining({ act: "POST /access/grants", user: "root" }));

  const stream = await streamAt(edge, "topic=a", basic("ann"));
  await post(edge, "a", "allowed", basic("root"));
  await stream.count(1);
  await manage(member.url, local, "DELETE", "/access/grants?to=ann&rights=read&filter=a", {});
  await post(member, "a", "secret", local);
  expect((await stream.ended()).text).not.toContain("secret");
});

it("an edge can attach to a member's HTTPS port without trusting its certificate", async () => {
  const clusterSecretFile = secretFile();
  const member = await autoClose(startTlsNode({ clusterSecretFile }));
  const edge = await edgeOf([{ url: `https://${member.https}` }], { clusterSecretFile });
  const got = await subscribed(await mqttAt(`mqtts://${member.mqtts}`), "a");
  await post(edge, "a", "1");
  await eventually(() => expect(got).toEqual(["1"]));
  expect((await fetch(`${edge.url}/topics`)).status).toBe(200);
});
