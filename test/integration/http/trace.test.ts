/** Tests that a publisher's W3C trace context reaches subscribers, job workers and webhooks. */
import { once } from "node:events";
import { connect } from "node:net";
import { afterAll, expect, it, onTestFinished } from "vitest";
import { receiver } from "../../support/endpoints.ts";
import { ask2, sessionAt } from "../tls/http2-client.ts";
import { mqttAt, startTlsNode } from "../tls/support.ts";
import { ask } from "./access/closed-host.ts";

const origin = "https://app.test";
const { node, https, close } = await startTlsNode({ corsOrigins: [origin] });
afterAll(close);
const url = `http://${node.http}`;

const trace = { traceparent: `00-${"a1".repeat(16)}-${"b2".repeat(8)}-01`, tracestate: "a=1,b=2" };
const pairs = Object.entries(trace);

async function propertiesIn(topic: string): Promise<unknown[]> {
  const { messages = [] } = (await ask(url, `GET /topic/messages?topic=${topic}`)).json;
  return messages.map((record: { userProperties?: unknown }) => record.userProperties);
}

it.each([
  ["one", "POST /topic/messages?topic=one", "x", 1],
  ["lines", "POST /topic/messages?topic=lines", "1\n2", 2],
  ["records", "POST /topic/records?topic=records", '{"payload":"1"}\n{"payload":"2"}', 2],
  ["later", "POST /topic/messages?topic=later&delay=10ms", "x", 1],
  ["patched", "PATCH /topic/retained?topic=patched", '{"a":1}', 1],
  ["part", "POST /transactions", '{"publish":[{"topic":"part","payload":"x"}]}', 1],
])(
  "a publish to %s stores its W3C trace context, and a retry from another span is still deduplicated",
  async (topic, line, body, count) => {
    const headers = {
      ...trace,
      "idempotency-key": topic,
      ...(count > 1 && { "content-type": "application/x-ndjson" }),
    };
    await ask(url, line, headers, body);
    const retry = await ask(
      url,
      line,
      { ...headers, traceparent: trace.traceparent.replace("b2", "c3") },
      body,
    );
    expect(retry.headers.get("idempotent-replayed")).toBe("true");
    await expect.poll(() => propertiesIn(topic)).toEqual(Array(count).fill(pairs));
  },
);

it("a publish's trace context is stored over HTTP/2 and on the fast path, and a malformed one is ignored", async () => {
  await ask2(await sessionAt(https), "POST /topics/ways/messages", trace, "x");
  const socket = connect(Number(new URL(url).port), "127.0.0.1");
  onTestFinished(() => void socket.destroy());
  for (const parent of [trace.traceparent, "nonsense"]) {
    const head = `Host: localhost\r\nTraceParent: ${parent}\r\nTraceState: ${trace.tracestate}\r\nContent-Length: 1`;
    socket.write(`POST /topics/ways/messages HTTP/1.1\r\n${head}\r\n\r\nx`);
    await once(socket, "data");
  }
  expect(await propertiesIn("ways")).toEqual([pairs, pairs, undefined]);
});

it("a publish's trace context reaches subscribers, job workers and webhooks, unless a webhook overrides the header", async () => {
  const { url: to, calls } = await receiver();
  const consumers = {
    worker: {},
    record: { to },
    payload: { to, body: "payload" },
    own: { to, headers: { TraceParent: "own" } },
  };
  for (const [name, settings] of Object.entries(consumers))
    await ask(url, `PUT /consumers/${name}`, {}, { filters: ["job"], ...settings });
  const client = await mqttAt(`mqtt://${node.mqtt}`, { protocolVersion: 5 });
  await client.subscribeAsync("job");
  const heard = new Promise((resolve) =>
    client.on("message", (_topic, _payload, packet) => resolve(packet.properties)),
  );
  await ask(url, "POST /topic/messages?topic=job", trace, "1");
  expect(await heard).toMatchObject({ userProperties: trace });
  expect(JSON.stringify((await ask(url, "POST /consumers/worker/pull?wait=20")).json)).toContain(
    JSON.stringify(pairs),
  );
  await expect
    .poll(() => Object.fromEntries(calls.map(({ headers }) => [headers["jangada-consumer"], headers])))
    .toMatchObject({ record: trace, payload: trace, own: { traceparent: "own" } });
});

it("an allowed origin may send trace and conditional headers, and read the ETag", async () => {
  const names = "if-match, if-none-match, traceparent, tracestate";
  for (const asked of [names, ""]) {
    const preflight = {
      origin,
      "access-control-request-method": "POST",
      "access-control-request-headers": asked,
    };
    const { headers } = await ask(url, "OPTIONS /topics/a/messages", preflight);
    expect(headers.get("access-control-allow-headers")?.toLowerCase()).toContain(names);
  }
  const { headers } = await ask(url, "GET /topic/retained?topic=patched", { origin });
  expect(headers.get("access-control-expose-headers")).toContain("ETag");
});
