/** Builds /openapi.json (OpenAPI 3.1, JSON Schema 2020-12) from the routes' declarations. */
import { STATUS_CODES } from "node:http";
import { isDeepStrictEqual } from "node:util";
import * as z from "zod";
import { assertInvariant, type ErrorCode } from "../../../base/errors.ts";
import { version } from "../../../base/runtime/package.ts";
import { REQUIREMENTS } from "../access/requirement.ts";
import { isReading } from "../context.ts";
import { PROBLEM_TYPE, problemSchema, STATUS_BY_CODE } from "../problem.ts";
import type { ParameterSchemas } from "../request/query.ts";
import type { Content, Operation, RouteResponse } from "./route.ts";

const DESCRIPTION = `The HTTP API of a Raft-replicated message broker. HTTP, Server-Sent Events (SSE) and MQTT clients share the same topics.

Every route for a single topic accepts the topic either percent-encoded in the path or in the query:
\`/topics/room%2F1/messages\` is the same as \`/topic/messages?topic=room/1\`. If the path ends with \`/messages\`,
\`/stream\` or \`/retained\`, the slashes may stay unencoded, as in \`/topics/room/1/messages\`, unless a level is empty,
\`.\` or \`..\`. Use the query for such names, and behind a proxy that rewrites paths.
A client id can also be passed in the query: \`/session?id=\` and \`/client?id=\`.

Unknown query parameters are listed in the response header \`Jangada-Unknown-Parameters\`, and reads ignore them.
A route that changes state responds with 400 to any undocumented parameter, conditional header or body that could
be meant as a restriction, a precondition or a dry run.`;

type JsonSchema = z.core.JSONSchema.JSONSchema;
/** The JSON Schemas collected so far for `components.schemas` in the OpenAPI document, by name. */
type Components = Record<string, JsonSchema>;

/** Adjusts one JSON Schema object from zod in place, to suit the OpenAPI document and client generators. */
function tidy(schema: JsonSchema): void {
  const types = [schema.type].flat();
  // Declare 64-bit formats. Go and Java generators default to 32 bits, too few for a timestamp in
  // milliseconds.
  if (types.includes("number")) schema.format = "double";
  else if (types.includes("integer") && (schema.maximum ?? Number.POSITIVE_INFINITY) >= 2 ** 31)
    schema.format = "int64";
  // Remove the safe-integer bounds that zod adds to every integer.
  if (schema.minimum === Number.MIN_SAFE_INTEGER) delete schema.minimum;
  if (schema.maximum === Number.MAX_SAFE_INTEGER) delete schema.maximum;
  // Describe tuples with `items` and `maxItems`, because openapi-python-client cannot read `items: false` and
  // oapi-codegen ignores `prefixItems`.
  if (schema.prefixItems !== undefined) {
    const [first = {}, ...others] = schema.prefixItems;
    schema.items = others.every((other) => isDeepStrictEqual(other, first)) ? first : {};
    schema.maxItems = schema.prefixItems.length;
  }
  if (schema.type === "object" && schema.properties !== undefined) {
    schema.required ??= [];
    // Mark optional nullable fields with `x-omitempty`. Otherwise oapi-codegen sends null for each omitted
    // field, and null removes a setting or a password.
    for (const [name, field] of Object.entries(schema.properties as Record<string, JsonSchema>))
      if (!schema.required.includes(name) && isNullable(field)) field["x-omitempty"] = true;
  }
  if (schema.$ref !== undefined) schema.$ref = schema.$ref.replace("#/$defs/", "#/components/schemas/");
}

function isNullable({ type, anyOf = [] }: JsonSchema): boolean {
  return [type].flat().includes("null") || anyOf.some(isNullable);
}

/**
 * Converts fields to the JSON Schema of an object, and moves the named schemas among them to `components`.
 */
function convert(fields: ParameterSchemas, components: Components): JsonSchema {
  const text = JSON.stringify(z.toJSONSchema(z.object(fields), { io: "input" }));
  const { $defs = {}, ...schema }: JsonSchema = JSON.parse(text, (_key, value) => {
    if (typeof value === "object" && value !== null) tidy(value);
    return value;
  });
  for (const [name, named] of Object.entries($defs)) {
    components[name] ??= named;
    assertInvariant(isDeepStrictEqual(components[name], named), `two schemas have the id ${name}`);
  }
  return schema;
}

interface Parameter {
  readonly name: string;
  readonly in: string;
  readonly required: boolean;
  readonly description: string | undefined;
  readonly schema: JsonSchema;
}

function parametersOf(
  place: string,
  fields: ParameterSchemas | undefined,
  components: Components,
): Parameter[] {
  if (fields === undefined) return [];
  const { properties = {}, required = [] } = convert(fields, components);
  return Object.entries(properties as Record<string, JsonSchema>).map(
    ([name, { description, "x-go-name": goName, ...schema }]) => ({
      name,
      in: place,
      required: required.includes(name),
      description,
      "x-go-name": goName,
      schema,
    }),
  );
}

function contentOf(content: Content, components: Components): object {
  const byType = content instanceof z.ZodType ? { "application/json": content } : content;
  const { properties = {} } = convert(byType, components);
  return Object.fromEntries(Object.entries(properties).map(([type, schema]) => [type, { schema }]));
}

function responseOf({ description, body, headers }: RouteResponse, components: Components): object {
  const named = parametersOf("header", headers, components).map(({ name, description, schema }) => [
    name,
    { description, schema },
  ]);
  return {
    description,
    headers: headers && Object.fromEntries(named),
    content: body && contentOf(body, components),
  };
}

/**
 * Returns a route's own error codes, plus those of the checks that run before its handler (see
 * `originProblem`, `guardRoutes` and `route`).
 */
function errorsOf({ errors = [], method, requires, params, query, body }: Operation): readonly ErrorCode[] {
  const codes: ErrorCode[] = [...errors, "misdirected_request", "forbidden"];
  if (!isReading(method)) codes.push("invalid_request");
  if (requires !== "nothing") codes.push("login_required", "rate_limited");
  if (requires !== "nothing" && requires !== "admission") codes.push("not_authorized");
  if (params ?? query ?? body) codes.push("invalid_request");
  if (body) codes.push("payload_too_large", "unsupported_media_type");
  return codes;
}

/** Returns the name of an HTTP status without spaces, such as `NotFound` for 404. */
const nameOfStatus = (status: number): string => STATUS_CODES[status]?.replaceAll(" ", "") ?? `${status}`;

function problemReference(code: ErrorCode): [number, object] {
  const status = STATUS_BY_CODE[code];
  return [status, { $ref: `#/components/responses/${nameOfStatus(status)}` }];
}

/**
 * Returns one shared OpenAPI response per error status, whose description lists the error codes with that
 * status.
 */
function problemResponses(components: Components): object {
  const content = contentOf({ [PROBLEM_TYPE]: problemSchema }, components);
  return Object.fromEntries(
    Object.values(STATUS_BY_CODE).map((status) => {
      const known = Object.entries(STATUS_BY_CODE).filter(([, its]) => its === status);
      return [
        nameOfStatus(status),
        { description: known.map(([name]) => `\`${name}\``).join(", "), content },
      ];
    }),
  );
}

/**
 * An Operation Object of the generated OpenAPI document. Only the fields that this module reads are typed.
 */
interface Described {
  readonly operationId: string;
  readonly summary: string;
  readonly parameters: readonly Parameter[] | undefined;
  readonly [field: string]: unknown;
}

function describe(operation: Operation, components: Components): Described {
  const { operationId, summary, tag, requires, body, responses } = operation;
  const parameters = [
    ...parametersOf("query", operation.query, components),
    ...parametersOf("path", operation.params, components),
    ...parametersOf("header", operation.headers, components),
  ];
  return {
    operationId,
    summary,
    tags: [tag],
    description: `When authentication is enabled, this requires ${REQUIREMENTS[requires]}.`,
    "x-requires": requires,
    parameters: parameters.length === 0 ? undefined : parameters,
    requestBody: body && { required: !(body instanceof z.ZodOptional), content: contentOf(body, components) },
    responses: Object.fromEntries([
      ...responses.map((response) => [response.status, responseOf(response, components)]),
      ...errorsOf(operation).map(problemReference),
    ]),
  };
}

/**
 * Describes two equivalent URL forms for the OpenAPI document: one has a parameter in the path (`/topics/a`),
 * and the other in the query (`/topic?topic=a`). `withTopicInPath` and `withIdInPath` convert requests to the
 * first form.
 */
interface Spelling {
  readonly inPath: string;
  readonly inQuery: string;
  readonly name: string;
  readonly description: string;
}

const SPELLINGS: readonly Spelling[] = [
  {
    inPath: "/topics/{topic}",
    inQuery: "/topic",
    name: "topic",
    description: "An MQTT topic name, such as `sensors/a`.",
  },
  { inPath: "/sessions/{id}", inQuery: "/session", name: "id", description: "A client id." },
  { inPath: "/clients/{id}", inQuery: "/client", name: "id", description: "A client id." },
];

function withNameInQuery(operation: Described, { name, description }: Spelling): Described {
  // Set `allowReserved`, because a slash needs no escaping in a query (RFC 3986, 3.4).
  const inQuery = {
    name,
    in: "query",
    required: true,
    allowReserved: true,
    schema: { type: "string" },
    description,
  } as const;
  return {
    ...operation,
    operationId: `${operation.operationId}InQuery`,
    summary: `${operation.summary} (the ${name} in the query)`,
    parameters: operation.parameters?.map((one) => (one.name === name ? inQuery : one)),
  };
}

type Paths = Record<string, Record<string, Described>>;

function pathsOf(operations: readonly Operation[], components: Components): Paths {
  const paths: Paths = {};
  const secondPaths: Paths = {};
  for (const operation of operations) {
    const path = operation.path.replace(/:(\w+)/g, "{$1}");
    const method = operation.method.toLowerCase();
    const described = describe(operation, components);
    paths[path] = { ...paths[path], [method]: described };
    const spelling = SPELLINGS.find(({ inPath }) => path.startsWith(inPath));
    if (spelling === undefined) continue;
    const second = path.replace(spelling.inPath, spelling.inQuery);
    secondPaths[second] = { ...secondPaths[second], [method]: withNameInQuery(described, spelling) };
  }
  return { ...paths, ...secondPaths };
}

export function openApiText(operations: readonly Operation[]): string {
  const schemas: Components = {};
  return JSON.stringify({
    openapi: "3.1.0",
    info: {
      title: "Jangada",
      version: version(),
      description: DESCRIPTION,
      license: { name: "Apache-2.0", identifier: "Apache-2.0" },
    },
    // Use a server URL relative to this document, so it works under any proxy prefix (OpenAPI 3.1, 4.8.5).
    servers: [{ url: "." }],
    // `{}` declares the `Authorization` header optional. It is not needed if authentication is disabled, if
    // access is granted to @everyone, or if the client has a login cookie.
    security: [{ password: [] }, { token: [] }, {}],
    paths: pathsOf(operations, schemas),
    components: {
      securitySchemes: {
        password: { type: "http", scheme: "basic" },
        token: { type: "http", scheme: "bearer", bearerFormat: "JWT" },
      },
      responses: problemResponses(schemas),
      schemas,
    },
  });
}
