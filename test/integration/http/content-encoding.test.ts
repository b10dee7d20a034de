/** Tests compressed request bodies: they are decompressed before publishing, and cannot exhaust the memory. */
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync } from "node:zlib";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { expectProblem, jsonOf } from "../../support/answers.ts";
import { postMessage } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost();
});
afterAll(() => host.close());

const publish = (body: Uint8Array, coding: string, type = "text/plain"): Promise<Response> =>
  postMessage(host.url, "a", Buffer.from(body), "", { "content-encoding": coding, "content-type": type });
const payloads = (): string[] =>
  host.broker.store.messages.map(({ payload }) => Buffer.from(payload).toString());

describe.each([
  ["gzip", gzipSync],
  ["GZip", gzipSync],
  ["x-gzip", gzipSync],
  ["deflate", deflateSync],
  ["deflate", deflateRawSync],
  ["br", brotliCompressSync],
] as const)("%s", (coding, pack) => {
  it("a single message and a batch are decompressed", async () => {
    const text = `${"hello ".repeat(100_000)}${coding}`;
    expect((await publish(pack(text), coding)).status).toBe(201);
    expect(payloads().at(-1)).toBe(text);
    expect((await publish(pack("one\r\ntwo\n"), coding, "application/x-ndjson")).status).toBe(201);
    expect(payloads().slice(-2)).toEqual(["one", "two"]);
    expect((await publish(pack(""), coding)).status).toBe(201);
    expect(payloads().at(-1)).toBe("");
  });

  it("a small body that decompresses beyond the limit gets a 413", async () => {
    const bomb = pack(Buffer.alloc(2 * limits.batchBytesMax));
    const answer = await publish(bomb, coding);
    expect((await jsonOf(answer.clone())).detail).toContain("--max-payload-bytes");
    await expectProblem(answer, 413, "payload_too_large");
    expect((await publish(bomb, coding, "application/x-ndjson")).status).toBe(413);
  });

  it.each([
    ["that is truncated", (packed: Buffer) => packed.subarray(0, -3)],
    ["with trailing bytes", (packed: Buffer) => Buffer.concat([packed, Buffer.from("more")])],
    ["that is not compressed", () => Buffer.from("hello, I am not packed")],
  ])("data %s gets a 400 that names the cause", async (_name, spoiled) => {
    const before = payloads().length;
    const answer = await publish(spoiled(pack("hello ".repeat(100))), coding);
    expect((await jsonOf(answer.clone())).detail).toMatch(/ data/);
    await expectProblem(answer, 400, "invalid_request");
    expect(payloads()).toHaveLength(before);
  });
});

it("50 concurrent compressed publishes are all stored", async () => {
  const sent = Array.from({ length: 50 }, (_, i) => `packed ${i}`);
  const answers = await Promise.all(sent.map((text) => publish(gzipSync(text), "gzip")));
  expect(new Set(answers.map(({ status }) => status))).toEqual(new Set([201]));
  expect(payloads().slice(-50).sort()).toEqual([...sent].sort());
});

it("the JSON body of a management request may be compressed", async () => {
  const answer = await fetch(`${host.url}/topics`, {
    method: "POST",
    body: gzipSync('{"name":"packed"}'),
    headers: { "content-encoding": "gzip", "content-type": "application/json" },
  });
  expect(answer.status).toBe(201);
});

it.each(["zstd", "gzip, br", "compress"])(
  "the unsupported encoding %s gets a 415 that lists the supported ones",
  async (coding) => {
    for (const path of ["/topics/a/messages", "/topics"]) {
      const headers = { "content-encoding": coding, "content-type": "application/json" };
      const answer = await fetch(`${host.url}${path}`, { method: "POST", body: "{}", headers });
      expect(answer.headers.get("accept-encoding")).toBe("gzip, deflate, br");
      await expectProblem(answer, 415, "unsupported_media_type");
    }
  },
);

it("OPTIONS lists the supported encodings for a route that takes a body", async () => {
  const codingsOf = async (path: string): Promise<string | null> =>
    (await fetch(`${host.url}${path}`, { method: "OPTIONS" })).headers.get("accept-encoding");
  expect([await codingsOf("/topics/a/messages"), await codingsOf("/healthz")]).toEqual([
    "gzip, deflate, br",
    null,
  ]);
});

it("a 415 for a wrong media type has no Accept-Encoding (RFC 7694, 3)", async () => {
  const headers = { "content-type": "text/html" };
  const answer = await fetch(`${host.url}/topics`, { method: "POST", body: "<p>", headers });
  expect([answer.status, answer.headers.get("accept-encoding")]).toEqual([415, null]);
});
