/** Tests how the dashboard reads a topic's own retention limits, and words the warnings about a rule. */
import { expect, it } from "vitest";
import {
  ownAgeMsOf,
  ownBytesOf,
  ruleWarningText,
  sizeText,
} from "../../../clients/dashboard/src/retention/limit-texts.ts";
import { topicWarnings } from "../../../src/services/retention/rule-advice.ts";

it("a topic's own limits are read with their units", () => {
  expect(["10y", "36 hours", ""].map(ownAgeMsOf)).toEqual([3_650 * 86_400_000, 36 * 3_600_000, null]);
  expect(["1GiB", sizeText(5_000_000_001), ""].map(ownBytesOf)).toEqual([2 ** 30, 5_000_000_001, null]);
});

it.each([
  [ownAgeMsOf, "10", "such as 10h, 10d or 10y"],
  [ownAgeMsOf, "6M", "write 180d if you mean 6 months"],
  [ownAgeMsOf, "forever", "on the Retention tab"],
  [ownAgeMsOf, "0h", "above zero"],
  [ownAgeMsOf, "long", "such as 12h"],
  [ownBytesOf, "10", "such as 10MiB"],
  [ownBytesOf, "big", "such as 500MiB"],
])("%o refuses %j with a remedy", (parse, text, remedy) => {
  expect(() => parse(text)).toThrow(remedy);
});

it("the warnings about a rule name places in the dashboard instead of a command", () => {
  const matched = { messages: 3, ruled: 0, withOwn: 1, overridden: 1, exposed: 1, unruled: 0 };
  const texts = [...topicWarnings(matched, { ageMs: 1, bytes: 1, isAutomatic: false })].map(ruleWarningText);
  expect(texts.join()).not.toMatch(/`|jangada/);
  expect(texts[0]).toContain("open the topic, press its Retention button");
  expect(texts[1]).toContain("A topic's page shows");
});
