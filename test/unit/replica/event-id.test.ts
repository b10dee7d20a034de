/** Tests formatting and parsing of event ids, which are opaque to users. */
import { describe, expect, test } from "vitest";
import { EventIds } from "../../../src/replica/reading/event-id.ts";

const formerTags = [
  { tag: "old1", through: 4 },
  { tag: "old2", through: 7 },
];
const ids = new EventIds(0, { streamTag: "k3f9", formerTags });

describe("event ids", () => {
  test.each([0, 1, 42, 9_007_199_254_740_000])("position %d round-trips through its id", (position) => {
    expect(ids.parse(ids.format(position), Number.MAX_SAFE_INTEGER)).toBe(position);
  });

  test.each([
    ["3-0-old1", 3],
    ["4-0-old1", 4],
    ["9-0-old1", 4],
    ["5-0-old2", 5],
    ["9007199254740000-0-old2", 7],
  ])("%j, with a tag from before a restore, resolves to position %d", (id, position) => {
    expect(ids.parse(id, 10)).toBe(position);
  });

  test.each([
    ["", "malformed"],
    ["12", "malformed"],
    ["-1-0-k3f9", "malformed"],
    ["01-0-k3f9", "malformed"],
    ["1-0-k3f9\n", "malformed"],
    ["1.5-0-k3f9", "malformed"],
    ["1e3-0-k3f9", "malformed"],
    ["99999999999999999-0-k3f9", "malformed"],
    ["9999999999999999-0-k3f9", "future"],
    ["1-0-aaaa", "another stream"],
    ["1-1-k3f9", "another stream"],
    ["11-0-k3f9", "future"],
    ["1-1-old1", "another stream"],
    ["9999999999999999-0-old1", "future"],
  ])("%j is refused as %s", (id, why) => {
    const parse = (): number => ids.parse(id, 10);
    expect(parse).toThrow(
      expect.objectContaining({ code: "invalid_cursor", message: expect.stringContaining(why) }),
    );
  });
});
