/** Tests how the client's mutating calls validate the options that untyped JavaScript can pass. */
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { defineTopics, Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { node as standIn } from "../cli/support.ts";

/** The client as a program without types sees it. */
// biome-ignore lint/suspicious/noExplicitAny: the types would refuse every call of this file.
type Untyped = any;

let node: TestNode;
let client: Untyped;
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
});
afterAll(() => node.close());
afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllGlobals();
});

const refusal = (text: string) => ({ code: "invalid_request", message: expect.stringContaining(text) });

function warnings(): () => string[] {
  const { mock } = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  return () => mock.calls.map(([text]) => String(text));
}

it.each([
  [{ retain: true, expires: 1 }, "use expiresSeconds"],
  [{ retain: true, ttl: 1 }, "use expiresSeconds"],
  [{ retain: true, expires_seconds: 1 }, "use expiresSeconds"],
  [{ retain: true, ifMatch: "1-0-abcd" }, "use ifVersion"],
  [{ retain: true, ifNoneMatch: "*" }, "use ifVersion"],
  [{ retain: true, ifversion: null }, "use ifVersion"],
  [{ retain: true, version: "1-0-abcd" }, "use ifVersion"],
  [{ cron: "0 9 * * *", key: "k", timezone: "Europe/Berlin" }, "use zone"],
  [{ delayMs: 5_000 }, "use delay"],
  [{ dealy: "5m" }, "use delay"],
  [{ idempotency_key: "k" }, "use idempotencyKey"],
  [{ retain: true, patch: true }, "no option patch"],
  [{ idempotencyKey: {} }, "idempotencyKey of"],
  [{ timeoutMs: "5s" }, "is a number"],
  [{ at: new Date(Number.NaN) }, "is a date"],
  [{ userProperties: { a: "b" } }, "is a list"],
  [{ signal: new AbortController() }, "is an AbortSignal"],
])("a publish with %j is refused, alone and in a transaction", async (options, text) => {
  await expect(client.publish("never", "x", options)).rejects.toMatchObject(refusal(text));
  const publish = [{ topic: "never", payload: "x", ...options }];
  await expect(client.transaction({ publish })).rejects.toMatchObject(refusal(text));
  await expect(client.topics.get("never")).rejects.toMatchObject({ code: "topic_not_found" });
  expect((await client.delayed.list("never").next()).done).toBe(true);
});

/** Every mutating call, with the arguments that precede its options. */
const CHANGES: Readonly<Record<string, readonly unknown[]>> = {
  logIn: ["ana", "password"],
  logOut: [],
  publish: ["t", "x"],
  publishBatch: ["t", ["x"]],
  cancelDelayed: ["t", "k"],
  consume: ["c"],
  consumeBatches: ["c"],
  createTicket: ["t"],
  clear: ["t"],
  patch: ["t", {}],
  update: ["t", () => 1],
  transaction: [{ publish: [{ topic: "t", payload: "x" }] }],
  request: ["t", "x"],
  reply: [{ responseTopic: "$reply/a" }, "x"],
  "topics.create": ["t", {}],
  "topics.retain": ["t", {}],
  "topics.delete": ["t"],
  "topics.deleteByPrefix": ["t"],
  "retention.set": ["t", { age: "1d" }],
  "retention.delete": ["t"],
  "schemas.apply": [defineTopics({})],
  "schemas.set": ["t", true],
  "schemas.remove": ["t"],
  "alarms.set": ["a", { filter: "t", silent: "1h" }],
  "alarms.mute": ["a", "1h"],
  "alarms.forget": ["a", "t"],
  "alarms.delete": ["a"],
  "consumers.set": ["c", {}],
  "consumers.change": ["c", {}],
  "consumers.delete": ["c"],
  "consumers.rotateSecret": ["c"],
  "consumers.test": ["c", {}],
  "consumers.redrive": ["c", "1"],
  "consumers.discard": ["c", "1"],
  "consumers.redriveAll": ["c"],
  "consumers.discardAll": ["c"],
  "delayed.clear": ["#"],
  "users.set": ["ana", {}],
  "users.create": ["ana", {}],
  "users.change": ["ana", {}],
  "users.delete": ["ana"],
  "grants.add": ["ana", "read", "#"],
  "grants.delete": ["ana", "read", "#"],
  "denyRules.add": ["ana", "read", "#"],
  "denyRules.delete": ["ana", "read", "#"],
  "revocations.add": [{ issuer: "shop", user: "ana" }],
  "revocations.delete": [{ issuer: "shop", user: "ana" }],
  "shares.set": ["s", { order: "topic" }],
  "shares.add": ["$share/s/t", {}],
  "shares.change": ["$share/s/t", {}],
  "shares.delete": ["$share/s/t"],
  "shares.redrive": ["$share/s/t", "1"],
  "shares.discard": ["$share/s/t", "1"],
  "shares.redriveAll": ["$share/s/t"],
  "shares.discardAll": ["$share/s/t"],
  "limits.set": ["ana", {}],
  "limits.delete": ["ana"],
  "issuers.set": ["i", {}],
  "issuers.change": ["i", {}],
  "issuers.delete": ["i"],
  "access.apply": [{}],
  "imports.add": ["t", []],
  "imports.delete": ["t"],
};
const READS =
  /^(as|close|whoAmI|trace|reauthenticate|subscribe|watch|presences|position|respond|history|series\w*|retained\w*)$|\.(list|check|get|read|why|export|failing|dead|job)$/;

it("the table in this file lists every client method that changes state", () => {
  const methodsOf = (owner: object): string[] => {
    const methods: object = Object.getPrototypeOf(owner);
    if (methods === Object.prototype) return [];
    return [...Object.getOwnPropertyNames(methods), ...methodsOf(methods)].filter(
      (it) => it !== "constructor",
    );
  };
  const parts = Object.keys(client).flatMap((part) =>
    methodsOf(client[part]).map((name) => `${part}.${name}`),
  );
  const changes = [...methodsOf(client), ...parts].filter((name) => !READS.test(name));
  expect(changes.sort()).toEqual(Object.keys(CHANGES).sort());
});

/** Makes the call against a mock node that refuses everything, and returns the requests and the error message. */
async function sentBy(call: string, options: unknown): Promise<{ sent: string; message: string }> {
  const sent: string[] = [];
  const { url } = await standIn(({ method, url, headers, body }, response) => {
    sent.push(`${method} ${url} ${headers["if-match"]} ${body}`.replace(/timeout=\d+/, ""));
    response.writeHead(418).end();
  });
  const own: Untyped = new Jangada(url);
  onTestFinished(() => own.close());
  const [part = "", method] = call.split(".");
  const result = (method ? own[part] : own)[method ?? part](...(CHANGES[call] ?? []), options);
  const { message } = await (result.next?.() ?? result).catch((failure: unknown) => failure);
  return { sent: sent.join("\n"), message };
}

it.each(Object.keys(CHANGES))(
  "%s never silently ignores a safety option such as dryRun or ifVersion",
  async (call) => {
    const said = warnings();
    // logIn and logOut use a cookie, so they work only in a browser page.
    if (call.startsWith("log")) vi.stubGlobal("location", { origin: "http://127.0.0.1" });
    const { sent: plain } = await sentBy(call, {});
    expect(plain).not.toBe("");
    const guards: object[] = [
      { ifVersion: "1-0-abcd" },
      { ifMatch: "*" },
      { dryRun: true },
      { preview: true },
    ];
    guards.push({ delay: "1h" }, { at: 4e12 });
    if (/delete|remove|clear|discard|cancel/.test(call)) guards.push({ before: "30d" }, { since: "30d" });
    if (/All$|ByPrefix|delayed/.test(call)) guards.push({ topic: "t" }, { key: "k" });
    for (const guard of guards) {
      const { sent, message } = await sentBy(call, guard);
      if (sent === "") expect(message).toMatch(new RegExp(`${Object.keys(guard)}|condition`));
      else expect(sent, JSON.stringify(guard)).not.toBe(plain);
    }
    expect(await sentBy(call, true)).toEqual({ sent: "", message: expect.stringContaining("are an object") });
    const settings = {
      url: "x",
      retries: 3,
      retryDelay: 5,
      gracefulStop: true,
      dryRun: false,
      ttl: undefined,
    };
    expect((await sentBy(call, settings)).sent).toBe(plain);
    expect(said()).toEqual([]);
  },
);

it.each([
  ["topics.deleteByPrefix", { dryRun: true }, "use preview"],
  ["retention.set", { preview: true }, "use dryRun"],
  ["consumers.rotateSecret", { grace: 0 }, "use graceSeconds"],
  ["createTicket", { expires: 60 }, "use expiresSeconds"],
  ["request", { expiresSeconds: 5 }, "use timeoutSeconds"],
  ["grants.add", { expiresSeconds: 60 }, "it takes signal"],
  ["update", { idempotencyKey: "k" }, "takes no idempotencyKey"],
  ["delayed.clear", { user: [] }, "is text"],
])(
  "%s with the unsupported options %j sends nothing, and its error says what to use instead",
  async (call, options, text) => {
    expect(await sentBy(call, options)).toEqual({ sent: "", message: expect.stringContaining(text) });
  },
);

it("publish accepts numbers and booleans given as strings, and warns once about each ambiguous option name", async () => {
  const said = warnings();
  const settings = {
    version: "2.1",
    timeout: 5,
    timezone: "UTC",
    key: "k",
    retain: "true",
    expiresSeconds: "60",
  };
  for (const payload of ["1", "2"]) await client.publish("mine", payload, settings);
  expect(said().map((text) => /option (\w+)/.exec(text)?.[1])).toEqual([
    "version",
    "timeout",
    "timezone",
    "key",
  ]);
  const message = await client.retained("mine");
  await client.publish("passed", message.text(), message);
  await client.transaction({ publish: [{ ...message, topic: "passed", payload: "3" }] });
  expect([(await client.retained("passed")).text(), said().length]).toEqual(["3", 4]);
});

it("a job can still be acknowledged after calls with invalid options were refused", async () => {
  await client.consumers.set("work", { filters: ["work"] });
  await client.publish("work", "x");
  for await (const job of client.consume("work")) {
    await expect(job.retry({ delay: 600 })).rejects.toMatchObject(refusal("use afterSeconds"));
    await expect(job.retry(600)).rejects.toMatchObject(refusal("are an object"));
    await expect(job.dead({ afterSeconds: 600 })).rejects.toMatchObject(refusal("no option afterSeconds"));
    await expect(job.publish("out", "x", { expires: 1 })).rejects.toMatchObject(
      refusal("use expiresSeconds"),
    );
    const publish = [{ topic: "out", payload: "x", retain: true, ifMatch: "*" }];
    await expect(job.done({ publish })).rejects.toMatchObject(refusal("use ifVersion"));
    expect(await job.done()).toBe(true);
    break;
  }
});

it("a transaction is refused if one of its parts has an idempotency key or a condition that would be ignored", async () => {
  const message = { topic: "never", payload: "x" };
  const keyed = { publish: [{ ...message, idempotencyKey: "k" }] };
  await expect(client.transaction(keyed)).rejects.toMatchObject(refusal("options of the transaction"));
  const both = { if: [{ topic: "a", version: null, consumer: "c", receipt: "r" }], publish: [message] };
  await expect(client.transaction(both)).rejects.toMatchObject(refusal("one condition for each"));
});

it("a patch that is not a JSON object is refused and leaves the value unchanged", async () => {
  await client.publish("doc", { a: 1 }, { retain: true });
  for (const changes of [[{ op: "remove", path: "/a" }], 21, null, new Date(), { toJSON: () => [] }])
    await expect(client.patch("doc", changes)).rejects.toMatchObject(refusal("a patch is an object"));
  expect((await client.retained("doc")).json()).toEqual({ a: 1 });
});

it("a non-finite retention age and an undefined topic name are refused, and change nothing", async () => {
  await client.topics.create("undefined", { ageMs: 9e10 });
  for (const ageMs of [Number.NaN, Number.POSITIVE_INFINITY])
    await expect(client.topics.retain("undefined", { ageMs })).rejects.toMatchObject(refusal("finite"));
  await expect(client.topics.delete(undefined)).rejects.toMatchObject(refusal("the topic is empty"));
  expect((await client.topics.get("undefined")).retention).toEqual({ ageMs: 9e10 });
  const { rule } = await client.retention.set("a", { age: "1d", last: Number.POSITIVE_INFINITY });
  expect(rule.last).toBeNull();
});
