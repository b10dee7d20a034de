/** Tests how edges and their clients are shown to an operator, who may ask any member or edge. */
import { expect, it } from "vitest";
import { version } from "../../../src/base/runtime/package.ts";
import { edgeTable } from "../../../src/cli/cluster.ts";
import { shapes } from "../../../src/services/overview/base/report.ts";
import { clientList, clientReport } from "../../../src/services/overview/clients/shapes.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { proxyTo } from "../../support/endpoints.ts";
import { eventually } from "../../support/eventually.ts";
import type { TestNode } from "../../support/test-node.ts";
import { clientAt, edgeOf, type Logged, post, started, streamAt, threeMembers } from "./stage.ts";
import { read, seriesAt, sysAt } from "./watching.ts";

const overviewAt = async (node: TestNode) => shapes.overview.parse(await read(node, "/overview"));
const search = async (node: TestNode, query = "") =>
  clientList.parse(await read(node, `/cluster/clients?sort=id&${query}`));
const reportAt = async (node: TestNode, path: string) => clientReport.parse(await read(node, path));
const kick = async ({ url }: TestNode, path: string) =>
  (await fetch(url + path, { method: "DELETE" })).status;

it("every member and edge lists the edges, and can find, inspect and disconnect their clients", async () => {
  const [first, second, third] = (await threeMembers()) as [Logged, Logged, Logged];
  const [near, far] = await Promise.all([edgeOf([first]), edgeOf([second])]);
  const name = far.node.nodeId;
  const lamp = await clientAt(far, { clientId: "lamp" });
  await lamp.publishAsync("lamp/state", "on", { qos: 1 });
  await expect(lamp.publishAsync("$SYS/mine", "x", { qos: 1 })).rejects.toThrow();
  await Promise.all([near, far, second].map((node) => streamAt(node, "topic=lamp/state")));

  await eventually(async () => {
    const cluster = await read(third, "/cluster");
    expect(cluster["members"]).toMatchObject([{ workers: 0 }, { workers: 0 }, { workers: 0 }]);
    expect(cluster["edges"]).toHaveLength(2);
    const { mqtt, http } = far.node;
    const since = expect.closeTo(Date.now(), -6);
    const facts = { name, member: "2", clients: 2, lag: 0, version: version(), mqtt, http, since };
    expect(cluster["edges"]).toContainEqual(facts);
    const table = edgeTable(cluster as Parameters<typeof edgeTable>[0]);
    expect(table).toMatch(/^\nedge +member +clients +lag +version +mqtt +http +since\n/);
    expect(table).toMatch(new RegExp(`\n${name} +2 +2 +0 +\\S+ +${mqtt} +${http} +\\d{4}-\\S+Z\n`));
  });
  for (const asked of [second, third, near]) {
    await lamp.publishAsync("lamp/state", "on", { qos: 1 });
    const overview = await overviewAt(asked);
    expect(overview.edges).toContainEqual({
      id: name,
      build: { version: version(), behaviour: NEWEST_CLUSTER_VERSION },
      now: expect.objectContaining({ clients: 2 }),
    });
    expect(overview.publishers).toMatchObject([{ id: "lamp", node: name }]);
    const found = await search(asked, "search=lamp");
    expect(found).toMatchObject({
      clients: [{ id: "lamp", node: name, state: "connected" }],
      unanswered: [],
    });
    const { connection, events } = await reportAt(asked, "/clients/lamp");
    expect([connection?.node, events[0]]).toMatchObject([name, { kind: "publish_refused", node: name }]);
    expect(await read(asked, "/sessions/lamp")).toMatchObject({ node: name });
  }

  const streams = async () =>
    (await search(third, "state=connected")).clients.filter(({ edge }) => edge === "sse");
  const id = (await streams()).find(({ node }) => node === name)?.id;
  expect((await reportAt(near, `/clients/${id}?edge=sse`)).connection?.node).toBe(name);
  expect(await kick(near, `/clients/${id}`)).toBe(204);
  expect(await kick(third, "/clients/sse-1")).toBe(404);
  expect(await kick(third, "/clients/sse-1?node=2")).toBe(204);
  await eventually(async () => expect(await streams()).toMatchObject([{ node: near.node.nodeId }]));
  expect(await kick(third, "/clients/lamp")).toBe(204);
  await eventually(() => expect(lamp.connected).toBe(false));

  await far.stop();
  await eventually(async () => {
    expect(await overviewAt(third)).toMatchObject({ edges: [{ id: near.node.nodeId }] });
    expect((await search(third)).unanswered).toEqual([]);
  });
});

it("the lag of an edge's client includes messages that only the member has", async () => {
  const member = await started();
  const kept = {
    clientId: "slow",
    clean: false,
    properties: { sessionExpiryInterval: 60, receiveMaximum: 1 },
  };
  const before = await clientAt(member, kept);
  await before.subscribeAsync("jobs", { qos: 1 });
  await before.endAsync();
  const publisher = await clientAt(member);
  await Promise.all(Array.from({ length: 30 }, () => publisher.publishAsync("jobs", "x", { qos: 1 })));
  const edge = await edgeOf([member]);
  // This client acknowledges nothing, so all 30 messages count as its lag.
  await clientAt(edge, { ...kept, customHandleAcks: () => undefined });

  const lag = { lag: 30, lagExact: true };
  await eventually(async () => {
    expect(await read(edge, "/clients?sort=lag")).toMatchObject({ clients: [{ id: "slow", ...lag }] });
    expect(await read(member, "/sessions/slow")).toMatchObject({ connected: true, ...lag });
    expect((await overviewAt(member)).slow).toMatchObject([{ id: "slow", node: edge.node.nodeId, ...lag }]);
  });
});

it("an edge reports its own clients and counters, and omits member-only metrics instead of showing zeros", async () => {
  const member = await started({ durability: "os" });
  await Promise.all([post(member, "a", "one"), post(member, "b", "two"), clientAt(member), clientAt(member)]);
  const edge = await edgeOf([member], { durability: "fsync" });
  const sys = await sysAt(await clientAt(edge, { clientId: "watcher" }));

  await eventually(() =>
    expect(sys).toMatchObject({ "clients/connected": "1", "messages/stored": "2", "messages/received": "0" }),
  );
  expect(await read(edge, "/clients")).toMatchObject({ clients: [{ id: "watcher" }] });
  expect(await read(edge, "/access/usage")).toMatchObject({ users: [{ connections: 1 }] });
  await eventually(async () =>
    expect(await read(edge, "/node")).toMatchObject({ nodeId: edge.node.nodeId, durability: "os" }),
  );
  const series = await seriesAt(edge);
  expect(series).toMatchObject({ 'jangada_connections{edge="mqtt"}': 1, jangada_topics: 2 });
  expect(Object.keys(series).filter((it) => /^jangada_(log|snap|raft|store|disk|consumer)/.test(it))).toEqual(
    [],
  );
});

it("the overview names an unresponsive edge, and its clients are still listed from their sessions", async () => {
  const member = await started();
  const proxy = await proxyTo(member.node.http);
  const edge = await edgeOf([{ url: `http://${proxy.authority}` }]);
  const name = edge.node.nodeId;
  await clientAt(edge, { clientId: "lamp" });
  await clientAt(member, { clientId: "bell" });
  proxy.pause();

  const [overview, found] = await Promise.all([overviewAt(member), search(member)]);
  proxy.resume();
  expect(overview).toMatchObject({
    nodes: [{ now: { clients: 1 } }],
    edges: [{ id: name, now: null }],
  });
  expect(overview.problems).toContainEqual(expect.objectContaining({ kind: "edge_silent", node: name }));
  expect(found).toMatchObject({ clients: [{ id: "bell" }, { id: "lamp", node: name }], unanswered: [name] });
});

it("a request forwarded by an edge cannot take a backup from a web page or add an unauthorized webhook", async () => {
  const member = await started();
  const edge = await edgeOf([member], { host: "0.0.0.0", allowAnonymous: true });
  const url = `http://127.0.0.1:${edge.httpPort}`;
  const fromPage = await fetch(`${url}/backup`, { method: "POST", headers: { origin: url } });
  expect(await fromPage.json()).toMatchObject({ code: "forbidden" });
  const body = JSON.stringify({ filters: ["a"], to: `${member.url}/healthz` });
  const headers = { "content-type": "application/json" };
  const hook = await fetch(`${url}/consumers/hook`, { method: "PUT", headers, body });
  expect(await hook.json()).toMatchObject({ code: "not_authorized" });
});
