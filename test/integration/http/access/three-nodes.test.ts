/** Tests access control on three real nodes, for example that a revocation made at the first node applies at the third. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connectAsync } from "mqtt";
import { afterAll, beforeAll, expect, it } from "vitest";
import { ProxyNetwork } from "../../../../load/lib/proxy-network.ts";
import { LoopbackTestbed } from "../../../../load/lib/testbed.ts";
import { silentLogger } from "../../../../src/base/runtime/logger.ts";
import { joinCluster } from "../../../../src/node/join.ts";
import { JOIN_PROOF_HEADER, joinProof } from "../../../../src/services/security/join-proof.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../../src/state-machine/cluster-version.ts";
import { eventually } from "../../../support/eventually.ts";
import { StreamClient } from "../../../support/stream-client.ts";
import { startTestNode, type TestNode } from "../../../support/test-node.ts";
import { as, ask, type Headers } from "./closed-host.ts";

const SECRET = Buffer.from("the secret of this test's cluster");
const network = new ProxyNetwork(new LoopbackTestbed("/nowhere"), "hello");
const nodes: TestNode[] = [];
let folder: string;
let root: Headers = {};
let first: string;
let third: string;

const admin = (line: string, body?: unknown) => ask(first, line, root, body);

async function start(id: number, joinUrl: string | null): Promise<string> {
  const { peer, advertised } = await network.place(id);
  const peerAdvertise = `${advertised.host}:${advertised.port}`;
  const node = await startTestNode({
    nodeId: String(id),
    joinUrl,
    peerPort: peer.port,
    peerAdvertise,
    clusterSecretFile: join(folder, "secret"),
    // With a long election timeout, the third node stays a follower, and keeps accepting publishes for a while in a partition.
    ...(id === 3 && { electionTimeoutMs: 10_000 }),
  });
  nodes.push(node);
  return node.url;
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "jangada-test-"));
  await writeFile(join(folder, "secret"), SECRET, { mode: 0o600 });
  first = await start(1, null);
  root = await eventually(async () => {
    const { outcome, json } = await admin("POST /access/users", { name: "root", groups: ["@admins"] });
    expect(outcome).toBe(201);
    return as("root", json.password);
  });
  third = await start(3, await start(2, first));
  await eventually(async () => {
    const { members } = (await admin("GET /cluster")).json;
    expect(members.map(({ role }: { role: string }) => role).sort()).toEqual(["leader", "voter", "voter"]);
  });
});

afterAll(async () => {
  await Promise.all(nodes.map((node) => node.close()));
  await network.close();
  await rm(folder, { recursive: true });
});

it("a node that joins with a wrong cluster secret is told the remedy, and a proof of the secret cannot be reused", async () => {
  const member = { id: "4", peer: nodes[0]?.node.peer ?? "", tag: "t", wantsVote: true };
  await expect(joinCluster(first, member, silentLogger)).rejects.toThrow(/has none.*--cluster-secret-file/);
  await expect(joinCluster(first, member, silentLogger, Buffer.from("other"))).rejects.toThrow(/has another/);
  const proof = { [JOIN_PROOF_HEADER]: joinProof(SECRET, "{}") };
  expect((await ask(first, "POST /cluster/members", proof, { id: "4", peer: member.peer })).status).toBe(401);
  expect((await ask(first, "POST /cluster/leader", proof, "{}")).status).toBe(401);
});

it("the check before an upgrade needs the cluster secret, and returns the version and the voters", async () => {
  const check = (secret: Buffer) =>
    ask(third, "POST /cluster/check", { [JOIN_PROOF_HEADER]: joinProof(secret, "{}") }, {});
  expect((await check(SECRET)).json).toEqual({
    behaviour: NEWEST_CLUSTER_VERSION,
    nextBehaviour: NEWEST_CLUSTER_VERSION,
    voters: 3,
    tolerance: expect.objectContaining({ failures: 1 }),
  });
  expect((await check(Buffer.from("other"))).status).toBe(401);
});

it("a grant on $SYS/metrics allows /metrics, and no other monitoring", async () => {
  const headers = as("scraper", (await admin("POST /access/users", { name: "scraper" })).json.password);
  expect((await ask(third, "GET /metrics", headers)).json.detail).toContain("$SYS/metrics");
  await admin("POST /access/grants", { to: "scraper", rights: ["read"], filter: "$SYS/metrics" });
  expect(await (await fetch(`${third}/metrics`, { headers })).text()).toContain("jangada_raft_voters");
  for (const path of ["/overview", "/cluster", "/clients", "/sessions"])
    expect((await ask(third, `GET ${path}`, headers)).status).toBe(403);
  await admin("DELETE /access/users?name=scraper");
});

it("a login cookie from one node is valid on another, but not for a WebSocket", async () => {
  const [cookie = ""] = (await admin("POST /login")).headers.get("set-cookie")?.split(";") ?? [];
  expect((await ask(third, "GET /login", { cookie })).json.user).toBe("root");
  const options = { wsOptions: { headers: { cookie } }, reconnectPeriod: 0 };
  await expect(connectAsync(`${third.replace("http", "ws")}/mqtt`, options)).rejects.toThrow(
    "Connection refused",
  );
});

it("a stream ticket works on every node, until the login that issued it logs out", async () => {
  const cookie = (await admin("POST /login")).headers.get("set-cookie")?.split(";")[0] ?? "";
  const { search } = new URL((await ask(first, "POST /tickets", { cookie }, { topics: ["mine"] })).json.url);
  const streams = await Promise.all(nodes.map(({ url }) => StreamClient.open(`${url}/stream${search}`)));
  await admin("POST /topics/mine/messages", "before");
  await Promise.all(streams.map((stream) => stream.count(1)));
  expect((await ask(third, "POST /logout", { cookie })).status).toBe(204);
  await Promise.all(streams.map((stream) => stream.ended()));
  for (const { url } of nodes) expect((await ask(url, `GET /stream${search}`)).outcome).toBe("login_failed");
});

it.each(["connected", "cut off"])(
  "no message published after a revocation reaches a stream on a node that is %s",
  async (state) => {
    await admin("POST /access/grants", { to: "@everyone", rights: ["read"], filter: "prices" });
    expect((await ask(third, "GET /access/grants", root)).json.grants).toHaveLength(1);
    const stream = await StreamClient.open(`${third}/topics/prices/stream`);
    await admin("POST /topics/prices/messages", "before");
    await stream.count(1);
    if (state === "cut off") await network.cut(3, "both");
    expect((await admin("DELETE /access/grants?to=@everyone&rights=read&filter=prices")).status).toBe(204);
    expect((await admin("POST /topics/prices/messages", "after")).status).toBe(201);
    if (state === "cut off") expect((await ask(third, "GET /clients", root)).json.clients).toHaveLength(1);
    await network.heal();
    expect((await stream.ended()).data).toEqual(["before"]);
    expect((await ask(third, "GET /topics/prices/stream?from=earliest")).outcome).toBe("login_required");
  },
);

async function writer(name: string) {
  const { password } = (await admin("POST /access/users", { name })).json;
  await admin("POST /access/grants", { to: name, rights: ["write"], filter: name });
  expect((await ask(third, `POST /topics/${name}/messages`, as(name, password), "before")).status).toBe(201);
  return password;
}

const stored = async (topic: string) => (await ask(third, `GET /topics/${topic}`, root)).json.messages;

/** Hides an access change from the third node until that node has accepted the request that `begin` sends. */
async function behindItsBack<Answer>(change: () => Promise<unknown>, begin: () => Promise<Answer>) {
  await network.cut(3, "hearing");
  await change();
  const answer = begin();
  await eventually(async () => {
    const metrics = await (await fetch(`${third}/metrics`, { headers: root })).text();
    expect(metrics).toMatch(/^jangada_commands_pending\S* [1-9]/m);
  });
  await network.heal();
  return answer;
}

it("a publish is rejected if its user was blocked first, even if the receiving node did not know that yet", async () => {
  const password = await writer("eve");
  const { outcome } = await behindItsBack(
    () => admin("PATCH /access/users?name=eve", { blocked: true }),
    () => ask(third, "POST /topics/eve/messages", as("eve", password), "after"),
  );
  expect(outcome).toBe("login_failed");
  expect(await stored("eve")).toBe(1);
});

it("an MQTT publish that races with a revocation is rejected, and the client stays connected", async () => {
  const login = { username: "mia", password: await writer("mia") };
  const client = await connectAsync(`${third.replace("http", "ws")}/mqtt`, { ...login, protocolVersion: 5 });
  const refusal = await behindItsBack(
    () => admin("DELETE /access/grants?to=mia&rights=write&filter=mia"),
    () => client.publishAsync("mia", "after", { qos: 1 }).catch(({ code }) => code),
  );
  expect([refusal, client.connected]).toEqual([0x87, true]);
  await client.endAsync();
  expect(await stored("mia")).toBe(1);
});

it("a logout invalidates its cookie and ends its streams on every node, and other cookies stay valid", async () => {
  const logIn = async () => ({
    cookie: (await admin("POST /login")).headers.get("set-cookie")?.split(";")[0] ?? "",
  });
  const [copy, other] = [await logIn(), await logIn()];
  const stream = await StreamClient.open(`${third}/topics/news/stream`, copy);
  expect((await ask(first, "POST /logout", copy)).status).toBe(204);
  for (const { url } of nodes) {
    expect((await ask(url, "GET /access", copy)).status).toBe(401);
    expect((await ask(url, "GET /access", other)).status).toBe(200);
  }
  await stream.ended();
  expect((await ask(third, "POST /logout", copy)).status).toBe(204);
});
