import { createServer } from "node:http";
import { Duplex } from "node:stream";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { readWholePost } from "../../../src/protocols/http/server/shortcut.ts";
import { sample } from "../../support/effort.ts";

const post = (...lines: string[]): string =>
  ["POST /a?b HTTP/1.1", "Host: x", "Content-Length: 2", ...lines, "", "hi"].join("\r\n");
const read = (text: string) => readWholePost(Buffer.from(text, "latin1"));

it("the fast HTTP parser reads the target, headers and body of a complete POST", () => {
  expect(read(post("connection: Keep-Alive", "X-Two: a: b"))).toEqual({
    url: "/a?b",
    headers: { host: "x", "content-length": "2", connection: "Keep-Alive", "x-two": "a: b" },
    body: Buffer.from("hi"),
  });
});

it.each([
  ["incomplete headers", post().slice(0, 30)],
  ["an incomplete body", post().slice(0, -1)],
  ["a byte after the body", `${post()}P`],
  ["a second request", post() + post()],
  ["another method", post().replace("POST", "PUT")],
  ["HTTP/1.0", post().replace("1.1", "1.0")],
  ["an absolute target", post().replace("/a", "http://x/a")],
  ["no Host", post().replace("Host", "Guest")],
  ["no length", post().replace("Content-Length", "Length")],
  ["a length with a sign", post().replace(": 2", ": +2")],
  ["two lengths", post("content-length: 2")],
  ["any header twice", post("A: 1", "a: 2")],
  ["chunked encoding", post("Transfer-Encoding: chunked")],
  ["a space before the colon", post("Transfer-Encoding : chunked")],
  ["a bare line feed", post("A: b\nTransfer-Encoding: chunked")],
  ["a folded line", post("A: b", " c")],
  ["a non-ASCII byte", post("A: \xe4")],
  ["compression", post("Content-Encoding: gzip")],
  ["an Expect header", post("Expect: 100-continue")],
  ["an upgrade", post("Upgrade: h2c")],
  ["Connection: close", post("Connection: close")],
  ["Proxy-Connection: close", post("Proxy-Connection: close")],
  ["very long headers", post(`A: ${"b".repeat(9_000)}`)],
])("input with %s falls back to Node's parser", (_name, text) => {
  expect(read(text)).toBeNull();
});

/** Parses the text with Node's HTTP server, and returns the requests that it finds, or its error. */
async function readByNode(text: string): Promise<unknown[]> {
  const found: unknown[] = [];
  const server = createServer((request, response) => {
    const one = { url: request.url, headers: { ...request.headers }, body: Buffer.alloc(0) };
    found.push(response.shouldKeepAlive ? one : "the last");
    request.on("data", (chunk) => Object.assign(one, { body: Buffer.concat([one.body, chunk]) }));
  });
  server.on("clientError", (error) => found.push(error));
  const stream = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
  server.emit("connection", stream);
  stream.push(Buffer.from(text, "latin1"));
  await new Promise(setImmediate);
  stream.destroy();
  return found;
}

it("the fast HTTP parser agrees with Node's parser on every request that it accepts", async () => {
  const piece = fc.oneof(
    fc.constantFrom(
      "",
      " ",
      "\t",
      "\r",
      "\n",
      "\r\n",
      ":",
      ",",
      "0",
      "\r\nA: b",
      "\r\nCookie: c",
      "\r\n\r\n",
    ),
    fc.integer({ min: 0, max: 255 }).map((code) => String.fromCharCode(code)),
  );
  const whole = post("Connection: keep-alive", "Content-Type: a/b; c=d", "Idempotency-Key: k");
  const edit = fc.tuple(fc.nat(whole.length), fc.nat(1), piece);
  let accepted = 0;
  await fc.assert(
    fc.property(fc.array(edit, { minLength: 1, maxLength: 3 }), async (edits) => {
      const text = edits.reduce((so, [at, cut, put]) => so.slice(0, at) + put + so.slice(at + cut), whole);
      const ours = read(text);
      if (ours === null) return;
      accepted += 1;
      expect(await readByNode(text + post())).toEqual([ours, read(post())]);
    }),
    { seed: 1, numRuns: sample(3_000, 200_000) },
  );
  expect(accepted).toBeGreaterThan(100);
});
