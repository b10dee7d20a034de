/**
 * Runs the official test suite of JSON Schema for draft 2020-12 against a node: each schema is set, and each instance is
 * published. `.ci/release json-schema` fetches the suite, and names its folder in JSON_SCHEMA_TEST_SUITE.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, it } from "vitest";
import { startTestNode } from "../../support/test-node.ts";

interface Case {
  readonly description: string;
  readonly compatibility?: string;
  readonly tags?: readonly string[];
  readonly externalSchemas?: object;
  readonly schema: unknown;
  readonly tests: readonly { description: string; data: unknown; valid: boolean }[];
}

const DRAFT = 2020;
const FOLDER = join(process.env["JSON_SCHEMA_TEST_SUITE"] ?? "", "validation", "tests");

/** The exceptions: the reasons for which a node may refuse one of the suite's schemas. It gives no wrong result. */
const REFUSALS = [
  /\$dynamicRef is not supported/,
  /unevaluatedItems is not supported/,
  /unevaluatedProperties is not supported together with if/,
  /has a \$ref beside a nested \$id/,
  /enum must have non-empty array/,
  /cannot be named "__proto__"/,
  /cannot have an empty name/,
];
/** These concern only the cases that need other documents, which a node never fetches. */
const OF_OTHER_DOCUMENTS = [/a node fetches none/, /\$schema must name draft/];

/** Evaluates a case's `compatibility`, whose last constraint that is reached decides. */
function isForDraft({ compatibility = "0" }: Case): boolean {
  const constraints = compatibility
    .split(",")
    .map((text) => ({ text, version: Number(text.replace(/^<?=/, "")) }));
  const { text, version } = constraints.find((it) => DRAFT <= it.version) ?? constraints.at(-1)!;
  return text.startsWith("<=")
    ? DRAFT <= version
    : text.startsWith("=")
      ? DRAFT === version
      : DRAFT >= version;
}

const node = await startTestNode();
const counts = { passed: 0, enforced: 0, excepted: 0 };
afterAll(() => node.close());

const send = (method: string, path: string, body: unknown) =>
  fetch(node.url + path, {
    method,
    body: JSON.stringify(body),
    headers: { "content-type": "application/json" },
  });

it.each(readdirSync(FOLDER).filter((name) => name.endsWith(".json")))("%s", async (file) => {
  const cases: Case[] = JSON.parse(readFileSync(join(FOLDER, file), "utf8")).tests;
  for (const one of cases.filter((it) => isForDraft(it) && !it.tags?.includes("format-assertion"))) {
    const set = await send("PUT", "/schemas?filter=suite", one.schema);
    const { detail } = (await set.json()) as { detail?: string };
    if (detail !== undefined) {
      const reasons = [...REFUSALS, ...(one.externalSchemas ? OF_OTHER_DOCUMENTS : [])];
      expect(
        reasons.some((reason) => reason.test(detail)),
        `${one.description}: ${detail}`,
      ).toBe(true);
      counts.excepted += one.tests.length;
      continue;
    }
    for (const { description, data, valid } of one.tests) {
      const response = await send("POST", "/topics/suite/messages", data);
      const facts = `${one.description}, ${description}: ${await response.text()}`;
      // A node enforces the common formats, which the draft leaves as annotations.
      const isEnforced =
        response.status === 422 && /invalid .* string is only an annotation/.test(description);
      if (!isEnforced) expect(response.status, facts).toBe(valid ? 201 : 422);
      counts[isEnforced ? "enforced" : "passed"] += 1;
    }
  }
});

it("the exceptions are no more than those known", () => {
  expect(counts).toEqual({ passed: 1_180, enforced: 11, excepted: 212 });
});
