/** Tests that the consumer routes refuse invalid input with a 4xx that names the cause, and change nothing. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api, receiptsOf } from "./api.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
  await api.add("jobs");
});
afterAll(() => node.close());

type Case = readonly [line: string, body: unknown, code: string, cause: string];

const put = (settings: object, cause: string, code = "invalid_request"): Case => [
  "PUT /consumers/new",
  { filters: ["a"], ...settings },
  code,
  cause,
];
const ack = (body: unknown, cause: string, code = "invalid_request"): Case => [
  "POST /consumers/jobs/ack",
  body,
  code,
  cause,
];
const pull = (query: string, cause: string): Case => [
  `POST /consumers/jobs/pull?${query}`,
  undefined,
  "invalid_request",
  cause,
];

const CASES: readonly Case[] = [
  ...["a%20b", "a%2Fb", "%23", "-a", "caf%C3%A9", "a%00", "n".repeat(129), ""].flatMap((name): Case[] => [
    [`PUT /consumers/${name}`, { filters: ["a"] }, "invalid_request", "a name has 1 to 128"],
    [`POST /consumers/${name}/pull`, undefined, "invalid_request", "a name has 1 to 128"],
  ]),
  ["GET /consumers/%zz", undefined, "invalid_request", "percent-escape"],
  ...[
    "GET /x",
    "PATCH /x",
    "DELETE /x",
    "POST /x/pull",
    "POST /x/ack",
    "POST /x/redrive",
    "POST /x/rotate",
  ].map(
    (line): Case => [
      line.replace("/", "/consumers/"),
      line.startsWith("GET") ? undefined : {},
      "consumer_not_found",
      'no consumer "x"',
    ],
  ),
  ["GET /consumers/jobs/pull", undefined, "method_not_allowed", "POST"],

  ["PUT /consumers/new", "", "invalid_request", "not JSON"],
  ["PUT /consumers/new", [], "invalid_request", "expected object"],
  ["PUT /consumers/new", { filter: "a" }, "invalid_request", '"filter"'],
  ...[undefined, "a", [], Array(65).fill("a")].map((filters) =>
    put({ filters }, "filters: must be a list of 1 to 64"),
  ),
  put({ filters: [1] }, "filters.0"),
  ...["", "a/#/b", "a+", "a\n", "\ud800", "f".repeat(1_025)].map((filter) =>
    put({ filters: ["a", filter] }, "is not a topic filter", "invalid_filter"),
  ),
  ...["$SYS/#", "$share/crew/a", "$delayed/1/a"].map((filter) =>
    put({ filters: [filter] }, "only $alarms/, $dead/", "invalid_filter"),
  ),

  put({ from: "yesterday" }, 'from is "earliest", "latest", the id', "invalid_cursor"),
  put({ from: 0 }, "from: must be"),
  put({ order: "key" }, '"none"|"topic"'),
  put({ paused: true }, '"paused"'),
  put({ body: "payload" }, "needs `to`"),
  put({ as: "@admins" }, "not of a @group"),
  put({ as: "stranger" }, "grant the user permission"),
  ...[0, 10_001, 1.5, "16"].map((maxOpen) =>
    put({ maxOpen }, "maxOpen: must be a whole number from 1 to 10000"),
  ),
  ...[0, -1, 1e300].map((maxAttempts) => put({ maxAttempts }, "maxAttempts: must be a whole number")),
  ...[0, 604_801, "30s", null].map((ackWaitSeconds) =>
    put({ ackWaitSeconds }, "ackWaitSeconds: must be a number of seconds"),
  ),
  ...[5, Array(65).fill(1)].map((backoffSeconds) =>
    put({ backoffSeconds }, "backoffSeconds: must be a list of up to 64"),
  ),
  put({ backoffSeconds: [1, -1] }, "backoffSeconds.1"),
  put({ to: "x".repeat(1_100_000) }, "at most 1048576 bytes", "payload_too_large"),
  ["PATCH /consumers/jobs", { seek: "9-0-zzzz" }, "invalid_cursor", "seek is"],
  ["PATCH /consumers/jobs", { seek: "yesterday" }, "invalid_cursor", "or a time such as 1d"],
  ["PATCH /consumers/jobs", { seek: "2020-02-30T00:00:00Z" }, "invalid_cursor", "or a time such as 1d"],
  ["PATCH /consumers/jobs", { seek: "15" }, "invalid_cursor", "needs a unit"],
  ["PATCH /consumers/jobs", { seek: "2999-01-01T00:00:00Z" }, "invalid_cursor", "in the future"],
  ["PATCH /consumers/jobs", { from: "earliest" }, "invalid_request", '"from"'],
  ["PATCH /consumers/jobs", { paused: "yes" }, "invalid_request", "paused"],
  ["POST /consumers/jobs/rotate", undefined, "invalid_request", "has no secret"],
  ["POST /consumers/jobs/rotate", { graceSeconds: -1 }, "invalid_request", "graceSeconds"],

  ...["", "localhost/hook", "ftp://localhost/", "file:///hook"].map((to) =>
    put({ to }, "must begin with http://"),
  ),
  put({ to: "http://localhost:99999/" }, "no valid host and port"),
  put({ to: "http://localhost/a\r\nb" }, "line break"),
  put({ to: `http://localhost/${"a".repeat(8_000)}` }, "longer than 8000"),
  put({ to: 80 }, "to: "),

  ...["max=0", "max=1001", "max=ten", "max="].map((query) =>
    pull(query, "?max= is a whole number from 1 to 1000"),
  ),
  ...["wait=-1", "wait=301", "wait=1h", "wait=soon", "wait="].map((query) =>
    pull(query, "?wait= is a number of seconds from 0 to 300"),
  ),
  pull("max=1&max=2", "more than once"),
  ["POST /consumers/jobs/pull", { max: 100 }, "invalid_request", "in the query"],

  ack("", "not JSON"),
  ack({ ack: [] }, '"ack"'),
  ack({ done: "a.1.1.1" }, "done: must be a list of receipts"),
  ...[7, null, { receipt: "r" }].map((one) => ack({ done: [one] }, 'done.0: must be the "receipt"')),
  ...["", "1-0-abcd", "abcd.1.1", `abcd.1.1.${"9".repeat(20)}`].map((one) =>
    ack({ done: [one] }, "is not a receipt"),
  ),
  ack({ retry: [{}] }, "retry.0: must be a receipt, or"),
  ack({ retry: [{ receipt: "r", afterSeconds: 1e9 }] }, "afterSeconds: must be a number of seconds"),
  ack(
    { done: Array(5_000).fill("r"), extend: Array(5_001).fill("r") },
    "at most 10000 receipts",
    "batch_too_large",
  ),
  ack({ done: ["r".repeat(7_000_000)] }, "at most 6291456 bytes", "payload_too_large"),
];

it("each invalid request gets a 4xx that names the cause, and changes nothing", async () => {
  const before = await api.do("GET /consumers");
  for (const [line, body, code, cause] of CASES) {
    const { json } = await api.ask(line, body);
    const sent = `${line} ${JSON.stringify(body)}`.slice(0, 200);
    expect.soft([json.code, json.detail], sent).toEqual([code, expect.stringContaining(cause)]);
    expect.soft(Math.floor(json.status / 100), sent).toBe(4);
  }
  expect(await api.do("GET /consumers")).toEqual(before);
});

it("an ack request acknowledges no job if one of its receipts is malformed or belongs to another consumer", async () => {
  await api.add("one", { filters: ["both"] });
  await api.add("other", { filters: ["both"] });
  await api.publish("both", "1");
  const [own, foreign] = receiptsOf([...(await api.pull("one")), ...(await api.pull("other"))]);
  for (const [bad, cause] of [
    [foreign, "of another consumer"],
    ["nonsense", "not a receipt"],
  ])
    expect((await api.ask("POST /consumers/one/ack", { done: [own, bad] })).json.detail).toContain(cause);
  expect(await api.show("one")).toMatchObject({ open: 1, done: 0 });
});

it("a consumer accepts settings at their maximum values", async () => {
  const filters = Array.from({ length: 64 }, (_, at) => `${at}`.padEnd(1_024, "f"));
  const largest = {
    filters,
    maxOpen: 10_000,
    maxAttempts: 1_000_000,
    ackWaitSeconds: 604_800,
    backoffSeconds: Array(64).fill(604_800),
  };
  expect(await api.add("n".repeat(128), largest)).toMatchObject(largest);
});
