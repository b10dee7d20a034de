/** Tests that a malformed or unsafe JSON body is refused as a whole, and changes nothing. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { expectProblem } from "../../support/answers.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost();
});
afterAll(() => host.close());

const post = (body: string | Uint8Array): Promise<Response> =>
  fetch(`${host.url}/topics`, { method: "POST", body, headers: { "content-type": "application/json" } });

it.each<[string, string | Uint8Array]>([
  ["a name that is not UTF-8", Buffer.from('{"name":"\xff"}', "latin1")],
  ["an overlong escape of a slash in a name", Buffer.from('{"name":"a\xc0\xafb"}', "latin1")],
  ["an encoded surrogate in a name", Buffer.from('{"name":"\xed\xa0\x80"}', "latin1")],
  ["a name that ends within a character", Buffer.from('{"name":"a\xe2\x98"}', "latin1")],
  ["UTF-16", Buffer.from('\ufeff{"name":"wide"}', "utf16le")],
  ["deeply nested unclosed arrays", "[".repeat(60_000)],
  ["deeply nested arrays", `${"[".repeat(30_000)}${"]".repeat(30_000)}`],
  ["deeply nested objects as the name", `{"name":${'{"a":'.repeat(9_000)}1${"}".repeat(9_000)}}`],
  ["a __proto__ key", '{"name":"proto","__proto__":{"retention":{}}}'],
  ["a constructor key", '{"name":"proto","constructor":{"prototype":{}}}'],
  ["a number that overflows to Infinity", '{"name":"big","retention":{"ageMs":1e400}}'],
  ["an integer above 2^53", '{"name":"big","retention":{"bytes":9007199254740993}}'],
  ["two JSON values", '{"name":"one"}{"name":"two"}'],
])("a body with %s gets a 400 and creates no topic", async (_name, body) => {
  await expectProblem(await post(body), 400, "invalid_request");
  expect(host.broker.topics.page("", null, 10)).toEqual([]);
});
