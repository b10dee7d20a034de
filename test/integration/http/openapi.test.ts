/** Tests that /openapi.json is complete OpenAPI 3.1 and matches the routes. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

type Json = { readonly [key: string]: Json } & { readonly [at: number]: Json };
interface Operation {
  readonly operationId: string;
  readonly summary: string;
  readonly tags: readonly string[];
  readonly parameters?: readonly {
    readonly name: string;
    readonly in: string;
    readonly required?: boolean;
  }[];
  readonly responses: Readonly<
    Record<string, { readonly description: string; readonly content?: Record<string, { schema: object }> }>
  >;
  readonly requestBody?: { readonly content: Record<string, object> };
}
interface Document {
  readonly openapi: string;
  readonly info: object;
  readonly servers: readonly object[];
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, object>> };
}

let host: HttpHost;
let document: Document;
beforeAll(async () => {
  host = await startHttpHost();
  const response = await fetch(`${host.url}/openapi.json`);
  expect(response.headers.get("content-type")).toMatch(/^application\/json/);
  const text = await response.text();
  const { responses } = JSON.parse(text).components;
  document = JSON.parse(text, (_key, value) =>
    value?.$ref?.startsWith("#/components/responses/") ? responses[value.$ref.split("/").at(-1)] : value,
  );
});
afterAll(() => host.close());

const operations = (): [string, string, Operation][] =>
  Object.entries(document.paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]): [string, string, Operation] => [
      method,
      path,
      operation,
    ]),
  );

/** Returns every value of a key, at any depth. */
function valuesOf(key: string, value: unknown): unknown[] {
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([name, inner]) => [
    ...(name === key ? [inner] : []),
    ...valuesOf(key, inner),
  ]);
}

it("the OpenAPI document lists every route of the API", () => {
  expect(document.openapi).toBe("3.1.0");
  expect(
    operations()
      .map(([method, path]) => `${method.toUpperCase()} ${path}`)
      .sort(),
  ).toEqual(
    [
      ...["GET /overview", "DELETE /topics"],
      ...["GET /retention", "PUT /retention", "DELETE /retention", "GET /retention/why"],
      ...["GET /retention/preview", "POST /retention/apply", "POST /removals/count"],
      ...["GET /schemas", "PUT /schemas", "POST /schemas", "DELETE /schemas", "POST /schemas/check"],
      ...["GET /delayed", "DELETE /delayed", "DELETE /delayed/all"],
      ...["GET /presence/clients", "PUT /presence/clients"],
      ...["GET /alarms", "POST /alarms/{name}/mute", "POST /alarms/{name}/forget"],
      ...["GET", "PUT", "DELETE"].map((method) => `${method} /alarms/{name}`),
      "GET /imported",
      ...["GET", "POST", "DELETE"].flatMap((method) => [
        `${method} /topic/imported`,
        `${method} /topics/{topic}/imported`,
      ]),
      "GET /consumers",
      ...["GET", "PUT", "PATCH", "DELETE"].map((method) => `${method} /consumers/{name}`),
      ...["pull", "ack", "redrive", "discard", "rotate", "test"].map(
        (act) => `POST /consumers/{name}/${act}`,
      ),
      ...["failing", "dead", "jobs/{id}"].map((part) => `GET /consumers/{name}/${part}`),
      ...["redrive", "discard"].map((act) => `POST /consumers/{name}/jobs/{id}/${act}`),
      ...["GET /backup/estimate", "POST /backup/failure"],
      ...["POST /backup", "POST /backup/confirm", "POST /erasure"],
      ...["GET /damage", "POST /damage/check", "POST /damage/give-up"],
      ...["POST /topics/{topic}/records", "POST /topic/records"],
      ...["POST /topics/{topic}/requests", "POST /topic/requests"],
      ...["POST /tickets", "POST /stream-key", "GET /pins", "PUT /pins"],
      ...["GET /login", "POST /login", "POST /logout", "GET /access", "PUT /access", "POST /access/import"],
      ...["GET", "POST", "PATCH", "DELETE"].map((method) => `${method} /access/users`),
      ...["GET", "POST", "DELETE"].map((method) => `${method} /access/grants`),
      ...["GET", "POST", "DELETE"].map((method) => `${method} /access/deny`),
      ...["GET", "PUT", "PATCH", "DELETE"].map((method) => `${method} /access/issuers`),
      ...["GET", "POST", "DELETE"].map((method) => `${method} /access/revocations`),
      ...["GET", "POST", "DELETE"].map((method) => `${method} /access/revoked-certificates`),
      ...["GET /access/limits", "PATCH /access/limits", "GET /access/usage", "GET /access/why"],
      ...["GET /session", "DELETE /session", "DELETE /client"],
      "DELETE /clients/{id}",
      "DELETE /sessions/{id}",
      "DELETE /cluster/members/{id}",
      "DELETE /topic",
      "DELETE /topics/{topic}",
      "GET /client",
      "GET /clients",
      "GET /clients/{id}",
      "GET /cluster/clients",
      "GET /trace",
      "GET /cluster",
      "GET /healthz",
      "GET /messages",
      "GET /metrics",
      "GET /mqtt",
      "GET /node",
      "GET /openapi.json",
      "GET /readyz",
      "GET /retained",
      "GET /series",
      "GET /sessions",
      "GET /sessions/{id}",
      "GET /shares",
      "PUT /shares",
      ...["GET", "PUT", "PATCH", "DELETE"].map((method) => `${method} /share`),
      ...["GET /share/failing", "GET /share/dead", "GET /share/jobs/{id}"],
      ...["redrive", "discard"].flatMap((verb) => [`POST /share/${verb}`, `POST /share/jobs/{id}/${verb}`]),
      "GET /stream",
      "GET /topics",
      "GET /topic",
      "GET /topic/messages",
      "GET /topic/retained",
      "GET /topic/retained/payload",
      ...["PATCH /topic/retained", "PATCH /topics/{topic}/retained", "POST /transactions"],
      "GET /topic/series",
      "GET /topic/stream",
      "GET /topics/{topic}",
      "GET /topics/{topic}/messages",
      "GET /topics/{topic}/retained",
      "GET /topics/{topic}/retained/payload",
      "GET /topics/{topic}/series",
      "GET /topics/{topic}/stream",
      "GET /tree",
      "PATCH /topic",
      "PATCH /topics/{topic}",
      "POST /cluster/check",
      "POST /cluster/leader",
      "POST /cluster/members",
      "POST /cluster/members/{id}/promote",
      "POST /stream",
      "POST /streams",
      "POST /topics",
      "POST /topic/messages",
      "POST /topics/{topic}/messages",
    ].sort(),
  );
});

it("every OpenAPI operation has a unique id, a summary, its path parameters and its responses", () => {
  const ids = operations().map(([, , { operationId }]) => operationId);
  expect(new Set(ids).size).toBe(ids.length);
  for (const [method, path, { summary, tags, responses, parameters = [] }] of operations()) {
    const where = `${method} ${path}`;
    expect([where, summary.length > 0, tags.length]).toEqual([where, true, 1]);
    expect([where, Object.keys(responses).some((status) => /^(?:101|2)/.test(status))]).toEqual([
      where,
      true,
    ]);
    const inPath = [...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => name);
    const described = parameters.filter((one) => one.in === "path").map(({ name }) => name);
    expect([where, described]).toEqual([where, inPath]);
    for (const [status, { description, content }] of Object.entries(responses)) {
      expect(description).not.toBe("");
      const types = Object.keys(content ?? {});
      if (Number(status) >= 400) expect(types).toEqual(["application/problem+json"]);
      if (status === "204" || status === "202") expect(types).toEqual([]);
    }
  }
});

it("the OpenAPI document has no dangling $ref, and uses neither nullable nor $id", () => {
  const references = valuesOf("$ref", document).map(String);
  expect(references.length).toBeGreaterThan(20);
  for (const reference of references) {
    const [root, components, schemas, name = ""] = reference.split("/");
    expect([root, components, schemas]).toEqual(["#", "components", "schemas"]);
    expect(document.components.schemas).toHaveProperty(name);
  }
  expect(valuesOf("nullable", document)).toEqual([]);
  expect(valuesOf("$id", document)).toEqual([]);
});

describe("a publish", () => {
  it("is documented with its parameters, headers, bodies and statuses", () => {
    const publish = document.paths["/topics/{topic}/messages"]?.["post"];
    const parameters = publish?.parameters?.map(({ name, in: place }) => `${place} ${name}`).sort();
    expect(parameters).toEqual(
      [
        "header Idempotency-Key",
        "header traceparent",
        "header tracestate",
        "header If-Match",
        "header If-None-Match",
        "header Jangada-Correlation-Data",
        "header Jangada-Response-Topic",
        "header Jangada-User-Property",
        "path topic",
        "query ack",
        "query at",
        "query delay",
        "query every",
        "query cron",
        "query zone",
        "query end",
        "query event",
        "query key",
        "query expires",
        "query qos",
        "query retain",
        "query retained",
        "query strings",
      ].sort(),
    );
    expect(Object.keys(publish?.requestBody?.content ?? {})).toEqual([
      "text/plain",
      "application/json",
      "application/octet-stream",
      "*/*",
      "application/x-ndjson",
    ]);
    expect(Object.keys(publish?.responses ?? {})).toEqual(
      expect.arrayContaining(["201", "202", "400", "404", "409", "413", "415", "503", "504", "507"]),
    );
  });
});

it("every /topics/{topic} operation has an equivalent with the topic in the query", () => {
  for (const [path, methods] of Object.entries(document.paths)) {
    if (!path.startsWith("/topics/{topic}")) continue;
    const others = document.paths[path.replace("/topics/{topic}", "/topic")] ?? {};
    expect([path, Object.keys(others)]).toEqual([path, Object.keys(methods)]);
    for (const { parameters = [] } of Object.values(others)) {
      expect(parameters.filter(({ name }) => name === "topic")).toMatchObject([
        { in: "query", required: true },
      ]);
    }
  }
});

it("the server URL in the OpenAPI document is relative, so that it works behind a proxy", () => {
  expect(document.servers).toEqual([{ url: "." }]);
});

/** Returns the OpenAPI operation for a method and a path. */
function operationOf(method: string, path: string): Operation {
  const found = document.paths[path]?.[method];
  if (found === undefined) throw new Error(`no ${method} ${path}`);
  return found;
}

it("the OpenAPI document lists the reads that take ?consistency", () => {
  const readsWith = operations().filter(([, , { parameters = [] }]) =>
    parameters.some(({ name, in: place }) => name === "consistency" && place === "query"),
  );
  expect(readsWith.map(([method, path]) => `${method} ${path}`).sort()).toEqual([
    "get /alarms",
    "get /alarms/{name}",
    "get /cluster",
    "get /consumers",
    "get /consumers/{name}",
    "get /consumers/{name}/dead",
    "get /delayed",
    "get /presence/clients",
    "get /retained",
    "get /retention",
    "get /retention/why",
    "get /schemas",
    "get /session",
    "get /sessions",
    "get /sessions/{id}",
    "get /share",
    "get /share/dead",
    "get /shares",
    "get /topic",
    "get /topic/retained",
    "get /topic/retained/payload",
    "get /topics",
    "get /topics/{topic}",
    "get /topics/{topic}/retained",
    "get /topics/{topic}/retained/payload",
    "get /trace",
    "get /tree",
  ]);
  for (const [, , { responses }] of readsWith) expect(responses["503"]?.description).toContain("no_leader");
});

it("the OpenAPI document lists the responses that have a Jangada-Position header", () => {
  const telling = operations().filter(([, , { responses }]) =>
    valuesOf("Jangada-Position", responses["200"]).some((header) => typeof header === "object"),
  );
  expect(telling.map(([method, path]) => `${method} ${path}`).sort()).toEqual([
    "get /messages",
    "get /retained",
    "get /stream",
    "get /topic/messages",
    "get /topic/retained",
    "get /topic/retained/payload",
    "get /topic/series",
    "get /topic/stream",
    "get /topics/{topic}/messages",
    "get /topics/{topic}/retained",
    "get /topics/{topic}/retained/payload",
    "get /topics/{topic}/series",
    "get /topics/{topic}/stream",
    "post /stream",
  ]);
});

it("every operation documents a 421 for an unknown host, and a 403 for a proxy or another site", () => {
  for (const [method, path, { responses }] of operations()) {
    const where = `${method} ${path}`;
    expect([where, responses["421"]?.description]).toEqual([where, "`misdirected_request`"]);
    expect([where, responses["403"]?.description]).toEqual([where, "`forbidden`, `not_authorized`"]);
  }
});

it("membership and leadership changes document their error codes", () => {
  const codes = (method: string, path: string): string =>
    Object.values(operationOf(method, path).responses)
      .map(({ description }) => description)
      .join();
  const adding = codes("post", "/cluster/members");
  const removing = codes("delete", "/cluster/members/{id}");
  for (const code of ["member_exists", "member_removed", "change_pending", "no_leader", "outcome_unknown"]) {
    expect(adding).toContain(`\`${code}\``);
  }
  for (const code of ["member_unknown", "quorum_at_risk", "no_leader"]) {
    expect(removing).toContain(`\`${code}\``);
  }
  expect(codes("post", "/cluster/leader")).toContain("`transfer_failed`");
  expect(operationOf("post", "/topics/{topic}/messages").responses).toHaveProperty("504");
});

it("body schemas forbid unknown fields and mark the required ones", () => {
  const { NewTopic, TopicChange, Retention } = document.components.schemas;
  expect(NewTopic).toMatchObject({ additionalProperties: false, properties: { name: { minLength: 1 } } });
  expect(TopicChange).toMatchObject({
    additionalProperties: false,
    properties: { retention: { additionalProperties: false } },
  });
  expect(Retention).toMatchObject({ additionalProperties: false });
  const { NewMember, NewLeader } = document.components.schemas;
  expect(NewMember).toMatchObject({ additionalProperties: false, required: ["id", "peer"] });
  expect(NewLeader).toMatchObject({ additionalProperties: false, required: [] });
});

it("actual responses have the fields of their schemas", async () => {
  const shape = (name: string): Json => document.components.schemas[name] as Json;
  const keysOf = (name: string): string[] => Object.keys(shape(name)["properties"] ?? {}).sort();
  const properties = {
    "jangada-user-property": "a=b",
    "jangada-response-topic": "a",
    "jangada-correlation-data": "",
  };
  const post = (path: string, body: string, type: string) =>
    fetch(`${host.url}${path}`, { method: "POST", body, headers: { ...properties, "content-type": type } });
  const keys = async (response: Response): Promise<string[]> =>
    Object.keys((await response.json()) as object).sort();
  expect(await keys(await post("/topics", '{"name":"a"}', "application/json"))).toEqual(
    keysOf("Topic").filter((key) => key !== "imported"),
  );
  expect(
    await keys(await post("/topics/a/messages?retain=true&expires=600&event=e&end=true", "x", "t/x")),
  ).toEqual(keysOf("Published"));
  expect(await keys(await post("/topics/a/messages", "1", "application/x-ndjson"))).toEqual(
    keysOf("PublishedBatch"),
  );
  const envelope = keysOf("Envelope").filter((key) => key !== "payloadBase64" && key !== "presenceUser");
  expect(await keys(await fetch(`${host.url}/topics/a/retained?publisher=true`))).toEqual(envelope);
  expect(await keys(await fetch(`${host.url}/topics`))).toEqual(keysOf("TopicPage"));
  expect(await keys(await fetch(`${host.url}/cluster`))).toEqual(keysOf("Cluster"));
  const added = await post("/cluster/members", '{"id":"4","peer":"a:1"}', "application/json");
  expect(await keys(added)).toEqual(keysOf("JoinTicket"));
  expect(await keys(await fetch(`${host.url}/cluster/leader`, { method: "POST" }))).toEqual(
    keysOf("LeaderId"),
  );
  const promoted = await fetch(`${host.url}/cluster/members/4/promote`, { method: "POST" });
  expect(await keys(promoted)).toEqual(keysOf("MemberId"));
  const only412 = ["part", "topic", "version"];
  expect([...(await keys(await fetch(`${host.url}/nope`))), ...only412].sort()).toEqual(keysOf("Problem"));
});

describe("for client generators", () => {
  const objectsIn = (value: unknown): Record<string, unknown>[] =>
    value instanceof Object ? [value as never, ...Object.values(value).flatMap(objectsIn)] : [];

  it("every JSON body with fields is a named schema", () => {
    const unnamed = operations().filter(([, , { requestBody, responses }]) =>
      valuesOf("properties", [requestBody, responses]).some((fields) => Object.keys(fields!).length > 0),
    );
    expect(unnamed.map(([, , { operationId }]) => operationId)).toEqual([]);
  });

  it("a number that may not fit into 32 bits has a format", () => {
    const large = objectsIn(document).filter(({ type, maximum = Number.POSITIVE_INFINITY }) =>
      [type].flat().some((one) => one === "number" || (one === "integer" && Number(maximum) >= 2 ** 31)),
    );
    expect(large.length).toBeGreaterThan(100);
    expect(large.filter(({ format }) => format !== "double" && format !== "int64")).toEqual([]);
  });

  it("a boolean parameter with two spellings has no default, because generated clients would always send it", () => {
    const flags = operations().flatMap(([, , { parameters = [] }]) =>
      parameters.filter(({ name }) => valuesOf("x-alias-of", parameters).includes(name)),
    );
    expect(flags.length).toBeGreaterThan(0);
    expect(valuesOf("default", flags)).toEqual([]);
  });
});
