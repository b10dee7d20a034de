/** Tests listing the jobs that have failed, and retrying (redriving) or discarding one of them. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api, payloadsOf, receiptsOf } from "./api.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
});
afterAll(() => node.close());

interface Row {
  readonly id: string;
  readonly letterId: string;
  readonly preview: string;
}

async function listed(name: string, list: "failing" | "dead", limit = 100): Promise<Row[]> {
  const rows: Row[] = [];
  for (let cursor = ""; cursor !== null;) {
    const page = await api.do(`GET /consumers/${name}/${list}?limit=${limit}&cursor=${cursor}`);
    expect(page.jobs.length).toBeLessThanOrEqual(limit);
    rows.push(...page.jobs);
    cursor = page.next;
  }
  return rows;
}

const previews = async (...list: Parameters<typeof listed>): Promise<string[]> =>
  (await listed(...list)).map(({ preview }) => preview);
const act = (name: string, id: string | undefined, verb: string) =>
  api.ask(`POST /consumers/${name}/jobs/${id}/${verb}`);
const next = (name: string) => api.pull(name, "max=100&wait=20");

/** Adds a consumer, turns the payloads into its dead letters, and returns their message ids. */
async function buried(name: string, ...payloads: string[]): Promise<string[]> {
  await api.add(name);
  const ids = await api.publish(`${name}/x`, ...payloads);
  await api.ack(name, { dead: receiptsOf(await api.pull(name)) });
  await api.shows(name, { dead: payloads.length });
  return ids;
}

it("a failing job shows its reason and next attempt, and can be retried now or discarded", async () => {
  await api.add("slow", { backoffSeconds: [3_600] });
  const ids = await api.publish("slow/a", "1", "2", "3");
  const retry = receiptsOf(await api.pull("slow")).map((receipt) => ({ receipt, reason: "no such user" }));
  await api.ack("slow", { retry });
  const [untried] = await api.publish("slow/a", "4");
  const rows = await listed("slow", "failing", 2);
  const inAnHour = expect.closeTo(Date.now() + 3_600_000, -6);
  const failed = { topic: "slow/a", state: "waiting", attempts: 1, reason: "no such user" };
  expect(rows).toMatchObject(ids.map((id) => ({ id, ...failed, nextAttemptAt: inAnHour })));
  expect(await api.do(`GET /consumers/slow/jobs/${ids[1]}`)).toMatchObject({
    ...failed,
    message: { payload: "2" },
  });

  expect((await act("slow", ids[0], "discard")).status).toBe(200);
  expect((await act("slow", ids[2], "redrive")).status).toBe(200);
  expect((await api.drain("slow")).map(({ id }) => id).sort()).toEqual([ids[2], untried].sort());
  expect(await previews("slow", "failing")).toEqual(["2"]);
  await api.shows("slow", { lag: 1, dead: 0 });
});

it("a dead letter can be requeued or discarded only once, using either its own id or the original message's id", async () => {
  const ids = await buried("mail", "a", "b", "c", "d");
  const rows = await listed("mail", "dead", 3);
  expect(rows).toMatchObject(ids.map((id) => ({ id, topic: "mail/x", state: "dead", attempts: 1 })));
  expect((await act("mail", ids[1], "redrive")).json).toMatchObject({ id: ids[1] });
  expect((await act("mail", rows[2]?.letterId, "discard")).json).toMatchObject({ id: ids[2] });
  expect(await previews("mail", "dead", 1)).toEqual(["a", "d"]);
  await api.shows("mail", { dead: 2 });
  const again = await next("mail");
  expect(again).toMatchObject([{ id: ids[1], topic: "mail/x", payload: "b" }]);
  await api.ack("mail", { done: receiptsOf(again) });
  for (const id of [ids[1], ids[2], rows[1]?.letterId])
    expect((await act("mail", id, "redrive")).json.code).toBe("job_not_found");
  expect(await api.do("POST /consumers/mail/redrive")).toEqual({ redriven: 2 });
  expect(await previews("mail", "dead")).toEqual([]);
  expect(payloadsOf(await next("mail"))).toEqual(["a", "d"]);
});

it("a requeued dead letter keeps its job id while it is failing, and when it becomes a dead letter again", async () => {
  const [id] = await buried("again", "a");
  await act("again", id, "redrive");
  const [receipt] = receiptsOf(await next("again"));
  await api.ack("again", { retry: [{ receipt, reason: "still bad", afterSeconds: 3_600 }] });
  expect(await listed("again", "failing")).toMatchObject([{ id, topic: "again/x", reason: "still bad" }]);
  expect((await act("again", id, "redrive")).status).toBe(200);
  await api.ack("again", { dead: receiptsOf(await next("again")) });
  await api.shows("again", { dead: 1 });
  expect(await listed("again", "dead")).toMatchObject([{ id }]);
  expect((await act("again", id, "discard")).status).toBe(200);
  await api.shows("again", { dead: 0, lag: 0 });
});

it("discarding all dead letters keeps the jobs that were already requeued", async () => {
  const ids = await buried("all", "a", "b", "c");
  await act("all", ids[0], "redrive");
  expect(await api.do("POST /consumers/all/discard")).toEqual({ discarded: 2 });
  expect(await previews("all", "dead")).toEqual([]);
  expect(await api.do("POST /consumers/all/redrive")).toEqual({ redriven: 0 });
  expect(payloadsOf(await next("all"))).toEqual(["a"]);
});

it("with 2,500 dead letters, the last can be discarded by id and paging lists each one once", async () => {
  await api.add("many");
  await api.publishMany("many/x", 2_500);
  let last = "";
  for (let count = 0; count < 2_500;) {
    const jobs = await api.pull("many", "max=1000&wait=20");
    await api.ack("many", { dead: receiptsOf(jobs) });
    count += jobs.length;
    last = jobs.at(-1)?.id ?? last;
  }
  await api.shows("many", { dead: 2_500 });
  expect((await act("many", last, "discard")).json).toMatchObject({ preview: "2499" });
  const all = await previews("many", "dead", 1_000);
  expect([all.length, new Set(all).size]).toEqual([2_499, 2_499]);
});

it("a failed job's payload preview is cut at a character boundary, and a binary payload has no preview", async () => {
  await api.add("odd");
  await api.publish("odd/x", "€".repeat(5_000));
  await fetch(`${node.url}/topic/messages?topic=odd/x`, { method: "POST", body: Buffer.from([0xff, 0]) });
  await api.ack("odd", { dead: receiptsOf(await api.pull("odd")) });
  await api.shows("odd", { dead: 2 });
  expect(await listed("odd", "dead")).toMatchObject([
    { bytes: 15_000, preview: expect.stringMatching(/^€{100,999}$/) },
    { bytes: 2, preview: null },
  ]);
});

it("an unknown job or consumer gets job_not_found or consumer_not_found, and a bad cursor gets invalid_request", async () => {
  await buried("strict", "a");
  const [foreign] = await buried("other", "b");
  const [{ letterId = "" } = {}] = await listed("other", "dead");
  for (const [line, code] of [
    [`POST /consumers/strict/jobs/${foreign}/discard`, "job_not_found"],
    [`POST /consumers/strict/jobs/${letterId}/redrive`, "job_not_found"],
    ["GET /consumers/strict/jobs/nonsense", "job_not_found"],
    ["GET /consumers/strict/dead?cursor=x", "invalid_request"],
    ["GET /consumers/none/failing", "consumer_not_found"],
    ["POST /consumers/none/discard", "consumer_not_found"],
  ] as const)
    expect((await api.ask(line)).json.code, line).toBe(code);
  const taken = await api.ask("PUT /consumers/strict?replace=false", { filters: ["x"] });
  expect(taken.json.code).toBe("consumer_exists");
  await api.shows("strict", { dead: 1, filters: ["strict/#"] });
});
