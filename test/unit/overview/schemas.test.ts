/** Tests the warning about a schema's refusals, and the sum of a trial's pages. */
import { expect, it } from "vitest";
import { wholeTrial } from "../../../common/schemas.js";
import { schemaProblems } from "../../../src/services/overview/health/schemas.js";

const lastRefusal = {
  atMs: 0,
  topic: "a/1",
  reason: "lat is missing",
  user: "ana",
  clientId: "x\u001b",
  bridge: "",
};
const schemas = [
  { filter: "a/+", text: "{}", refused: 3, lastRefusal },
  { filter: "b", text: "{}", refused: 0, lastRefusal: null },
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

it("a trial follows next to the end, and keeps one example for each reason", async () => {
  const example = (id: string, reason: string) => ({ kind: "message", topic: "a", id, reason }) as const;
  const trial = await wholeTrial(async (from = "0") => ({
    checked: 10,
    invalid: 2,
    examples: [example(from, "same"), example(from, `only ${from}`)],
    next: from === "0" ? "1" : null,
    warnings: [],
  }));
  expect(trial).toMatchObject({ checked: 20, invalid: 4 });
  expect(trial.examples).toEqual([example("0", "same"), example("0", "only 0"), example("1", "only 1")]);
});
