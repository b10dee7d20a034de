/** Tests what a webhook's error quotes from the response, and that it quotes no secret. */
import { expect, it } from "vitest";
import { makeDestination, readDestination } from "../../../src/protocols/webhook/destination.ts";
import { outcomeOfResponse } from "../../../src/protocols/webhook/outcome.ts";
import { type Call, receiver } from "../../support/endpoints.ts";
import { testSender } from "./support.ts";

const REASON = "the endpoint answered 422 Unprocessable Entity";

/** Returns the reason for a 422 whose body `bodyOf` makes, from a webhook with these settings. */
async function reasonFor(
  bodyOf: (call: Call, secret: string) => string | Buffer,
  given: object = {},
  path = "/hook",
) {
  const { url } = await receiver((call, response) => {
    response.writeHead(422).end(bodyOf(call, readDestination(destination).secret));
    return undefined;
  });
  const address = path.includes("@") ? url.replace("//", `//${path}`) : url + path;
  const { destination } = makeDestination({ url: address, body: "record", ...given }, "");
  const outcome = await testSender().send(url, { destination });
  return outcome.kind === "done" ? "" : outcome.reason;
}

it.each([
  ['{"code":42207,"http":422,"error":"unknown tag","link":"https://example.com"}', "unknown tag"],
  ['{"ok":false,"description":"message thread not found"}', "message thread not found"],
  ['{"error":{"message":"Größe \\"XL\\" fehlt"}}', "Größe 'XL' fehlt"],
  ['{"errors": ["too old"]}', "{'errors':['too old']}"],
  ["invalid_payload\r\n", "invalid_payload"],
  ["one\n\x1b[2Jtwo\u202e\u2028three", "one [2Jtwo three"],
  ["word ".repeat(9_000), `${"word ".repeat(40)}...`],
])("an error response with body number %# is quoted as one short line", async (body, said) => {
  expect(await reasonFor(() => body)).toBe(`${REASON} (it said: "${said}")`);
});

it.each([
  ["empty", ""],
  ["the status text", "Unprocessable Entity\n"],
  ["a web page", "\n<!DOCTYPE html><title>Error</title>"],
  ["binary", Buffer.from("1f8b0800ffee", "hex")],
])("an error response that is %s is not quoted", async (_, body) => {
  expect(await reasonFor(() => body)).toBe(REASON);
});

it.each<[string, (call: Call, secret: string) => string, object, string, string]>([
  [
    "the path and query",
    ({ path }) => `no ${path}`,
    {},
    "/api/k9-opal?key=quartz&x1",
    "no /api/***-***?key=***&***",
  ],
  ["an encoded path", ({ path }) => encodeURIComponent(path).toUpperCase(), {}, "/quartz", "%***"],
  ["a decoded path", ({ path }) => decodeURIComponent(path), {}, "/gr%C3%BCn", "/***"],
  [
    "the Basic credentials",
    ({ headers }) => `${headers.authorization} is eve:opal`,
    {},
    "eve:opal@",
    "Basic ***= is ***:***",
  ],
  [
    "a shortened token",
    () => "Bearer key quartzi... expired",
    { headers: { Authorization: "Bearer quartzite77" } },
    "/",
    "Bearer key ***... expired",
  ],
  ["the signing secret", (_, secret) => `expected ${secret.replace(/=$/, "0")}`, {}, "/", "expected ***"],
  [
    "an ntfy topic that is an ordinary word",
    () => "topic events is full",
    { preset: "ntfy" },
    "/events",
    "topic *** is full",
  ],
])("an error response that echoes %s is quoted with it masked", async (_, bodyOf, given, path, said) => {
  expect(await reasonFor(bodyOf, given, path)).toContain(`(it said: "${said}")`);
});

it.each([
  ["a self-hosted ntfy", "http://nas.example/a", 401, '{"code":40101,"http":401}', "down"],
  ["a public notification service", "https://discord.com/api/webhooks/1/a", 401, "", "down"],
  ["any other receiver", "http://crm.example", 401, '{"error":"unknown tenant"}', "refused"],
  ["any other receiver", "http://crm.example", 403, "", "refused"],
])(
  "for a webhook without a preset to %s (%s), status %i with the body %j has the outcome '%s'",
  (_, url, status, body, kind) => {
    expect(outcomeOfResponse(status, {}, new URL(url), 0, { body }).kind).toBe(kind);
  },
);
