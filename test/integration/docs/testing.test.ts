/** docs/testing.md shows some tests of the thermostats example, which run with the others of `npm test`. */
import { expect, it } from "vitest";
import { readText } from "../../tidy/source.js";

const paragraphsOf = (code: string): string[] => code.trim().split("\n\n");

it("every code block of docs/testing.md is in the example's test file", () => {
  const blocks = [...readText("docs/testing.md").matchAll(/^```js\n(.*?)^```$/gms)].map(([, code]) => code);
  const file = readText("clients/examples/thermostats/thermostats.test.js");
  expect(paragraphsOf(file)).toEqual(expect.arrayContaining(paragraphsOf(blocks.join("\n"))));
});
