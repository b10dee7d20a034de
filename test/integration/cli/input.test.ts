/** Tests how input lines are split into batches. A batch ends at a line count, at a size, or when the input pauses or ends. */
import { PassThrough } from "node:stream";
import { describe, expect, it, test } from "vitest";
import { ClientFailure } from "../../../src/cli/base/failure.ts";
import { lineBatches, readAll } from "../../../src/cli/base/input.ts";

async function* chunks(...parts: string[]): AsyncGenerator<Uint8Array> {
  for (const part of parts) yield Buffer.from(part);
}

async function batchesOf(parts: string[], linesMax: number, bytesMax = 1_000): Promise<string[]> {
  const batches: string[] = [];
  for await (const { body, lines } of lineBatches(chunks(...parts), {
    linesMax,
    bytesMax,
    lineBytesMax: 8,
    idleMs: null,
  })) {
    expect(lines).toBe(Buffer.from(body).toString().split("\n").length - 1);
    batches.push(Buffer.from(body).toString());
  }
  return batches;
}

describe("splitting input into batches of lines", () => {
  test.each<[string, string[], number, number, string[]]>([
    ["empty input", [], 10, 100, []],
    ["one line", ["a\n"], 10, 100, ["a\n"]],
    ["a last line without a newline", ["a\nb"], 10, 100, ["a\nb\n"]],
    ["a line split across chunks", ["a", "b", "c\nd", "\n"], 10, 100, ["abc\nd\n"]],
    ["empty lines", ["\n\r\n \na\n\n"], 10, 100, ["a\n"]],
    ["input over the line limit", ["a\nb\nc\n"], 2, 100, ["a\nb\n", "c\n"]],
    ["input over the byte limit", ["aaa\nbbb\nc\n"], 10, 8, ["aaa\nbbb\n", "c\n"]],
    ["a line longer than a batch", ["a\nbbbbbb\nc\n"], 10, 4, ["a\n", "bbbbbb\n", "c\n"]],
    ["non-ASCII bytes", ["\u00ff\n"], 10, 100, ["\u00ff\n"]],
  ])("gives the expected batches for %s", async (_what, parts, linesMax, bytesMax, expected) => {
    expect(await batchesOf(parts, linesMax, bytesMax)).toEqual(expected);
  });

  it("skips the first linesSkipped lines, but counts their bytes", async () => {
    const limits = { linesMax: 10, bytesMax: 100, lineBytesMax: 100, idleMs: null, linesSkipped: 2 };
    const { value } = await lineBatches(chunks("a\n\nb", "b\nc\nd"), limits).next();
    expect(value).toEqual({ body: Buffer.from("c\nd\n"), lines: 2, inputBytes: 10 });
  });

  it("rejects a line over the size limit", async () => {
    await expect(batchesOf(["aaaa", "bbbb", "\n"], 10)).rejects.toBeInstanceOf(ClientFailure);
  });

  it("yields a partial batch when the input pauses", async () => {
    const input = new PassThrough();
    const batches = lineBatches(input, { linesMax: 10, bytesMax: 100, lineBytesMax: 100, idleMs: 1 });
    input.write("a\nb\nc");
    expect((await batches.next()).value).toMatchObject({ lines: 2 });
    input.end("d\n");
    expect((await batches.next()).value).toEqual({
      body: Buffer.from("cd\n"),
      lines: 1,
      inputBytes: 3,
    });
    expect(await batches.next()).toMatchObject({ done: true });
  });

  it("rethrows an error of the input stream", async () => {
    async function* failing(): AsyncGenerator<Uint8Array> {
      yield Buffer.from("a\n");
      throw new Error("torn");
    }
    const batches = lineBatches(failing(), { linesMax: 1, bytesMax: 100, lineBytesMax: 100, idleMs: 1 });
    expect((await batches.next()).value).toMatchObject({ lines: 1 });
    await expect(batches.next()).rejects.toThrow("torn");
  });
});

describe("reading the whole input", () => {
  it("joins the chunks", async () => {
    expect(Buffer.from(await readAll(chunks("a", "b"), 2)).toString()).toBe("ab");
  });

  it("rejects input over the size limit with payload_too_large", async () => {
    await expect(readAll(chunks("a", "bc"), 2)).rejects.toMatchObject({ code: "payload_too_large" });
  });
});
