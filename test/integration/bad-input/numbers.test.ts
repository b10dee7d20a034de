/** Tests that every integer query parameter in the OpenAPI document rejects values that are out of range or not integers. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { expectProblem } from "../../support/answers.ts";
import { postMessage } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

interface Parameter {
  readonly name: string;
  readonly in: string;
  readonly schema?: { readonly type?: string };
}
interface Document {
  readonly paths: Readonly<
    Record<string, Readonly<Record<string, { readonly parameters?: readonly Parameter[] }>>>
  >;
}

const NO_NUMBERS = [
  "",
  "-1",
  "-0",
  "1.5",
  "1e3",
  "0x10",
  " 1",
  "1 ",
  "NaN",
  "Infinity",
  "2147483648000000",
  "4294967296",
  "9007199254740993",
  "18446744073709551617",
  "9".repeat(4_000),
  "١",
  "1\0",
  "1\r\nX-Evil: 1",
];

let host: HttpHost;
let numbers: readonly (readonly [method: string, path: string, name: string])[];
beforeAll(async () => {
  host = await startHttpHost();
  await postMessage(host.url, "a", "x");
  const document = (await (await fetch(`${host.url}/openapi.json`)).json()) as Document;
  numbers = Object.entries(document.paths).flatMap(([path, methods]) =>
    Object.entries(methods).flatMap(([method, { parameters = [] }]) =>
      parameters
        .filter((one) => one.in === "query" && one.schema?.type === "integer")
        .map(({ name }) => [method.toUpperCase(), path.replace(/\{\w+\}/g, "a"), name] as const),
    ),
  );
});
afterAll(() => host.close());

describe("integer query parameters", () => {
  it("in the OpenAPI document match the expected list", () => {
    expect(numbers.map(([method, path, name]) => `${method} ${path}?${name}`).sort()).toEqual([
      "GET /access/revocations?limit",
      "GET /access/revoked-certificates?limit",
      "GET /access/users?limit",
      "GET /alarms/a?limit",
      "GET /alarms?limit",
      "GET /clients?limit",
      "GET /cluster/clients?limit",
      "GET /consumers/a/dead?limit",
      "GET /consumers/a/failing?limit",
      "GET /consumers?limit",
      "GET /delayed?limit",
      "GET /imported?limit",
      "GET /messages?last",
      "GET /messages?limit",
      "GET /overview?since",
      "GET /retained?limit",
      "GET /retention/preview?ageMs",
      "GET /retention/preview?bytes",
      "GET /series?last",
      "GET /sessions?limit",
      "GET /share/dead?limit",
      "GET /share/failing?limit",
      "GET /shares?limit",
      "GET /stream?last",
      "GET /topic/imported?limit",
      "GET /topic/messages?last",
      "GET /topic/messages?limit",
      "GET /topic/series?last",
      "GET /topic/stream?last",
      "GET /topics/a/imported?limit",
      "GET /topics/a/messages?last",
      "GET /topics/a/messages?limit",
      "GET /topics/a/series?last",
      "GET /topics/a/stream?last",
      "GET /topics?limit",
      "GET /trace?limit",
      "GET /tree?limit",
      "GET /tree?offset",
      "GET /tree?unfold",
      "PATCH /topic/retained?expires",
      "PATCH /topic/retained?qos",
      "PATCH /topics/a/retained?expires",
      "PATCH /topics/a/retained?qos",
      "POST /consumers/a/pull?max",
      "POST /erasure?through",
      "POST /stream?last",
      "POST /topic/messages?expires",
      "POST /topic/messages?qos",
      "POST /topic/records?expires",
      "POST /topic/records?qos",
      "POST /topic/requests?qos",
      "POST /topics/a/messages?expires",
      "POST /topics/a/messages?qos",
      "POST /topics/a/records?expires",
      "POST /topics/a/records?qos",
      "POST /topics/a/requests?qos",
    ]);
  });

  it.each(NO_NUMBERS.map((value) => [JSON.stringify(value).slice(0, 40), value]))(
    "reject %s with a 400 on every route",
    async (_shown, value) => {
      for (const [method, path, name] of numbers) {
        // A time in milliseconds needs more than 32 bits.
        if (name === "since" && value === "4294967296") continue;
        const url = `${host.url}${path}?${name}=${encodeURIComponent(value)}`;
        const body = method === "POST" ? { body: path === "/stream" ? '{"topics":["a"]}' : "x" } : {};
        await expectProblem(await fetch(url, { method, ...body }), 400, "invalid_request");
      }
      expect(host.broker.topics.get("a")?.messages).toBe(1);
    },
  );
});

describe("an event id with an invalid number", () => {
  it.each([
    "9007199254740993-0-test",
    "99999999999999999999-0-test",
    "-1-0-test",
    "01-0-test",
    "1e3-0-test",
    "1-99999-test",
  ])("%s gets invalid_cursor from history and streams", async (id) => {
    for (const path of [`messages?after=${id}`, `stream?lastEventId=${id}`]) {
      await expectProblem(await fetch(`${host.url}/topics/a/${path}`), 400, "invalid_cursor");
    }
    const headers = { "last-event-id": id };
    await expectProblem(await fetch(`${host.url}/topics/a/stream`, { headers }), 400, "invalid_cursor");
  });
});
