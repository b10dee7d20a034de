/** Tests that consumers, delayed messages and alarms survive restoring a backup, `jangada recover`, and copying a data directory. */
import { cpSync } from "node:fs";
import { Webhook } from "standardwebhooks";
import { expect, it } from "vitest";
import type { Pulled } from "../../../load/lib/consumer-api.ts";
import { freePort } from "../../../load/lib/support.ts";
import { sendJson } from "../../support/http-calls.ts";
import type { TestNode } from "../../support/test-node.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";
import { node as standIn } from "../cli/support.ts";
import { nodeIn, said } from "./support.ts";

async function ask<Shape>({ url }: TestNode, line: string, json?: unknown): Promise<Shape> {
  const answer = await sendJson(url, line, json);
  if (!answer.ok) throw new Error(`${line}: ${await answer.text()}`);
  return (await answer.json()) as Shape;
}

async function pull(node: TestNode, query: string): Promise<{ jobs: string[]; receipts: string[] }> {
  const { messages } = await ask<Pulled>(node, `POST /consumers/jobs/pull?${query}`);
  return {
    jobs: messages.map(({ payload, attempt }) => `job ${payload}, attempt ${attempt}`),
    receipts: messages.map(({ receipt }) => receipt),
  };
}

async function records(node: TestNode, topic: string): Promise<Pulled["messages"]> {
  return (await ask<Pulled>(node, `GET /topic/messages?topic=${encodeURIComponent(topic)}`)).messages;
}

/** A way to replace a node. Call it before storing any data; it returns a function that stops the node and starts the replacement. */
type Way = (original: TestNode, dir: string) => Promise<() => Promise<TestNode>>;

const restored: Way = async (original, dir) => async () => {
  await said(`backup ${dir}/b --url ${original.url}`);
  await original.stop();
  await said(`restore ${dir}/b --data-dir ${dir}/new`);
  return nodeIn(`${dir}/new`);
};

const recovered: Way = async (original, dir) => {
  const flags = { nodeId: "2", joinUrl: original.url, isLearner: true, peerPort: await freePort() };
  const learner = await nodeIn(`${dir}/new`, flags);
  return async () => {
    // This read waits until the learner has everything.
    await ask(learner, "GET /delayed");
    await learner.stop();
    await original.stop();
    await said(`recover --yes --data-dir ${dir}/new`);
    return nodeIn(`${dir}/new`, flags);
  };
};

const copied: Way = async (original, dir) => async () => {
  await original.stop();
  cpSync(original.dataDir, `${dir}/new`, { recursive: true });
  return nodeIn(`${dir}/new`);
};

async function begin(way: Way): Promise<{ original: TestNode; replace: () => Promise<TestNode> }> {
  const dir = emptyFolder();
  const original = await nodeIn(`${dir}/old`, { peerPort: await freePort() });
  return { original, replace: await way(original, dir) };
}

const WAYS = Object.entries({ restored, recovered, copied });

it.each(WAYS)("a %s node calls no webhook until the operator resumes the webhook", async (_, way) => {
  const { original, replace } = await begin(way);
  const calls: { headers: Record<string, string>; body: string }[] = [];
  let hangs = false;
  const endpoint = await standIn(({ headers, body }, response) => {
    calls.push({ headers: headers as Record<string, string>, body: String(body) });
    if (!hangs) response.end();
  });
  const settings = { filters: ["orders"], to: endpoint.url, ackWaitSeconds: 600 };
  const { secret } = await ask<{ secret: string }>(original, "PUT /consumers/crm", settings);
  await ask(original, "POST /topics/orders/messages", 1);
  await expect.poll(() => ask(original, "GET /consumers/crm")).toMatchObject({ done: 1 });
  hangs = true;
  for (const order of [2, 3]) await ask(original, "POST /topics/orders/messages", order);
  await expect.poll(() => calls.length).toBe(2);
  const open = calls.splice(0)[1]!;

  const node = await replace();
  hangs = false;
  await ask(node, "POST /topics/orders/messages", 4);
  // Wait for another consumer's webhook call. By then the node would also have called the paused webhook, if it were going to.
  const witness = await standIn((_, response) => void response.end());
  await ask(node, "PUT /consumers/witness", { filters: ["orders"], to: witness.url, from: "earliest" });
  await expect.poll(() => ask(node, "GET /consumers/witness")).toMatchObject({ done: 4 });
  expect(calls).toEqual([]);
  const lastError = { message: expect.stringContaining("resume the consumer") };
  expect(await ask(node, "GET /consumers/crm")).toMatchObject({
    state: "paused",
    lag: 3,
    open: 0,
    lastError,
  });

  await ask(node, "PATCH /consumers/crm", { paused: false });
  await expect.poll(() => ask(node, "GET /consumers/crm")).toMatchObject({ done: 4, lag: 0 });
  const verified = calls.map(({ body, headers }) => new Webhook(secret).verify(body, headers));
  expect(verified).toMatchObject([{ payload: "2" }, { payload: "3" }, { payload: "4" }]);
  expect(calls[0]!.headers["webhook-id"]).toBe(open.headers["webhook-id"]);
});

it.each(WAYS)(
  "a %s node keeps its pull consumers' leases, dead letters and delayed messages",
  async (_, way) => {
    const { original, replace } = await begin(way);
    await ask(original, "PUT /consumers/jobs", { filters: ["jobs"], ackWaitSeconds: 600 });
    for (const job of [1, 2, 3, 4, 5]) await ask(original, "POST /topics/jobs/messages", job);
    const [done, dead, held] = (await pull(original, "max=3")).receipts;
    await ask(original, "POST /consumers/jobs/ack", { done: [done], dead: [dead] });
    await expect.poll(() => ask(original, "GET /consumers/jobs")).toMatchObject({ dead: 1 });
    const letters = await records(original, "$dead/jobs");
    await ask(original, "POST /topics/lamp/messages", 0);
    const far = await ask<object>(original, "POST /topic/messages?topic=lamp&delay=600&key=far", 2);
    const { due } = await ask<{ due: number }>(original, "POST /topic/messages?topic=lamp&delay=1", 1);
    await ask(original, "PATCH /consumers/jobs", { ackWaitSeconds: 1 });
    expect((await pull(original, "max=1")).jobs).toEqual(["job 4, attempt 1"]);

    const node = await replace();
    // At startup the node renews the lease of job 4 for only one second, so wait until that lease expires.
    await expect.poll(() => ask(node, "GET /consumers/jobs")).toMatchObject({ open: 1 });
    await ask(node, "PATCH /consumers/jobs", { ackWaitSeconds: 600 });
    expect(await ask(node, "POST /consumers/jobs/ack", { done: [held] })).toEqual({ stale: [held] });
    const [one, other] = [await pull(node, "max=1&wait=20"), await pull(node, "max=9&wait=20")];
    expect([...one.jobs, ...other.jobs].sort()).toEqual(["job 4, attempt 2", "job 5, attempt 1"]);
    const receipts = [...one.receipts, ...other.receipts];
    expect(await ask(node, "POST /consumers/jobs/ack", { done: receipts })).toEqual({ stale: [] });
    // The lease of job 3 has not expired.
    expect(await ask(node, "GET /consumers/jobs")).toMatchObject({
      state: "active",
      done: 3,
      dead: 1,
      open: 1,
      lag: 1,
    });
    expect(await records(node, "$dead/jobs")).toEqual(letters);
    expect(await ask(node, "POST /consumers/jobs/redrive")).toEqual({ redriven: 1 });
    expect((await pull(node, "max=9&wait=20")).jobs).toEqual(["job 2, attempt 1"]);

    await expect.poll(() => ask(node, "GET /delayed")).toMatchObject({ delayed: [far] });
    const lamp = await records(node, "lamp");
    expect(lamp.map(({ payload }) => payload)).toEqual(["0", "1"]);
    expect(new Date(lamp[1]!.timestamp).getTime()).toBeGreaterThanOrEqual(due);
  },
);

it.each(WAYS)(
  "a %s node keeps the state of its alarms, so a raised alarm is not raised a second time",
  async (_, way) => {
    const { original, replace } = await begin(way);
    await expect.poll(() => ask(original, "PUT /alarms/hot", { filter: "t", when: "> 8" })).toBeDefined();
    await ask(original, "POST /topics/t/messages", 9);
    await ask(original, "PUT /alarms/quiet", { filter: "t", silent: "2s" });
    const node = await replace();
    const states = async (rule: string) =>
      (await records(node, `$alarms/${rule}/t`)).map(({ payload = "" }) => JSON.parse(payload).state);
    await expect.poll(() => states("quiet")).toEqual(["raised"]);
    for (const value of [10, 1]) await ask(node, "POST /topics/t/messages", value);
    expect(await states("hot")).toEqual(["raised", "cleared"]);
  },
);
