/** Tests webhooks (consumers that push to a URL) on a real node. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { type Call, isSigned, rawEndpoint, receiver, withoutEnd } from "../../support/endpoints.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { ask } from "../http/access/closed-host.ts";
import { startTlsNode } from "../tls/support.ts";

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

const payloadOf = ({ body }: Call): string => JSON.parse(String(body)).payload;

/** Creates a consumer of the topics under its name. */
async function consumer(name: string, settings: object, url = node.url) {
  const send = async (line: string, body?: unknown) => (await ask(url, line, {}, body)).json;
  const path = `/consumers/${name}`;
  const { secret } = await send(`PUT ${path}`, { filters: [`${name}/#`], ...settings });
  // Delete the consumer, so that it does not call its endpoint's port after the test.
  onTestFinished(async () => void (await send(`DELETE ${path}`)));
  return {
    secret: secret as string,
    send,
    publish: (payload: string, topic = "a") => send(`POST /topic/messages?topic=${name}/${topic}`, payload),
    shows: (state: object) =>
      eventually(async () => {
        const shown = await send(`GET ${path}`);
        expect(shown).toMatchObject(state);
        return shown;
      }),
  };
}

it("a webhook gets each topic's messages in order, and a slow topic does not block the others", async () => {
  let release = (): unknown => undefined;
  const { url, calls } = await receiver((call, response) => {
    if (payloadOf(call) !== "a1") return 200;
    release = () => response.end();
    return undefined;
  });
  const { secret, publish, shows } = await consumer("order", { to: url });
  for (const payload of ["a1", "b1", "a2", "b2", "a3", "b3"]) await publish(payload, payload[0]);
  await shows({ done: 3, open: 1 });
  expect(calls.map(payloadOf).sort()).toEqual(["a1", "b1", "b2", "b3"]);
  release();
  await shows({ done: 6, lag: 0 });
  const payloads = calls.map(payloadOf).filter((payload) => payload !== "a1");
  expect(payloads).toEqual(["b1", "b2", "b3", "a2", "a3"]);
  expect(calls.filter((call) => !isSigned(call, secret))).toEqual([]);
});

it("an outage of a webhook's endpoint uses up no delivery attempts, and no secret appears in the error or the log", async () => {
  const own = await autoClose(startTlsNode());
  let status = 503;
  const { url, calls } = await receiver((_, response) => {
    response.setHeader("Retry-After", "3600");
    return status;
  });
  const to = `${url.replace("//", "//ann:sesame@")}/sesame?sesame`;
  const settings = { to, maxAttempts: 1 };
  const { secret, publish, shows, send } = await consumer("outage", settings, `http://${own.node.http}`);
  await publish("1");
  await publish("2");
  const shown = await shows({ state: "down", lastError: { message: expect.stringContaining("503") } });
  status = 200;
  // Change the consumer, so that it retries now instead of waiting for the endpoint's Retry-After.
  await send("PATCH /consumers/outage", { maxOpen: 2 });
  await shows({ state: "active", done: 2, dead: 0, retried: 0 });
  expect(calls.map((call) => `${payloadOf(call)}#${call.headers["jangada-attempt"]}`)).toEqual([
    "1#1",
    "1#1",
    "2#1",
  ]);
  const seen = JSON.stringify([shown, await send("GET /consumers"), own.lines]);
  expect(seen).toContain("endpoint is down");
  for (const hidden of ["sesame", secret]) expect(seen).not.toContain(hidden);
});

it("a 410 from the endpoint pauses the webhook, and the message is sent again when the webhook is resumed", async () => {
  const statuses = [410, 200];
  const { url, calls } = await receiver(() => statuses.shift());
  const { publish, shows, send } = await consumer("gone", { to: url, maxAttempts: 1 });
  await publish("1");
  await shows({ state: "paused", lastError: { message: expect.stringContaining("410") } });
  await send("PATCH /consumers/gone", { paused: false });
  await shows({ state: "active", done: 1, dead: 0 });
  expect(calls.map(payloadOf)).toEqual(["1", "1"]);
});

it("repeated 500s turn a message into a dead letter, and its webhook-id stays the same in every retry", async () => {
  const statuses = [500, 500, 200];
  const { url, calls } = await receiver(() => statuses.shift());
  const { publish, shows, send } = await consumer("bad", { to: url, maxAttempts: 2, backoffSeconds: [0] });
  await publish("poison");
  await shows({ dead: 1, lag: 0 });
  const { messages } = await send("GET /topic/messages?topic=$dead/bad");
  expect(messages).toMatchObject([{ payload: "poison" }]);
  expect(Object.fromEntries(messages[0].userProperties)).toMatchObject({
    "jangada-attempts": "2",
    "jangada-reason": "the endpoint answered 500 Internal Server Error",
  });
  await send("POST /consumers/bad/redrive");
  await shows({ done: 1 });
  expect(calls.map(({ headers }) => headers["jangada-attempt"])).toEqual(["1", "2", "1"]);
  expect(new Set(calls.map(({ headers, body }) => `${headers["webhook-id"]} ${body}`)).size).toBe(1);
});

it("after a webhook's secret is rotated, requests are signed with both secrets until the grace period ends", async () => {
  const { url, calls } = await receiver();
  const { secret, publish, send } = await consumer("rotate", { to: url, body: "payload" });
  const secrets = [secret];
  for (const [at, body] of [{}, { graceSeconds: 0 }].entries()) {
    secrets.push((await send("POST /consumers/rotate/rotate", body)).secret);
    await publish("bare");
    await until(() => calls.length > at);
  }
  expect(calls.map((call) => [String(call.body), ...secrets.map((it) => isSigned(call, it))])).toEqual([
    ["bare", true, true, false],
    ["bare", false, false, true],
  ]);
});

it("a webhook endpoint that hangs uses up the delivery attempts, and one with an endless response is disconnected", async () => {
  const hanging = await rawEndpoint(() => undefined);
  const endless = await rawEndpoint(withoutEnd("HTTP/1.1 200 OK\r\n\r\n", "a".repeat(4_096)));
  const first = await consumer("hangs", { to: hanging.url, ackWaitSeconds: 1, maxAttempts: 1 });
  const second = await consumer("endless", { to: endless.url });
  await Promise.all([first.publish("1"), second.publish("1")]);
  await second.shows({ done: 1 });
  await first.shows({ dead: 1, lastError: { message: expect.stringContaining("no response within 1 s") } });
  await until(() => [...hanging.sockets, ...endless.sockets].every(({ destroyed }) => destroyed));
});

it("a webhook outside --push-networks cannot be added, and an existing one stops but keeps its backlog", async () => {
  const { url, sockets } = await receiver();
  const before = await startTestNode();
  const settings = { filters: ["#"], to: url };
  expect((await ask(before.url, "PUT /consumers/old", {}, settings)).status).toBe(201);
  await before.stop();
  const narrow = await autoClose(startTestNode({ dataDir: before.dataDir, pushNetworks: ["public"] }));
  const remedy = expect.stringContaining("127.0.0.1 is a loopback address, which --push-networks");
  const refused = await ask(narrow.url, "PUT /consumers/new", {}, settings);
  expect([refused.status, refused.json.detail]).toEqual([400, remedy]);
  await ask(narrow.url, "POST /topic/messages?topic=a", {}, "1");
  await eventually(async () => {
    const { json } = await ask(narrow.url, "GET /consumers/old");
    expect(json).toMatchObject({ state: "down", lag: 1, dead: 0, lastError: { message: remedy } });
  });
  expect(sockets).toEqual([]);
});
