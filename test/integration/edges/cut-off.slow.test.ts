/** Tests that a node in a network partition either serves its clients or reports that it cannot. The clock is simulated. */
import { describe, expect, it } from "vitest";
import { until } from "../../support/until.ts";
import { Api, payloadsOf } from "../consumers/api.ts";
import { clientAt, post, streamAt, subscribed } from "./stage.ts";
import { SteppedCluster } from "./stepped-cluster.ts";

/** Turns keep-alive off, because a client pings by the real clock while its node waits by the simulated one. */
const NO_PINGS = { keepalive: 0 };
const AS_EVENT_SOURCE = { accept: "text/event-stream", "cache-control": "no-cache", pragma: "no-cache" };

describe("a worker's long poll gets the next job after a partition heals", () => {
  it.each([
    ["a member", 5_000],
    ["an edge", 12_500],
  ])("at %s that was declared down", async (kind, cutMs) => {
    const cluster = await SteppedCluster.start();
    const [leader, follower] = await cluster.byRole();
    const node = kind === "an edge" ? await cluster.edge() : follower;
    const api = new Api(leader.url, {});
    await cluster.during(api.add("jobs"));
    const pulled = new Api(node.url, {}).pull("jobs", "wait=60");
    await cluster.pass(1_000);
    cluster.cut(node);
    await cluster.pass(cutMs);
    await cluster.during(api.publish("jobs/a", "1"));
    expect(await cluster.during(api.show("jobs"))).toMatchObject({ open: 0, waitingPulls: 0 });
    cluster.heal();
    expect(payloadsOf(await cluster.during(pulled))).toEqual(["1"]);
  });
});

it.each(["isolated", "mute", "lagging"] as const)(
  "an edge keeps its publishers connected when its member is %s",
  async (cut) => {
    const cluster = await SteppedCluster.start();
    const edge = await cluster.edge();
    const client = await cluster.during(clientAt(edge, NO_PINGS));
    const { edges, leaderId } = await cluster.status();
    const member = cluster.members[Number(edges[0]!.member) - 1]!;
    // Make the member a follower. A partitioned leader would notice by itself and step down.
    if (member.node.nodeId === leaderId)
      await cluster.during(new Api(member.url, {}).do("POST /cluster/leader"));
    cluster.cut(member, cut);
    let acknowledged = 0;
    for (let sent = 0; sent < 160; sent += 1) {
      client.publish("a", String(sent), { qos: 1 }, (error) => {
        if (!error) acknowledged += 1;
      });
      await cluster.pass(50);
    }
    // TCP may delay the last packets, and it does not follow the simulated clock.
    await cluster.during(until(() => !client.connected || acknowledged === 160));
    expect([client.connected, acknowledged], JSON.stringify(edge.lines)).toEqual([true, 160]);
  },
);

it.each([
  ["a member", "isolated"],
  ["a member", "mute"],
  ["an edge", "isolated"],
] as const)("%s that is %s disconnects its subscribers after 15 s", async (kind, cut) => {
  const cluster = await SteppedCluster.start();
  const [leader, follower] = await cluster.byRole();
  const node = kind === "an edge" ? await cluster.edge() : follower;
  const statusOf = async (answer: Promise<Response>) => (await cluster.during(answer)).status;
  const [client, bystander] = await cluster.during(
    Promise.all([clientAt(node, NO_PINGS), clientAt(leader, NO_PINGS)]),
  );
  await cluster.during(subscribed(client, "a"));
  await cluster.during(new Api(leader.url, {}).add("jobs"));
  await cluster.during(post(node, "a", "stored"));
  const ended: string[] = [];
  const follow = async (query: string) => {
    const stream = await streamAt(node, query, AS_EVENT_SOURCE);
    void stream.ended().then(() => ended.push("stream"));
    return stream;
  };
  await follow("topic=a");
  client.on("disconnect", () => ended.push("mqtt"));
  void new Api(node.url, {}).ask("POST /consumers/jobs/pull?wait=300").then(() => ended.push("pull"));
  await cluster.pass(1_000);

  cluster.cut(node, cut);
  await cluster.pass(13_000);
  // Check only the stream here. A member that can still receive may close its MQTT and pull connections earlier.
  expect(ended).not.toContain("stream");
  await cluster.pass(2_500);
  expect(ended.splice(0).sort()).toEqual(["mqtt", "pull", "stream"]);
  expect([await statusOf(fetch(`${node.url}/readyz`)), await statusOf(post(node, "a", "x"))]).toEqual([
    503, 503,
  ]);

  if (cut === "mute")
    expect(await (await cluster.during(fetch(`${node.url}/overview`))).text()).toContain('"kind":"cut_off"');

  const late = await follow("topic=a&from=earliest");
  await cluster.pass(5_500);
  expect([late.data, ended.splice(0)]).toEqual([["stored"], ["stream"]]);
  expect(await (await fetch(`${node.url}/topics/a/messages`)).text()).toContain("stored");

  cluster.heal();
  await cluster.pass(4_000);
  expect(await statusOf(fetch(`${node.url}/readyz`))).toBe(200);
  const again = await follow("topic=a");
  await cluster.during(post(leader, "a", "new"));
  await cluster.pass(5_500);
  expect([again.data.at(-1), ended, bystander.connected]).toEqual(["new", [], true]);
});
