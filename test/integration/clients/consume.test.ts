/** Tests the client's `consume` method and delayed publishes, against a real node and mock nodes. */
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { type ConnectionState, Jangada, type Job } from "../../../clients/js/src/index.ts";
import { TcpProxy } from "../../../load/lib/tcp-proxy.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { standIn } from "../cli/support.ts";
import { addConsumer, askConsumer } from "./consumer-admin.ts";
import { answer, hangUp, playNode } from "./played-node.ts";

let node: TestNode;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
});
afterAll(() => node.close());
afterEach(() => {
  vi.restoreAllMocks();
});

async function queue(name: string, payloads: readonly string[], settings: object = {}): Promise<void> {
  await addConsumer(node.url, name, settings);
  await client.publishBatch(`${name}/a`, payloads);
}

async function nextOf(jobs: AsyncGenerator<Job, void>): Promise<Job> {
  const { value } = await jobs.next();
  if (value === undefined) throw new Error("the loop has ended");
  return value;
}

const stateOf = (name: string) => askConsumer(node.url, name);
const refused = (status: number, code: string) => answer(status, { code, detail: code });

it("a long poll is shorter than the lease, so that a frozen worker does not get its own job again", async () => {
  const empty = (ackWaitSeconds: number) => answer(200, { messages: [], ackWaitSeconds });
  const { url, asked } = await playNode(empty(3), empty(600), refused(403, "not_authorized"));
  await expect(new Jangada(url).consume("c").next()).rejects.toThrow("not_authorized");
  expect(asked.map((target) => target.split("wait=")[1])).toEqual(["0", "2", "25"]);
});

it("consumeBatches yields each pull whole, and leaving the loop retries the unacknowledged jobs", async () => {
  await queue("bulk", ["1", "2", "3", "4", "5", "6"], { backoffSeconds: [600] });
  const seen: string[] = [];
  for await (const jobs of client.consumeBatches("bulk", { max: 3 })) {
    seen.push(jobs.map((job) => job.text()).join());
    if (seen.length === 1) await Promise.all(jobs.map((job) => job.done()));
    else if (await jobs[1]?.dead()) break;
  }
  expect(seen).toEqual(["1,2,3", "4,5,6"]);
  expect(await stateOf("bulk")).toMatchObject({ done: 3, dead: 1, retried: 2, open: 0 });
});

describe("a job", () => {
  it("can be completed, retried or dead-lettered, and only its first acknowledgement counts", async () => {
    await queue("answers", ["good", "flaky", "bad"], { order: "topic", backoffSeconds: [600] });
    const seen: string[] = [];
    for await (const job of client.consume("answers")) {
      seen.push(`${job.topic} ${job.text()} ${job.attempt}`);
      await expect(job.retry({ afterSeconds: -1 })).rejects.toMatchObject({ code: "invalid_request" });
      if (job.text() === "flaky" && job.attempt === 1) await job.retry({ afterSeconds: 0 });
      if (job.text() === "bad") await job.dead({ reason: new Error("no such user") });
      expect(await job.done()).toBe(true);
      if (job.text() === "bad") break;
    }
    expect(seen).toEqual(["answers/a good 1", "answers/a flaky 1", "answers/a flaky 2", "answers/a bad 1"]);
    expect(await stateOf("answers")).toMatchObject({ done: 2, retried: 1, dead: 1, lag: 0 });
    const { value: letter } = await client.history("$dead/answers").next();
    expect(letter?.userProperties).toContainEqual(["jangada-reason", "Error: no such user"]);
  });

  it("whose receipt is stale has its signal aborted, and done() returns false", async () => {
    await queue("stale", ["1", "2"], { ackWaitSeconds: 0.3 });
    for await (const job of client.consume("stale", { max: 2 })) {
      await askConsumer(node.url, "stale", "PATCH", { seek: "latest" });
      await expect.poll(() => job.signal.reason?.code).toBe("lease_lost");
      expect(await job.done()).toBe(false);
      break;
    }
  });

  it("that is not acknowledged is redelivered, whether the loop continues or throws", async () => {
    await queue("silent", ["x"], { ackWaitSeconds: 0.3 });
    const failing = async (): Promise<void> => {
      for await (const job of client.consume("silent")) if (job.attempt >= 2) throw new Error("a bug");
    };
    await expect(failing()).rejects.toThrow("a bug");
    expect(await stateOf("silent")).toMatchObject({ done: 0, open: 0, lag: 1, retried: 2 });
  });
});

describe("the consume loop", () => {
  it("releases prefetched jobs when it ends, and sends acknowledgements that were not awaited", async () => {
    await queue("ahead", ["1", "2", "3", "4"], { maxAttempts: 1 });
    const ended = new AbortController();
    for await (const job of client.consume("ahead", { max: 10, signal: ended.signal })) {
      if (job.text() === "2") ended.abort();
      void job.done();
    }
    expect(await stateOf("ahead")).toMatchObject({ done: 2, open: 0, lag: 2 });
  });

  it("cancels its pending pull when it is aborted", async () => {
    await addConsumer(node.url, "idle");
    const ended = new AbortController();
    const next = client.consume("idle", { signal: ended.signal }).next();
    await expect.poll(() => stateOf("idle")).toMatchObject({ waitingPulls: 1 });
    ended.abort();
    expect((await next).done).toBe(true);
    await expect.poll(() => stateOf("idle")).toMatchObject({ waitingPulls: 0 });
  });

  it("acknowledges and pulls through another address when the current one fails", async () => {
    vi.spyOn(Math, "random").mockReturnValue(0);
    await queue("moving", ["1"]);
    const cable = () => TcpProxy.to(`127.0.0.1:${node.httpPort}`);
    const [first, second] = [await cable(), await cable()];
    const states: ConnectionState["state"][] = [];
    const worker = new Jangada([`http://${first.authority}`, `http://${second.authority}`, node.url]);
    const jobs = worker.consume("moving", { onConnection: ({ state }) => states.push(state) });
    onTestFinished(async () => void (await jobs.return()));
    const job = await nextOf(jobs);
    first.close();
    expect(await job.done()).toBe(true);
    second.close();
    await client.publish("moving/a", Uint8Array.of(0xff));
    expect((await nextOf(jobs)).bytes()).toEqual(Uint8Array.of(0xff));
    expect(states).toEqual(["open", "lost", "open"]);
  });

  it("throws for an unknown consumer", async () => {
    await expect(client.consume("missing").next()).rejects.toMatchObject({ code: "consumer_not_found" });
    await expect(client.consume("..").next()).rejects.toMatchObject({ code: "invalid_request" });
  });
});

describe("a job marked `alone`", () => {
  it("starts after the other loops' jobs are acknowledged, and no other job runs or is pulled meanwhile", async () => {
    const events: string[] = [];
    const pulls: ((id: string) => void)[] = [];
    const front = await standIn(({ url, body }, response) => {
      if (url.includes("/ack")) {
        events.push(String(body));
        response.end('{"stale":[]}');
        return;
      }
      pulls.push((id) => {
        const job = { id, receipt: id, topic: "t", offset: 0, timestamp: 1, payload: "", attempt: 1 };
        response.end(
          JSON.stringify({ messages: [{ ...job, alone: id === "suspect" }], ackWaitSeconds: 600 }),
        );
      });
    });
    onTestFinished(front.close);
    const worker = new Jangada(front.url);
    const ended = new AbortController();
    onTestFinished(() => ended.abort());
    const loop = async (): Promise<Job> => {
      const job = await nextOf(worker.consume("a", { signal: ended.signal }));
      events.push(`began ${job.id}`);
      return job;
    };
    const serve = async (nth: number, id: string): Promise<void> => {
      await expect.poll(() => pulls.length).toBeGreaterThan(nth);
      pulls[nth]?.(id);
    };
    const [running] = await Promise.all([loop(), serve(0, "running")]);
    const suspect = loop();
    await expect.poll(() => pulls.length).toBe(2);
    const late = loop();
    await expect.poll(() => pulls.length).toBe(3);
    await serve(1, "suspect");
    // Wait one round trip, so that the "suspect" job reaches the client before the "late" one.
    await fetch(`${node.url}/consumers`);
    await serve(2, "late");
    await expect.poll(() => events.length).toBeGreaterThan(1);
    await running.done();
    const alone = await suspect;
    expect(pulls).toHaveLength(3);
    await alone.done();
    await Promise.all([serve(3, "late"), late.then((job) => job.done())]);
    expect(events).toEqual([
      ...["began running", '{"release":["late"]}', '{"done":["running"]}'],
      ...["began suspect", '{"done":["suspect"]}', "began late", '{"done":["late"]}'],
    ]);
  });
});

describe("a delayed publish", () => {
  const waiting = { topic: "t", key: "k", due: 5 };

  it("can be replaced or cancelled by its key, and is published when it is due", async () => {
    await addConsumer(node.url, "lamp");
    const at = new Date(Date.now() + 3_600_000);
    expect(await client.publish("lamp/off", "old", { at, key: "hall" })).toEqual({
      topic: "lamp/off",
      key: "hall",
      due: at.getTime(),
    });
    const { key } = await client.publishBatch("lamp/off", ["never"], { delay: "1h" });
    expect([
      await client.cancelDelayed("lamp/off", key),
      await client.cancelDelayed("lamp/off", key),
    ]).toEqual([true, false]);
    const { due } = await client.publish("lamp/off", "new", { delay: 0.05, key: "hall" });
    for await (const job of client.consume("lamp")) {
      expect(job.text()).toBe("new");
      expect(job.publishedAt.getTime()).toBeGreaterThanOrEqual(due);
      break;
    }
    expect(await (await fetch(`${node.url}/delayed`)).json()).toMatchObject({ delayed: [] });
    await expect(client.publish("lamp/off", "x", { at: new Date("never") })).rejects.toMatchObject({
      code: "invalid_request",
    });
  });

  it("fails with delay_ignored if the node publishes it at once", async () => {
    const keys: unknown[] = [];
    const noting =
      (deed: typeof hangUp): typeof hangUp =>
      (request, response) => {
        keys.push(request.headers["idempotency-key"]);
        deed(request, response);
      };
    const played = await playNode(noting(hangUp), noting(answer(201, waiting)), answer(201, { id: "1" }));
    const publisher = new Jangada(played.url);
    expect(await publisher.publish("t", "x", { delay: 5 })).toEqual(waiting);
    expect(keys).toEqual([expect.any(String), keys[0]]);
    await expect(publisher.publish("t", "x", { delay: 5 })).rejects.toMatchObject({ code: "delay_ignored" });
  });

  it("reports an unknown outcome, rather than not found, when the response to its cancellation is lost", async () => {
    const played = await playNode(hangUp, refused(404, "delayed_not_found"));
    await expect(new Jangada(played.url).cancelDelayed("t", "k")).rejects.toMatchObject({ mayBeDone: true });
  });
});
