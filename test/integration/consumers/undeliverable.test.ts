/** Tests that a redrive or a discard reports only what it achieves, and that a redrive loses no dead letter. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { autoClose } from "../../support/cleanup.ts";
import { receiver } from "../../support/endpoints.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { as, PASSWORD } from "../http/access/closed-host.ts";
import { Api, payloadsOf, receiptsOf } from "./api.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
});
afterAll(() => node.close());

const deadOf = async (name: string) => (await api.do(`GET /consumers/${name}/dead`)).jobs;
const act = (name: string, id: string | undefined, verb: string) =>
  api.ask(`POST /consumers/${name}/jobs/${id}/${verb}`);

function refusal(cause: string): object {
  return { status: 409, json: { code: "job_undeliverable", detail: expect.stringContaining(cause) } };
}

/** Adds a consumer with one dead letter for each of `NAME/LEVEL`, whose payload is the level. Returns their ids. */
async function buried(name: string, ...levels: string[]): Promise<string[]> {
  await api.add(name);
  const ids: string[] = [];
  for (const level of levels) ids.push(...(await api.publish(`${name}/${level}`, level)));
  const dead = receiptsOf(await api.pull(name)).map((receipt) => ({ receipt, reason: "full" }));
  await api.ack(name, { dead });
  await api.shows(name, { dead: levels.length });
  return ids;
}

it("a webhook keeps its dead letters while its topics are edited, and sends them once they match again", async () => {
  let status = 500;
  const { url, calls } = await receiver(() => status);
  await api.add("hook", { to: url, maxAttempts: 1, body: "payload" });
  const [first] = await api.publish("hook/a", "1", "2", "3", "4");
  await api.shows("hook", { dead: 4 });
  const letters = await deadOf("hook");
  status = 200;
  await api.do("PATCH /consumers/hook", { filters: ["other/#"] });

  const cause = `the consumer's filters no longer match the topic "hook/a"`;
  expect(await api.ask("POST /consumers/hook/redrive")).toMatchObject(refusal(cause));
  expect(await act("hook", first, "redrive")).toMatchObject(refusal(cause));
  expect(await deadOf("hook")).toEqual(letters);

  // The topics are edited after the redrive this time.
  await api.do("PATCH /consumers/hook", { filters: ["hook/#"], paused: true });
  expect(await api.do("POST /consumers/hook/redrive")).toEqual({ redriven: 4 });
  await api.do("PATCH /consumers/hook", { filters: ["other/#"], paused: false });
  await api.shows("hook", { dead: 4, lag: 0, done: 0 });

  await api.do("PATCH /consumers/hook", { filters: ["hook/#"] });
  expect(await api.do("POST /consumers/hook/redrive")).toEqual({ redriven: 4 });
  await api.shows("hook", { dead: 0, done: 4 });
  expect(calls.slice(4).map(({ body }) => String(body))).toEqual(["1", "2", "3", "4"]);
  await api.do("DELETE /consumers/hook");
});

it("a redrive offers what it can, fails, and keeps the rest with both causes, however often it is repeated", async () => {
  const [old] = await buried("mixed", "old", "new");
  const cause = `the consumer's filters no longer match the topic "mixed/old"`;
  await api.do("PATCH /consumers/mixed", { filters: ["mixed/new"] });
  for (let round = 0; round < 2; round += 1) {
    expect(await api.ask("POST /consumers/mixed/redrive")).toMatchObject(
      refusal("offered only 1 dead letter again; kept 1 dead letter"),
    );
    const jobs = await api.pull("mixed", "max=100&wait=20");
    expect(payloadsOf(jobs)).toEqual(["new"]);
    await api.shows("mixed", { dead: 1 });
    expect(await deadOf("mixed")).toMatchObject([
      { id: old, preview: "old", reason: `not redriven, because ${cause}; its last failure: full` },
    ]);
    await api.ack("mixed", { dead: receiptsOf(jobs) });
    await api.shows("mixed", { dead: 2 });
  }
});

it("a dead letter whose topic was deleted cannot be redriven", async () => {
  await buried("erased", "a");
  await api.do("DELETE /topic?topic=erased/a");
  expect(await api.ask("POST /consumers/erased/redrive")).toMatchObject(refusal("was deleted"));
  expect(await deadOf("erased")).toHaveLength(1);
});

it("a failing job is not retried if the consumer no longer reads its topic", async () => {
  await api.add("failing", { backoffSeconds: [3_600] });
  const [id] = await api.publish("failing/a", "1");
  await api.ack("failing", { retry: receiptsOf(await api.pull("failing")) });
  await api.do("PATCH /consumers/failing", { filters: ["other"] });
  expect(await act("failing", id, "redrive")).toMatchObject(refusal("no longer match"));
  expect((await api.do("GET /consumers/failing/failing")).jobs).toMatchObject([{ id }]);
});

it("repeating a redrive succeeds while the job waits, and delivers it once", async () => {
  const [id] = await buried("twice", "a");
  expect((await act("twice", id, "redrive")).json).toMatchObject({ state: "dead" });
  expect((await act("twice", id, "redrive")).json).toMatchObject({ state: "waiting" });
  expect(payloadsOf(await api.drain("twice"))).toEqual(["a"]);
});

it("a discard removes a redriven job that waits, and does not call a job that has never failed gone", async () => {
  const [redriven] = await buried("queued", "a");
  await act("queued", redriven, "redrive");
  expect((await act("queued", redriven, "discard")).status).toBe(200);
  const [fresh] = await api.publish("queued/b", "b");
  expect((await act("queued", fresh, "discard")).json.code).toBe("job_queued");
  expect(payloadsOf(await api.drain("queued"))).toEqual(["b"]);
  expect((await act("queued", fresh, "discard")).json.code).toBe("job_not_found");
});

it("a redriven dead letter counts as waiting even before the consumer has room for its job", async () => {
  await api.add("full");
  const [id] = await api.publish("full/a", "a");
  await api.ack("full", { dead: receiptsOf(await api.pull("full")) });
  await api.shows("full", { dead: 1 });
  for (let sent = 0; sent < limits.consumerWindowMax; sent += 10_000) await api.publishMany("full/b", 10_000);
  expect(await api.do("POST /consumers/full/redrive")).toEqual({ redriven: 1 });
  expect((await act("full", id, "redrive")).json).toMatchObject({ state: "waiting" });
  expect((await act("full", id, "discard")).json.code).toBe("job_queued");
});

it("a dead letter is kept while the consumer's user may not read its topic", async () => {
  const own = await autoClose(startTestNode());
  const root = new Api(own.url, as("root"));
  await root.do("POST /access/users", { name: "root", password: PASSWORD, groups: ["@admins"] });
  await root.do("POST /access/users", { name: "ana", password: PASSWORD });
  for (const filter of ["shop/x", "shop/y"])
    await root.do("POST /access/grants", { to: "ana", rights: ["read"], filter });
  await root.add("shop", { as: "ana" });
  await root.bury("shop", "1");
  await root.shows("shop", { dead: 1 });
  await root.do("POST /consumers/shop/redrive");
  await root.do("DELETE /access/grants?to=ana&rights=read&filter=shop/x");
  expect(await root.pull("shop")).toEqual([]);
  await root.shows("shop", { dead: 1, lag: 0 });
  expect(await root.ask("POST /consumers/shop/redrive")).toMatchObject(refusal("may not read"));
});

it("a redrive fails if retention has removed dead letters, and offers the others", async () => {
  const small = { messageSegmentBytes: 200_000, retentionBytes: 500_000 };
  const first = await startTestNode(small);
  const before = new Api(first.url);
  await before.add("large", { whenFull: "drop" });
  for (let count = 0; count < 20; count += 1) await before.bury("large", noise(64_000));
  await before.shows("large", { dead: 20 });
  // A node runs retention when it starts, once the stricter settings have been confirmed.
  const stricter = { ...small, sessionBacklogBytes: 500_000, dataDir: first.dataDir };
  await first.stop();
  const second = await startTestNode(stricter);
  await new Api(second.url).do("POST /retention/apply");
  await second.stop();
  const after = new Api((await autoClose(startTestNode(stricter))).url);
  const left = (await after.do("GET /consumers/large/dead")).jobs.length;
  expect(await after.ask("POST /consumers/large/redrive")).toMatchObject(
    refusal(`offered only ${left} dead letters again; retention has removed ${20 - left} dead letters`),
  );
});
