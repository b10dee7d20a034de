/** Tests request-reply on one node, with real MQTT and HTTP responders. */
import { describe, expect, it } from "vitest";
import { until } from "../../support/until.ts";
import { clientAt, post, started, subscribed } from "../edges/stage.ts";
import { call, deviceAt, manage, replyTopicIn, said, waitingAt } from "./stage.ts";

const KEYED = { headers: { "idempotency-key": "once" } };
const KEPT = { clientId: "dev-7", clean: false, properties: { sessionExpiryInterval: 600 } };

describe("an HTTP request to a device (request-reply)", () => {
  it("gets the bytes, content type and properties of a reply at any QoS, and the reply is not stored", async () => {
    const node = await started({ autoCreate: false, corsOrigins: ["https://app.example"] });
    expect(await said(call(node, "now"))).toBe("404 topic_not_found");
    await manage(node, "POST /topics", { name: "dev/7/reboot" });
    const device = await deviceAt(node, KEPT);
    const watcher = await clientAt(node);
    await watcher.subscribeAsync("$reply/#");
    const watched = await subscribed(watcher, "#");
    const bytes = Buffer.from([0, 255, 10]);
    const headers = {
      "content-type": "application/x-ndjson",
      "jangada-user-property": "by=ana",
      origin: "https://app.example",
    };
    for (const qos of [0, 1, 2] as const) {
      const asked = call(node, "1\n2", "", { headers });
      const request = await device.next();
      expect(request.properties).toMatchObject({
        contentType: "application/x-ndjson",
        userProperties: { by: "ana" },
      });
      expect(request.properties?.messageExpiryInterval).toBeGreaterThan(100);
      expect(String(request.properties?.correlationData)).toMatch(/^\w{16}$/);
      await device.answer(request, bytes, {
        qos,
        retain: true,
        properties: { ...request.properties, contentType: "image/png" },
      });
      const answer = await asked;
      expect(Buffer.from(await answer.arrayBuffer())).toEqual(bytes);
      expect(Object.fromEntries(answer.headers)).toMatchObject({
        "content-type": "image/png",
        "jangada-user-property": "by=ana",
        "access-control-allow-origin": "https://app.example",
      });
      expect(answer.headers.has("jangada-response-topic")).toBe(false);
    }
    await post(node, "dev/7/reboot", "last");
    await expect.poll(() => watched).toEqual(["1\n2", "1\n2", "1\n2", "last"]);
    expect(await (await manage(node, "GET /topics")).json()).toMatchObject({
      topics: [{ name: "dev/7/reboot" }],
    });
  });

  it("returns an empty reply with a sandboxing Content-Security-Policy and a valid content type", async () => {
    const node = await started();
    const device = await deviceAt(node);
    for (const [contentType, served] of [
      ["text/html; charset=utf-8", "text/html; charset=utf-8"],
      ["json", "application/octet-stream"],
      ["text/plain; name=温度", "application/octet-stream"],
    ] as const) {
      const asked = call(node, "");
      await device.answer(await device.next(), "", { properties: { contentType } });
      const { status, headers } = await asked;
      expect([status, headers.get("content-type")]).toEqual([200, served]);
      expect(headers.get("content-security-policy")).toMatch(/^sandbox;/);
    }
  });

  it("can be answered by a job worker, with a plain publish or a JSON record", async () => {
    const node = await started();
    await manage(node, "PUT /consumers/work", { filters: ["dev/#"] });
    for (const [route, body] of [
      ["messages", "done"],
      ["records", '{"payload":"done"}'],
    ] as const) {
      const asked = call(node, "job");
      const {
        messages: [job],
      } = JSON.parse(await said(manage(node, "POST /consumers/work/pull?wait=60")));
      const url = `${node.url}/topic/${route}?topic=${job.responseTopic}`;
      const lines = {
        method: "POST",
        body: `${body}\n${body}`,
        headers: { "content-type": "application/x-ndjson" },
      };
      expect(await said(fetch(url, lines))).toBe("400 invalid_request");
      expect(await said(fetch(`${url}&delay=1`, { method: "POST", body }))).toBe("400 invalid_request");
      expect((await fetch(url, { method: "POST", body, ...KEYED })).status).toBe(201);
      expect(await said(asked)).toBe("done");
      await manage(node, "POST /consumers/work/ack", { done: [job.receipt] });
    }
  });

  it("stops waiting when its caller disconnects, and a late or second reply reaches no other caller", async () => {
    const node = await started();
    const device = await deviceAt(node);
    const leaving = new AbortController();
    const left = call(node, "same", "", { signal: leaving.signal }).catch(() => "left");
    const first = await device.next();
    await waitingAt(node, 1);
    leaving.abort();
    expect(await left).toBe("left");
    await waitingAt(node, 0);
    const asked = call(node, "same");
    const second = await device.next();
    await Promise.all([
      device.answer(first, "late"),
      device.answer(second, "own"),
      device.answer(second, "again"),
    ]);
    expect(await said(asked)).toBe("own");
  });

  it("with an idempotency key is published once, and each retry gets the first reply", async () => {
    const node = await started();
    const device = await deviceAt(node, { clientId: "dev-7" });
    const both = [1, 2].map(() => said(call(node, "now", "client=dev-7", KEYED)));
    const request = await device.next();
    await waitingAt(node, 2);
    await device.answer(request, "first");
    await device.answer(request, "second");
    expect(await Promise.all(both)).toEqual(["first", "first"]);
    await device.client.endAsync();
    await expect
      .poll(() => said(call(node, "", "client=dev-7&timeout=1ms")))
      .toBe("409 client_not_connected");
    const repeat = await call(node, "now", "client=dev-7&timeout=100", KEYED);
    expect([await said(repeat), repeat.headers.get("idempotent-replayed")]).toEqual(["first", "true"]);
    expect(await said(call(node, "other", "", KEYED))).toBe("409 idempotency_conflict");
    expect(await said(post(node, "dev/7/reboot", "now", KEYED.headers))).toBe("409 idempotency_conflict");
    expect(device.got).toHaveLength(1);
  });

  it("ends with an unknown outcome when its node stops", async () => {
    const node = await started();
    const asked = said(call(node, "now"));
    await waitingAt(node, 1);
    await node.stop();
    expect(await asked).toBe("504 outcome_unknown");
  });

  it("with an invalid option is refused with the cause, and publishes nothing", async () => {
    const node = await started({ payloadBytesMax: 100 });
    for (const [query, cause, body = "{}", headers = {}] of [
      ...["0", "-1", "5000", "soon", ""].map((value) => [`timeout=${value}`, "?timeout="] as const),
      ...["delay=5", "retain=true", "ack=none", "expires=9"].map(
        (it) => [it, `?${it.split("=")[0]}=`] as const,
      ),
      ...["a/%23/b", "a%2B", "dev/%23", "$SYS/%23", "", "$reply/n1", "dev/7/reboot"].map(
        (it) => [`reply=${it}`, "?reply="] as const,
      ),
      ["match=id", "needs ?reply="],
      ["reply=a&match=a..b", "?match= is malformed"],
      ["reply=a&match=id", "must be JSON", '{"id":null}'],
      ["client=", "?client="],
      ["client=away", "nothing was published"],
      ["", "--max-payload-bytes", "x".repeat(101)],
      ["", "Jangada-Response-Topic", "", { "jangada-response-topic": "a" }],
    ] as readonly (readonly [string, string, string?, Record<string, string>?])[]) {
      const answer = await call(node, body, query, { headers });
      expect([Math.floor(answer.status / 100), await answer.text()], query).toEqual([
        4,
        expect.stringContaining(cause),
      ]);
    }
    expect(await (await manage(node, "GET /topics")).json()).toMatchObject({ topics: [] });
  });
});

describe("a request that has timed out with no_reply is not delivered", () => {
  it.each(["dev/7/reboot", "$share/all/dev/7/reboot"])(
    "again to a session of %s that had not acknowledged it",
    async (filter) => {
      const node = await started();
      const before = await deviceAt(node, KEPT, filter);
      before.client.handleMessage = () => undefined;
      // On a busy machine a request may expire before it is sent at all.
      while (before.got.length === 0)
        expect(await said(call(node, "stale", "timeout=200ms"))).toBe("424 no_reply");
      before.client.stream.destroy();
      expect(await said(call(node, "stale", "timeout=20ms"))).toBe("424 no_reply");
      const after = await deviceAt(node, KEPT, filter);
      await post(node, "dev/7/reboot", "fresh");
      expect(String((await after.next()).payload)).toBe("fresh");
    },
  );

  it("to a consumer's worker", async () => {
    const node = await started();
    await manage(node, "PUT /consumers/work", { filters: ["dev/#"] });
    expect(await said(call(node, "stale", "timeout=20ms"))).toBe("424 no_reply");
    await post(node, "dev/7/reboot", "fresh");
    const pulled = await manage(node, "POST /consumers/work/pull?wait=60&max=5");
    expect(await pulled.json()).toMatchObject({ messages: [{ payload: "fresh" }] });
  });
});

describe("a request that names its reply topic with ?reply=", () => {
  it("takes the next message as its reply, never an earlier one, and a retry gets the same reply", async () => {
    const node = await started();
    const { client, next } = await deviceAt(node, { protocolVersion: 4 });
    const state = (payload: string) => client.publishAsync("stat/7", payload, { qos: 1, retain: true });
    await state("earlier");
    const asked = call(node, "now", "reply=stat/7", KEYED);
    await next();
    await Promise.all([state("next"), state("later")]);
    expect(await said(asked)).toBe("next");
    expect(await said(call(node, "now", "reply=stat/7", KEYED))).toBe("next");
  });

  it("accepts a reply that arrived between a timeout and the retry only if ?match= identifies it", async () => {
    const node = await started();
    const ask = (key: string, more = "") =>
      said(
        call(node, '{"id":1}', `reply=stat/7&timeout=300ms${more}`, { headers: { "idempotency-key": key } }),
      );
    // On a busy machine a request may time out before it is committed.
    for (const [key, more] of [
      ["plain", ""],
      ["matched", "&match=id"],
    ] as const)
      await expect.poll(() => ask(key, more)).toBe("424 no_reply");
    await post(node, "stat/7", "OFF");
    await post(node, "stat/7", '{"id":1}');
    await expect.poll(() => ask("matched", "&match=id")).toBe('{"id":1}');
    expect(await ask("plain")).not.toBe("OFF");
    await expect.poll(() => ask("plain")).toBe("424 no_reply");
  });

  it("may use a filter, and the Jangada-Topic header then names the topic of the reply, also on a retry", async () => {
    const node = await started();
    const device = await deviceAt(node);
    const ask = async (init = {}): Promise<unknown[]> => {
      const answer = await call(node, "now", "reply=dev/7/reboot/+", init);
      return [await said(answer), answer.headers.get("jangada-topic")];
    };
    const asked = ask(KEYED);
    await Promise.race([device.next(), asked]);
    await post(node, "dev/7/other", "no");
    await device.client.publishAsync("dev/7/reboot/rejeté", "busy", { qos: 1 });
    const rejected = ["busy", "dev/7/reboot/rejet%C3%A9"];
    expect([await asked, await ask(KEYED)]).toEqual([rejected, rejected]);
    device.echo();
    expect(await ask()).toEqual(["now", null]);
  });

  it("gets, with ?match=, the reply that has the same field value, whatever the order of the replies", async () => {
    const node = await started();
    const { client, got } = await deviceAt(node, { protocolVersion: 4 });
    const ids = ["9007199254740992", "9007199254740993", "7", '"7"'];
    const asked = ids.map((id) => said(call(node, `{"rpc":{"id":${id}}}`, "reply=stat/7&match=rpc.id")));
    await until(() => got.length === ids.length);
    const replies = ids.map((id) => `{"id":7, "volts":nan, "rpc": {"id": ${id}}}\0`);
    for (const reply of ["Online", '{"rpc":{"id":7', ...replies.toReversed()])
      client.publish("stat/7", reply);
    expect(await Promise.all(asked)).toEqual(replies);
  });

  it("skips a reply that has another request's Correlation Data", async () => {
    const node = await started();
    const device = await deviceAt(node);
    const asked = ["a", "b"].map((body) => said(call(node, body, "reply=stat/7")));
    for (const request of [await device.next(), await device.next()].reverse()) {
      expect(replyTopicIn(request)).toBe("stat/7");
      await device.answer(request, request.payload, { properties: { ...request.properties } });
    }
    expect(await Promise.all(asked)).toEqual(["a", "b"]);
  });
});
