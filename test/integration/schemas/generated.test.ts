/** Checks the rules of typed values with generated zod and Valibot schemas, through a real node. */
import { toStandardJsonSchema } from "@valibot/to-json-schema";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { defineTopics, Jangada, type Schema } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { type Generated, objectOf, schemas } from "./generated-schemas.ts";

let node: TestNode;
let plain: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  plain = new Jangada(node.url);
  const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  return () => warn.mockRestore();
});
afterAll(() => node.close());

const RETAIN = { retain: true };
const outcomeOf = (call: Promise<unknown>) =>
  call.then(
    () => true,
    (error) => (error.code === "invalid_payload" && !error.mayBeDone ? false : Promise.reject(error)),
  );

describe.each([
  ["zod", ({ zod }: Generated): Schema => zod],
  ["Valibot", ({ valibot }: Generated): Schema => toStandardJsonSchema(valibot)],
])("with %s", (library, schemaOf) => {
  const withValues = (arbitrary: fc.Arbitrary<Generated>) =>
    arbitrary.chain((generated) =>
      fc.record({
        name: fc.constant(generated.name),
        // A function keeps the schemas out of the report of a failure.
        generated: fc.constant(() => generated),
        values: fc.array(generated.values, { minLength: 4, maxLength: 4 }),
      }),
    );

  it("the broker agrees with the client unless apply says so, and a value arrives as it was published", async () => {
    const topic = `agree/${library}`;
    const check = fc.asyncProperty(withValues(schemas), async ({ generated, values }) => {
      const schema = schemaOf(generated());
      const topics = defineTopics({ [topic]: schema });
      const typed = new Jangada(node.url, { topics });
      const warnings = (await plain.schemas.apply(topics, { force: true })).warnings.join();
      for (const value of values) {
        const verdict = await schema["~standard"].validate(value);
        const json = JSON.stringify(value);
        const isStored = await outcomeOf(plain.publish(topic, json, { contentType: "application/json" }));
        const mayDiffer = verdict.issues
          ? generated().isRefined || /only the client|may refuse/.test(warnings)
          : warnings.includes("may refuse");
        if (!mayDiffer) expect(isStored, json).toBe(!verdict.issues);
        // An empty string clears a retained value.
        if (value === "") continue;
        expect(await outcomeOf(typed.publish(topic, value as never, RETAIN)), json).toBe(
          isStored && !verdict.issues,
        );
        if (isStored && !verdict.issues)
          expect(await typed.retained(topic), json).toHaveProperty("value", verdict.value);
      }
    });
    await fc.assert(check, { numRuns: 60 });
  });

  it("an update changes only its field, and a patch leaves a valid value", async () => {
    const topic = `write/${library}`;
    const objects = fc.tuple(schemas, schemas).map(objectOf);
    const check = fc.asyncProperty(withValues(objects), async ({ generated, values }) => {
      const schema = schemaOf(generated());
      const typed: Jangada = new Jangada(node.url, { topics: defineTopics({ [topic]: schema }) });
      const stored = async () => (await plain.retained(topic))?.json();
      const isValid = async (value: unknown) => !(await schema["~standard"].validate(value)).issues;
      for (const [nth, value] of (values as object[]).entries()) {
        if (!(await isValid(value))) continue;
        await plain.publish(topic, value, RETAIN);
        await typed.update<object>(topic, (old) => ({ ...old, moved: true }));
        expect(await stored()).toEqual({ ...value, moved: true });
        await outcomeOf(typed.patch(topic, values[nth + 1] ?? { a: null }));
        expect(await isValid(await stored())).toBe(true);
      }
    });
    await fc.assert(check, { numRuns: 30 });
  });
});
