/** Tests HTTP publishing over real sockets: single messages, batches, acknowledgements and rejections. */
import { gzipSync } from "node:zlib";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ERROR_CODES, type ErrorCode } from "../../../src/base/errors.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { STATUS_BY_CODE } from "../../../src/protocols/http/problem.ts";
import type { PublishCommand } from "../../../src/state-machine/command.ts";
import { expectProblem, jsonOf } from "../../support/answers.ts";
import { callsTo, postMessage } from "../../support/http-calls.ts";
import { HTTP_BUDGET_BYTES, type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { parsedResponse, problemCodeIn, RawConnection } from "../../support/raw-http.ts";

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost({ payloadBytesMax: 100_000 });
});
afterAll(() => host.close());

const { post } = callsTo(() => host.url);

const lastPublish = (): PublishCommand => host.broker.commands.at(-1) as PublishCommand;
const storedOf = (topic: string) =>
  host.broker.store.messages.filter((message) => message.topic.name === topic);

const ndjson = { "content-type": "application/x-ndjson" };

describe("a single publish", () => {
  it("gets a 201 with its id, offset and timestamp", async () => {
    const before = await post("one", "first");
    const response = await post("one", "second");
    expect(response.status).toBe(201);
    expect(response.headers.get("content-type")).toBe("application/json");
    const answer = await jsonOf(response);
    expect(answer).toEqual({
      topic: "one",
      id: host.broker.eventId(host.broker.head),
      offset: 1,
      timestamp: storedOf("one")[1]?.timestampMs,
    });
    expect((await jsonOf(before)).offset).toBe(0);
  });

  it("gets no response before it is committed", async () => {
    const commit = host.broker.holdCommits();
    let isAnswered = false;
    const answer = post("held", "x").then((response) => {
      isAnswered = true;
      return response;
    });
    const earlier = host.broker.commands.length;
    while (host.broker.commands.length === earlier) await new Promise((resolve) => setImmediate(resolve));
    await fetch(`${host.url}/healthz`);
    expect(isAnswered).toBe(false);
    commit();
    expect((await answer).status).toBe(201);
  });

  it("is stored byte for byte with its content type", async () => {
    const bytes = Uint8Array.from({ length: 256 }, (_, i) => i);
    await post("bytes", bytes, "", { "content-type": "image/x-odd; a=b" });
    expect(storedOf("bytes")).toMatchObject([{ contentType: "image/x-odd; a=b" }]);
    expect(Buffer.from(storedOf("bytes")[0]!.payload).equals(bytes)).toBe(true);
  });

  it("has a tab in its content type stored as a space, because MQTT forbids control characters", async () => {
    await post("tab", "x", "", { "content-type": "text/plain;\tcharset=utf-8" });
    expect(storedOf("tab")).toMatchObject([{ contentType: "text/plain; charset=utf-8" }]);
    await expectProblem(await post("tab", "x", "", { "content-type": "a/b\x85" }), 400, "invalid_request");
  });

  it("may have a non-ASCII content type, read as UTF-8 or else as Latin-1", async () => {
    const utf8 = Buffer.from("text/praça; é=✓").toString("latin1");
    await post("letters", "x", "", { "content-type": utf8 });
    await post("letters", "x", "", { "content-type": "text/praça" });
    const types = storedOf("letters").map(({ contentType }) => contentType);
    expect(types).toEqual(["text/praça; é=✓", "text/praça"]);
  });

  it("may be empty, and may have no content type", async () => {
    expect((await post("empty", new Uint8Array(0))).status).toBe(201);
    expect(storedOf("empty")).toMatchObject([{ contentType: "" }]);
    expect(storedOf("empty")[0]?.payload.length).toBe(0);
  });

  it("may have an empty chunked body", async () => {
    const raw = await RawConnection.open(host.port);
    raw.sendHead("POST /topics/wiped/messages?retain=true HTTP/1.1", "Host: x", "Transfer-Encoding: chunked");
    await raw.send("0\r\n\r\n").until((text) => text.includes("HTTP/1.1 201"));
    expect(storedOf("wiped").map(({ payload }) => payload.length)).toEqual([0]);
    raw.close();
  });

  it("is stored intact at the size limit, and when its body arrives in pieces", async () => {
    const body = Buffer.alloc(100_000, "abcdefghijk");
    expect((await post("big", body)).status).toBe(201);
    expect(Buffer.from(storedOf("big")[0]!.payload).equals(body)).toBe(true);
    const raw = await RawConnection.open(host.port);
    raw.sendHead("POST /topics/pieces/messages HTTP/1.1", "Host: x", "Content-Length: 6").send("ab");
    await new Promise((resolve) => setImmediate(resolve));
    raw.send("cdef");
    await raw.until((text) => text.includes("201"));
    expect(Buffer.from(storedOf("pieces")[0]!.payload).toString()).toBe("abcdef");
    raw.close();
  });

  it("passes its retain, expires and qos parameters to the broker", async () => {
    await post("options", "x", "?retain=true&expires=60&qos=2");
    expect(lastPublish()).toMatchObject({
      topic: "options",
      autoCreate: true,
      idempotency: null,
      sessionNumber: 0,
      receipt: null,
      messages: [{ qos: 2, retain: true, expiresAtMs: host.broker.nowMs() + 60_000 }],
    });
    await post("options", "x");
    expect(lastPublish()).toMatchObject({ messages: [{ qos: 1, retain: false, expiresAtMs: 0 }] });
  });

  it("to a topic that needs JSON escaping gets valid JSON back", async () => {
    const answer = await jsonOf(await post('pra"ça\\⛵', "x"));
    expect(answer.topic).toBe('pra"ça\\⛵');
  });

  it("is answered in order when several are pipelined", async () => {
    const raw = await RawConnection.open(host.port);
    const request = (body: string) =>
      `POST /topics/line/messages HTTP/1.1\r\nHost: x\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
    raw.send(["a", "bb", "ccc"].map(request).join(""));
    const text = await raw.until(
      (received) => received.split("HTTP/1.1 201").length === 4 && received.endsWith("}"),
    );
    expect([...text.matchAll(/"offset":(\d+)/g)].map(([, offset]) => offset)).toEqual(["0", "1", "2"]);
    raw.close();
  });
});

describe("?ack=none", () => {
  it("returns 202 before the commit", async () => {
    const commit = host.broker.holdCommits();
    const response = await post("queued", "x", "?ack=none");
    expect([response.status, await response.text()]).toEqual([202, ""]);
    expect(storedOf("queued")).toEqual([]);
    commit();
    expect(storedOf("queued")).toHaveLength(1);
  });

  it("still returns an error if the broker rejects the publish", async () => {
    host.broker.refusal = "overloaded";
    const response = await post("queued", "x", "?ack=none");
    host.broker.refusal = null;
    await expectProblem(response, 503, "overloaded");
  });
});

describe("an NDJSON batch", () => {
  it("is committed at once, with one message per line and blank lines skipped", async () => {
    const response = await post("lines", '{"a":1}\r\n\n  \n"b"\n3', "", ndjson);
    expect(response.status).toBe(201);
    const head = host.broker.head;
    expect(await jsonOf(response)).toEqual({
      topic: "lines",
      count: 3,
      firstId: host.broker.eventId(head - 2),
      lastId: host.broker.eventId(head),
      firstOffset: 0,
      lastOffset: 2,
    });
    expect(lastPublish().messages).toHaveLength(3);
    const kept = storedOf("lines").map(({ payload }) => Buffer.from(payload).toString());
    expect(kept).toEqual(['{"a":1}', '"b"', "3"]);
  });

  it("may contain lines that are not JSON, and its messages get no content type", async () => {
    const lines = ['{"a":1}', "not json", '{"b":', "\xff\xfe"];
    const body = Uint8Array.from(Buffer.from(lines.join("\n"), "latin1"));
    expect((await post("any", body, "", ndjson)).status).toBe(201);
    const kept = storedOf("any").map(({ payload, contentType }) => [
      Buffer.from(payload).toString("latin1"),
      contentType,
    ]);
    expect(kept).toEqual(lines.map((line) => [line, ""]));
  });

  it("may be larger than the payload limit", async () => {
    const line = `"${"x".repeat(60_000)}"`;
    expect((await post("wide", `${line}\n${line}\n${line}`, "", ndjson)).status).toBe(201);
  });

  it.each([
    ["zero bytes", "", 400, "invalid_request"],
    ["blank lines", "\n \r\n\n", 400, "invalid_request"],
    ["a line above the payload limit", `"${"x".repeat(100_000)}"`, 413, "payload_too_large"],
    ["10,001 lines", "1\n".repeat(10_001), 413, "batch_too_large"],
    ["more than 8 MiB", "1".repeat(8 * 1024 * 1024 + 1), 413, "payload_too_large"],
  ])("of %s is rejected as a whole", async (_name, body, status, code) => {
    const before = host.broker.head;
    await expectProblem(await post("refused", body, "", ndjson), status, code);
    expect(host.broker.head).toBe(before);
  });

  it("of 10,000 lines is accepted", async () => {
    const response = await post("full", "1\n".repeat(10_000), "", {
      "content-type": "Application/X-NDJSON; x=y",
    });
    expect((await jsonOf(response)).count).toBe(10_000);
  });
});

describe("rejected publishes", () => {
  it.each([
    ["a topic with a wildcard", "a/#", "", 400, "invalid_topic"],
    ["a topic that is only +", "+", "", 400, "invalid_topic"],
    ["a reserved topic", "$SYS/uptime", "", 400, "invalid_topic"],
    ["a topic with NUL", "a\0b", "", 400, "invalid_topic"],
    ["QoS 3", "a", "?qos=3", 400, "invalid_request"],
    ["a malformed percent escape", "a", "?qos=%zz", 400, "invalid_request"],
  ])("%s gets a 400", async (_name, topic, query, status, code) => {
    await expectProblem(await post(topic, "x", query), status, code);
  });

  it("an empty topic gets a 400", async () => {
    const response = await fetch(`${host.url}/topics//messages`, { method: "POST", body: "x" });
    await expectProblem(response, 400, "invalid_topic");
  });

  it.each([
    ["/topics/room/1/records", "/topics/room%2F1/records"],
    ["/topics/room/1/records?qos=2", "/topics/room%2F1/records"],
    ["/topics/a%20b/c/d/requests", "/topics/a%20b%2Fc%2Fd/requests"],
    ["/topics/room/1", "/topics/room%2F1"],
    [`/topics/${"x/".repeat(1_000)}records`, "/topics/room%2F1/messages"],
  ])("an unencoded slash on another route gets a 404 that shows %%2F: %s", async (path, example) => {
    const response = await fetch(`${host.url}${path}`, { method: "POST", body: "x" });
    expect((await jsonOf(response.clone())).detail).toContain(`: ${example};`);
    await expectProblem(response, 404, "not_found");
  });

  it("an overlong content type gets a 400", async () => {
    const response = await post("a", "x", "", { "content-type": `a/${"b".repeat(300)}` });
    await expectProblem(response, 400, "invalid_request");
  });

  it.each(Object.keys(ERROR_CODES) as ErrorCode[])(
    "the broker error %s maps to its HTTP status",
    async (code) => {
      host.broker.refusal = code;
      const response = await post("a", "x");
      host.broker.refusal = null;
      expect(response.headers.get("retry-after") !== null).toBe([429, 503].includes(response.status));
      await expectProblem(response, STATUS_BY_CODE[code], code);
    },
  );

  it("an unknown topic gets a 404 when auto-creation is off", async () => {
    const strict = await startHttpHost({ autoCreate: false });
    const response = await postMessage(strict.url, "a", "x");
    await expectProblem(response, 404, "topic_not_found");
    await strict.close();
  });

  it("metrics count rejections by code, and accepted messages by number and bytes", async () => {
    const counted = await startHttpHost();
    const { post } = callsTo(() => counted.url);
    await post("#", "x");
    await post("a", "12345");
    const text = await counted.metrics();
    expect(text).toContain('jangada_refused_total{edge="http",code="invalid_topic"} 1');
    expect(text).toContain('jangada_messages_received_total{edge="http"} 1');
    expect(text).toContain('jangada_message_received_bytes_total{edge="http"} 5');
    // Line endings and empty lines do not count as payload bytes.
    await post("a", "1\n\r\n22\r\n333\n", "", { "content-type": "application/x-ndjson" });
    expect(await counted.metrics()).toContain('jangada_message_received_bytes_total{edge="http"} 11');
    await counted.close();
  });
});

describe("an oversized body", () => {
  it("is rejected by its Content-Length, before it is sent", async () => {
    const raw = await RawConnection.open(host.port);
    raw.sendHead("POST /topics/a/messages HTTP/1.1", "Host: x", "Content-Length: 100001");
    const { status, headers } = parsedResponse(await raw.closed());
    expect([status, headers["connection"]]).toEqual([413, "close"]);
    expect(problemCodeIn(raw.text)).toBe("payload_too_large");
  });

  it("with Expect: 100-continue gets a 413 instead of a 100", async () => {
    const raw = await RawConnection.open(host.port);
    raw.sendHead(
      "POST /topics/a/messages HTTP/1.1",
      "Host: x",
      "Content-Length: 100001",
      "Expect: 100-continue",
    );
    expect(await raw.closed()).toMatch(/^HTTP\/1\.1 413/);
    const small = await RawConnection.open(host.port);
    small.sendHead(
      "POST /topics/a/messages HTTP/1.1",
      "Host: x",
      "Content-Length: 1",
      "Expect: 100-continue",
    );
    await small.until((text) => text.startsWith("HTTP/1.1 100"));
    await small.send("x").until((text) => text.includes("HTTP/1.1 201"));
    small.close();
  });

  it("in chunked encoding gets a 413 once it passes the limit", async () => {
    const raw = await RawConnection.open(host.port);
    raw.sendHead("POST /topics/a/messages HTTP/1.1", "Host: x", "Transfer-Encoding: chunked");
    const chunk = `8000\r\n${"x".repeat(0x8000)}\r\n`;
    for (let i = 0; i < 8; i += 1) raw.send(chunk);
    const { status, headers } = parsedResponse(await raw.closed());
    expect([status, headers["connection"]]).toEqual([413, "close"]);
  });

  it.each([
    ["a payload", "x".repeat(100_001), {}, "a payload is at most 100000 bytes (--max-payload-bytes)"],
    ["a line", "1".repeat(100_001), ndjson, "a payload is at most 100000 bytes (--max-payload-bytes)"],
    ["a batch", "1".repeat(8 * 1024 ** 2 + 1), ndjson, "a batch is at most 8388608 bytes; send several"],
  ])("gets an error that states the size limit of %s", async (_name, body, headers, detail) => {
    expect(await (await post("a", body, "", headers)).json()).toMatchObject({ status: 413, detail });
  });

  it("is drained, so that a client that sends everything before reading gets the 413", async () => {
    const response = await post("a", new Uint8Array(8 * 1024 * 1024));
    await expectProblem(response, 413, "payload_too_large");
  });
});

it("when unfinished bodies fill the shared memory budget, the next waits until they are closed, and a small one does not", async () => {
  const head = [
    "POST /topics/a/messages HTTP/1.1",
    "Host: x",
    "Content-Type: application/x-ndjson",
    `Content-Length: ${limits.batchBytesMax}`,
  ];
  const part = Buffer.alloc(limits.batchBytesMax - 1, "x");
  const senders: RawConnection[] = [];
  for (let i = 0; i <= HTTP_BUDGET_BYTES / part.length; i += 1) {
    const raw = await RawConnection.open(host.port);
    senders.push(raw.sendHead(...head).send(part));
  }
  await expect.poll(() => host.transfers.bytes.body).toBeGreaterThan(HTTP_BUDGET_BYTES - 2 * part.length);
  const body = `"${"x".repeat(90_000)}"\n`.repeat(80);
  let status = 0;
  const batch = post("budget", body, "", { "content-type": "application/x-ndjson" }).then((response) => {
    status = response.status;
  });
  expect((await post("budget", "x".repeat(100_000))).status).toBe(201);
  expect([status, senders.map(({ text }) => text).join("")]).toEqual([0, ""]);
  for (const raw of senders) raw.close();
  await batch;
  expect(status).toBe(201);
});

it("a compressed publish and a plain one pipelined after it are submitted in order", async () => {
  const request = (topic: string, coding: string, body: Buffer): Buffer[] => [
    Buffer.from(
      `POST /topics/${topic}/messages HTTP/1.1\r\nHost: x\r\nContent-Encoding: ${coding}\r\nContent-Length: ${body.length}\r\n\r\n`,
    ),
    body,
  ];
  const before = host.broker.commands.length;
  const raw = await RawConnection.open(host.port);
  raw.send(
    Buffer.concat([
      ...request("first", "gzip", gzipSync("a")),
      ...request("second", "identity", Buffer.from("b")),
    ]),
  );
  await expect.poll(() => host.broker.commands.length).toBe(before + 2);
  raw.close();
  expect(host.broker.commands.slice(before)).toMatchObject([{ topic: "first" }, { topic: "second" }]);
});

it("a client that disconnects in the middle of a body publishes nothing", async () => {
  const before = host.broker.commands.length;
  const raw = await RawConnection.open(host.port);
  raw.sendHead("POST /topics/a/messages HTTP/1.1", "Host: x", "Content-Length: 10").send("abc");
  await new Promise((resolve) => setImmediate(resolve));
  raw.close();
  while (host.httpServer.connectionsOpen > 0) {
    await fetch(`${host.url}/healthz`, { headers: { connection: "close" } });
  }
  expect(host.broker.commands.length).toBe(before);
});

it("a second publish to the same URL still has its method, origin and content type checked", async () => {
  expect((await post("again", "x")).status).toBe(201);
  expect((await fetch(`${host.url}/topics/again/messages`, { method: "PUT", body: "x" })).status).toBe(405);
  expect((await post("again", "x", "", { origin: "https://other.example" })).status).toBe(403);
  for (let attempt = 0; attempt < 2; attempt += 1) {
    expect(
      (await post("again", "x", "", { "content-type": "a".repeat(limits.contentTypeBytesMax + 1) })).status,
    ).toBe(400);
    expect((await fetch(`${host.url}/topics/again/records`, { method: "POST", body: "x" })).status).toBe(400);
  }
  expect(storedOf("again")).toHaveLength(1);
});
