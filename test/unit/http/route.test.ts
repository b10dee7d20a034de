/** Tests that a single route declaration provides input validation, handler types and the OpenAPI description. */
import { expect, expectTypeOf, it } from "vitest";
import * as z from "zod";
import { flag, queryOf } from "../../../src/protocols/http/request/query.ts";
import { paramsOf, topicParams } from "../../../src/protocols/http/request/topic-path.ts";
import { openApiText } from "../../../src/protocols/http/routes/openapi.ts";
import { route } from "../../../src/protocols/http/routes/route.ts";

const query = {
  name: z.string().min(1),
  limit: z.int().min(1).max(9).default(3),
  all: flag,
  order: z.enum(["up", "down"]).optional(),
  tag: z.array(z.string()).optional(),
  code: z.string().length(2, "a code has two letters").optional(),
};

it("a route converts its parameters to their declared types, and fills in the defaults", () => {
  expect(queryOf("/?name=a+b&other=1", query)).toEqual({ name: "a b", limit: 3, all: false });
  expect(queryOf("/?name=7&limit=09&all=true&order=up&tag=x", query)).toEqual({
    name: "7",
    limit: 9,
    all: true,
    order: "up",
    tag: ["x"],
  });
  expect(queryOf("/?name=a&tag=x&tag=y", query).tag).toEqual(["x", "y"]);
});

it.each([
  ["", "?name= is missing"],
  ["name=", "?name= is missing"],
  ["name=a&name=a", "?name= is given more than once"],
  ["name=a&limit=10", "?limit= is a whole number from 1 to 9"],
  ["name=a&limit=1e0", "?limit= is a whole number from 1 to 9"],
  ["name=a&limit=", "?limit= is a whole number from 1 to 9"],
  ["name=a&all=2", "?all= is either true or false"],
  ["name=a&order=left", "?order= is one of up, down"],
  ["name=a&code=abc", "a code has two letters"],
])("a route rejects the query ?%s with a specific message", (text, message) => {
  expect(() => queryOf(`/?${text}`, query)).toThrow(
    expect.objectContaining({ code: "invalid_request", message }),
  );
});

it("a route rejects an invalid path segment with the error code that the segment's schema declares", () => {
  const fields = { ...topicParams, id: z.string().min(2, "an id has two characters") };
  const read = (url: string): object => paramsOf(url, "/topics/:topic/parts/:id", fields);
  expect(read("/topics/a%2Fb/parts/%2541?id=x")).toEqual({ topic: "a/b", id: "%41" });
  expect(() => read("/topics/%23/parts/12")).toThrow(expect.objectContaining({ code: "invalid_topic" }));
  expect(() => read("/topics/a/parts/1")).toThrow(
    expect.objectContaining({ code: "invalid_request", message: "an id has two characters" }),
  );
});

const THING = {
  operationId: "putThing",
  method: "PUT",
  path: "/things/:id",
  tag: "operations",
  summary: "Puts",
  requires: "admin",
} as const;
const answer = { status: 200, description: "Done.", body: z.object({ size: z.int() }).meta({ id: "Thing" }) };

it("a route declaration types its handler and generates its OpenAPI description", () => {
  const declared = route({
    ...THING,
    params: { id: z.string() },
    query: { limit: query.limit.describe("How many.") },
    body: z.strictObject({ text: z.string() }).optional(),
    response: answer,
    handle({ query, body }) {
      expectTypeOf(query).toEqualTypeOf<{ readonly limit: number }>();
      expectTypeOf(body).toEqualTypeOf<{ text: string } | undefined>();
      return { size: query.limit };
    },
  });
  // @ts-expect-error The response does not match its schema.
  route({ ...THING, response: answer, handle: () => ({ size: "3" }) });

  const { paths, components } = JSON.parse(openApiText([declared]));
  const { parameters, requestBody, responses } = paths["/things/{id}"].put;
  expect(parameters).toEqual([
    {
      name: "limit",
      in: "query",
      required: false,
      description: "How many.",
      schema: { type: "integer", minimum: 1, maximum: 9, default: 3 },
    },
    { name: "id", in: "path", required: true, schema: { type: "string" } },
  ]);
  expect(requestBody.required).toBe(false);
  expect(Object.keys(responses)).toEqual(["200", "400", "401", "403", "413", "415", "421", "429"]);
  expect(responses[200].content["application/json"].schema).toEqual({ $ref: "#/components/schemas/Thing" });
  expect(components.schemas.Thing).toEqual({
    type: "object",
    properties: { size: { type: "integer", format: "int64" } },
    required: ["size"],
  });
});

it("OpenAPI generation rejects two different schemas with the same id", () => {
  const other = { ...answer, body: z.string().meta({ id: "Thing" }) };
  const operations = [answer, other].map((one) => ({ ...THING, responses: [one] }));
  expect(() => openApiText(operations)).toThrow("two schemas have the id Thing");
});
