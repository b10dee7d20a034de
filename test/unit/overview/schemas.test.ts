/** Tests the warning about a schema's refusals, and the sum of a trial's pages. */
import { expect, it } from "vitest";
import { schemaProblems } from "../../../src/services/overview/health/schemas.ts";

const lastRefusal = {
  atMs: 0,
  topic: "a/1",
  reason: "lat is missing",
  user: "ana",
  clientId: "x\u001b",
  bridge: "",
};
const schemas = [
  { filter: "a/+", text: "{}", isStrict: true, refused: 3, lastRefusal },
  { filter: "b", text: "{}", isStrict: true, refused: 0, lastRefusal: null },
];

it("a refusal is a warning for 15 minutes, for viewers who may read its topic", () => {
  expect([...schemaProblems(schemas, 899_999, () => true)]).toMatchObject([
    {
      severity: "warning",
      topics: ["a/1"],
      cause: expect.stringMatching(
        /a\/\+ has refused 3 messages.*user ana, client "x\\u001b".*lat is missing/,
      ),
    },
  ]);
  expect([...schemaProblems(schemas, 900_000, () => true)]).toEqual([]);
  expect([...schemaProblems(schemas, 0, (topic) => topic !== "a/1")]).toEqual([]);
});
