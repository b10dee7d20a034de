/** docs/web/embedding.md shows some tests of the thermostats example, which run with the others of `npm test`. */
import { expect, it } from "vitest";
import { readText } from "../../tidy/source.js";
import { textUnder } from "./doc-commands.js";

const paragraphsOf = (code: string): string[] => code.trim().split("\n\n");

it("every test that docs/web/embedding.md shows is in the example's test file", () => {
  const section = textUnder(readText("docs/web/embedding.md"), "Testing your program");
  const blocks = [...section.matchAll(/^```js\n(.*?)^```$/gms)].map(([, code]) => code);
  const file = readText("clients/examples/thermostats/thermostats.test.js");
  expect(paragraphsOf(file)).toEqual(expect.arrayContaining(paragraphsOf(blocks.join("\n"))));
});
