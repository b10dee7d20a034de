/** Tests that pulls and acknowledgements get the same responses on the fast path as from the router. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { parsedResponse, RawConnection } from "../../support/raw-http.js";
import { startTestNode, type TestNode } from "../../support/test-node.js";
import { as, type Headers, PASSWORD } from "../http/access/closed-host.js";
import { Api, receiptsOf } from "./api.js";

const ORIGIN = "https://app.example";
/** The routes ignore this content type, but the fast path does not take it. */
const VIA_ROUTER = { "Content-Type": "text/plain" };

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode({ corsOrigins: [ORIGIN] });
});
afterAll(() => node.close());

/** Opens a connection that has had one request, so that the node knows its credentials. */
async function connect(login: Headers = {}) {
  const raw = await RawConnection.open(node.httpPort);
  onTestFinished(() => raw.close());
  const ask = async (path: string, body: unknown = "", headers: Headers = {}) => {
    const text = typeof body === "string" ? body : JSON.stringify(body);
    const all = { Host: "localhost", "Content-Length": text.length, ...login, ...headers };
    const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`);
    raw.clear();
    raw.send(`POST /consumers/${path} HTTP/1.1\r\n${lines.join("")}\r\n${text}`);
    const whole = await raw.until((received) => {
      const response = parsedResponse(received);
      return String(response.body.length) === response.headers["content-length"];
    });
    const { status, headers: received, body: json } = parsedResponse(whole);
    const { date: _date, ...sent } = received;
    // Fastify writes header names in lower case, which shows the path that a successful request took.
    return { isFast: whole.includes("Content-Type"), response: { status, sent, json: JSON.parse(json) } };
  };
  await ask("none/pull");
  return ask;
}

/** Pulls and acknowledges the same messages on both paths, with two consumers. */
async function expectSameOnBothPaths(api: Api, topic: string, headers: Headers): Promise<void> {
  const ask = await connect({ ...api.headers, ...headers });
  for (const way of ["fast", "slow"]) await api.add(`${topic}-${way}`, { filters: [topic] });
  await api.publish(topic, 'a "text"\n', "größer", "third");
  const work = async (way: string, more: Headers) => {
    const pulled = await ask(`${topic}-${way}/pull?max=2&wait=1m`, "", more);
    const [first, second] = receiptsOf(pulled.response.json.messages);
    const body = { done: [first], retry: [{ receipt: second, afterSeconds: 600 }], extend: [second] };
    const acked = await ask(`${topic}-${way}/ack`, body, more);
    expect([pulled.isFast, acked.isFast]).toEqual([way === "fast", way === "fast"]);
    expect(acked.response.json).toEqual({ stale: [second] });
    expect(await api.show(`${topic}-${way}`)).toMatchObject({ done: 1, retried: 1, open: 0 });
    const text = JSON.stringify([pulled.response, acked.response]);
    // Receipts contain the consumer's number, whose length can differ too.
    return JSON.parse(text.replace(/"\w{4}\.\d+\./g, '"').replace(/"content-length":"\d+"/g, '"length":0'));
  };
  expect(await work("fast", {})).toEqual(await work("slow", VIA_ROUTER));
}

describe("without authentication", () => {
  it.each([
    ["plain", {}],
    ["cors", { Origin: ORIGIN }],
  ])("a %s request gets the same response on both paths", (topic, headers) =>
    expectSameOnBothPaths(new Api(node.url), topic, headers),
  );

  it("an invalid or unusual request gets the same error or warning as from the router", async () => {
    await new Api(node.url).add("odd");
    const ask = await connect();
    for (const [status, path, body, headers] of [
      [400, "odd/pull?max=0"],
      [400, "odd/pull", { max: 5 }],
      [400, "odd/pull", "", { "If-Match": '"1"' }],
      [200, "odd/pull?limit=5"],
      [200, "odd/pull", "", { "Idempotency-Key": "k" }],
      [404, "missing/pull"],
      [400, "odd/ack", []],
      [400, "odd/ack", { finished: [] }],
      [400, "odd/ack", { done: ["no receipt"] }],
      [400, "odd/ack", {}, { "Dry-Run": "true" }],
      [404, "missing/ack", {}],
    ] as const) {
      const { response } = await ask(path, body, headers);
      expect(response.status, path).toBe(status);
      expect(response).toEqual((await ask(path, body, { ...headers, ...VIA_ROUTER })).response);
    }
  });

  it("an acknowledgement shares its log entry with a pull that arrives one turn of the event loop later", async () => {
    const api = new Api(node.url);
    await api.add("ahead");
    await api.publishMany("ahead/a", 20);
    const [pulls, acks] = [await connect(), await connect()];
    const appends = async (): Promise<number> =>
      Number(/^jangada_log_appends_total (\d+)/m.exec(await api.text("/metrics"))?.[1]);
    let pulled = await pulls("ahead/pull");
    const before = await appends();
    for (let batch = 0; batch < 10; batch += 1) {
      await nextTurn();
      const acked = acks("ahead/ack", { done: receiptsOf(pulled.response.json.messages) });
      await nextTurn();
      [pulled] = await Promise.all([pulls("ahead/pull"), acked]);
    }
    // The node's own entries may add a few.
    expect((await appends()) - before).toBeLessThan(15);
  });
});

describe("with authentication", () => {
  let root: Api;
  beforeAll(async () => {
    root = new Api(node.url, as("root"));
    await root.do("POST /access/users", { name: "root", password: PASSWORD, groups: ["@admins"] });
  });

  it("a request gets the same response on both paths", () => expectSameOnBothPaths(root, "closed", {}));

  it("when a worker is removed, its waiting pull and its next requests are rejected", async () => {
    await root.do("POST /access/users", { name: "ana", password: PASSWORD });
    await root.do("POST /access/grants", { to: "ana", rights: ["read"], filter: "own/#" });
    await root.add("own");
    const [pulls, acks] = [await connect(as("ana")), await connect(as("ana"))];
    expect((await acks("own/ack", {})).isFast).toBe(true);
    const waiting = pulls("own/pull?wait=300");
    await root.shows("own", { waitingPulls: 1 });
    await root.do("DELETE /access/users?name=ana");
    for (const { response } of [await waiting, await pulls("own/pull"), await acks("own/ack", {})])
      expect([response.status, response.json.code]).toEqual([401, "login_failed"]);
  });
});
