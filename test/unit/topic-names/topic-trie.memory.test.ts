import { describe, expect, test } from "vitest";
import { TopicTrie } from "../../../src/base/topic-names/topic-trie.ts";
import { heapBytes } from "../../support/garbage.ts";

describe("a filter in the trie", () => {
  const COUNT = 50_000;

  test.each([
    ["without wildcards", (i: number) => `site/${i % 50}/device/${i}/cmd`, 80],
    ["with wildcards", (i: number) => `site/+/device/${i}/#`, 160],
  ])("%s uses little memory beyond its text", (_, filterOf, bytesMax) => {
    const filters = Array.from({ length: COUNT }, (_, i) => Buffer.from(filterOf(i)).toString());
    const before = heapBytes();
    const trie = new TopicTrie<string>();
    for (const filter of filters) trie.add(filter, filter);
    const bytes = (heapBytes() - before) / COUNT;
    expect(bytes).toBeLessThan(bytesMax);
    expect(trie.match("site/7/device/7/cmd").size).toBe(1);
  });
});
