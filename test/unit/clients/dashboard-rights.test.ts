/** Tests that the dashboard offers a button only where the node would allow its action. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { mayReadTopic, mayWriteTopic } from "../../../clients/dashboard/src/permissions.ts";
import type { Identity } from "../../../clients/js/src/index.ts";
import { covers } from "../../../src/base/access/filters.ts";
import { filterMatches, isTopicFilter, isTopicName } from "../../../src/base/topic-names/topic-name.ts";

const namesOf = (...levels: string[]): fc.Arbitrary<string> =>
  fc.array(fc.constantFrom(...levels), { minLength: 1, maxLength: 3 }).map((chosen) => chosen.join("/"));

it("the dashboard's permission check matches topics against grants as the node does", async () => {
  const filters = namesOf("a", "$dead", "", "+", "#").filter(isTopicFilter);
  const topics = fc.oneof(namesOf("a", "b", "").filter(isTopicName), fc.constant("$dead/a"));
  const property = fc.property(filters, topics, (filter, topic) => {
    const reader = { open: false, admin: false, user: "ann", groups: [], read: [filter], write: [] };
    expect(mayReadTopic(reader as unknown as Identity, topic)).toBe(filterMatches(filter, topic));
    expect(mayWriteTopic(reader as unknown as Identity, topic)).toBe(false);
  });
  await fc.assert(property, { numRuns: 1_000 });
});

it("the dashboard withholds a topic or filter exactly if a denied filter covers it", async () => {
  const filters = namesOf("a", "$dead", "", "+", "#").filter(isTopicFilter);
  const property = fc.property(filters, filters, (filter, asked) => {
    const denied = { read: [filter], write: [], publisher: [] };
    const user = {
      open: false,
      admin: false,
      user: "ann",
      groups: [],
      read: [asked],
      write: [asked],
      denied,
    };
    expect(mayReadTopic(user, asked)).toBe(!covers(filter, asked));
    expect(mayWriteTopic(user, asked)).toBe(true);
  });
  await fc.assert(property, { numRuns: 1_000 });
});
