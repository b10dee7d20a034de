/** Tests that a command that was stuck on a faulty node, and whose sender has given up, cannot take effect after newer commands. */
import { beforeEach, describe, expect, it } from "vitest";
import type { Life } from "../../sim/nodes/life.ts";
import { delayed, HOUR_MS, retained, StagedCluster } from "./staged-cluster.ts";

const KEPT = { clean: false, properties: { sessionExpiryInterval: 600 } };

let cluster: StagedCluster;
let leader: Life;
let follower: Life;

beforeEach(async () => {
  cluster = await new StagedCluster().found();
  leader = cluster.leader.life!;
  follower = cluster.follower.life!;
});

/** Freezes or partitions the node for `ms`. Returns a function that runs the simulation until well after the fault. */
function holdUp(life: Life, fault: string, ms: number): () => Promise<void> {
  if (fault === "frozen") cluster.freeze(life, ms);
  else cluster.cutOff(life);
  cluster.world.after(ms, () => cluster.network.heal());
  return () => cluster.pass(ms + 10_000);
}

describe.each([
  ["frozen", "member", 4_000],
  ["frozen", "member", 30_000],
  ["cut-off", "member", 4_000],
  ["cut-off", "edge", 2_500],
])("with a %s %s, for %i ms", (fault, kind, ms) => {
  const faulty = (): Life => (kind === "edge" ? cluster.edge : follower);

  it.each([
    ["persistent", KEPT, 1],
    ["clean", {}, 0],
  ] as const)(
    "a publish of a %s session that is stuck on that node is not stored after the client's newer publishes",
    async (_, session, qos) => {
      const first = await cluster.connect(faulty(), session);
      const heal = holdUp(faulty(), fault, ms);
      first.publish("door", "open", qos);
      const second = await cluster.connect(leader, session);
      second.publish("door", "open");
      second.publish("door", "closed");
      second.leave();
      await heal();
      expect(cluster.payloadsOf("door")).toEqual(["open", "closed"]);
    },
  );

  it("a CONNECT that is stuck on that node does not take over the client's newer connection", async () => {
    const heal = holdUp(faulty(), fault, ms);
    cluster.dial(faulty(), KEPT).connection.abandon();
    await cluster.pass(2_000);
    const second = await cluster.connect(leader, KEPT);
    await heal();
    expect(second.connection.isOpen).toBe(true);
  });
});

it.each([
  ["the node is declared down", false],
  ["the client has reconnected elsewhere", true],
])("a client's last publish to a frozen node is still stored when %s", async (_, returns) => {
  const first = await cluster.connect(follower);
  const heal = holdUp(follower, "frozen", 4_000);
  first.publish("door", "last words", 0);
  first.leave();
  if (returns) await cluster.connect(leader);
  await heal();
  expect(cluster.payloadsOf("door")).toEqual(["last words"]);
});

it("a CONNECT that was stuck on a partitioned node does not wipe a session that the client has created since", async () => {
  const fresh = { ...KEPT, clean: true };
  const heal = holdUp(follower, "cut-off", 6_000);
  cluster.dial(follower, fresh).connection.abandon();
  await cluster.pass(2_000);
  (await cluster.connect(leader, fresh)).leave();
  const { number } = leader.broker.state.sessions.byClientId("door")!;
  await heal();
  expect(leader.broker.state.sessions.byClientId("door")?.number).toBe(number);
});

it("a publish flood over a slow link gets backpressure, and no publish misses its deadline", async () => {
  const { network, world } = cluster;
  const carry = network.carry.bind(network);
  let freeAtMs = 0;
  // Limit proposals to half a megabyte per second.
  network.carry = (from, to, frame) => {
    if (frame.kind !== "proposal") return carry(from, to, frame);
    freeAtMs = Math.max(freeAtMs, world.nowMs) + frame.payload.length / 500;
    world.after(freeAtMs - world.nowMs, () => carry(from, to, frame));
  };
  const clients = [];
  for (const clientId of "abcd") clients.push(await cluster.connect(follower, { clientId }));
  for (const client of clients) for (let i = 0; i < 40; i += 1) client.publish("film", "x".repeat(50_000), 0);
  await cluster.pass(30_000);
  expect(cluster.payloadsOf("film").length).toBe(160);
});

it("a publish that was stuck on a partitioned node does not overwrite the retained will of the same connection", async () => {
  const will = { topic: "status", payload: Buffer.from("offline"), retain: true };
  const client = await cluster.connect(follower, { will });
  const heal = holdUp(follower, "cut-off", 4_000);
  client.publish("status", "online");
  client.publish("reading", "21.5");
  await heal();
  expect([cluster.payloadsOf("status"), cluster.payloadsOf("reading")]).toEqual([["offline"], ["21.5"]]);
});

it("a write whose outcome was unknown does not undo a later one", async () => {
  const heal = holdUp(follower, "cut-off", 50_000);
  const cancelling = cluster.send(follower, { kind: "cancel-delay", topic: "alarm", key: "k" });
  expect(await cluster.request(follower, retained("door", "open"))).toBe("outcome_unknown");
  expect(cancelling).toEqual(["outcome_unknown"]);
  expect(await cluster.request(leader, retained("door", ""))).toBe("published");
  expect(await cluster.request(leader, delayed("alarm", 55_000))).toBe("delayed");
  await heal();
  expect([cluster.payloadsOf("door"), cluster.payloadsOf("alarm")]).toEqual([[""], ["due"]]);
});

it("a write whose outcome was unknown is never applied later, even in an idle cluster", async () => {
  const heal = holdUp(follower, "cut-off", 11_000);
  expect(await cluster.request(follower, retained("door", "open"))).toBe("outcome_unknown");
  await heal();
  expect(cluster.payloadsOf("door")).toEqual([]);
});

it("a write whose outcome was unknown is never applied later, even if a wrong clock hides the cluster's downtime", async () => {
  const [first, second] = cluster.nodes;
  for (const node of cluster.nodes) node.crash("in a power cut");
  expect(await cluster.request(cluster.edge, retained("door", "open"))).toBe("outcome_unknown");
  second!.wallOffsetMs = -HOUR_MS;
  await cluster.start(first!, second!);
  await cluster.pass(5_000);
  await cluster.request(cluster.edge, retained("door", "closed"));
  expect(cluster.payloadsOf("door")).toEqual(["closed"]);
});

it("a request that has waited in the socket of a frozen node is refused", async () => {
  const heal = holdUp(follower, "frozen", 50_000);
  const answer = cluster.send(follower, retained("door", "open"));
  await cluster.request(leader, retained("door", "closed"));
  await heal();
  expect([answer, cluster.payloadsOf("door")]).toEqual([["not_ready"], ["closed"]]);
  expect(await cluster.request(follower, retained("door", "open"))).toBe("published");
});

it("a partitioned leader that considered the other nodes down does not disconnect their clients after the partition heals", async () => {
  // Make the leader declare the other nodes down before it steps down, as happens with a long election timeout.
  cluster = await new StagedCluster({ tickMs: 100, goneAfterMs: 0 }).found();
  const { raft } = cluster.leader.life!;
  const client = await cluster.connect(cluster.follower.life!);
  const peers = raft.peers.bind(raft);
  const heal = holdUp(cluster.leader.life!, "cut-off", 5_000);
  raft.peers = () => peers().map((peer) => ({ ...peer, isAlive: false }));
  await cluster.pass(3_000);
  raft.peers = peers;
  await heal();
  expect(client.connection.isOpen).toBe(true);
});

describe("a follower whose proposals to the leader are lost", () => {
  let isLosing: boolean;

  beforeEach(() => {
    const { network } = cluster;
    const carry = network.carry.bind(network);
    isLosing = true;
    network.carry = (from, to, frame) => {
      if (!isLosing || frame.kind !== "proposal") carry(from, to, frame);
    };
  });

  it("does not store a later publish after an earlier one has missed its deadline", async () => {
    const first = cluster.send(follower, retained("door", "first"));
    await cluster.pass(5_000);
    const second = cluster.send(follower, retained("door", "second"));
    await cluster.pass(4_100);
    isLosing = false;
    await cluster.until(() => first.length > 0 && second.length > 0);
    expect(await cluster.request(follower, retained("door", "third"))).toBe("published");
    expect([second, cluster.payloadsOf("door")]).toEqual([["no_leader"], ["third"]]);
  });

  it("commits writes again within two seconds after the link recovers, however long the outage was", async () => {
    cluster.send(follower, retained("door", "lost"));
    await cluster.pass(17_000);
    isLosing = false;
    const answer = cluster.send(follower, retained("door", "next"));
    expect(await cluster.until(() => answer.length > 0)).toBeLessThan(2_000);
    expect(answer).toEqual(["published"]);
  });
});

it("a follower that was partitioned with publishes in flight accepts writes as soon as it is ready", async () => {
  cluster.cutOff(follower);
  cluster.send(follower, retained("door", "lost"));
  await cluster.pass(12_000);
  // The link from the leader recovers first, so the follower's first retry is lost.
  const { network } = cluster;
  const carry = network.carry.bind(network);
  network.carry = (from, to, frame) => frame.kind === "proposal" || carry(from, to, frame);
  network.heal();
  await cluster.until(() => follower.broker.readiness().ready);
  network.carry = carry;
  const answer = cluster.send(follower, retained("door", "next"));
  expect(await cluster.until(() => answer.length > 0)).toBeLessThan(1_000);
  expect(answer).toEqual(["published"]);
});
