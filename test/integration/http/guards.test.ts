/** Tests which unknown parameters, headers and fields a route rejects or ignores. guarantees/guards.slow.test.ts covers all routes. */
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { ask, type Headers } from "./access/closed-host.ts";

const PUBLISH = "POST /topics/heat/messages";
const DELETE = "DELETE /topics/heat";
const STALE = { "If-Match": '"1-0-zzzz"' };
const MESSAGE = { topic: "heat", payload: "1" };

/** Sends a request to a node whose topic `heat` has one message. */
async function tried(line: string, headers: Headers = {}, body?: unknown) {
  const host = await autoClose(startHttpHost());
  await ask(host.url, PUBLISH, {}, "1");
  const answer = await ask(host.url, line, headers, body);
  return { ...answer, isChanged: host.broker.topics.get("heat")?.nextOffset !== 1 };
}

it.each<[line: string, cause: string, headers?: Headers, body?: unknown]>([
  [`${DELETE}?before=30d`, "?before= is unknown to this route, so nothing was changed"],
  [`${DELETE}?dryRun=true`, "?dryRun="],
  [`${DELETE}?keep=10`, "it takes no parameters"],
  [`${DELETE}?_before=30d`, "?_before="],
  [`${DELETE}?topic=heat/old`, "differs from the topic in the path"],
  [DELETE, "reads no body", {}, { before: "30d" }],
  [DELETE, "x-dry-run", { "X-Dry-Run": "true" }],
  ["DELETE /topic?topic=heat", "if-match", STALE],
  ["DELETE /topic?topic=heat&T", "%26"],
  ["DELETE /topics?prefix=heat&dry_run=1", "write ?preview=true"],
  ["POST /transactions", '"if" in the body', STALE, { publish: [MESSAGE] }],
  [
    "POST /transactions",
    "jangada-if-match",
    {},
    { publish: [{ ...MESSAGE, userProperties: [["jangada-if-match", "*"]] }] },
  ],
  [`${PUBLISH}?a&b&c&d&e&f&g&h&i&if_match=1`, "?if_match="],
  [`${PUBLISH}?version=1-0-zzzz`, "?version="],
  [`${PUBLISH}?idempotencyKey=1`, "?idempotencyKey="],
  [`${PUBLISH}?retain=true&ttl=30`, "write ?expires=", { "If-None-Match": "*" }, "me"],
  [PUBLISH, "its conditions are If-Match and If-None-Match", { "If-Version": "3" }],
  [PUBLISH, "jangada-if-none-match", { "Jangada-User-Property": "jangada-if-none-match=*" }],
  ["POST /topics/heat/records", '"ifVersion"', {}, { ...MESSAGE, ifVersion: "1-0-zzzz" }],
])(
  "the request %s, whose safeguard the route cannot honour, gets a 400 that says %j",
  async (line, cause, headers, body) => {
    expect(await tried(line, headers, body)).toMatchObject({
      status: 400,
      json: { detail: expect.stringContaining(cause) },
      isChanged: false,
    });
  },
);

it.each<[line: string, headers?: Headers, body?: unknown]>([
  [`${DELETE}?_=1&t=2&cb=3&nocache&1700000000&0.25`, { "If-Modified-Since": "0" }],
  [`${DELETE}?7`],
  [`${DELETE}?force=true&yes&reason=moved`],
  [`${DELETE}?topic=heat&dryRun=false&access_token=x`, { "If-Match": "*", "Idempotency-Key": "k" }, {}],
  ["DELETE /topics?prefix=heat&_=1"],
  [`${PUBLISH}?ttl=5&source=hall&from=7&version=2.1&iface=eth0&dryer=on`, { "If-Range": "x" }],
  [PUBLISH, { "Jangada-User-Property": "if-match=1,jangada-version=2" }],
  ["POST /topics/heat/records", {}, { ...MESSAGE, id: "1-0-zzzz", receipt: "r", expiresAt: 1 }],
])(
  "the request %s succeeds, because its unknown parameters or fields are harmless",
  async (line, headers, body) => {
    expect(await tried(line, headers, body)).toMatchObject({ outcome: expect.any(Number), isChanged: true });
  },
);

it.each<[line: string, headers: Headers, warning: string | null]>([
  [DELETE, { "Idempotency-Key": "k" }, "ignores Idempotency-Key"],
  [`${PUBLISH}?key=k`, {}, "send the header Idempotency-Key"],
  [PUBLISH, { "Idempotency-Key": "k" }, null],
])(
  "%s with the headers %j gets a warning only if the route ignores its idempotency key",
  async (line, sent, warning) => {
    const { headers, isChanged } = await tried(line, sent);
    expect([isChanged, headers.get("jangada-warning")]).toEqual([
      true,
      warning && expect.stringContaining(warning),
    ]);
  },
);

it("every JSON request schema in the OpenAPI forbids unknown fields, apart from a few known exceptions", async () => {
  const { paths, components } = (await tried("GET /openapi.json")).json;
  const isOpen = (schema: unknown): boolean => {
    if (!(schema instanceof Object)) return false;
    if ("$ref" in schema) return isOpen(components.schemas[String(schema.$ref).split("/").at(-1) ?? ""]);
    const isClosed = "additionalProperties" in schema && schema.additionalProperties === false;
    return ("properties" in schema && !isClosed) || Object.values(schema).some(isOpen);
  };
  const open = Object.values<Record<string, { operationId: string; requestBody?: object }>>(paths)
    .flatMap((methods) => Object.values(methods))
    .filter(({ requestBody }) => isOpen(requestBody));
  // These routes are the exceptions: `checkIssuer` validates a token issuer later, and a patch may have any fields.
  expect(open.map(({ operationId }) => operationId)).toEqual([
    "patchRetained",
    "applyAccess",
    "setIssuer",
    "changeIssuer",
    "patchRetainedInQuery",
  ]);
});
