/** A `#` is a topic filter of MQTT and a comment of YAML: a rule about who may subscribe must not vanish as the second. */
import { expect, it, test } from "vitest";
import { loadConfig, type ServeConfig } from "../../../src/config/config.js";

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
])("deny-subscribe: %s is refused", (written, said) => {
  expect(() => load(`deny-subscribe: ${written}\n`)).toThrow(said);
});

it("takes it in quotes, in a list, and none at all", () => {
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
