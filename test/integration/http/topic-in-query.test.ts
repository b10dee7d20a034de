/**
 * Tests that every topic route accepts the topic as `?topic=`, and tests paths that a proxy has rewritten. nginx
 * decodes a path and merges its slashes if `proxy_pass` ends with a path. Apache does the same if it allows `%2F`.
 */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { expectProblem } from "../../support/answers.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost();
});
afterAll(() => host.close());

const ask = (method: string, path: string, body?: string): Promise<Response> => {
  const headers = { "content-type": method === "PATCH" ? "application/json" : "text/plain" };
  return fetch(`${host.url}${path}`, { method, headers, ...(body === undefined ? {} : { body }) });
};
const topicsThere = async (): Promise<string[]> => {
  const { topics } = (await (await ask("GET", "/topics")).json()) as { topics: { name: string }[] };
  return topics.map(({ name }) => name);
};

describe.each(["room/1", "/a", "a//b", "a/", "..", "é & ü/%2F?"])("the topic %s", (topic) => {
  const query = `?topic=${encodeURIComponent(topic).replaceAll("%2F", "/")}`;

  it("can be published to, read, streamed, changed and deleted through ?topic=", async () => {
    const published = await ask("POST", `/topic/messages${query}&retain=true`, "hello");
    expect([published.status, await published.json()]).toEqual([201, expect.objectContaining({ topic })]);
    expect(await topicsThere()).toEqual([topic]);
    const record = expect.objectContaining({ topic, payload: "hello" });
    expect(await (await ask("GET", `/topic/messages${query}`)).json()).toMatchObject({ messages: [record] });
    expect(await (await ask("GET", `/topic/retained${query}`)).json()).toEqual(record);
    const stream = await ask("GET", `/topic/stream${query}&from=earliest`);
    const reader = stream.body?.getReader();
    let text = "";
    while (!text.includes("data: hello")) text += Buffer.from((await reader?.read())?.value ?? []).toString();
    await reader?.cancel();
    const kept = await ask("PATCH", `/topic${query}`, '{"retention":{"bytes":1000}}');
    expect(await kept.json()).toMatchObject({ name: topic, retention: { bytes: 1000 } });
    expect(await (await ask("GET", `/topic${query}`)).json()).toMatchObject({ name: topic });
    expect((await ask("HEAD", `/topic${query}`)).status).toBe(200);
    expect((await ask("DELETE", `/topic${query}`)).status).toBe(204);
    expect(await topicsThere()).toEqual([]);
  });
});

it("the link to the next history page is only a query string, so it works under any path prefix", async () => {
  for (const payload of ["1", "2", "3"]) await ask("POST", "/topic/messages?topic=paged/a", payload);
  const payloads: string[] = [];
  let url = `${host.url}/topic/messages?topic=paged/a&limit=2`;
  while (url !== "") {
    const answer = await fetch(url);
    const { messages } = (await answer.json()) as { messages: { payload: string }[] };
    payloads.push(...messages.map(({ payload }) => payload));
    const next = /^<(\?.*)>; rel="next"$/.exec(answer.headers.get("link") ?? "")?.[1];
    url = next === undefined ? "" : new URL(next, url).href;
  }
  expect(payloads).toEqual(["1", "2", "3"]);
  await ask("DELETE", "/topic?topic=paged/a");
});

describe("a path that a proxy has changed", () => {
  it.each([
    ["decoded", "/topics/room/1/messages", "room/1"],
    ["with a leading slash merged", "/topics/a/messages", "/a"],
    ["with inner slashes merged", "/topics/a/b/messages", "a//b"],
    ["with its dot segments removed", "/topics/b/messages", "a/../b"],
  ])("(%s) still reaches the topic in ?topic=", async (_name, path, topic) => {
    const answer = await ask("POST", `${path}?topic=${encodeURIComponent(topic)}`, "x");
    expect([answer.status, await answer.json()]).toEqual([201, expect.objectContaining({ topic })]);
    expect(await topicsThere()).toEqual([topic]);
    await ask("DELETE", `/topic?topic=${encodeURIComponent(topic)}`);
  });

  it.each<[string, string, string]>([
    ["POST", "/topics/room/1/records", "/topic/records?topic=room/1"],
    ["POST", "/topics//a/records", "/topic/records?topic=/a"],
    ["GET", "/topics/room/1", "/topic?topic=room/1"],
    ["DELETE", "/topics/a/", "/topic?topic=a/"],
  ])("gets a 404 without ?topic=: for %s %s the error suggests %s", async (method, path, spelling) => {
    const answer = await ask(method, path);
    expect(((await answer.clone().json()) as { detail: string }).detail).toContain(spelling);
    await expectProblem(answer, 404, "not_found");
    expect(await topicsThere()).toEqual([]);
  });
});

it("Location and Link start with X-Forwarded-Prefix, unless the prefix is invalid", async () => {
  const asked = async (prefix: string): Promise<(string | null)[]> => {
    const headers = { "x-forwarded-prefix": prefix, "content-type": "application/json" };
    const made = await fetch(`${host.url}/topics`, { method: "POST", headers, body: '{"name":"below/it"}' });
    for (const payload of ["1", "2"]) await ask("POST", "/topics/below%2Fit/messages", payload);
    const page = await fetch(`${host.url}/topics/below%2Fit/messages?limit=1`, { headers });
    await ask("DELETE", "/topics/below%2Fit");
    return [made.headers.get("location"), page.headers.get("link")?.split("?")[0] ?? null];
  };
  expect(await asked("/jangada")).toEqual([
    "/jangada/topics/below%2Fit",
    "</jangada/topics/below%2Fit/messages",
  ]);
  for (const strange of ["//evil.example", "https://evil.example", "/a b", ""]) {
    expect(await asked(strange)).toEqual(["/topics/below%2Fit", "</topics/below%2Fit/messages"]);
  }
});

it("a missing ?topic= gets a 400 that names the parameter", async () => {
  const answer = await ask("POST", "/topic/messages", "x");
  expect(((await answer.clone().json()) as { detail: string }).detail).toContain("?topic= is missing");
  await expectProblem(answer, 400, "invalid_request");
});

it("a CORS preflight for /topic/messages succeeds", async () => {
  const other = await startHttpHost({ corsOrigins: ["https://app.example"] });
  const { status, headers } = await fetch(`${other.url}/topic/messages?topic=a/b`, {
    method: "OPTIONS",
    headers: { origin: "https://app.example", "access-control-request-method": "POST" },
  });
  expect([status, headers.get("access-control-allow-methods")]).toEqual([204, "GET, HEAD, OPTIONS, POST"]);
  await other.close();
});
