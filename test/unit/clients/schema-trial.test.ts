import { expect, it } from "vitest";
import { Schemas } from "../../../clients/js/src/administration/schemas.ts";

it("schemas.check follows next to the end, and keeps one example for each reason", async () => {
  const example = (id: string, reason: string) => ({ kind: "message", topic: "a", id, reason }) as const;
  const schemas = new Schemas(async ({ query }) => {
    const from = String(query?.["from"] ?? "0");
    return {
      checked: 10,
      invalid: 2,
      examples: [example(from, "same"), example(from, `only ${from}`)],
      next: from === "0" ? "1" : null,
      warnings: [],
    };
  });
  const trial = await schemas.check("a", {});
  expect(trial).toMatchObject({ checked: 20, invalid: 4 });
  expect(trial.examples).toEqual([example("0", "same"), example("0", "only 0"), example("1", "only 1")]);
});
