/** Tests paths in which a topic's slashes are not encoded. A raw connection sends them, because `fetch` would tidy them. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { parsedResponse, RawConnection } from "../../support/raw-http.ts";

const ORIGIN = "https://app.example";

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost({ corsOrigins: [ORIGIN] });
});
afterAll(() => host.close());

const open = async (request: string, ...headers: string[]): Promise<RawConnection> => {
  const body = /^(POST|PATCH)/.test(request) ? "{}" : "";
  const framing = ["Connection: close", "Content-Type: application/json", `Content-Length: ${body.length}`];
  const raw = await RawConnection.open(host.port);
  return raw.sendHead(`${request} HTTP/1.1`, "Host: localhost", ...framing, ...headers).send(body);
};

async function ask(request: string, ...headers: string[]) {
  const { status, headers: all, body } = parsedResponse(await (await open(request, ...headers)).closed());
  return { status, headers: { ...all, date: "" }, body: Buffer.from(body, "latin1").toString() };
}

it.each([
  ["/topics/house/kitchen/messages", "house/kitchen"],
  ["/topics/house/kitchen/messages?qos=2&x=/stream", "house/kitchen"],
  ["//topics/house/kitchen/messages", "house/kitchen"],
  ["http://localhost/topics/house/kitchen/messages?qos=2", "house/kitchen"],
  ["/topics/a%2Fb/c/messages", "a/b/c"],
  ["/topics/a%252Fb/c/messages", "a%2Fb/c"],
  ["/topics/pra%C3%A7a/a%20b/messages", "praça/a b"],
  ["/topics/a/$&$'/messages", "a/$&$'"],
  ["/topics/.a/.../b./messages", ".a/.../b."],
  // Only the last segment is the resource.
  ["/topics/a/messages/messages", "a/messages"],
  ["/topics/stream/retained/messages", "stream/retained"],
  ["/topics/a/retained/payload/messages", "a/retained/payload"],
  // A name in one segment may have any levels, and so may a name that the query repeats.
  ["/topics/%2Fa%2F%2F..%2F/messages", "/a//../"],
  ["/topics/../messages", ".."],
  ["/topics/a//b/messages?topic=a//b", "a//b"],
  ["/topics/a/b/messages?topic=a//b", "a//b"],
  ["/topics/a/b/messages?subtopic=c", "a/b"],
])("POST %s publishes to %s", async (path, topic) => {
  const { status, body } = await ask(`POST ${path}`);
  expect([status, JSON.parse(body).topic]).toEqual([201, topic]);
});

it.each([
  ["GET /topics/read/1/messages?limit=1", 200],
  ["HEAD /topics/read/1/messages", 200],
  ["GET /topics/read/1/retained", 200],
  ["HEAD /topics/read/1/retained", 200],
  ["HEAD /topics/read/1/stream", 200],
  ["GET /topics/read/2/messages", 404],
  ["OPTIONS /topics/read/1/messages", 204],
  ["OPTIONS /topics/read/1/retained", 204],
  ["OPTIONS /topics/read/1/stream", 204],
  ["DELETE /topics/read/1/messages", 405],
  ["POST /topics/read/1/retained", 405],
  ["POST /topics/read/1/stream", 405],
  ["POST /topics/read/+/messages", 400],
  ["GET /topics/read/%23/retained", 400],
  ["GET /topics/%23/read/stream", 400],
  ["POST /topics/$SYS/a/messages", 400],
  ["POST /topics/a/%zz/messages", 400],
  ["POST /topics/a/%00/messages", 400],
  ["POST /topics/a/praça/messages", 400],
  [`POST /topics/a/${"b".repeat(1_023)}/messages`, 400],
  [`GET /topics/${"a/".repeat(2_000)}messages`, 400],
])("%s gets %i, exactly as with encoded slashes", async (request, status) => {
  for (const _ of [1, 2]) await ask("POST /topics/read%2F1/messages?retain=true");
  const encoded = request.replace(/(?<=\/topics\/).*(?=\/)/, (name) => name.replaceAll("/", "%2F"));
  const headers = [`Origin: ${ORIGIN}`, "Access-Control-Request-Method: POST"];
  const answer = await ask(request, ...headers);
  expect(answer.status).toBe(status);
  expect(answer).toEqual(await ask(encoded, ...headers));
});

it.each(["GET", "POST"])(
  "a %s is refused for its topic even if that fills the request line",
  async (method) => {
    const { status, body } = await ask(`${method} /topics/${"a/".repeat(7_500)}messages`);
    expect([status, JSON.parse(body).code]).toEqual([400, "invalid_topic"]);
  },
);

it.each([
  ["live/1", "data: {}"],
  ["live/+", '"topic":"live/1"'],
  ["%2B/1", '"topic":"live/1"'],
  ["live/%23", '"topic":"live/1"'],
])("a stream of /topics/%s/stream delivers %s", async (filter, text) => {
  await ask("POST /topics/live%2F1/messages");
  const stream = await open(`GET /topics/${filter}/stream?from=earliest`);
  expect(await stream.untilWord(text).finally(() => stream.close())).toContain("text/event-stream");
});

it.each([
  ["POST /topics/a//b/messages", "/topic/messages?topic=a//b"],
  ["POST /topics//a/messages", "/topic/messages?topic=/a"],
  ["POST /topics/a//messages", "/topic/messages?topic=a/"],
  ["POST /topics/a%2F/b/messages", "/topic/messages?topic=a%2F/b"],
  ["GET /topics/a/./b/stream", "/topic/stream?topic=a/./b"],
  ["GET /topics/a/../b/retained", "/topic/retained?topic=a/../b"],
  ["GET /topics/../a&b+c/messages", "/topic/messages?topic=../a%26b%2Bc"],
  ["GET /topics/a/%2e/messages", "/topic/messages?topic=a/%2e"],
  ["GET /topics/a/.%2E/messages", "/topic/messages?topic=a/.%2E"],
  ["GET /topics/a/b%2F../messages", "/topic/messages?topic=a/b%2F.."],
])("%s is refused for one of its levels, and the error suggests %s", async (request, spelling) => {
  const { status, body } = await ask(request);
  const { code, detail } = JSON.parse(body);
  expect([status, code]).toEqual([400, "invalid_request"]);
  expect(detail).toContain('an empty, "." or ".." level');
  expect(detail.split(" ").at(-1)).toBe(spelling);
});

it.each([
  ["GET /topics/a/b", "/topic?topic=a/b"],
  ["POST /topics/a/b/records", "/topic/records?topic=a/b"],
  ["POST /topics/a/b/requests", "/topic/requests?topic=a/b"],
  ["GET /topics/a/b/series", "/topic/series?topic=a/b"],
  ["GET /topics/a/b/imported", "/topic/imported?topic=a/b"],
  ["GET /topics/a/b/retained/payload", "/topic/retained/payload?topic=a/b"],
  ["POST /topics/a/b/messages/", "/topic/messages?topic=room/1"],
])("%s gets a 404 that names the three endings, and suggests %s", async (request, spelling) => {
  const { status, body } = await ask(request);
  const { detail } = JSON.parse(body);
  expect([status, detail.split(" ").at(-1)]).toEqual([404, spelling]);
  expect(detail).toContain("/messages, /stream or /retained");
});

it.each(["topic=a/c", "topic=a/b&topic=a/b"])("a path with slashes and ?%s gets a 404", async (query) => {
  const { status, body } = await ask(`POST /topics/a/b/messages?${query}`);
  const { code, detail } = JSON.parse(body);
  expect([status, code]).toEqual([404, "not_found"]);
  expect(detail).toContain("?topic= differs from the topic in the path");
});

it("a path is not read as a longer topic if it has another meaning", async () => {
  await ask("POST /topics/own/messages?retain=true");
  await ask("POST /topics/own%2F1%2Fmessages/messages");
  expect((await ask("GET /topics/own/retained/payload")).body).toBe("{}");
  const { body } = await ask("GET /topics/own/1/messages?topic=own/1/messages");
  expect(JSON.parse(body).name).toBe("own/1/messages");
});
