/** Tests that a long list costs one step for each item, and not one for each field. */
import { afterEach, expect, test, vi } from "vitest";
import * as z from "zod";
import { upToFirstFault } from "../../../src/protocols/http/request/first-fault.ts";
import { ResponseText } from "../../../src/protocols/http/response-text.ts";

afterEach(() => void vi.restoreAllMocks());

const rows = Array.from({ length: 1_000 }, (_, at) => ({ name: `é"${at}`, tags: ["a", "b"], no: undefined }));

test("a response is serialized with one call for each small item, and never as one large string", () => {
  const body = { rows, next: null, large: [{ tags: new Array(50_000).fill("a") }] };
  const expected = JSON.stringify(body);
  const stringify = vi.spyOn(JSON, "stringify");
  new ResponseText().addJson({ rows });
  expect(stringify).toHaveBeenCalledTimes(1 + rows.length);
  expect(String(new ResponseText().addJson(body).whole())).toBe(expected);
  expect(stringify.mock.results.every(({ value }) => value.length < 100)).toBe(true);
});

test("the search for a body's first fault validates a small item once, and shortens a large one", () => {
  const isValid = vi.fn((tag: string) => tag !== "bad");
  const schema = z.array(z.object({ tags: z.array(z.string().refine(isValid)) }));
  expect(upToFirstFault(schema, rows)).toBe(rows);
  expect(isValid).toHaveBeenCalledTimes(2 * rows.length);
  const faulty = [{ tags: new Array(1_000).fill("bad") }, ...rows];
  expect(upToFirstFault(schema, faulty)).toEqual([{ tags: ["bad"] }]);
});
