/** Tests the client's methods `request`, `respond` and `reply`, against a real node and mock nodes. */
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { Jangada, type RequestHandler, type RespondOptions } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { addConsumer } from "./consumer-admin.ts";
import { answer, hangUp, playNode } from "./played-node.ts";
import { read } from "./reading.ts";

let node: TestNode;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
});
afterAll(() => node.close());

const PATIENT = { timeoutSeconds: 60 };

function responder(topic: string, handler: RequestHandler, options: RespondOptions = {}): Promise<void> {
  const responding = client.respond(topic, handler, options);
  onTestFinished(responding.close);
  return responding.ready;
}

it("each caller gets its own reply, byte for byte", async () => {
  await responder("echo/+", (request) => request.bytes());
  const sent = Array.from({ length: 30 }, (_, nth) => new Uint8Array(nth).fill(255));
  const replies = await Promise.all(sent.map((bytes) => client.request("echo/é &", bytes, PATIENT)));
  expect(replies.map((reply) => reply.bytes())).toEqual(sent);
});

it("a responder survives a handler that throws, and does not reveal the error to the caller", async () => {
  const onError = vi.fn();
  await responder("json", (request) => request.json(), { onError });
  await client.publish("json", "not a request");
  await expect(client.request("json", "{", PATIENT)).rejects.toMatchObject({
    code: "responder_failed",
    message: "the responder failed; its log has the cause",
  });
  const reply = await client.request("json", { a: 1 }, PATIENT);
  expect([reply.json(), reply.contentType]).toEqual([{ a: 1 }, "application/json"]);
  expect(onError).toHaveBeenCalledExactlyOnceWith(expect.any(SyntaxError), expect.anything());
});

it("a responder that already has maxOpen requests in progress refuses another instead of queueing it", async () => {
  const running: (() => void)[] = [];
  await responder("full", () => new Promise<void>((resolve) => running.push(resolve)), { maxOpen: 1 });
  const first = client.request("full", 1, PATIENT);
  await expect.poll(() => running.length).toBe(1);
  await expect(client.request("full", 2, PATIENT)).rejects.toThrow("busy");
  running[0]!();
  expect([(await first).text(), running.length]).toEqual(["", 1]);
});

it("a worker replies to a job", async () => {
  await addConsumer(node.url, "calls");
  const reply = client.request("calls/a", "", PATIENT);
  const userProperties = [
    ["a=,", "é, %"],
    ["b", ""],
  ] as const;
  for await (const job of client.consume("calls")) {
    await client.reply(job, "ok", { userProperties });
    await job.done();
    break;
  }
  expect((await reply).userProperties).toEqual(userProperties);
});

it("a reply published through job.done is sent only if that transaction succeeds", async () => {
  await addConsumer(node.url, "orders");
  const reply = client.request("orders/a", "", PATIENT);
  for await (const job of client.consume("orders")) {
    const publishOf = (payload: object) => [
      { topic: job.responseTopic!, payload },
      { topic: "placed", payload },
    ];
    const unmet = job.done({ if: [{ topic: "stock", version: "*" }], publish: publishOf({ ok: false }) });
    await expect(unmet).rejects.toMatchObject({ code: "precondition_failed" });
    expect(await job.done({ publish: publishOf({ ok: true }) })).toBe(true);
    break;
  }
  expect((await reply).json()).toEqual({ ok: true });
  expect((await read(client.history("placed"))).map((message) => message.json())).toEqual([{ ok: true }]);
  expect(await client.consumers.get("orders")).toMatchObject({ done: 1, lag: 0 });
});

it("a request that gets no reply is published only once, and a request for a disconnected client is not published", async () => {
  await expect(client.request("quiet", 1, { client: "gone" })).rejects.toMatchObject({
    code: "client_not_connected",
    mayBeDone: false,
  });
  await expect(client.request("quiet", 1, { timeoutSeconds: 1.5 })).rejects.toMatchObject({
    code: "no_reply",
    mayBeDone: true,
  });
  expect((await client.topics.get("quiet")).nextOffset).toBe(1);
});

it.each([
  ["unreachable", hangUp],
  ["outcome_unknown", answer(504, { code: "outcome_unknown" })],
  ["http_502", answer(502)],
  ["http_503", answer(503)],
])("a request is retried after a refusal, but not after %s", async (code, deed) => {
  const { url, asked } = await playNode(answer(503, { code: "no_leader" }), deed);
  await expect(new Jangada(url).request("a", 1, PATIENT)).rejects.toMatchObject({ code, mayBeDone: true });
  expect(asked).toHaveLength(2);
});

it("the client waits for the request's full timeout without timing out earlier itself", async () => {
  const { url } = await playNode((request, response) => {
    vi.advanceTimersByTime(PATIENT.timeoutSeconds * 1_000);
    answer(200, "late")(request, response);
  });
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"], shouldAdvanceTime: true });
  onTestFinished(() => void vi.useRealTimers());
  expect((await new Jangada(url).request("a", 1, PATIENT)).text()).toBe("late");
});
