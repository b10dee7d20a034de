/** Tests how the client logs in. Cookies need a browser, so test/external/browser/cookies.test.ts tests them. */
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { type ClientOptions, Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin, KEY, tokenOf } from "./closed-node.ts";
import { answer, playNode } from "./played-node.ts";
import { read } from "./reading.ts";

let node: TestNode;
let admin: Admin;
let root: Jangada;
const clientOf = (options: ClientOptions): Jangada => new Jangada(node.url, options);

beforeAll(async () => {
  node = await startTestNode();
  admin = await Admin.close(node.url);
  root = clientOf(admin.account);
  await admin.ask("PUT", "/access/issuers?name=shop", {
    audience: "jangada",
    algorithms: ["HS256"],
    keys: [KEY],
  });
  await admin.grant("@users", "own/%u", ["read", "write"]);
});
afterAll(() => node.close());

it("a non-ASCII password works for every kind of request", async () => {
  const password = "pão: 🔑 de queijo";
  await admin.ask("POST", "/access/users", { name: "joão", password });
  const client = clientOf({ user: "joão", password });
  const { id, topic } = await client.publish("own/joão", "1", { retain: true });
  expect(await read(client.subscribe(topic, { from: "earliest" }), 1)).toMatchObject([{ id }]);
  expect(await read(client.history(topic))).toMatchObject([{ id }]);
  expect(await client.retained(topic)).toMatchObject({ id });
  expect(await client.publishBatch(topic, ["2"])).toMatchObject({ count: 1 });
  expect(await read(client.topics.list())).toMatchObject([{ name: topic }]);
  expect(await client.whoAmI()).toMatchObject({ open: false, user: "joão", admin: false, read: [topic] });
});

it("a token with a byte-order mark and a trailing newline is accepted", async () => {
  expect(await clientOf({ token: `\ufeff${await tokenOf("ana")}\r\n` }).whoAmI()).toMatchObject({
    user: "ana",
  });
});

it.each<[string, ClientOptions, string]>([
  ["no credentials", {}, "login_required"],
  ["a wrong password", { user: "root", password: "wrong" }, "login_failed"],
  ["only expired tokens", { token: () => tokenOf("ana", -600) }, "login_failed"],
  ["no grant", { token: () => tokenOf("bia") }, "not_authorized"],
  ["a token that contains a newline", { token: "a\nb" }, "invalid_request"],
])("with %s, publish and subscribe fail with the matching error code", async (_, options, code) => {
  await expect(clientOf(options).publish("own/ana", "x")).rejects.toMatchObject({ code, mayBeDone: false });
  await expect(read(clientOf(options).subscribe("own/ana"))).rejects.toMatchObject({ code });
});

it.each<[ClientOptions, string]>([
  [{ user: "a", password: undefined }, "the password is missing"],
  [{ password: "p" }, "the user is missing"],
  [{ user: "a", password: "p", token: "t" }, "either"],
  [{ user: "a:b", password: "p" }, "colon"],
])("the constructor refuses the credentials %j", (options, words) =>
  expect(() => clientOf(options)).toThrow(words),
);

it("logIn outside a browser fails and names the options to use instead", async () => {
  await expect(clientOf({}).logIn("a", "p")).rejects.toThrow("{ user, password }");
});

it("a subscription resumes without loss when its token expires, even if the token function caches it", async () => {
  await root.publish("own/eva", "before");
  let cached = await tokenOf("eva", 2);
  const token = async (last?: { isRefused: true }): Promise<string> => {
    if (last?.isRefused) {
      await root.publish("own/eva", "between");
      cached = await tokenOf("eva");
    }
    return cached;
  };
  const messages = clientOf({ token }).subscribe("own/eva", { from: "earliest" });
  for (const text of ["before", "between"]) expect((await messages.next()).value?.text()).toBe(text);
  await root.publish("own/eva", "after");
  expect((await read(messages, 1))[0]?.text()).toBe("after");
});

it("a subscription's own token replaces the client's password", async () => {
  const messages = root.subscribe("own/ana", { token: await tokenOf("bia") });
  await expect(read(messages)).rejects.toMatchObject({ status: 403 });
});

it.each(["rate_limited", "quota_exceeded"])(
  "after %s, the client does not try another node before Retry-After",
  async (code) => {
    const limited = await playNode(answer(429, { code }, { "retry-after": "120" }));
    const publishing = new Jangada([limited.url, limited.url]).publish("t", "x");
    await expect(publishing).rejects.toMatchObject({ code, retryAfterMs: 120_000 });
    expect(limited.asked).toHaveLength(1);
  },
);

it("a subscription over the user's connection limit waits before it retries", async () => {
  const client = clientOf(await admin.addUser("one"));
  await admin.ask("PATCH", "/access/limits?to=one", { connections: 1 });
  await client.publish("own/one", "x");
  const first = client.subscribe("own/one", { from: "earliest" });
  await first.next();
  const ending = new AbortController();
  const onConnection = vi.fn(() => ending.abort());
  await read(client.subscribe("own/one", { signal: ending.signal, onConnection }));
  const retryInMs = expect.toSatisfy((ms: number) => ms >= 1_000);
  expect(onConnection.mock.calls).toMatchObject([[{ state: "lost", code: "quota_exceeded", retryInMs }]]);
  await first.return();
});
