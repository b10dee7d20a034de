/** Tests that text files with Windows or classic Mac encodings and line endings give the same messages, and that binary lines are kept. */
import { Readable } from "node:stream";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { readAll } from "../../../src/cli/base/input.ts";
import { normalizeLines } from "../../../src/cli/pub/normalize-lines.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { run } from "./support.ts";

const TEXT = "上海 🌊\nSão Paulo\n";
const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, "utf16le");
const latin1 = (text: string): Buffer => Buffer.from(text, "latin1");

describe.each([
  ["whole", (bytes: Buffer) => [bytes]],
  ["byte by byte", (bytes: Buffer) => [...bytes].map((byte) => Buffer.of(byte))],
])("input that arrives %s", (_how, cut) => {
  const plain = (bytes: Buffer) =>
    readAll(normalizeLines({ bytes: Readable.from(cut(bytes)), length: null }).bytes, 1_000);

  it.each([
    ["a byte-order mark", Buffer.from(`\ufeff${TEXT}`)],
    ["CR", Buffer.from(TEXT.replaceAll("\n", "\r"))],
    ["UTF-16LE", utf16(TEXT)],
    ["UTF-16BE", utf16(TEXT).swap16()],
    ["UTF-16 with CR", utf16(TEXT.replaceAll("\n", "\r"))],
  ])("is converted from %s", async (_what, bytes) => {
    expect(await plain(bytes)).toEqual(Buffer.from(TEXT));
  });

  it.each([
    "",
    "a",
    "a\rb\nc\r\n",
    "\x01\r\x02",
    "\xff\xfe\x01\x02\n\x80\n",
    "\xff\xfe",
    "a\n\xef\xbb\xbfb\n",
  ])("is unchanged when its bytes are %j", async (text) =>
    expect(await plain(latin1(text))).toEqual(latin1(text)),
  );

  it.each([
    ["truncated UTF-16", utf16("ab").subarray(0, -1)],
    ["a lone surrogate", utf16("a\ud800\n")],
    ["UTF-32", utf16("\0a\0\n\0")],
  ])("is refused when it contains %s", async (_what, bytes) => {
    await expect(plain(bytes)).rejects.toThrow("save it as UTF-8");
  });
});

it.each([Buffer.from("a\n"), utf16("a\n")])(
  "normalizeLines yields the first line while the pipe is still open (%#)",
  async (line) => {
    const pipe = new Readable({ read: () => undefined });
    pipe.push(line);
    const input = normalizeLines({ bytes: pipe, length: 10 * line.length });
    expect((await input.bytes[Symbol.asyncIterator]().next()).value).toEqual(Buffer.from("a\n"));
    expect(input.length).toBe(20);
  },
);

describe("pub", () => {
  let node: TestNode;
  let topics = 0;
  beforeAll(async () => {
    node = await startTestNode();
  });
  afterAll(() => node.close());

  it.each([
    ["--ndjson", utf16("é\r\nb\r\n"), [{ payload: "é" }, { payload: "b" }], /^$/],
    [
      "--ndjson",
      latin1("é\r\n"),
      [{ payloadBase64: "6Q==" }],
      /not UTF-8 text and is published byte for byte/,
    ],
    [
      "--records",
      Buffer.from('\ufeff{"payload":"é"}\r{"payload":"b"}'),
      [{ payload: "é" }, { payload: "b" }],
      /^$/,
    ],
    [
      "--records",
      latin1('{"payload":"a"}\n{"payload":"é"}\n'),
      [{ payload: "a" }],
      /save the input as UTF-8.*line 2/,
    ],
    ["-", utf16("a\r"), [{ payloadBase64: utf16("a\r").toString("base64") }], /^$/],
  ])(
    "%s converts Windows and Mac text, and reports input that is not UTF-8 (%#)",
    async (flag, input, messages, said) => {
      topics += 1;
      const { stderr } = await run(["pub", `t${topics}`, flag, "--url", node.url], { input });
      expect(stderr).toMatch(said);
      expect(await (await fetch(`${node.url}/topics/t${topics}/messages`)).json()).toMatchObject({
        messages,
      });
    },
  );
});
