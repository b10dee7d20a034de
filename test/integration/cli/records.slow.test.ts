/** Tests that a topic's messages survive being exported by `jangada topics export` and published again by `jangada pub --records`. */
import { describe, expect, it, onTestFinished } from "vitest";
import { startTestNode } from "../../support/test-node.ts";
import { json, node, run } from "./support.ts";

interface Kept {
  readonly id: string;
  readonly offset: number;
  readonly timestamp: number;
}

/** Parses the records, without the fields that change on every publish. */
function lasting(lines: string, topic: string): readonly object[] {
  const records = lines.trimEnd().split("\n");
  return records.map((line) => {
    const { id, offset, timestamp, ...rest } = JSON.parse(line) as Kept;
    return { ...rest, topic };
  });
}

describe("a topic that is exported and published again", () => {
  it("keeps its order, payloads, content types and properties, and its original timestamps as a property", async () => {
    const { url, close } = await startTestNode();
    onTestFinished(close);
    const bodies: readonly (readonly [string | Uint8Array, Record<string, string>])[] = [
      ["oi\r\nolá\u0000\u007f", { "content-type": "text/plain; charset=utf-8" }],
      [new Uint8Array([0, 255, 10]), { "content-type": "application/octet-stream" }],
      ["", {}],
      ["✓", { "content-type": Buffer.from("text/✓").toString("latin1") }],
      [
        "answer me",
        {
          "jangada-user-property": "a%2Cb=c%3Dd, a%2Cb=%C3%A9",
          "jangada-response-topic": "r%20s/t",
          "jangada-correlation-data": "AAEC/w==",
        },
      ],
    ];
    for (const [body, headers] of bodies) {
      const answer = await fetch(`${url}/topics/a%2Fb/messages`, { method: "POST", body, headers });
      expect(answer.status).toBe(201);
    }
    const out = await run(["topics", "export", "a/b", "--url", url]);
    expect(lasting(out.stdout.toString(), "a/b")).toHaveLength(bodies.length);
    await fetch(`${url}/topics/a%2Fb`, { method: "DELETE" });
    const back = await run(["pub", "c", "--records", "--url", url], { input: out.stdout });
    expect(back).toMatchObject({ code: 0, stderr: "" });
    const again = await run(["topics", "export", "c", "--url", url]);
    const timed = `${out.stdout}`.trimEnd().replace(/.+/g, (line) => {
      const { timestamp, userProperties = [], ...rest } = JSON.parse(line);
      return JSON.stringify({
        ...rest,
        userProperties: [...userProperties, ["jangada-time", `${timestamp}`]],
      });
    });
    expect(lasting(again.stdout.toString(), "c")).toEqual(lasting(timed, "c"));
    await run(["pub", "d", "--records", "--url", url], { input: again.stdout });
    const third = await run(["topics", "export", "d", "--url", url]);
    expect(lasting(third.stdout.toString(), "c")).toEqual(lasting(timed, "c"));
  });
});

describe("export", () => {
  it("fetches every page, and reports messages that retention removed meanwhile", async () => {
    const gap = { after: "2-0-x", resumedAt: "5-0-x" };
    const { url, seen } = await node((request, response) => {
      if (!request.url.includes("/messages")) json(response, 200, { messages: [], topics: [], next: null });
      else if (request.url.includes("after="))
        json(response, 200, { messages: [{ id: "5" }], next: null, gap });
      else json(response, 200, { messages: [{ id: "1" }, { id: "2" }], next: "2-0-x" });
    });
    const { code, stdout, stderr } = await run(["topics", "export", "t", "--url", url]);
    expect({ code, stdout: stdout.toString() }).toEqual({
      code: 0,
      stdout: '{"id":"1"}\n{"id":"2"}\n{"id":"5"}\n',
    });
    expect(stderr).toContain(
      `gap: retention removed messages before they could be exported: ${JSON.stringify(gap)}`,
    );
    expect(seen.map((request) => request.url).filter((path) => path.includes("/messages"))).toEqual([
      "/topics/t/messages?limit=1000",
      "/topics/t/messages?limit=1000&after=2-0-x",
    ]);
  });
});

describe("pub --records", () => {
  it.each([
    [[], 1],
    [["--retain"], 0],
  ])(
    "with the flags %j, prints %i warning(s) that the records' retain flags are ignored",
    async (flags, times) => {
      const { url } = await node((_request, response) => json(response, 201, { ids: ["1", "2"] }));
      const input = '{"payload":"a","retain":true}\n'.repeat(2);
      const { code, stderr } = await run(["pub", "t", "--records", ...flags, "--url", url], { input });
      expect([code, stderr.split("without their retain flag").length - 1]).toEqual([0, times]);
    },
  );

  it("behind a proxy that blocks batches, publishes one record per request, with deterministic idempotency keys", async () => {
    const { url, seen } = await node((_request, response, number) =>
      number === 1 ? json(response, 404, {}) : json(response, 201, { id: `${number - 1}` }),
    );
    const input = '{"payload":"a","id":"9","retain":true}\n\n{"payloadBase64":"AP8="}\n';
    const { stdout } = await run(["pub", "t", "--records", "--key", "k", "--url", url], { input });
    expect(stdout.toString()).toBe("1\n2\n");
    expect(
      seen.slice(1).map(({ headers, body }) => [headers["idempotency-key"], body.toString("hex")]),
    ).toEqual([
      ["k-1", "61"],
      ["k-2", "00ff"],
    ]);
  });

  it.each([
    ["{", "it is not a JSON object"],
    ["[1]", "it is not a JSON object"],
    ['{"payload":1}', "it has no payload"],
  ])("stops at the invalid line %s and says how to skip it", async (line, why) => {
    const { url, seen } = await node((_request, response) => json(response, 201, { id: "1" }));
    const input = `{"payload":"a"}\n${line}\n{"payload":"b"}\n`;
    const { code, stderr } = await run(["pub", "t", "--records", "--url", url], { input });
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: expect.stringContaining(
        `input_failed: a line of the input cannot be published as a record: ${why}`,
      ),
    });
    expect(stderr).toContain("1 lines are done");
    expect(stderr).toContain("line 2 was refused, and --skip 2 leaves it out");
    expect(seen).toHaveLength(1);
  });

  it("still publishes a record whose properties are too large to add its timestamp", async () => {
    const { url, seen } = await node((_request, response) => json(response, 201, { id: "1" }));
    const record = { payload: "a", timestamp: 1.8e12, userProperties: [["a", "x".repeat(12_255)]] };
    const { code } = await run(["pub", "t", "--records", "--url", url], {
      input: `${JSON.stringify(record)}\n`,
    });
    expect([code, seen.length]).toEqual([0, 1]);
  });

  it.each([
    ['{"payload":"","contentType":"application/x-ndjson"}', "its type is application/x-ndjson"],
    ['{"payload":"","contentType":"a\\nb"}', "its type, or a user property, has a control character"],
    [
      '{"payload":"","userProperties":[["a","\\t"]]}',
      "its type, or a user property, has a control character",
    ],
    [
      JSON.stringify({ payload: "", userProperties: [["a", "x".repeat(13_000)]] }),
      "its properties do not fit into HTTP headers",
    ],
  ])("skips the unpublishable line %s, reports it and publishes the rest", async (line, why) => {
    const { url, seen } = await node((_request, response) => json(response, 201, { id: "1" }));
    const input = `{"payload":"a"}\n${line}\n{"payload":"b"}\n`;
    const { code, stderr } = await run(["pub", "t", "--records", "--url", url], { input });
    expect(stderr.split("\n")).toEqual([
      expect.stringContaining(`line 2 is left out, HTTP cannot publish it: ${why}`),
      "jangada: input_failed: 1 of the lines could not be published",
      "",
    ]);
    expect(code).toBe(1);
    expect(seen.map(({ body }) => body.toString())).toEqual(["a", "b"]);
  });
});
