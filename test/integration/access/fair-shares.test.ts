/** Tests that a user who takes as much as possible of a shared resource, such as memory, does not block other users. */
import type { IClientOptions } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { noise } from "../../../load/lib/noise.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { autoClose } from "../../support/cleanup.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada } from "../cli/in-process.ts";
import { Api, payloadsOf, receiptsOf } from "../consumers/api.ts";
import { as, PASSWORD } from "../http/access/closed-host.ts";

type Users = Record<"root" | "greedy" | "billing", Api>;

/** Creates users who may each read and write the topics under their own name. */
async function usersAt(url: string): Promise<Users> {
  const root = new Api(url, as("root"));
  for (const name of ["root", "greedy", "billing"])
    await root.do("POST /access/users", {
      name,
      password: PASSWORD,
      groups: name === "root" ? ["@admins"] : [],
    });
  await root.do("POST /access/grants", { to: "@users", rights: ["read", "write"], filter: "%u/#" });
  return { root, greedy: new Api(url, as("greedy")), billing: new Api(url, as("billing")) };
}

async function started(overrides: Parameters<typeof startTestNode>[0] = {}): Promise<TestNode> {
  return autoClose(startTestNode(overrides));
}

const greedyClient = (port: number, options: IClientOptions = {}, host = "127.0.0.1") =>
  connectMqttJs(`mqtt://${host}:${port}`, { username: "greedy", password: PASSWORD, ...options });

const typed = (url: string, line: string) =>
  jangada(line, { JANGADA_URL: url, JANGADA_USER: "root", JANGADA_PASSWORD: PASSWORD });
const delay = (api: Api, topic: string, payload = "x") =>
  api.ask(`POST /topic/messages?topic=${topic}&delay=3650d`, payload);

it.each([
  ["one topic", 1],
  ["many topics, each smaller than the jobs", 100],
])(
  "when one user's backlog in %s exceeds the limit, retention trims it and keeps another user's jobs",
  async (_, topics) => {
    const small = { messageSegmentBytes: 100_000, retentionBytes: 300_000, sessionBacklogBytes: 400_000 };
    const first = await started(small);
    const { root, greedy, billing } = await usersAt(first.url);
    await root.add("billing", { as: "billing" });
    await root.do("POST /access/grants", { to: "greedy", rights: ["read"], filter: "#" });
    const kept = { clientId: "away", clean: false, properties: { sessionExpiryInterval: 3_600 } };
    const client = await greedyClient(first.mqttPort, kept);
    await client.subscribeAsync("#", { qos: 1 });
    await client.endAsync();
    await billing.publish("billing/jobs", ...["1", "2", "3", "4", "5"].map((job) => job.padEnd(5_000)));
    for (let n = 0; n < 100; n += 1) await greedy.publish(`greedy/${n % topics}`, noise(15_000));

    // A node runs retention when it starts, so restart it.
    await first.stop();
    const { url } = await started({ ...small, dataDir: first.dataDir });
    expect(payloadsOf(await new Api(url, as("billing")).drain("billing")).map(Number)).toEqual([
      1, 2, 3, 4, 5,
    ]);
    const listed: { bytes: number }[] = (await new Api(url, as("root")).do("GET /topics?prefix=greedy/"))
      .topics;
    const left = listed.reduce((sum, { bytes }) => sum + bytes, 0);
    expect(left).toBeLessThan(700_000);
    expect(left).toBeGreaterThan(450_000);
  },
);

it("a user who fills their memory quota with delayed messages or subscriptions does not block another user", async () => {
  const directory = temporaryDirectory("fair");
  const place = await new LoopbackTestbed(directory).place(1);
  const node = new ClusterNode(1, place, [], ["--max-old-space-size=72", "--max-semi-space-size=1"]);
  onTestFinished(() => node.kill().then(() => removeDirectory(directory)));
  await node.start();
  const url = `http://${node.http.host}:${node.http.port}`;
  const { root, greedy, billing } = await usersAt(url);
  const large = "x".repeat(100_000);
  let taken = 0;
  while ((await delay(greedy, "greedy/later", large)).status < 300) taken += 1;

  expect((await delay(billing, "billing/later", large)).status).toBe(201);
  await billing.do("POST /topic/messages?topic=billing/state&retain=true", "x");
  expect((await delay(greedy, "greedy/later", large)).json).toMatchObject({
    code: "memory_full",
    detail: expect.stringMatching(/memory quota.*delayed messages take most.*jangada delayed clear/),
  });
  expect((await root.do("GET /overview")).problems).toContainEqual(
    expect.objectContaining({ remedy: expect.stringMatching(/^Delayed messages take most.*"greedy"/) }),
  );

  await root.do("PATCH /access/users?name=greedy", { blocked: true });
  expect((await typed(url, "delayed clear --of greedy")).out).toContain(`--yes cancels ${taken} delayed`);
  expect((await typed(url, "delayed clear --of greedy --yes")).out).toContain(`cancelled ${taken} delayed`);
  expect((await root.do("GET /delayed")).delayed).toMatchObject([{ user: "billing" }]);

  await root.do("PATCH /access/users?name=greedy", { blocked: false });
  const client = await greedyClient(node.mqtt.port, {}, node.mqtt.host);
  await expect(
    client.subscribeAsync(Array.from({ length: 24_000 }, (_, n) => `greedy/${n}`)),
  ).rejects.toThrow("Quota exceeded");
  await billing.publish("billing/new", "x");
});

it("one user's burst of new retained topics leaves capacity for other users, also after a restart", async () => {
  const first = await started({ topicsMax: 50 });
  const { billing } = await usersAt(first.url);
  const client = await greedyClient(first.mqttPort);
  const burst = Array.from({ length: 200 }, (_, n) =>
    client.publishAsync(`greedy/${n >> 1}`, "x", { qos: 1, retain: true }),
  );
  const taken = (await Promise.allSettled(burst)).filter(({ status }) => status === "fulfilled");
  await billing.publish("billing/a", "x");
  expect(taken).toHaveLength(2 * 45);

  await first.stop();
  const { url, mqttPort } = await started({ topicsMax: 50, dataDir: first.dataDir });
  const greedy = new Api(url, as("greedy"));
  expect((await delay(greedy, "greedy/new")).outcome).toBe("too_many_topics");
  const will = { topic: "greedy/will", payload: Buffer.from("x") };
  await expect(greedyClient(mqttPort, { will })).rejects.toThrow("Quota exceeded");
  await greedy.publish("greedy/0", "x");
  await new Api(url, as("billing")).publish("billing/b", "x");
});

it("delayed messages can be cancelled by filter and by user, within the caller's permissions", async () => {
  const { url, mqttPort } = await started();
  const { root, greedy, billing } = await usersAt(url);
  const client = await greedyClient(mqttPort);
  await Promise.all(
    Array.from({ length: 1_200 }, (_, n) =>
      client.publishAsync(`$delayed/3600/greedy/${n % 7}`, "xy", { qos: 1 }),
    ),
  );
  for (const api of [billing, root]) for (const topic of ["billing/a", "billing/b"]) await delay(api, topic);

  for (const query of ["", "preview=true", "user=", "topic=", "topic=%23&usr=greedy", "topic=a%23"])
    expect((await root.ask(`DELETE /delayed/all?${query}`)).status, query).toBe(400);
  for (const line of ["GET /delayed", "DELETE /delayed/all"])
    expect((await greedy.ask(`${line}?user=billing`)).outcome).toBe("not_authorized");
  expect(await greedy.do("DELETE /delayed/all?topic=%23")).toEqual({ messages: 1_200, bytes: 2_400 });
  expect(await billing.do("DELETE /delayed/all?topic=%2B/a&user=billing")).toEqual({ messages: 1, bytes: 1 });
  expect((await root.do("GET /delayed?user=billing")).delayed).toMatchObject([{ topic: "billing/b" }]);
  expect((await typed(url, "delayed clear billing/b --yes")).out).toContain("cancelled 2 delayed messages");
  expect((await root.do("GET /delayed")).delayed).toMatchObject([{ topic: "billing/a", user: "root" }]);
});

it("a consumer of a public topic refuses pulls from other users, unless its `workers` setting lists them", async () => {
  const { url } = await started();
  const { root, greedy, billing } = await usersAt(url);
  const visitor = new Api(url);
  for (const to of ["@everyone", "@anonymous"])
    await root.do("POST /access/grants", { to, rights: ["read"], filter: "prices" });
  await root.add("bills", { filters: ["prices"], as: "billing" });
  const pulls = () =>
    Promise.all(
      [visitor, greedy, billing, root].map(
        async (api) => (await api.ask("POST /consumers/bills/pull")).status,
      ),
    );
  expect(await pulls()).toEqual([401, 403, 200, 200]);
  await root.publish("prices", "1");
  const done = receiptsOf(await billing.pull("bills"));
  expect((await visitor.ask("POST /consumers/bills/ack", { done })).status).toBe(401);
  expect(await billing.ack("bills", { done })).toEqual([]);

  await typed(url, "consumer set bills --worker greedy --worker @staff");
  expect(await root.do("PATCH /consumers/bills", { maxOpen: 5 })).toMatchObject({
    workers: ["greedy", "@staff"],
  });
  expect(await pulls()).toEqual([401, 200, 200, 200]);

  // A user who is deleted and recreated is no longer in `workers`, and a read permission alone does not allow pulling.
  await root.do("DELETE /access/users?name=greedy");
  await root.do("POST /access/users", { name: "greedy", password: PASSWORD });
  await root.do("POST /access/grants", { to: "greedy", rights: ["read"], filter: "prices" });
  expect(await pulls()).toEqual([401, 403, 200, 200]);
  await typed(url, "consumer set bills --unset worker");
  expect(await pulls()).toEqual([401, 403, 200, 200]);

  await root.do("PATCH /consumers/bills", { workers: ["@everyone"] });
  const waiting = visitor.ask("POST /consumers/bills/pull?wait=300");
  await root.shows("bills", { waitingPulls: 1 });
  await root.do("PATCH /consumers/bills", { workers: [] });
  await root.publish("prices", "2");
  expect((await waiting).outcome).toBe("login_required");
  expect(await billing.pull("bills", "wait=60")).toMatchObject([{ payload: "2", attempt: 1 }]);
  expect((await root.ask("PATCH /consumers/bills", { workers: ["@"] })).status).toBe(400);
});
