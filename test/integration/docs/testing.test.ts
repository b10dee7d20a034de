/** Checks that the tests shown in docs/web/embedding.md are really in the thermostats example, where `npm test` runs them. */
import { expect, it } from "vitest";
import { readText } from "../../tidy/source.ts";
import { textUnder } from "./doc-commands.ts";

const paragraphsOf = (code: string): string[] => code.trim().split("\n\n");

it("every test that docs/web/embedding.md shows is in the example's test file", () => {
  const section = textUnder(readText("docs/web/embedding.md"), "Testing your program");
  const blocks = [...section.matchAll(/^```js\n(.*?)^```$/gms)].map(([, code]) => code);
  const file = readText("clients/examples/thermostats/thermostats.test.js");
  expect(paragraphsOf(file)).toEqual(expect.arrayContaining(paragraphsOf(blocks.join("\n"))));
});
