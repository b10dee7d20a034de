/** Tests using a retained message with an expiry as a lock. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api } from "../consumers/api.ts";
import { ask, type Headers } from "../http/access/closed-host.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
});
afterAll(() => node.close());

const ABSENT = { "If-None-Match": "*" };
const REFUSED = { status: 400, json: { detail: expect.stringContaining("send a payload") } };

const put = (query: string, body: string, headers: Headers = {}) =>
  ask(node.url, `POST /topic/messages?retain=true&topic=${query}`, headers, body);
const read = (topic: string) => api.ask(`GET /topic/retained?topic=${topic}`);
const transact = (condition: object, message: object) =>
  api.ask("POST /transactions", { if: [condition], publish: [{ retain: true, ...message }] });

describe("a retained publish with an empty body", () => {
  it("and no expiry succeeds with If-None-Match: *", async () => {
    expect((await put("nothing", "", ABSENT)).status).toBe(201);
  });

  it("and an expiry cannot be used to take a lock", async () => {
    const expiry = "&expires=30";
    expect(await put(`free${expiry}`, "", ABSENT)).toMatchObject(REFUSED);
    const line = `POST /topic/records?retain=true&topic=free${expiry}`;
    expect(await ask(node.url, line, ABSENT, '{"payload":"me"}\n{"payload":""}')).toMatchObject(REFUSED);
  });

  it("cannot renew a lock, but releases it if it has no expiry", async () => {
    const { id } = (await put("held&expires=600", "me", ABSENT)).json;
    expect(await put("held&expires=600", "", { "If-Match": id })).toMatchObject(REFUSED);
    expect((await read("held")).json.id).toBe(id);
    expect((await put("held", "", { "If-Match": id })).status).toBe(201);
    expect((await read("held")).status).toBe(404);
  });

  it("and no precondition clears the value, even with an expiry", async () => {
    await put("plain", "1");
    expect((await put("plain&expires=30", "")).status).toBe(201);
    expect((await read("plain")).status).toBe(404);
  });

  it("cannot take a lock in a transaction, but can clear a given version, with a warning", async () => {
    const topic = "updated";
    expect(await transact({ topic, absent: true }, { topic, payload: "", expires: 30 })).toMatchObject(
      REFUSED,
    );
    expect((await transact({ topic, absent: true }, { topic, payload: "" })).status).toBe(201);
    const { id: version } = (await put(topic, "1")).json;
    const cleared = await transact({ topic, version }, { topic, payload: "", expires: 30 });
    expect([cleared.status, cleared.headers.get("jangada-warning")]).toEqual([
      201,
      expect.stringContaining("send a payload"),
    ]);
    expect((await read(topic)).status).toBe(404);
  });
});

describe("a message's expiry", () => {
  it("is shown by every kind of read, and is removed with a warning when a new publish omits it", async () => {
    await api.add("shown");
    const { id, timestamp } = (await put("shown/a&expires=600", "me", ABSENT)).json;
    const stream = await autoClose(StreamClient.open(`${node.url}/stream?topic=shown/a&retained=true`));
    const records = [
      (await read("shown/a")).json,
      (await api.do("GET /retained?topic=shown/a")).messages[0],
      (await api.do("GET /topic/messages?topic=shown/a")).messages[0],
      JSON.parse((await stream.count(1)).data[0] ?? ""),
      ...(await api.pull("shown")),
    ];
    expect(records.map(({ expiresAt }) => expiresAt - timestamp)).toEqual(Array(5).fill(600_000));

    const renewed = await put("shown/a&expires=900", "me", { "If-Match": id });
    expect(renewed.headers.get("jangada-warning")).toBeNull();
    expect((await read("shown/a")).json.expiresAt).toBe(renewed.json.timestamp + 900_000);
    const endless = await put("shown/a", "me", { "If-Match": renewed.json.id });
    expect(endless.headers.get("jangada-warning")).toContain("give expires again");
    expect((await read("shown/a")).json).not.toHaveProperty("expiresAt");
  });

  it("is dropped with a warning when a transaction republishes a message as it was read, so that cannot take a lock", async () => {
    await put("original&expires=600", "1");
    const { id, offset, timestamp, ...record } = (await read("original")).json;
    const copy = { ...record, topic: "copy" };
    expect((await transact({ topic: "copy", absent: true }, copy)).status).toBe(400);
    const { headers } = await transact({ topic: "original", version: id }, copy);
    expect(headers.get("jangada-warning")).toContain('give "expires"');
    expect((await read("copy")).json).toEqual(expect.not.objectContaining({ expiresAt: record.expiresAt }));
  });
});
