/** Tests Idempotency-Key: a repeated publish is stored once and gets the same response. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { expectProblem } from "../../support/answers.ts";
import { callsTo } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { parsedResponse, problemCodeIn, RawConnection } from "../../support/raw-http.ts";

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost();
});
afterAll(() => host.close());

const { post } = callsTo(() => host.url);

const storedOf = (topic: string) =>
  host.broker.store.messages.filter((message) => message.topic.name === topic);

describe("Idempotency-Key", () => {
  const key = (value: string) => ({ "idempotency-key": value });

  it("a retry gets an identical response and appends nothing", async () => {
    const first = await post("idem", "x", "", key("k1"));
    const answer = await first.text();
    const again = await post("idem", "x", "", key("k1"));
    expect([again.status, await again.text()]).toEqual([201, answer]);
    expect([first, again].map(({ headers }) => headers.get("idempotent-replayed"))).toEqual([null, "true"]);
    expect(storedOf("idem")).toHaveLength(1);
  });

  it("works for batches as well", async () => {
    const headers = { ...key("k2"), "content-type": "application/x-ndjson" };
    const answers = [await post("idem", "1\n2", "", headers), await post("idem", "1\n2", "", headers)];
    const [first, again] = await Promise.all(answers.map((response) => response.text()));
    expect(again).toBe(first);
  });

  it.each([
    ["body", "idem2", "y", {}, ""],
    ["content type", "idem2", "x", { "content-type": "a/b" }, ""],
    ["option", "idem2", "x", {}, "?retain=true"],
  ])(
    "reusing a key with a different %s gets a 409 and appends nothing",
    async (name, topic, body, headers, query) => {
      await post("idem2", "x", "", key(`c-${name}`));
      const before = host.broker.head;
      const response = await post(topic, body, query, { ...headers, ...key(`c-${name}`) });
      await expectProblem(response, 409, "idempotency_conflict");
      expect(host.broker.head).toBe(before);
    },
  );

  it("is scoped to a topic, so two topics may use the same key", async () => {
    const offsets = [await post("idem4", "x", "", key("k4")), await post("idem5", "y", "", key("k4"))];
    expect(offsets.map(({ status }) => status)).toEqual([201, 201]);
  });

  it.each([
    ["empty", ""],
    ["too long", "k".repeat(256)],
  ])("a key that is %s gets a 400", async (_name, value) => {
    const raw = await RawConnection.open(host.port);
    raw.sendHead(
      "POST /topics/a/messages HTTP/1.1",
      "Host: x",
      `Idempotency-Key: ${value}`,
      "Content-Length: 1",
      "Connection: close",
    );
    expect(problemCodeIn(await raw.send("x").closed())).toBe("invalid_request");
  });

  it.each([
    ["sent twice with different values gets a 400", ["a", "b"], 400],
    ["sent twice with the same value gets a 400", ["a", "a"], 400],
    ["may contain a comma", ["a, b"], 201],
  ])("%s", async (_name, keys, status) => {
    const raw = await RawConnection.open(host.port);
    raw.sendHead(
      "POST /topics/keys/messages HTTP/1.1",
      "Host: x",
      ...keys.map((one) => `Idempotency-Key: ${one}`),
      "Content-Length: 1",
      "Connection: close",
    );
    const answer = parsedResponse(await raw.send("x").closed());
    expect([answer.status, JSON.parse(answer.body).code]).toEqual([
      status,
      status === 400 ? "invalid_request" : undefined,
    ]);
  });
});
