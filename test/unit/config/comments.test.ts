/** Tests that a deny-subscribe rule with the MQTT wildcard `#` is not silently lost, although `#` starts a comment in YAML. */
import { expect, it, test } from "vitest";
import { loadConfig, type ServeConfig } from "../../../src/config/config.ts";

function load(file: string): ServeConfig | "help" {
  return loadConfig({ argv: ["--config", "f"], environment: {}, readFile: () => file });
}

const PLACE = 'key deny-subscribe in "f"';

test.each([
  [
    "#",
    `${PLACE}: has no value; write [] for an empty list, and put a # in quotes so that it is not read as a comment: "#"`,
  ],
  ["secret/#, #", `${PLACE}: must be topic filters separated by commas, not "secret/#,"`],
])("deny-subscribe: %s is rejected, because YAML reads the # as a comment", (written, said) => {
  expect(() => load(`deny-subscribe: ${written}\n`)).toThrow(said);
});

it("deny-subscribe accepts a quoted #, a YAML list and an empty list", () => {
  const denied = ['"#"', 'secret/#, "#"', '["secret/#", "#"]', "[]"].map((written) => {
    try {
      return load(`deny-subscribe: ${written}\n`);
    } catch {
      return null;
    }
  });
  expect(denied).toMatchObject([
    { denySubscribe: ["#"] },
    null,
    { denySubscribe: ["secret/#", "#"] },
    { denySubscribe: [] },
  ]);
});
