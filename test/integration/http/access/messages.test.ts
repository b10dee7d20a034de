/** Tests publishes, streams and reads under grants and limits, also while those change. */
import { expect, it } from "vitest";
import { RawConnection } from "../../../support/raw-http.ts";
import { StreamClient } from "../../../support/stream-client.ts";
import { as, bearer, closedHost, grant, ISSUER, limit, openHost, revoke, user } from "./closed-host.ts";

const ANN = as("ann");
const PUBLISH = "POST /topics/a/messages";
const head = (length: number, { authorization } = ANN): string[] => [
  `${PUBLISH} HTTP/1.1`,
  "Host: x",
  `Authorization: ${authorization}`,
  `Content-Length: ${length}`,
];

it("a publish is authorized before its body is sent, and again after the body arrives", async () => {
  const host = await closedHost([grant("ann", "write", "a")]);
  const [bob, ann] = [await RawConnection.open(host.port), await RawConnection.open(host.port)];
  expect(await bob.sendHead(...head(1, as("bob")), "Expect: 100-continue").untilWord("}")).toMatch(
    /^HTTP\/1.1 403/,
  );
  await ann.sendHead(...head(1), "Expect: 100-continue").untilWord("100 Continue");
  host.change(revoke("ann", "write", "a"));
  expect(await ann.send("x").untilWord("}")).toContain("not_authorized");
  expect(await host.outcome(`${PUBLISH}?ack=none`, ANN)).toBe("not_authorized");
  expect(host.broker.head).toBe(0);
});

it("pipelined publishes keep their order while the first waits for authentication", async () => {
  const host = await closedHost([grant("@everyone", "write", "a")]);
  await host.admin("PUT /access/issuers?name=idp", ISSUER);
  const token = bearer("tom", host.clock.nowMs() + 60_000);
  const requests = [token, { authorization: "" }, ANN, token].map((login, at) =>
    [...head(1, login), "", at].join("\r\n"),
  );
  await (await RawConnection.open(host.port))
    .send(requests.join(""))
    .until((text) => text.split("201 Created").length === 5);
  expect(host.broker.store.messages.map(({ payload }) => Buffer.from(payload)).join("")).toBe("0123");
});

it("an idempotency key belongs to one user, who cannot get the saved response after losing the permission", async () => {
  const host = await closedHost([grant("@users", "write", "a")]);
  const send = (name: string, body: string) =>
    host.ask(PUBLISH, { ...as(name), "idempotency-key": "k" }, body);
  const answers = [
    await send("ann", "x"),
    await send("bob", "x"),
    await send("root", "y"),
    await send("ann", "x"),
  ];
  expect(answers.map(({ json }) => json.offset)).toEqual([0, 1, 2, 0]);
  host.change(revoke("@users", "write", "a"));
  expect((await send("ann", "x")).outcome).toBe("not_authorized");
});

it("an open stream follows changes to its user's grants, and ends only if a grant that it uses is revoked", async () => {
  const host = await closedHost([grant("ann", "read", "r/1"), grant("ann", "read", "other")]);
  const publish = async (payload: string): Promise<void> => {
    for (const room of [2, 1])
      await host.admin(`POST /topic/messages?topic=r/${room}&retain=true`, `${payload} ${room}`);
  };
  await publish("old");
  const stream = await StreamClient.open(`${host.url}/stream?topic=r/%23&retained=true&from=earliest`, ANN);
  expect(stream.response.headers.get("cache-control")).toBe("no-store, no-cache, no-transform");
  expect((await host.admin("GET /clients")).json.clients).toMatchObject([
    { user: "ann", subscriptions: ["r/#"] },
  ]);
  await publish("live");
  host.change(grant("ann", "read", "r/2"), revoke("ann", "read", "other"));
  await publish("wide");
  await stream.count(5);
  host.change(revoke("ann", "read", "r/2"));
  await publish("late");
  await stream.ended();
  expect(stream.data.map((data) => JSON.parse(data).payload)).toEqual([
    "old 1",
    "old 1",
    "live 1",
    "wide 2",
    "wide 1",
  ]);
  expect((await host.ask("GET /stream?topic=r/1&topic=r/2", ANN)).json.detail).toContain(
    'may not read "r/2"',
  );
});

it("after a revocation ends a stream, the same connection can send another request", async () => {
  const host = await closedHost([grant("@everyone", "read", "a")]);
  const pooled = await RawConnection.open(host.port);
  await pooled.sendHead("GET /stream?topic=a HTTP/1.1", "Host: x").untilWord("retry:");
  host.change(revoke("@everyone", "read", "a"));
  await pooled.untilWord("\r\n0\r\n\r\n");
  expect(await pooled.sendHead("GET /healthz HTTP/1.1", "Host: x").untilWord("}")).toContain('"ok"');
});

it("a stream ends when the first user is created, and when its token expires", async () => {
  const host = await openHost();
  const before = await StreamClient.open(`${host.url}/stream?topic=a`);
  host.change(user("root"), grant("tom", "read", "a"));
  await before.ended();
  await host.admin("PUT /access/issuers?name=idp", ISSUER);
  const token = bearer("tom", host.clock.nowMs() + 3_000);
  const stream = await StreamClient.open(`${host.url}/stream?topic=a`, token);
  host.clock.advance(3_000);
  await stream.ended();
  expect(await host.outcome("GET /stream?topic=a", token)).toBe("login_failed");
});

it.each(["/stream", "/messages", "/retained", ""])(
  "GET /topics/a%s is denied if the permission is revoked while the node catches up with the leader",
  async (part) => {
    const host = await closedHost([grant("ann", "read", "a")], { autoCreate: false });
    host.cluster.onBarrier = () => {
      host.change(revoke("ann", "read", "a"));
      host.broker.performElsewhere("2", { kind: "create-topic", topic: "a", retention: {}, ifMissing: true });
    };
    expect(await host.outcome(`GET /topics/a${part}`, ANN)).toBe("not_authorized");
    expect(await host.outcome(`GET /topics/missing${part}`, ANN)).toBe("not_authorized");
  },
);

it("the topic list has only topics that the user may read, in full pages without an empty last one", async () => {
  const host = await closedHost(["a/#", "a/b/+", "d/+/x", "m"].map((filter) => grant("ann", "read", filter)));
  const hidden = ["0", "a-", "ab", "m2", "z", ...Array.from({ length: 600 }, (_, at) => `d/${at}/y`)];
  const readable = ["a", "a/b/c", "a/c", "d/0/x", "d/99/x", "m"];
  for (const topic of [...hidden, ...readable])
    host.broker.performElsewhere("2", { kind: "create-topic", topic, retention: {}, ifMissing: false });
  const pages = async (query: string, cursor = ""): Promise<string[]> => {
    const { topics, next } = (await host.ask(`GET /topics?${query}&cursor=${cursor}`, ANN)).json;
    const page = topics.map(({ name }: { name: string }) => name).join(" ");
    return [page, ...(next === null ? [] : await pages(query, next))];
  };
  expect(await pages("limit=2")).toEqual(["a a/b/c", "a/c d/0/x", "d/99/x m"]);
  expect(await pages("prefix=d/9")).toEqual(["d/99/x"]);
  expect(await pages("prefix=z")).toEqual([""]);
});

it.each([
  [{ publishesPerSecond: 1 }, "application/x-ndjson", "1\n".repeat(8)],
  [{ bytesPerSecond: 1 }, "text/plain", "12345678"],
])("a user over the limit %o is throttled, and rejected when far over it", async (limits, type, eight) => {
  const host = await closedHost([grant("@users", "write", "a"), limit("@users", limits)]);
  expect(await host.outcome(PUBLISH, { ...ANN, "content-type": type }, eight)).toBe(201);
  const { outcome, headers } = await host.ask(PUBLISH, ANN, "x");
  expect([outcome, headers.get("retry-after")]).toEqual(["rate_limited", "7"]);
  host.clock.advance(4_000);
  const slowed = host.ask(PUBLISH, ANN, "x");
  await expect
    .poll(async () => (await host.admin("GET /access/usage")).json.users[0])
    .toMatchObject({ user: "ann", slowed: 1, refused: 1, limits });
  host.clock.advance(2_999);
  const { offset } = (await host.ask(PUBLISH, as("bob"), "x")).json;
  host.clock.advance(1);
  expect((await slowed).json.offset).toBe(offset + 1);
});

it("streams count against a user's connections and subscriptions until they end", async () => {
  const host = await closedHost([
    grant("ann", "read", "#"),
    limit("ann", { connections: 1, subscriptions: 2 }),
  ]);
  expect(await host.outcome("GET /stream?topic=a&topic=b&topic=c", ANN)).toBe("quota_exceeded");
  const stream = await StreamClient.open(`${host.url}/stream?topic=a&topic=b`, ANN);
  const { status, headers, json } = await host.ask("GET /stream?topic=a", ANN);
  expect([status, headers.get("retry-after"), json.detail]).toEqual([
    429,
    "1",
    expect.stringContaining("connections"),
  ]);
  const eventSource = {
    ...ANN,
    accept: "text/event-stream",
    "cache-control": "no-cache",
    pragma: "no-cache",
  };
  const sentAway = await StreamClient.open(`${host.url}/stream?topic=a`, eventSource);
  expect((await sentAway.ended()).text).toBe("retry: 1000\n\n");
  stream.close();
  await expect.poll(() => [...host.gate.usage.all()]).toMatchObject([{ connections: 0, subscriptions: 0 }]);
});
