/** Tests the parts of the client's history API that an app needs to pass messages on to its pages: JSON, cursors and `notBefore`. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import * as z from "zod";
import { type HistoryOptions, Jangada } from "../../../clients/js/src/index.ts";
import { Reply } from "../../../clients/js/src/publishing/requesting.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

let node: TestNode;
let client: Jangada;
let joinedAt = 0;
const ids = { a: "", b: "", c: "", d: "", e: "" };
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
  for (const name of ["a", "b", "c", "d", "e"] as const) {
    const { id, timestamp } = await client.publish("room", name);
    ids[name] = id;
    if (name === "c") joinedAt = timestamp;
    let now = timestamp;
    while (now === timestamp) now = (await client.publish("clock", "")).timestamp;
  }
});
afterAll(() => node.close());

async function read(options: HistoryOptions): Promise<string> {
  let text = "";
  for await (const message of client.history("room", options)) text += message.text();
  return text;
}

async function page(path: string) {
  const response = await fetch(`${node.url}${path}`);
  return { ...JSON.parse(await response.text()), link: response.headers.get("link") };
}

const jsonOf = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

it("JSON.stringify of a message gives the node's JSON record, and JSON.stringify of a reply gives its payload", async () => {
  await client.publish("json", new Uint8Array([255]), { correlationData: new Uint8Array([1]), event: "e" });
  await client.publish("json", 7, { retain: true, expiresSeconds: 600 });
  const messages = [];
  for await (const message of client.history("json")) messages.push(message);
  const [binary, expiring] = (await page("/messages?topic=json")).messages;
  expect(jsonOf(messages)).toMatchObject([
    { ...binary, publishedAt: new Date(binary.timestamp).toISOString() },
    { ...expiring, expiresAt: new Date(expiring.expiresAt).toISOString() },
  ]);
  expect(jsonOf(Object.assign(messages[0]!, { seen: true }))).toMatchObject({ seen: true });
  expect(jsonOf(await client.retained("json", { schema: z.number() }))).toMatchObject({
    payload: "7",
    value: 7,
    version: expiring.id,
    isRetained: true,
    userProperties: [],
  });
  const replies = [65, 255].map((byte) => new Reply(new Uint8Array([byte]), () => null));
  expect(jsonOf(replies)).toMatchObject([{ payload: "A" }, { payloadBase64: "/w==" }]);
});

it.each([".c2lnbmF0dXJl-_12", "~retained~open.a.b", "~end"])(
  "history accepts an event id with the suffix %s",
  async (suffix) => {
    const range = { after: ids.a + suffix, before: ids.d + suffix };
    expect(await read(range)).toBe("bc");
    expect((await page(`/messages?topic=room&${new URLSearchParams(range)}`)).messages).toHaveLength(2);
  },
);

describe("the history option notBefore", () => {
  it("excludes older messages from every kind of history range", async () => {
    const ranges = [
      {},
      { after: ids.a },
      { since: 0 },
      { after: ids.d },
      { before: ids.e, last: 9 },
      { before: ids.b },
    ];
    for (const notBefore of [joinedAt, new Date(joinedAt), new Date(joinedAt).toISOString()])
      expect(await Promise.all(ranges.map((it) => read({ ...it, notBefore })))).toEqual([
        "cde",
        "cde",
        "cde",
        "e",
        "cd",
        "",
      ]);
  });

  it.each(["/messages", "/topic/messages"])(
    "excludes older messages from the pages and paging links of %s",
    async (route) => {
      const path = `${route}?topic=room&notBefore=${joinedAt}`;
      expect(await page(`${path}&after=${ids.a}&limit=1`)).toMatchObject({
        messages: [{ payload: "c" }],
        link: expect.stringContaining(`notBefore=${joinedAt}`),
      });
      expect(await page(`${path}&before=${ids.d}`)).toMatchObject({
        messages: [{ payload: "c" }],
        previous: null,
      });
    },
  );

  it.each([null, "", "10m", "2030-01-31 18:00:00", 1_900_000_000, new Date(Number.NaN)])(
    "refuses %j",
    async (notBefore) => {
      await expect(read({ notBefore } as HistoryOptions)).rejects.toMatchObject({ code: "invalid_request" });
    },
  );
});
